using System.Buffers;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Storage;

/// <summary>Puts a PG's own state into transactions, beside the objects it speaks of, and reads it back.</summary>
/// <remarks>
/// Head, tail and counts change with every write, so the write's own log entry says them (<see cref="AddWritten"/>), and
/// <see cref="MetaKeys.FastInfo"/> whatever else changes the log: peering, filling, splits. Of the two the newer counts: an entry that says
/// them and is newer than that head was written after it, since whoever takes entries away or puts others in says the head that is left in
/// the same transaction.
/// </remarks>
internal static class PgStorage
{
    private const byte FormatVersion = 1;
    private const byte EntryTag = 1;
    private const byte DupTag = 2;
    private const byte WrittenTag = 3;

    [ThreadStatic]
    private static ArrayBufferWriter<byte>? _scratch;

    /// <param name="pgNum">
    /// The pool's pg_num in <paramref name="storedEpoch"/>. If that map is gone when the PG is loaded, this shows which children have split
    /// off since.
    /// </param>
    public static void AddInfo(StoreTransaction transaction, PgInfo info, Epoch storedEpoch, uint pgNum, PastIntervals past)
    {
        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        writer.Byte(FormatVersion);
        writer.VarUInt(storedEpoch.Value);
        PgCodec.Write(writer, info);
        writer.VarUInt(pgNum);
        transaction.Add(new SetMeta(MetaKeys.Info, buffer.WrittenSpan.ToArray()));
        buffer = Scratch();
        writer = new ByteWriter(buffer);
        PgCodec.Write(writer, info.LastUpdate);
        Write(writer, new FastInfo(info.LogTail, info.ObjectCount, info.Bytes));
        transaction.Add(new SetMeta(MetaKeys.FastInfo, buffer.WrittenSpan.ToArray()));
        buffer = Scratch();
        PgCodec.Write(new ByteWriter(buffer), past);
        transaction.Add(new SetMeta(MetaKeys.PastIntervals, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Stores a new write's log entry together with the PG's tail and counts after it.</summary>
    public static void AddWritten(StoreTransaction transaction, LogEntry entry, in FastInfo info)
    {
        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        writer.Byte(WrittenTag);
        Write(writer, info);
        PgCodec.Write(writer, entry);
        EntryDetails.Write(writer, entry);
        transaction.Add(new SetLog(entry.Version, buffer.WrittenSpan.ToArray()));
    }

    public static void AddLogEntry(StoreTransaction transaction, LogEntry entry)
    {
        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        writer.Byte(EntryTag);
        PgCodec.Write(writer, entry);
        EntryDetails.Write(writer, entry);
        transaction.Add(new SetLog(entry.Version, buffer.WrittenSpan.ToArray()));
    }

    public static void AddDup(StoreTransaction transaction, DupEntry dup)
    {
        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        writer.Byte(DupTag);
        PgCodec.Write(writer, dup);
        PgCodec.WriteSender(writer, dup.Request);
        transaction.Add(new SetLog(dup.Version, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Stores the ages of the requests that the log has forgotten, and of those that it will forget.</summary>
    public static void AddForgotten(StoreTransaction transaction, PgLog log)
    {
        if (log.ForgottenUnixMs == 0)
        {
            transaction.Add(new RemoveMeta(MetaKeys.Forgotten));
            return;
        }

        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        writer.VarInt(log.ForgottenUnixMs); // Older releases read only this field.
        foreach (RequestAge age in log.Ages)
        {
            writer.VarUInt(age.UpTo);
            writer.VarInt(age.AgeMs);
        }

        transaction.Add(new SetMeta(MetaKeys.Forgotten, buffer.WrittenSpan.ToArray()));
    }

    /// <summary>Records what the missing set now says of an object.</summary>
    public static void AddMissing(StoreTransaction transaction, MissingSet missing, ObjectId id)
    {
        if (missing.TryGet(id, out MissingItem item))
        {
            ArrayBufferWriter<byte> buffer = Scratch();
            PgCodec.Write(new ByteWriter(buffer), item);
            transaction.Add(new SetMeta(MetaKeys.Missing(id), buffer.WrittenSpan.ToArray()));
        }
        else
        {
            transaction.Add(new RemoveMeta(MetaKeys.Missing(id)));
        }
    }

    /// <summary>Replaces the whole stored log and missing set.</summary>
    public static void AddWholeLog(StoreTransaction transaction, PgLog log, MissingSet missing)
    {
        transaction.Add(new ClearLog());
        transaction.Add(new RemoveMetaRange(OldLogKeys.All.From, OldLogKeys.All.To)); // Left by an older release's interrupted split.
        transaction.Add(new RemoveMetaRange(MetaKeys.AllMissing.From, MetaKeys.AllMissing.To));
        AddForgotten(transaction, log);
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
            AddMissing(transaction, missing, item.Object);
        }
    }

    /// <param name="log">The log after the merge.</param>
    public static void AddMerge(StoreTransaction transaction, PgLog log, LogMergeOutcome outcome, MissingSet missing)
    {
        foreach (LogEntry entry in outcome.Divergent)
        {
            transaction.Add(new RemoveLog(entry.Version));
        }

        AddForgotten(transaction, log);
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

        foreach (ObjectId id in outcome.Touched)
        {
            AddMissing(transaction, missing, id);
        }
    }

    public static void AddScrubFindings(StoreTransaction transaction, ScrubFindings findings)
    {
        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        PgCodec.Write(writer, findings);
        PgCodec.Write(writer, findings.ByOsd); // Older releases ignore this part.
        transaction.Add(new SetMeta(MetaKeys.ScrubFindings, buffer.WrittenSpan.ToArray()));
    }

    public static void AddSplitOrigin(StoreTransaction transaction, uint parentSeed, Epoch splitIn)
    {
        ArrayBufferWriter<byte> buffer = Scratch();
        var writer = new ByteWriter(buffer);
        writer.VarUInt(parentSeed);
        writer.VarUInt(splitIn.Value);
        transaction.Add(new SetMeta(MetaKeys.SplitOrigin, buffer.WrittenSpan.ToArray()));
    }

    public static Epoch? ReadStoredEpoch(IObjectCatalog catalog, PgId pg)
    {
        if (catalog.GetMeta(pg, MetaKeys.Info) is not { } bytes)
        {
            return null;
        }

        return IsSplitCutOff(catalog, pg) ? null : ReadEpoch(bytes);
    }

    /// <summary>Whether this is a child whose metadata was stored, but whose parent never completed the split.</summary>
    private static bool IsSplitCutOff(IObjectCatalog catalog, PgId pg)
    {
        if (catalog.GetMeta(pg, MetaKeys.SplitOrigin) is not { } origin)
        {
            return false;
        }

        var reader = new ByteReader(origin);
        var parent = pg with { Seed = reader.VarUInt32() };
        Epoch splitIn = PgCodec.ReadEpoch(ref reader);
        return catalog.GetMeta(parent, MetaKeys.Info) is { } info && ReadEpoch(info) < splitIn;
    }

    private static Epoch ReadEpoch(byte[] info)
    {
        var reader = new ByteReader(info);
        RequireFormat(reader.Byte());
        return PgCodec.ReadEpoch(ref reader);
    }

    /// <param name="now">The current time. It can be left out when the PG is only inspected.</param>
    public static StoredPg Read(IObjectCatalog catalog, PgId pg, PgTime now = default)
    {
        byte[]? bytes = catalog.GetMeta(pg, MetaKeys.Info);
        byte[]? fast = catalog.GetMeta(pg, MetaKeys.FastInfo);
        byte[]? intervals = catalog.GetMeta(pg, MetaKeys.PastIntervals);
        Invariant.Require(bytes is not null && fast is not null && intervals is not null, $"pg {pg} is stored whole");
        var reader = new ByteReader(bytes);
        RequireFormat(reader.Byte());
        Epoch epoch = PgCodec.ReadEpoch(ref reader);
        PgInfo info = PgCodec.ReadInfo(ref reader);
        uint pgNum = reader.Remaining > 0 ? reader.VarUInt32() : 0;
        var pastReader = new ByteReader(intervals);
        PastIntervals past = PgCodec.ReadPastIntervals(ref pastReader);
        var fastReader = new ByteReader(fast);
        Eversion head = PgCodec.ReadEversion(ref fastReader);
        var log = new StoredLog(head, ReadFastInfo(ref fastReader));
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
            PgLog.From(ReadForgotten(catalog, pg, log.ToSegment()), now),
            missing,
            ReadScrubFindings(catalog, pg));
    }

    private static LogSegment ReadForgotten(IObjectCatalog catalog, PgId pg, LogSegment log)
    {
        if (catalog.GetMeta(pg, MetaKeys.Forgotten) is not { } bytes)
        {
            return log;
        }

        var reader = new ByteReader(bytes);
        long unixMs = reader.VarInt();
        List<RequestAge> ages = [];
        while (reader.Remaining > 0)
        {
            ulong upTo = reader.VarUInt();
            ages.Add(new RequestAge(upTo, reader.VarInt()));
        }

        return log with { ForgottenUnixMs = unixMs, Ages = ages };
    }

    private static ScrubFindings ReadScrubFindings(IObjectCatalog catalog, PgId pg)
    {
        if (catalog.GetMeta(pg, MetaKeys.ScrubFindings) is not { } bytes)
        {
            return default;
        }

        var reader = new ByteReader(bytes);
        ScrubFindings findings = PgCodec.ReadScrubFindings(ref reader);
        return reader.Remaining == 0 ? findings : findings with { ByOsd = PgCodec.ReadBadCopies(ref reader) };
    }

    /// <summary>
    /// Builds the transaction that converts a log that older releases stored as metadata keys. Returns null if there is no such log.
    /// </summary>
    public static StoreTransaction? ConvertOldLog(IObjectCatalog catalog, PgId pg)
    {
        IReadOnlyList<KeyValuePair<string, byte[]>> old = catalog.ListMeta(pg, OldLogKeys.All.From, OldLogKeys.All.To);
        if (old.Count == 0)
        {
            return null;
        }

        StoreTransaction transaction = new StoreTransaction().Add(new RemoveMetaRange(OldLogKeys.All.From, OldLogKeys.All.To));
        foreach (var (key, value) in old)
        {
            transaction.Add(new SetLog(OldLogKeys.VersionOf(key), value));
        }

        return transaction;
    }

    private static void ReadLog(IObjectCatalog catalog, PgId pg, StoredLog log)
    {
        foreach (byte[] value in catalog.ListMeta(pg, OldLogKeys.All.From, OldLogKeys.All.To).Select(static e => e.Value)
            .Concat(catalog.ListLog(pg).Select(static e => e.Value)))
        {
            var reader = new ByteReader(value);
            switch (reader.Byte())
            {
                case DupTag when PgCodec.ReadStoredDup(ref reader) is var dup:
                    if (!AgeInDup.Is(dup)) // An older release stored such an age as if it were a request.
                    {
                        log.Add(dup);
                    }

                    break;
                case EntryTag:
                    log.Add(EntryDetails.ReadInto(PgCodec.ReadLogEntry(ref reader), ref reader));
                    break;
                case WrittenTag:
                    FastInfo info = ReadFastInfo(ref reader);
                    log.AddWritten(EntryDetails.ReadInto(PgCodec.ReadLogEntry(ref reader), ref reader), info);
                    break;
                case var tag:
                    throw new MalformedDataException($"pg {pg} has a log entry of kind {tag}");
            }
        }
    }

    private static void Write(ByteWriter writer, in FastInfo info)
    {
        PgCodec.Write(writer, info.Tail);
        writer.VarInt(info.ObjectCount);
        writer.VarInt(info.Bytes);
    }

    private static FastInfo ReadFastInfo(ref ByteReader reader)
    {
        Eversion tail = PgCodec.ReadEversion(ref reader);
        return new FastInfo(tail, reader.VarInt(), reader.VarInt());
    }

    private static void RequireFormat(byte version)
    {
        if (version != FormatVersion)
        {
            throw new MalformedDataException($"PG info of version {version}; this program reads version {FormatVersion}");
        }
    }

    private static ArrayBufferWriter<byte> Scratch()
    {
        ArrayBufferWriter<byte> scratch = _scratch ??= new ArrayBufferWriter<byte>(512);
        scratch.ResetWrittenCount();
        return scratch;
    }
}
