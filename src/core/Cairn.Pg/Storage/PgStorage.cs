using System.Buffers;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Storage;

/// <summary>Adds a PG's metadata to the transactions that modify its objects, and reads it back.</summary>
/// <remarks>
/// The head, tail and counts change with every write, so they are stored in the write's own log entry
/// (<see cref="AddWriteEntry"/>). Any other change to the log (peering, backfill, splits) stores them in
/// <see cref="MetaKeys.FastInfo"/>. The newer of the two applies: an entry that has these fields and is newer than that
/// head was written after it, because any code that removes or inserts entries stores the resulting head in the same
/// transaction.
/// </remarks>
internal static class PgStorage
{
    private const byte FormatVersion = 1;

    // The first byte of each record in the stored log identifies its type: a log entry, a dup, or a write's log entry
    // that is preceded by a FastInfo.
    private const byte EntryTag = 1;
    private const byte DupTag = 2;
    private const byte WrittenTag = 3;

    private const int InitialScratchBytes = 512;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? Scratch;

    /// <summary>Stores the PG's complete info and its past intervals.</summary>
    /// <param name="pgNum">
    /// The pool's pg_num in <paramref name="storedEpoch"/>. If that map has been trimmed when the PG is loaded, this
    /// shows which children have been split from it since.
    /// </param>
    public static void AddInfo(
        StoreTransaction transaction,
        PgInfo info,
        Epoch storedEpoch,
        uint pgNum,
        PastIntervals past
    )
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        writer.WriteByte(FormatVersion);
        writer.WriteVarUInt(storedEpoch.Value);
        PgCodec.Write(writer, info);
        writer.WriteVarUInt(pgNum);
        transaction.Add(new SetMeta(MetaKeys.Info, buffer.WrittenSpan.ToArray()));

        AddFastInfo(transaction, info);
        AddPastIntervals(transaction, past);
    }

    private static void AddFastInfo(StoreTransaction transaction, PgInfo info)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        PgCodec.Write(writer, info.LastUpdate);
        Write(writer, new FastInfo(info.LogTail, info.ObjectCount, info.Bytes));
        transaction.Add(new SetMeta(MetaKeys.FastInfo, buffer.WrittenSpan.ToArray()));
    }

    private static void AddPastIntervals(StoreTransaction transaction, PastIntervals past)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        PgCodec.Write(new ByteWriter(buffer), past);
        transaction.Add(new SetMeta(MetaKeys.PastIntervals, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Stores a new write's log entry together with the PG's tail and counts after it.</summary>
    public static void AddWriteEntry(StoreTransaction transaction, LogEntry entry, in FastInfo info)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        writer.WriteByte(WrittenTag);
        Write(writer, info);
        PgCodec.Write(writer, entry);
        ObjectChangesCodec.WriteOmapKeys(writer, entry.Changes);
        transaction.Add(new SetLog(entry.Version, buffer.WrittenSpan.ToArray()));
    }

    public static void AddLogEntry(StoreTransaction transaction, LogEntry entry)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        writer.WriteByte(EntryTag);
        PgCodec.Write(writer, entry);
        ObjectChangesCodec.WriteOmapKeys(writer, entry.Changes);
        transaction.Add(new SetLog(entry.Version, buffer.WrittenSpan.ToArray()));
    }

    public static void AddDup(StoreTransaction transaction, DupEntry dup)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        writer.WriteByte(DupTag);
        PgCodec.Write(writer, dup);
        transaction.Add(new SetLog(dup.Version, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Stores the summary of the requests that the log no longer tracks.</summary>
    public static void AddRequestFloors(StoreTransaction transaction, PgLog log)
    {
        transaction.Add(new RemoveMeta(MetaKeys.LegacyRequestAges));
        if (log.Floors.IsEmpty)
        {
            transaction.Add(new RemoveMeta(MetaKeys.RequestFloors));
            return;
        }

        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        PgCodec.Write(new ByteWriter(buffer), log.Floors.ToSnapshot());
        transaction.Add(new SetMeta(MetaKeys.RequestFloors, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Stores the current state of an object in the missing set.</summary>
    public static void AddMissingUpdate(StoreTransaction transaction, MissingSet missing, ObjectId id)
    {
        if (missing.TryGet(id, out MissingItem item))
        {
            ArrayBufferWriter<byte> buffer = GetScratchBuffer();
            PgCodec.Write(new ByteWriter(buffer), item);
            transaction.Add(new SetMeta(MetaKeys.GetMissingKey(id), buffer.WrittenSpan.ToArray()));
        }
        else
        {
            transaction.Add(new RemoveMeta(MetaKeys.GetMissingKey(id)));
        }
    }

    /// <summary>Replaces the entire stored log and missing set.</summary>
    public static void AddLogRewrite(StoreTransaction transaction, PgLog log, MissingSet missing)
    {
        transaction.Add(new ClearLog());
        transaction.Add(new RemoveMetaRange(MetaKeys.AllMissing.From, MetaKeys.AllMissing.To));

        AddRequestFloors(transaction, log);
        foreach (DupEntry dup in log.ListDups())
        {
            AddDup(transaction, dup);
        }

        for (int i = 0; i < log.Count; i++)
        {
            AddLogEntry(transaction, log[i]);
        }

        foreach (MissingItem item in missing.Items)
        {
            AddMissingUpdate(transaction, missing, item.Object);
        }
    }

    /// <summary>Stores the changes that a log merge has made to the log, the objects and the missing set.</summary>
    /// <param name="log">The log after the merge.</param>
    public static void AddLogMergeResult(
        StoreTransaction transaction,
        PgLog log,
        LogMergeResult outcome,
        MissingSet missing
    )
    {
        foreach (LogEntry entry in outcome.Divergent)
        {
            transaction.Add(new RemoveLog(entry.Version));
        }

        // Both of these serve to detect resent requests: a dup records a request whose log entry has been trimmed, and
        // the floors summarize the requests that are no longer recorded at all.
        AddRequestFloors(transaction, log);
        foreach (DupEntry dup in outcome.Dups)
        {
            AddDup(transaction, dup);
        }

        // The merge may have lengthened the log at its old end (Extended) and at its new end (Added).
        foreach (LogEntry entry in outcome.Extended.Concat(outcome.Added))
        {
            AddLogEntry(transaction, entry);
        }

        foreach (ObjectId id in outcome.Removed)
        {
            transaction.Add(new RemoveObject(id));
        }

        foreach (ObjectId id in outcome.AffectedObjects)
        {
            AddMissingUpdate(transaction, missing, id);
        }
    }

    public static void AddScrubFindings(StoreTransaction transaction, ScrubFindings findings)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        PgCodec.Write(writer, findings);
        PgCodec.Write(writer, findings.ByOsd);
        transaction.Add(new SetMeta(MetaKeys.ScrubFindings, buffer.WrittenSpan.ToArray()));
    }

    public static void AddSplitOrigin(StoreTransaction transaction, uint parentSeed, Epoch splitIn)
    {
        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        writer.WriteVarUInt(parentSeed);
        writer.WriteVarUInt(splitIn.Value);
        transaction.Add(new SetMeta(MetaKeys.SplitOrigin, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Reads the epoch of the newest map that the PG had acted on.</summary>
    /// <returns>Null if the collection does not belong to a PG, or is left over from an interrupted split.</returns>
    public static Epoch? ReadStoredEpoch(IObjectCatalog catalog, PgId pg)
    {
        byte[]? info = catalog.GetMeta(pg, MetaKeys.Info);
        if (info is null || IsSplitInterrupted(catalog, pg))
        {
            return null;
        }

        return ReadEpoch(info);
    }

    /// <summary>
    /// Whether this is a child whose metadata was stored, but whose parent never completed the split.
    /// </summary>
    private static bool IsSplitInterrupted(IObjectCatalog catalog, PgId pg)
    {
        byte[]? origin = catalog.GetMeta(pg, MetaKeys.SplitOrigin);
        if (origin is null)
        {
            return false;
        }

        var reader = new ByteReader(origin);
        uint parentSeed = reader.ReadVarUInt32();
        Epoch splitIn = PgCodec.ReadEpoch(ref reader);

        PgId parent = pg with { Seed = parentSeed };
        byte[]? parentInfo = catalog.GetMeta(parent, MetaKeys.Info);
        return parentInfo is not null && ReadEpoch(parentInfo) < splitIn;
    }

    /// <summary>Reads the pool's pg_num from the value of <see cref="MetaKeys.Info"/>.</summary>
    public static uint ReadPgNum(ReadOnlySpan<byte> info)
    {
        var reader = new ByteReader(info);
        ValidateFormatVersion(reader.ReadByte());

        // The stored epoch and the info precede pg_num, and are read only to skip them.
        PgCodec.ReadEpoch(ref reader);
        PgCodec.ReadInfo(ref reader);
        return reader.ReadVarUInt32();
    }

    /// <summary>Reads the head of the log from a transaction that stores all of a PG's metadata.</summary>
    public static Eversion ReadLogHead(StoreTransaction metadata)
    {
        List<Eversion> versions = [Eversion.Zero, .. metadata.Ops.OfType<SetLog>().Select(static op => op.Version)];
        foreach (SetMeta fastInfo in metadata.Ops.OfType<SetMeta>().Where(static op => op.Key == MetaKeys.FastInfo))
        {
            var reader = new ByteReader(fastInfo.Value.Span);
            versions.Add(PgCodec.ReadEversion(ref reader));
        }

        return versions.Max();
    }

    private static Epoch ReadEpoch(byte[] info)
    {
        var reader = new ByteReader(info);
        ValidateFormatVersion(reader.ReadByte());
        return PgCodec.ReadEpoch(ref reader);
    }

    /// <summary>Reads all of a PG's metadata, including its log and missing set.</summary>
    public static StoredPg Read(IObjectCatalog catalog, PgId pg)
    {
        byte[]? infoBytes = catalog.GetMeta(pg, MetaKeys.Info);
        byte[]? fastInfoBytes = catalog.GetMeta(pg, MetaKeys.FastInfo);
        byte[]? intervalBytes = catalog.GetMeta(pg, MetaKeys.PastIntervals);
        Invariant.Require(
            infoBytes is not null && fastInfoBytes is not null && intervalBytes is not null,
            $"the stored metadata of pg {pg} must be complete"
        );

        (Epoch epoch, PgInfo info, uint pgNum) = DecodeInfo(infoBytes);

        var intervalReader = new ByteReader(intervalBytes);
        PastIntervals past = PgCodec.ReadPastIntervals(ref intervalReader);

        // Writes do not update the complete info. The fields that they change are stored with each log entry of a
        // write, and in a small record (the fast info). ReadLog takes the newer of the two.
        StoredLogBuilder storedLog = ReadLog(catalog, pg, fastInfoBytes);
        info = info with
        {
            LastUpdate = storedLog.Head,
            LogTail = storedLog.Info.Tail,
            ObjectCount = storedLog.Info.ObjectCount,
            Bytes = storedLog.Info.Bytes,
        };

        // The request floors summarize the client requests that the log has dropped and can no longer recognize.
        MissingSet missing = ReadMissingSet(catalog, pg);
        LogSegment segment = storedLog.ToSegment() with { Dropped = ReadRequestFloors(catalog, pg) };
        PgLog log = PgLog.From(segment);
        ScrubFindings findings = ReadScrubFindings(catalog, pg);
        return new StoredPg(info, epoch, pgNum, past, log, missing, findings);
    }

    private static (Epoch MapEpoch, PgInfo Info, uint PgNum) DecodeInfo(byte[] bytes)
    {
        var reader = new ByteReader(bytes);
        ValidateFormatVersion(reader.ReadByte());
        Epoch epoch = PgCodec.ReadEpoch(ref reader);
        PgInfo info = PgCodec.ReadInfo(ref reader);
        uint pgNum = reader.ReadVarUInt32();
        return (epoch, info, pgNum);
    }

    private static MissingSet ReadMissingSet(IObjectCatalog catalog, PgId pg)
    {
        var missing = new MissingSet();
        foreach (var (_, value) in catalog.ListMeta(pg, MetaKeys.AllMissing.From, MetaKeys.AllMissing.To))
        {
            var reader = new ByteReader(value);
            missing.Set(PgCodec.ReadMissing(ref reader));
        }

        return missing;
    }

    private static DroppedRequests ReadRequestFloors(IObjectCatalog catalog, PgId pg)
    {
        byte[]? bytes = catalog.GetMeta(pg, MetaKeys.RequestFloors);
        if (bytes is not null)
        {
            var reader = new ByteReader(bytes);
            return PgCodec.ReadDroppedRequests(ref reader);
        }

        // Release 0.1 did not record whose requests it dropped. None of them had a position, so the lowest possible
        // horizon covers them all.
        bool hasDroppedRequests = catalog.GetMeta(pg, MetaKeys.LegacyRequestAges) is not null;
        return hasDroppedRequests ? new DroppedRequests(new Eversion(Epoch.None, 1), []) : DroppedRequests.None;
    }

    private static ScrubFindings ReadScrubFindings(IObjectCatalog catalog, PgId pg)
    {
        byte[]? bytes = catalog.GetMeta(pg, MetaKeys.ScrubFindings);
        if (bytes is null)
        {
            return default;
        }

        var reader = new ByteReader(bytes);
        ScrubFindings findings = PgCodec.ReadScrubFindings(ref reader);
        return findings with { ByOsd = PgCodec.ReadOsdScrubErrors(ref reader) };
    }

    private static StoredLogBuilder ReadLog(IObjectCatalog catalog, PgId pg, byte[] fastInfoBytes)
    {
        var reader = new ByteReader(fastInfoBytes);
        Eversion head = PgCodec.ReadEversion(ref reader);
        FastInfo info = ReadFastInfo(ref reader);

        var log = new StoredLogBuilder(head, info);
        foreach ((_, byte[] value) in catalog.ListLog(pg))
        {
            ReadLogRecord(pg, value, log);
        }

        return log;
    }

    private static void ReadLogRecord(PgId pg, byte[] value, StoredLogBuilder log)
    {
        var reader = new ByteReader(value);
        byte tag = reader.ReadByte();
        switch (tag)
        {
            case DupTag:
                log.Add(PgCodec.ReadDup(ref reader));
                break;
            case EntryTag:
                log.Add(ReadLogEntry(ref reader));
                break;
            case WrittenTag:
                FastInfo info = ReadFastInfo(ref reader);
                LogEntry entry = ReadLogEntry(ref reader);
                log.AddWriteEntry(entry, info);
                break;
            default:
                throw new MalformedDataException($"pg {pg} has a log entry of unknown type {tag}");
        }
    }

    private static void Write(ByteWriter writer, in FastInfo info)
    {
        PgCodec.Write(writer, info.Tail);
        writer.WriteVarInt(info.ObjectCount);
        writer.WriteVarInt(info.Bytes);
    }

    private static FastInfo ReadFastInfo(ref ByteReader reader)
    {
        Eversion tail = PgCodec.ReadEversion(ref reader);
        long objectCount = reader.ReadVarInt();
        long bytes = reader.ReadVarInt();
        return new FastInfo(tail, objectCount, bytes);
    }

    private static void ValidateFormatVersion(byte version)
    {
        if (version != FormatVersion)
        {
            throw new MalformedDataException(
                $"unsupported PG info version {version}; this release supports version {FormatVersion}"
            );
        }
    }

    /// <summary>Returns this thread's buffer, emptied. Its contents are valid until the next call.</summary>
    private static ArrayBufferWriter<byte> GetScratchBuffer()
    {
        ArrayBufferWriter<byte> scratch = Scratch ??= new ArrayBufferWriter<byte>(InitialScratchBytes);
        scratch.ResetWrittenCount();
        return scratch;
    }

    private static LogEntry ReadLogEntry(ref ByteReader reader)
    {
        LogEntry entry = PgCodec.ReadLogEntry(ref reader);
        return ObjectChangesCodec.ReadOmapKeys(entry, ref reader);
    }
}
