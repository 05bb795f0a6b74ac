using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Code = Cairn.Messaging.Wire.OpStep.Types.Code;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Maps each kind of step to and from the fields of an <c>OpStep</c>.</summary>
internal static class StepCodec
{
    public static OpStepFields ToFields(ObjectOp step) => step switch
    {
        WriteOp s => new(Code.Write) { Offset = s.Offset, Data = s.Data },
        ReadOp s => new(Code.Read) { Offset = s.Offset, Length = s.Length },
        WriteFullOp s => new(Code.WriteFull) { Data = s.Data },
        AppendOp s => new(Code.Append) { Data = s.Data },
        CreateOp s => new(Code.Create) { Exclusive = s.Exclusive },
        TruncateOp s => new(Code.Truncate) { Length = s.Size },
        ZeroOp s => new(Code.Zero) { Offset = s.Offset, Length = s.Length },
        RemoveOp => new(Code.Remove),
        SetXattrOp s => new(Code.SetXattr) { Name = s.Name, Data = s.Value },
        RemoveXattrOp s => new(Code.RemoveXattr) { Name = s.Name },
        OmapSetOp s => new(Code.OmapSet) { Entries = s.Values, FreesSpace = s.IsForReclaim },
        OmapRemoveKeysOp s => new(Code.OmapRemoveKeys) { Keys = s.Keys },
        OmapClearOp => new(Code.OmapClear),
        StatOp => new(Code.Stat),
        GetXattrOp s => new(Code.GetXattr) { Name = s.Name },
        GetXattrsOp => new(Code.GetXattrs),
        OmapGetKeysOp s => new(Code.OmapGetKeys) { Keys = s.Keys },
        OmapGetRangeOp s => new(Code.OmapGetRange) { Name = s.After, Max = s.Max },
        AssertExistsOp => new(Code.AssertExists),
        AssertVersionOp s => new(Code.AssertVersion) { VersionEpoch = s.Version.Epoch.Value, Version = s.Version.Version },
        CompareXattrOp s => new(Code.CompareXattr) { Name = s.Name, Comparison = s.Comparison, Data = s.Value },
        CompareExtentOp s => new(Code.CompareExtent) { Offset = s.Offset, Data = s.Data },
        OmapCompareOp s => new(Code.OmapCompare) { Name = s.Key, Comparison = s.Comparison, Data = s.Value },
        ListExtentsOp s => new(Code.MapData) { Offset = s.Offset, Length = s.Length },
        FindObjectsOp s => new(Code.FindObjects) { Name = s.Namespace, Keys = s.ObjectNames, Snapshot = NullIfHead(s.Snapshot) },
        ListObjectsOp s => new(Code.ListObjects) { After = s.After, Max = s.Max, Name = s.Namespace, Snapshot = NullIfHead(s.Snapshot) },
        ListChangedObjectsOp s => new(Code.ListChanged)
        {
            After = s.After, Max = s.Max, Name = s.Namespace, Since = s.Since, Snapshot = NullIfHead(s.Snapshot),
        },
        ListChangedExtentsOp s => new(Code.MapChanges) { Since = s.Since, Offset = s.Offset, Length = s.Length },
        RollbackOp s => new(Code.Restore) { Snapshot = s.Snapshot },
        PauseOp s => new(Code.Pause) { Keys = s.PausedNamespaces },
        ResumeOp s => new(Code.Resume) { Keys = s.PausedNamespaces, VersionEpoch = s.Pause.Epoch.Value, Version = s.Pause.Version },
        _ => throw new NotSupportedException($"{step.GetType().Name} has no wire encoding"),
    };

    public static ObjectOp ToStep(in OpStepFields fields) => fields.Code switch
    {
        Code.Write => new WriteOp(fields.Offset, fields.Data),
        Code.Read => new ReadOp(fields.Offset, fields.Length),
        Code.WriteFull => new WriteFullOp(fields.Data),
        Code.Append => new AppendOp(fields.Data),
        Code.Create => new CreateOp(fields.Exclusive),
        Code.Truncate => new TruncateOp(fields.Length),
        Code.Zero => new ZeroOp(fields.Offset, fields.Length),
        Code.Remove => new RemoveOp(),
        Code.SetXattr => new SetXattrOp(RequireName(fields), fields.Data),
        Code.RemoveXattr => new RemoveXattrOp(RequireName(fields)),
        Code.OmapSet => new OmapSetOp(RequireEntries(fields)) { IsForReclaim = fields.FreesSpace },
        Code.OmapRemoveKeys => new OmapRemoveKeysOp(fields.Keys ?? []),
        Code.OmapClear => new OmapClearOp(),
        Code.Stat => new StatOp(),
        Code.GetXattr => new GetXattrOp(RequireName(fields)),
        Code.GetXattrs => new GetXattrsOp(),
        Code.OmapGetKeys => new OmapGetKeysOp(fields.Keys ?? []),
        Code.OmapGetRange => new OmapGetRangeOp(fields.Name, fields.Max),
        Code.AssertExists => new AssertExistsOp(),
        Code.AssertVersion => new AssertVersionOp(new Eversion(new Epoch(fields.VersionEpoch), fields.Version)),
        Code.CompareXattr => new CompareXattrOp(RequireName(fields), RequireComparison(fields), fields.Data),
        Code.CompareExtent => new CompareExtentOp(fields.Offset, fields.Data),
        Code.OmapCompare => new OmapCompareOp(RequireName(fields), RequireComparison(fields), fields.Data),
        Code.MapData => new ListExtentsOp(fields.Offset, fields.Length),
        Code.FindObjects => new FindObjectsOp(RequireName(fields), fields.Keys ?? []) { Snapshot = fields.Snapshot ?? ObjectId.Head },
        Code.ListObjects => new ListObjectsOp(fields.After, fields.Max, fields.Name) { Snapshot = fields.Snapshot ?? ObjectId.Head },
        Code.ListChanged =>
            new ListChangedObjectsOp(
                fields.After, fields.Max, RequireName(fields), RequireStartSnapshot(fields), fields.Snapshot ?? ObjectId.Head),
        Code.MapChanges => new ListChangedExtentsOp(RequireStartSnapshot(fields), fields.Offset, fields.Length),
        Code.Restore => new RollbackOp(fields.Snapshot ?? throw new FrameFormatException($"{fields.Code} step has no snapshot")),
        Code.Pause => new PauseOp(fields.Keys ?? []),
        Code.Resume => new ResumeOp(fields.Keys ?? [], new Eversion(new Epoch(fields.VersionEpoch), fields.Version)),
        _ => throw new FrameFormatException($"unknown operation code {(int)fields.Code}"),
    };

    private static ulong? NullIfHead(ulong snapshot) => snapshot == ObjectId.Head ? null : snapshot;

    private static ulong RequireStartSnapshot(in OpStepFields fields) =>
        fields.Since ?? throw new FrameFormatException($"{fields.Code} step has no starting snapshot");

    private static string RequireName(in OpStepFields fields) =>
        fields.Name ?? throw new FrameFormatException($"{fields.Code} step is missing its name field");

    private static IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> RequireEntries(in OpStepFields fields) =>
        fields.Entries
            ?? (fields.Keys is null && fields.Data.IsEmpty
                ? []
                : throw new FrameFormatException($"{fields.Code} step has no value lengths"));

    private static Comparison RequireComparison(in OpStepFields fields) =>
        fields.Comparison != 0 ? fields.Comparison : throw new FrameFormatException($"{fields.Code} step has no comparison operator");
}
