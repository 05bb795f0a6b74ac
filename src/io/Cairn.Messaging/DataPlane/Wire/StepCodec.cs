using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Code = Cairn.Messaging.Wire.OpStep.Types.Code;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Which fields of an <c>OpStep</c> each step uses, both ways.</summary>
internal static class StepCodec
{
    public static StepForm ToForm(ObjectOp step) => step switch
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
        OmapSetOp s => new(Code.OmapSet) { Entries = s.Values, MakesRoom = s.IsToMakeRoom },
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
        MapDataOp s => new(Code.MapData) { Offset = s.Offset, Length = s.Length },
        FindObjectsOp s => new(Code.FindObjects) { Name = s.Namespace, Keys = s.Sought, Snapshot = NullIfNow(s.Snapshot) },
        ListObjectsOp s => new(Code.ListObjects) { After = s.After, Max = s.Max, Name = s.Namespace, Snapshot = NullIfNow(s.Snapshot) },
        ListChangedOp s => new(Code.ListChanged)
        {
            After = s.After, Max = s.Max, Name = s.Namespace, Since = s.Since, Snapshot = NullIfNow(s.Snapshot),
        },
        MapChangesOp s => new(Code.MapChanges) { Since = s.Since, Offset = s.Offset, Length = s.Length },
        RestoreOp s => new(Code.Restore) { Snapshot = s.Snapshot },
        PauseOp s => new(Code.Pause) { Keys = s.Paused },
        ResumeOp s => new(Code.Resume) { Keys = s.Paused, VersionEpoch = s.Pause.Epoch.Value, Version = s.Pause.Version },
        _ => throw new NotSupportedException($"{step.GetType().Name} has no form on the wire"),
    };

    public static ObjectOp ToStep(in StepForm form) => form.Code switch
    {
        Code.Write => new WriteOp(form.Offset, form.Data),
        Code.Read => new ReadOp(form.Offset, form.Length),
        Code.WriteFull => new WriteFullOp(form.Data),
        Code.Append => new AppendOp(form.Data),
        Code.Create => new CreateOp(form.Exclusive),
        Code.Truncate => new TruncateOp(form.Length),
        Code.Zero => new ZeroOp(form.Offset, form.Length),
        Code.Remove => new RemoveOp(),
        Code.SetXattr => new SetXattrOp(NameOf(form), form.Data),
        Code.RemoveXattr => new RemoveXattrOp(NameOf(form)),
        Code.OmapSet => new OmapSetOp(EntriesOf(form)) { IsToMakeRoom = form.MakesRoom },
        Code.OmapRemoveKeys => new OmapRemoveKeysOp(form.Keys ?? []),
        Code.OmapClear => new OmapClearOp(),
        Code.Stat => new StatOp(),
        Code.GetXattr => new GetXattrOp(NameOf(form)),
        Code.GetXattrs => new GetXattrsOp(),
        Code.OmapGetKeys => new OmapGetKeysOp(form.Keys ?? []),
        Code.OmapGetRange => new OmapGetRangeOp(form.Name, form.Max),
        Code.AssertExists => new AssertExistsOp(),
        Code.AssertVersion => new AssertVersionOp(new Eversion(new Epoch(form.VersionEpoch), form.Version)),
        Code.CompareXattr => new CompareXattrOp(NameOf(form), ComparisonOf(form), form.Data),
        Code.CompareExtent => new CompareExtentOp(form.Offset, form.Data),
        Code.OmapCompare => new OmapCompareOp(NameOf(form), ComparisonOf(form), form.Data),
        Code.MapData => new MapDataOp(form.Offset, form.Length),
        Code.FindObjects => new FindObjectsOp(NameOf(form), form.Keys ?? []) { Snapshot = form.Snapshot ?? ObjectId.Head },
        Code.ListObjects => new ListObjectsOp(form.After, form.Max, form.Name) { Snapshot = form.Snapshot ?? ObjectId.Head },
        Code.ListChanged => new ListChangedOp(form.After, form.Max, NameOf(form), SinceOf(form), form.Snapshot ?? ObjectId.Head),
        Code.MapChanges => new MapChangesOp(SinceOf(form), form.Offset, form.Length),
        Code.Restore => new RestoreOp(form.Snapshot ?? throw new FrameFormatException($"{form.Code} without a snapshot")),
        Code.Pause => new PauseOp(form.Keys ?? []),
        Code.Resume => new ResumeOp(form.Keys ?? [], new Eversion(new Epoch(form.VersionEpoch), form.Version)),
        _ => throw new FrameFormatException($"unknown operation code {(int)form.Code}"),
    };

    private static ulong? NullIfNow(ulong snapshot) => snapshot == ObjectId.Head ? null : snapshot;

    private static ulong SinceOf(in StepForm form) =>
        form.Since ?? throw new FrameFormatException($"{form.Code} without a snapshot to begin at");

    private static string NameOf(in StepForm form) => form.Name ?? throw new FrameFormatException($"{form.Code} without a name");

    private static IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> EntriesOf(in StepForm form) =>
        form.Entries
            ?? (form.Keys is null && form.Data.IsEmpty ? [] : throw new FrameFormatException($"{form.Code} without lengths of its values"));

    private static Comparison ComparisonOf(in StepForm form) =>
        form.Comparison != 0 ? form.Comparison : throw new FrameFormatException($"{form.Code} without a comparison");
}
