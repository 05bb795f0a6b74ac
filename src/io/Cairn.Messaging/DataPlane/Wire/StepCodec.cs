using Cairn.Maps;
using Cairn.Maps.Leases;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Google.Protobuf;
using Code = Cairn.Messaging.Wire.OpStep.Types.Code;

namespace Cairn.Messaging.DataPlane.Wire;

/// <summary>Maps each kind of step to and from the fields of an <c>OpStep</c>.</summary>
internal static class StepCodec
{
    public static OpStepFields ToFields(ObjectOp step) =>
        step switch
        {
            WriteOp op => new(Code.Write) { Offset = op.Offset, Data = op.Data },
            ReadOp op => new(Code.Read) { Offset = op.Offset, Length = op.Length },
            WriteFullOp op => new(Code.WriteFull) { Data = op.Data },
            AppendOp op => new(Code.Append) { Data = op.Data },
            CreateOp op => new(Code.Create) { Exclusive = op.Exclusive },
            TruncateOp op => new(Code.Truncate) { Length = op.Size },
            ZeroOp op => new(Code.Zero) { Offset = op.Offset, Length = op.Length },
            RemoveOp => new(Code.Remove),
            SetXattrOp op => new(Code.SetXattr) { Name = op.Name, Data = op.Value },
            RemoveXattrOp op => new(Code.RemoveXattr) { Name = op.Name },
            OmapSetOp op => new(Code.OmapSet) { Entries = op.Values, FreesSpace = op.IsForReclaim },
            OmapRemoveKeysOp op => new(Code.OmapRemoveKeys) { Keys = op.Keys },
            OmapClearOp => new(Code.OmapClear),
            StatOp => new(Code.Stat),
            GetXattrOp op => new(Code.GetXattr) { Name = op.Name },
            GetXattrsOp => new(Code.GetXattrs),
            OmapGetKeysOp op => new(Code.OmapGetKeys) { Keys = op.Keys },
            OmapGetRangeOp op => OmapRangeToFields(op),
            AssertExistsOp => new(Code.AssertExists),
            AssertVersionOp op => new(Code.AssertVersion)
            {
                VersionEpoch = op.Version.Epoch.Value,
                Version = op.Version.Version,
            },
            CompareXattrOp op => new(Code.CompareXattr)
            {
                Name = op.Name,
                Comparison = op.Comparison,
                Data = op.Value,
            },
            CompareExtentOp op => new(Code.CompareExtent) { Offset = op.Offset, Data = op.Data },
            OmapCompareOp op => new(Code.OmapCompare)
            {
                Name = op.Key,
                Comparison = op.Comparison,
                Data = op.Value,
            },
            ListExtentsOp op => new(Code.MapData) { Offset = op.Offset, Length = op.Length },
            FindObjectsOp op => new(Code.FindObjects)
            {
                Name = op.Namespace,
                Keys = op.ObjectNames,
                Snapshot = NullIfHead(op.Snapshot),
            },
            ListObjectsOp op => new(Code.ListObjects)
            {
                After = op.After,
                Max = op.Max,
                Name = op.Namespace,
                Snapshot = NullIfHead(op.Snapshot),
            },
            ListChangedObjectsOp op => new(Code.ListChanged)
            {
                After = op.After,
                Max = op.Max,
                Name = op.Namespace,
                Since = op.Since,
                Snapshot = NullIfHead(op.Snapshot),
            },
            ListChangedExtentsOp op => new(Code.MapChanges)
            {
                Since = op.Since,
                Offset = op.Offset,
                Length = op.Length,
            },
            RollbackOp op => new(Code.Restore) { Snapshot = op.Snapshot },
            PauseOp op => new(Code.Pause) { Keys = op.PausedNamespaces },
            ResumeOp op => new(Code.Resume)
            {
                Keys = op.PausedNamespaces,
                VersionEpoch = op.Pause.Epoch.Value,
                Version = op.Pause.Version,
            },
            WriteSameOp op => new(Code.WriteSame)
            {
                Offset = op.Offset,
                Length = op.Length,
                Data = op.Pattern,
            },
            ChecksumOp op => new(Code.Checksum)
            {
                Offset = op.Offset,
                Length = op.Length,
                Max = op.ChunkBytes,
                Algorithm = (int)op.Algorithm,
                Seed = op.Seed,
            },
            OmapRemoveRangeOp op => new(Code.OmapRemoveRange) { Keys = op.OmapKeys },
            OmapAddOp op => new(Code.OmapAdd) { Name = op.Key, Delta = op.Delta },
            AssertLockOp op => new(Code.AssertLock) { Lease = op.Id },
            ReadClockOp => new(Code.ReadClock),
            AssertBeforeOp op => new(Code.AssertBefore)
            {
                VersionEpoch = op.Deadline.Epoch.Value,
                Version = op.Deadline.Version,
            },
            ListIntentsOp op => new(Code.ListIntents) { After = op.After },
            ListUsageOp op => UsageQueryToFields(op.Query),
            AcquireLeaseOp op => new(Code.AcquireLease) { Data = op.Lease.ToByteArray() },
            ReleaseLeaseOp op => new(Code.ReleaseLease) { Lease = op.Id, Exclusive = op.IsBreak },
            RenewLockOp op => new(Code.RenewLock) { Lease = op.Id },
            ListLeasesOp => new(Code.ListLeases),
            NotifyOp op => new(Code.Notify) { Data = op.Payload, Length = op.TimeoutMs },
            PollWatchOp op => new(Code.PollWatch)
            {
                Lease = op.Id,
                Max = op.Max,
                VersionEpoch = op.Received.Epoch.Value,
                Version = op.Received.Version,
                Entries = op.Acknowledgements,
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
            Code.Restore => new RollbackOp(RequireSnapshot(fields)),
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
            Code.OmapList => ToOmapListStep(fields),
            Code.OmapRemoveRange => ToOmapRemoveRangeStep(fields),
            Code.OmapAdd => new OmapAddOp(RequireName(fields), fields.Delta),
            Code.AssertLock => new AssertLockOp(fields.Lease),
            Code.ReadClock => new ReadClockOp(),
            Code.AssertBefore => new AssertBeforeOp(GetVersion(fields)),
            Code.ListIntents => new ListIntentsOp(fields.After),
            Code.ListUsage => new ListUsageOp(ToUsageQuery(fields)),
            Code.AcquireLease => new AcquireLeaseOp(ParseLease(fields.Data.Span)),
            Code.ReleaseLease => new ReleaseLeaseOp(fields.Lease, fields.Exclusive),
            Code.RenewLock => new RenewLockOp(fields.Lease),
            Code.ListLeases => new ListLeasesOp(),
            Code.Notify => new NotifyOp(fields.Data, fields.Length),
            Code.PollWatch => new PollWatchOp(fields.Lease, GetVersion(fields), fields.Max, RequireEntries(fields)),
            _ => throw new FrameFormatException($"unknown operation code {(int)fields.Code}"),
        };

    /// <summary>
    /// Encodes a range read as <c>OMAP_GET_RANGE</c> if it is a plain one, otherwise as <c>OMAP_LIST</c>.
    /// </summary>
    private static OpStepFields OmapRangeToFields(OmapGetRangeOp op)
    {
        bool hasNoOptions = op is { Prefix: "", IsReverse: false, KeysOnly: false };
        if (hasNoOptions && !op.OmapKeys.Any(OmapKeyEncoding.IsBinary))
        {
            return new OpStepFields(Code.OmapGetRange) { Name = op.After, Max = op.Max };
        }

        return new OpStepFields(Code.OmapList)
        {
            Name = op.After,
            Max = op.Max,
            Keys = [op.Prefix],
            Reverse = op.IsReverse,
            KeysOnly = op.KeysOnly,
        };
    }

    /// <summary>Decodes <c>OMAP_LIST</c>, whose only key, if it has one, is the prefix.</summary>
    private static OmapGetRangeOp ToOmapListStep(in OpStepFields fields)
    {
        if (fields.Keys is not null && fields.Keys.Count != 1)
        {
            throw CreateKeyCountException(fields);
        }

        return new OmapGetRangeOp(fields.Name, fields.Max)
        {
            Prefix = fields.Keys?[0] ?? "",
            IsReverse = fields.Reverse,
            KeysOnly = fields.KeysOnly,
        };
    }

    /// <summary>Decodes <c>OMAP_REMOVE_RANGE</c>, whose keys are the range's start and, optionally, its end.</summary>
    private static OmapRemoveRangeOp ToOmapRemoveRangeStep(in OpStepFields fields)
    {
        IReadOnlyList<string> keys = fields.Keys ?? [];
        if (keys.Count is not (1 or 2))
        {
            throw CreateKeyCountException(fields);
        }

        string? end = keys.Count == 2 ? keys[1] : null;
        return new OmapRemoveRangeOp(keys[0], end);
    }

    private static OpStepFields UsageQueryToFields(UsageQuery query) =>
        new(Code.ListUsage)
        {
            Name = query.Namespace,
            Exclusive = !query.IsPrefix,
            Keys = query.After is null ? null : [query.After.Value.Namespace],
            Snapshot = query.After?.Snapshot,
        };

    /// <summary>Decodes <c>LIST_USAGE</c>, whose only key, if it has one, is the namespace of the last count.</summary>
    private static UsageQuery ToUsageQuery(in OpStepFields fields)
    {
        UsageQuery query = new(RequireName(fields), IsPrefix: !fields.Exclusive);
        if (fields.Keys is null)
        {
            return query;
        }

        if (fields.Keys.Count != 1)
        {
            throw CreateKeyCountException(fields);
        }

        return query with
        {
            After = new UsageKey(fields.Keys[0], RequireSnapshot(fields)),
        };
    }

    private static FrameFormatException CreateKeyCountException(in OpStepFields fields) =>
        new($"{fields.Code} step has the wrong number of keys");

    private static Eversion GetVersion(in OpStepFields fields) => new(new Epoch(fields.VersionEpoch), fields.Version);

    private static Lease ParseLease(ReadOnlySpan<byte> bytes)
    {
        if (bytes.Length > ObjectLimits.MaxLeaseBytes)
        {
            throw new FrameFormatException("the lease is too large");
        }

        try
        {
            return Lease.Parser.ParseFrom(bytes);
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new FrameFormatException("the lease is malformed", e);
        }
    }

    private static ulong? NullIfHead(ulong snapshot) => snapshot == ObjectId.Head ? null : snapshot;

    private static ulong RequireSnapshot(in OpStepFields fields) =>
        fields.Snapshot ?? throw new FrameFormatException($"{fields.Code} step has no snapshot");

    private static ulong RequireStartSnapshot(in OpStepFields fields) =>
        fields.Since ?? throw new FrameFormatException($"{fields.Code} step has no starting snapshot");

    private static string RequireName(in OpStepFields fields) =>
        fields.Name ?? throw new FrameFormatException($"{fields.Code} step is missing its name field");

    private static IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>> RequireEntries(in OpStepFields fields)
    {
        if (fields.Entries is not null)
        {
            return fields.Entries;
        }

        // An empty list of entries is encoded as no fields at all.
        if (fields.Keys is null && fields.Data.IsEmpty)
        {
            return [];
        }

        throw new FrameFormatException($"{fields.Code} step has no value lengths");
    }

    private static Comparison RequireComparison(in OpStepFields fields)
    {
        if (fields.Comparison == 0)
        {
            throw new FrameFormatException($"{fields.Code} step has no comparison operator");
        }

        return fields.Comparison;
    }
}
