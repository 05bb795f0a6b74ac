using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Google.Protobuf;
using Code = Cairn.Messaging.Wire.OpStep.Types.Code;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Maps each kind of step to and from the fields of an <c>OpStep</c>.</summary>
internal static class StepCodec
{
    public static OpStepFields ToFields(ObjectOp step) =>
        step switch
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
            OmapGetRangeOp { Prefix: "", IsReverse: false, KeysOnly: false } s
                when !s.OmapKeys.Any(OmapKeyEncoding.IsBinary) => new(Code.OmapGetRange)
            {
                Name = s.After,
                Max = s.Max,
            },
            AssertExistsOp => new(Code.AssertExists),
            AssertVersionOp s => new(Code.AssertVersion)
            {
                VersionEpoch = s.Version.Epoch.Value,
                Version = s.Version.Version,
            },
            CompareXattrOp s => new(Code.CompareXattr)
            {
                Name = s.Name,
                Comparison = s.Comparison,
                Data = s.Value,
            },
            CompareExtentOp s => new(Code.CompareExtent) { Offset = s.Offset, Data = s.Data },
            OmapCompareOp s => new(Code.OmapCompare)
            {
                Name = s.Key,
                Comparison = s.Comparison,
                Data = s.Value,
            },
            ListExtentsOp s => new(Code.MapData) { Offset = s.Offset, Length = s.Length },
            FindObjectsOp s => new(Code.FindObjects)
            {
                Name = s.Namespace,
                Keys = s.ObjectNames,
                Snapshot = NullIfHead(s.Snapshot),
            },
            ListObjectsOp s => new(Code.ListObjects)
            {
                After = s.After,
                Max = s.Max,
                Name = s.Namespace,
                Snapshot = NullIfHead(s.Snapshot),
            },
            ListChangedObjectsOp s => new(Code.ListChanged)
            {
                After = s.After,
                Max = s.Max,
                Name = s.Namespace,
                Since = s.Since,
                Snapshot = NullIfHead(s.Snapshot),
            },
            ListChangedExtentsOp s => new(Code.MapChanges)
            {
                Since = s.Since,
                Offset = s.Offset,
                Length = s.Length,
            },
            RollbackOp s => new(Code.Restore) { Snapshot = s.Snapshot },
            PauseOp s => new(Code.Pause) { Keys = s.PausedNamespaces },
            ResumeOp s => new(Code.Resume)
            {
                Keys = s.PausedNamespaces,
                VersionEpoch = s.Pause.Epoch.Value,
                Version = s.Pause.Version,
            },
            WriteSameOp s => new(Code.WriteSame)
            {
                Offset = s.Offset,
                Length = s.Length,
                Data = s.Pattern,
            },
            ChecksumOp s => new(Code.Checksum)
            {
                Offset = s.Offset,
                Length = s.Length,
                Max = s.ChunkBytes,
                Algorithm = (int)s.Algorithm,
                Seed = s.Seed,
            },
            OmapGetRangeOp s => new(Code.OmapList)
            {
                Name = s.After,
                Max = s.Max,
                Keys = [s.Prefix],
                Reverse = s.IsReverse,
                KeysOnly = s.KeysOnly,
            },
            OmapRemoveRangeOp s => new(Code.OmapRemoveRange) { Keys = s.OmapKeys },
            OmapAddOp s => new(Code.OmapAdd) { Name = s.Key, Delta = s.Delta },
            AssertLockOp s => new(Code.AssertLock) { Lease = s.Id },
            ReadClockOp => new(Code.ReadClock),
            AssertBeforeOp s => new(Code.AssertBefore)
            {
                VersionEpoch = s.Deadline.Epoch.Value,
                Version = s.Deadline.Version,
            },
            ListIntentsOp s => new(Code.ListIntents) { After = s.After },
            AcquireLeaseOp s => new(Code.AcquireLease) { Data = s.Lease.ToByteArray() },
            ReleaseLeaseOp s => new(Code.ReleaseLease) { Lease = s.Id, Exclusive = s.IsBreak },
            RenewLockOp s => new(Code.RenewLock) { Lease = s.Id },
            ListLeasesOp => new(Code.ListLeases),
            NotifyOp s => new(Code.Notify) { Data = s.Payload, Length = s.TimeoutMs },
            PollWatchOp s => new(Code.PollWatch)
            {
                Lease = s.Id,
                Max = s.Max,
                VersionEpoch = s.Received.Epoch.Value,
                Version = s.Received.Version,
                Entries = s.Acknowledgements,
            },
            _ => throw new NotSupportedException($"{step.GetType().Name} has no wire encoding"),
        };

    public static ObjectOp ToStep(in OpStepFields fields) =>
        fields.Code switch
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
            Code.AssertVersion => new AssertVersionOp(GetVersion(fields)),
            Code.CompareXattr => new CompareXattrOp(RequireName(fields), RequireComparison(fields), fields.Data),
            Code.CompareExtent => new CompareExtentOp(fields.Offset, fields.Data),
            Code.OmapCompare => new OmapCompareOp(RequireName(fields), RequireComparison(fields), fields.Data),
            Code.MapData => new ListExtentsOp(fields.Offset, fields.Length),
            Code.FindObjects => new FindObjectsOp(RequireName(fields), fields.Keys ?? [])
            {
                Snapshot = fields.Snapshot ?? ObjectId.Head,
            },
            Code.ListObjects => new ListObjectsOp(fields.After, fields.Max, fields.Name)
            {
                Snapshot = fields.Snapshot ?? ObjectId.Head,
            },
            Code.ListChanged => new ListChangedObjectsOp(
                fields.After,
                fields.Max,
                RequireName(fields),
                RequireStartSnapshot(fields),
                fields.Snapshot ?? ObjectId.Head
            ),
            Code.MapChanges => new ListChangedExtentsOp(RequireStartSnapshot(fields), fields.Offset, fields.Length),
            Code.Restore => new RollbackOp(
                fields.Snapshot ?? throw new FrameFormatException($"{fields.Code} step has no snapshot")
            ),
            Code.Pause => new PauseOp(fields.Keys ?? []),
            Code.Resume => new ResumeOp(fields.Keys ?? [], GetVersion(fields)),
            Code.WriteSame => new WriteSameOp(fields.Offset, fields.Length, fields.Data),
            Code.Checksum => new ChecksumOp(
                (ChecksumKind)fields.Algorithm,
                fields.Offset,
                fields.Length,
                fields.Max,
                fields.Seed
            ),
            Code.OmapList when fields.Keys is null or [_] => new OmapGetRangeOp(fields.Name, fields.Max)
            {
                Prefix = fields.Keys?[0] ?? "",
                IsReverse = fields.Reverse,
                KeysOnly = fields.KeysOnly,
            },
            Code.OmapRemoveRange when fields.Keys is [_] or [_, _] => new OmapRemoveRangeOp(
                fields.Keys[0],
                fields.Keys.ElementAtOrDefault(1)
            ),
            Code.OmapList or Code.OmapRemoveRange => throw new FrameFormatException(
                $"{fields.Code} step has the wrong number of keys"
            ),
            Code.OmapAdd => new OmapAddOp(RequireName(fields), fields.Delta),
            Code.AssertLock => new AssertLockOp(fields.Lease),
            Code.ReadClock => new ReadClockOp(),
            Code.AssertBefore => new AssertBeforeOp(GetVersion(fields)),
            Code.ListIntents => new ListIntentsOp(fields.After),
            Code.AcquireLease => new AcquireLeaseOp(ParseLease(fields.Data.Span)),
            Code.ReleaseLease => new ReleaseLeaseOp(fields.Lease, fields.Exclusive),
            Code.RenewLock => new RenewLockOp(fields.Lease),
            Code.ListLeases => new ListLeasesOp(),
            Code.Notify => new NotifyOp(fields.Data, fields.Length),
            Code.PollWatch => new PollWatchOp(fields.Lease, GetVersion(fields), fields.Max, RequireEntries(fields)),
            _ => throw new FrameFormatException($"unknown operation code {(int)fields.Code}"),
        };

    private static Eversion GetVersion(in OpStepFields fields) => new(new Epoch(fields.VersionEpoch), fields.Version);

    private static Lease ParseLease(ReadOnlySpan<byte> bytes)
    {
        try
        {
            return bytes.Length <= ObjectLimits.MaxLeaseBytes
                ? Lease.Parser.ParseFrom(bytes)
                : throw new FrameFormatException("the lease is too large");
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new FrameFormatException("the lease is malformed", e);
        }
    }

    private static ulong? NullIfHead(ulong snapshot) => snapshot == ObjectId.Head ? null : snapshot;

    private static ulong RequireStartSnapshot(in OpStepFields fields) =>
        fields.Since ?? throw new FrameFormatException($"{fields.Code} step has no starting snapshot");

    private static string RequireName(in OpStepFields fields) =>
        fields.Name ?? throw new FrameFormatException($"{fields.Code} step is missing its name field");

    private static IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> RequireEntries(in OpStepFields fields) =>
        fields.Entries
        ?? (
            fields.Keys is null && fields.Data.IsEmpty
                ? []
                : throw new FrameFormatException($"{fields.Code} step has no value lengths")
        );

    private static Comparison RequireComparison(in OpStepFields fields) =>
        fields.Comparison != 0
            ? fields.Comparison
            : throw new FrameFormatException($"{fields.Code} step has no comparison operator");
}
