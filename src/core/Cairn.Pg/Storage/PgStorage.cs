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
    private const byte EntryTag = 1;
    private const byte DupTag = 2;
    private const byte WrittenTag = 3;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? Scratch;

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
        buffer = GetScratchBuffer();
        writer = new ByteWriter(buffer);
        PgCodec.Write(writer, info.LastUpdate);
        Write(writer, new FastInfo(info.LogTail, info.ObjectCount, info.Bytes));
        transaction.Add(new SetMeta(MetaKeys.FastInfo, buffer.WrittenSpan.ToArray()));
        buffer = GetScratchBuffer();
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

    /// <summary>
    /// Stores the ages of the requests that the log no longer tracks, and of those that it will drop later.
    /// </summary>
    public static void AddRequestAges(StoreTransaction transaction, PgLog log)
    {
        if (!log.HasUntrackedRequests)
        {
            transaction.Add(new RemoveMeta(MetaKeys.TrimmedAges));
            return;
        }

        ArrayBufferWriter<byte> buffer = GetScratchBuffer();
        var writer = new ByteWriter(buffer);
        writer.WriteVarInt(0); // This field is unused. Cairn 0.1 stored a wall clock time in it.
        foreach (RequestAge age in log.Ages)
        {
            writer.WriteVarUInt(age.UpTo);
            writer.WriteVarInt(age.AgeMs);
        }

        transaction.Add(new SetMeta(MetaKeys.TrimmedAges, buffer.WrittenSpan.ToArray()));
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
        AddRequestAges(transaction, log);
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

        AddRequestAges(transaction, log);
        foreach (DupEntry dup in outcome.Dups)
        {
            AddDup(transaction, dup);
        }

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

    public static Epoch? ReadStoredEpoch(IObjectCatalog catalog, PgId pg)
    {
        if (catalog.GetMeta(pg, MetaKeys.Info) is not { } bytes)
        {
            return null;
        }

        return IsSplitInterrupted(catalog, pg) ? null : ReadEpoch(bytes);
    }

    /// <summary>
    /// Whether this is a child whose metadata was stored, but whose parent never completed the split.
    /// </summary>
    private static bool IsSplitInterrupted(IObjectCatalog catalog, PgId pg)
    {
        if (catalog.GetMeta(pg, MetaKeys.SplitOrigin) is not { } origin)
        {
            return false;
        }

        var reader = new ByteReader(origin);
        var parent = pg with { Seed = reader.ReadVarUInt32() };
        Epoch splitIn = PgCodec.ReadEpoch(ref reader);
        return catalog.GetMeta(parent, MetaKeys.Info) is { } info && ReadEpoch(info) < splitIn;
    }

    /// <summary>Reads the pool's pg_num from the value of <see cref="MetaKeys.Info"/>.</summary>
    public static uint ReadPgNum(ReadOnlySpan<byte> info)
    {
        var reader = new ByteReader(info);
        ValidateFormatVersion(reader.ReadByte());
        PgCodec.ReadEpoch(ref reader);
        PgCodec.ReadInfo(ref reader);
        return reader.ReadVarUInt32();
    }

    private static Epoch ReadEpoch(byte[] info)
    {
        var reader = new ByteReader(info);
        ValidateFormatVersion(reader.ReadByte());
        return PgCodec.ReadEpoch(ref reader);
    }

    /// <param name="now">The current time. It can be omitted when the PG is only inspected.</param>
    public static StoredPg Read(IObjectCatalog catalog, PgId pg, PgTime now = default)
    {
        byte[]? bytes = catalog.GetMeta(pg, MetaKeys.Info);
        byte[]? fast = catalog.GetMeta(pg, MetaKeys.FastInfo);
        byte[]? intervals = catalog.GetMeta(pg, MetaKeys.PastIntervals);
        Invariant.Require(
            bytes is not null && fast is not null && intervals is not null,
            $"the stored metadata of pg {pg} must be complete"
        );
        var reader = new ByteReader(bytes);
        ValidateFormatVersion(reader.ReadByte());
        Epoch epoch = PgCodec.ReadEpoch(ref reader);
        PgInfo info = PgCodec.ReadInfo(ref reader);
        uint pgNum = reader.ReadVarUInt32();
        var pastReader = new ByteReader(intervals);
        PastIntervals past = PgCodec.ReadPastIntervals(ref pastReader);
        var fastReader = new ByteReader(fast);
        Eversion head = PgCodec.ReadEversion(ref fastReader);
        var log = new StoredLogBuilder(head, ReadFastInfo(ref fastReader));
        ReadLog(catalog, pg, log);
        info = info with
        {
            LastUpdate = log.Head,
            LogTail = log.Info.Tail,
            ObjectCount = log.Info.ObjectCount,
            Bytes = log.Info.Bytes,
        };

        var missing = new MissingSet();
        foreach (var (_, value) in catalog.ListMeta(pg, MetaKeys.AllMissing.From, MetaKeys.AllMissing.To))
        {
            var missingReader = new ByteReader(value);
            missing.Set(PgCodec.ReadMissing(ref missingReader));
        }

        return new StoredPg(
            info,
            epoch,
            pgNum,
            past,
            PgLog.From(ReadRequestAges(catalog, pg, log.ToSegment()), now),
            missing,
            ReadScrubFindings(catalog, pg)
        );
    }

    private static LogSegment ReadRequestAges(IObjectCatalog catalog, PgId pg, LogSegment log)
    {
        if (catalog.GetMeta(pg, MetaKeys.TrimmedAges) is not { } bytes)
        {
            return log;
        }

        var reader = new ByteReader(bytes);
        reader.ReadVarInt(); // The first field is unused.
        List<RequestAge> ages = [];
        while (reader.Remaining > 0)
        {
            ulong upTo = reader.ReadVarUInt();
            ages.Add(new RequestAge(upTo, reader.ReadVarInt()));
        }

        return log with
        {
            Ages = ages,
        };
    }

    private static ScrubFindings ReadScrubFindings(IObjectCatalog catalog, PgId pg)
    {
        if (catalog.GetMeta(pg, MetaKeys.ScrubFindings) is not { } bytes)
        {
            return default;
        }

        var reader = new ByteReader(bytes);
        ScrubFindings findings = PgCodec.ReadScrubFindings(ref reader);
        return findings with { ByOsd = PgCodec.ReadOsdScrubErrors(ref reader) };
    }

    private static void ReadLog(IObjectCatalog catalog, PgId pg, StoredLogBuilder log)
    {
        foreach ((_, byte[] value) in catalog.ListLog(pg))
        {
            var reader = new ByteReader(value);
            switch (reader.ReadByte())
            {
                case DupTag:
                    log.Add(PgCodec.ReadDup(ref reader));
                    break;
                case EntryTag:
                    log.Add(ReadLogEntry(ref reader));
                    break;
                case WrittenTag:
                    FastInfo info = ReadFastInfo(ref reader);
                    log.AddWriteEntry(ReadLogEntry(ref reader), info);
                    break;
                case var tag:
                    throw new MalformedDataException($"pg {pg} has a log entry of unknown type {tag}");
            }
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
        return new FastInfo(tail, reader.ReadVarInt(), reader.ReadVarInt());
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

    private static ArrayBufferWriter<byte> GetScratchBuffer()
    {
        ArrayBufferWriter<byte> scratch = Scratch ??= new ArrayBufferWriter<byte>(512);
        scratch.ResetWrittenCount();
        return scratch;
    }

    private static LogEntry ReadLogEntry(ref ByteReader reader)
    {
        LogEntry entry = PgCodec.ReadLogEntry(ref reader);
        return ObjectChangesCodec.ReadOmapKeys(entry, ref reader);
    }
}
