using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Messages;

internal static class PgMessageDecoder
{
    /// <summary>
    /// A sanity limit that is larger than any list that a PG sends. Lists grow as they are read, and are never sized by an untrusted count.
    /// </summary>
    private const int MaxCount = 1 << 22;

    private delegate T ElementReader<out T>(ref ByteReader reader);

    public static PgMessage Decode(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlySpan<byte> header,
        ReadOnlyMemory<byte> payload,
        ByteReader details)
    {
        if (tag is not (PgMessageTag.RepOp or PgMessageTag.Push or PgMessageTag.PushChanges or PgMessageTag.PushState) && !payload.IsEmpty)
        {
            throw new MalformedDataException($"unexpected payload of {payload.Length} bytes in a {tag} message");
        }

        return tag switch
        {
            PgMessageTag.Query => new PgQuery((QueryKind)reader.ReadByte(), PgCodec.ReadEversion(ref reader)) { Pg = pg, Epoch = epoch },
            PgMessageTag.Notify => new PgNotify(
                PgCodec.ReadInfo(ref reader), PgCodec.ReadPastIntervals(ref reader), ReadLeases(ref reader))
            {
                Pg = pg, Epoch = epoch,
            },
            PgMessageTag.LogReply => new PgLogReply(
                PgCodec.ReadInfo(ref reader), ReadLogSegment(ref reader, ref details), ReadList(ref reader, PgCodec.ReadMissing))
            {
                Pg = pg, Epoch = epoch,
            },
            PgMessageTag.Activate => ReadActivate(pg, epoch, ref reader, ref details),
            PgMessageTag.ActivateAck => new PgActivateAck(PgCodec.ReadEpoch(ref reader)) { Pg = pg, Epoch = epoch },
            PgMessageTag.HistoryUpdate => new PgHistoryUpdate(PgCodec.ReadHistory(ref reader)) { Pg = pg, Epoch = epoch },
            PgMessageTag.Remove => new PgRemove { Pg = pg, Epoch = epoch },
            PgMessageTag.RepOp => ReadRepOp(pg, epoch, ref reader, header, payload, ref details),
            PgMessageTag.RepOpReply => new RepOpReply(PgCodec.ReadEversion(ref reader), reader.Remaining > 0 && ReadBool(ref reader))
            {
                Pg = pg, Epoch = epoch,
            },
            PgMessageTag.LeaseRequest => new LeaseRequest(reader.ReadVarInt()) { Pg = pg, Epoch = epoch },
            PgMessageTag.LeaseAck => new LeaseAck(reader.ReadVarInt()) { Pg = pg, Epoch = epoch },
            _ => DecodeRecovery(tag, pg, epoch, ref reader, payload, ref details),
        };
    }

    private static PgMessage DecodeRecovery(
        PgMessageTag tag, PgId pg, Epoch epoch, ref ByteReader reader, ReadOnlyMemory<byte> payload, ref ByteReader details) => tag switch
    {
        PgMessageTag.Pull => new Pull(
            PgCodec.ReadObjectId(ref reader), PgCodec.ReadEversion(ref reader), ReadCursor(ref reader), ReadBool(ref reader))
        {
            Pg = pg,
            Epoch = epoch,
            Since = details.Remaining > 0 ? PgCodec.ReadEversion(ref details) : Eversion.Zero,
        },
        PgMessageTag.PullRefused => new PullRefused(PgCodec.ReadObjectId(ref reader), PgCodec.ReadEversion(ref reader), reader.ReadString())
        {
            Pg = pg, Epoch = epoch,
        },
        PgMessageTag.Push => ReadPushExtensions(ReadPush(pg, epoch, ref reader, payload), ref details),
        PgMessageTag.PushChanges or PgMessageTag.PushState => ReadPushExtensions(
            ReadDeltaPush(pg, epoch, ref reader, payload, hasState: tag == PgMessageTag.PushState), ref details),
        PgMessageTag.PushReply => new PushReply(
            PgCodec.ReadObjectId(ref reader), PgCodec.ReadEversion(ref reader), ReadCursor(ref reader))
        {
            Pg = pg, Epoch = epoch,
        },
        PgMessageTag.ScrubRequest => new ScrubRequest(
            reader.ReadVarUInt(), ReadOptionalObjectId(ref reader), ReadOptionalObjectId(ref reader), ReadBool(ref reader))
        {
            Pg = pg, Epoch = epoch, ClonesOnly = reader.Remaining > 0 && ReadBool(ref reader),
        },
        PgMessageTag.ScrubMap => new ScrubMap(reader.ReadVarUInt(), ReadList(ref reader, ReadScrubEntry)) { Pg = pg, Epoch = epoch },
        PgMessageTag.ScrubReport => new ScrubReport(PgCodec.ReadScrubFindings(ref reader)) { Pg = pg, Epoch = epoch },
        PgMessageTag.BackfillScan =>
            new BackfillScan(ReadOptionalObjectId(ref reader), reader.ReadCount(MaxCount)) { Pg = pg, Epoch = epoch },
        PgMessageTag.BackfillDigest => ReadBackfillDigest(pg, epoch, ref reader),
        PgMessageTag.BackfillRemove => ReadBackfillRemove(pg, epoch, ref reader),
        PgMessageTag.BackfillRemoveReply => new BackfillRemoveReply(reader.ReadVarUInt()) { Pg = pg, Epoch = epoch },
        PgMessageTag.BackfillProgress => new BackfillProgress(PgCodec.ReadCursor(ref reader), reader.ReadVarInt(), reader.ReadVarInt())
        {
            Pg = pg, Epoch = epoch,
        },
        PgMessageTag.BackfillProgressReply => new BackfillProgressReply(PgCodec.ReadCursor(ref reader)) { Pg = pg, Epoch = epoch },
        PgMessageTag.ReserveRequest => new ReserveRequest((int)reader.ReadVarInt(), ReadBool(ref reader)) { Pg = pg, Epoch = epoch },
        PgMessageTag.ReserveGrant => new ReserveGrant { Pg = pg, Epoch = epoch },
        PgMessageTag.ReserveReject => new ReserveReject { Pg = pg, Epoch = epoch },
        PgMessageTag.ReserveRelease => new ReserveRelease { Pg = pg, Epoch = epoch },
        _ => throw new MalformedDataException($"unknown PG message type {(byte)tag}"),
    };

    private static PgActivate ReadActivate(PgId pg, Epoch epoch, ref ByteReader reader, ref ByteReader details)
    {
        PgInfo info = PgCodec.ReadInfo(ref reader);
        PastIntervals past = PgCodec.ReadPastIntervals(ref reader);
        LogSegment log = ReadLogSegment(ref reader, ref details);
        bool startsBackfill = ReadBool(ref reader);
        List<LeaseBound> leases = ReadLeases(ref reader);
        return new PgActivate(
            info, past, log, startsBackfill, leases, reader.Remaining > 0 ? PgCodec.ReadEpoch(ref reader) : info.LastEpochStarted)
        {
            Pg = pg,
            Epoch = epoch,
        };
    }

    private static RepOp ReadRepOp(
        PgId pg, Epoch epoch, ref ByteReader reader, ReadOnlySpan<byte> header, ReadOnlyMemory<byte> payload, ref ByteReader details)
    {
        LogEntry entry = LogEntryExtensionCodec.ReadExtensions(PgCodec.ReadLogEntry(ref reader), ref details);
        Eversion previous = PgCodec.ReadEversion(ref reader);
        bool logOnly = ReadBool(ref reader);
        Eversion trimTo = PgCodec.ReadEversion(ref reader);
        long objectCount = reader.ReadVarInt();
        long bytes = reader.ReadVarInt();
        StoreTransaction transaction = StoreTransactionCodec.Decode(header[^reader.Remaining..], payload);
        return new RepOp(entry, previous, transaction, logOnly, trimTo, objectCount, bytes)
        {
            Pg = pg,
            Epoch = epoch,
            Have = details.Remaining > 0 ? PgCodec.ReadEversion(ref details) : null,
        };
    }

    private static Push ReadPush(PgId pg, Epoch epoch, ref ByteReader reader, ReadOnlyMemory<byte> payload)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        long modified = reader.ReadVarInt();
        ulong size = reader.ReadVarUInt();
        TransferCursor from = ReadCursor(ref reader);
        TransferCursor? next = ReadBool(ref reader) ? ReadCursor(ref reader) : null;
        ulong length = reader.ReadVarUInt();
        if (length != (ulong)payload.Length)
        {
            throw new MalformedDataException($"push message declares {length} bytes of data, but its payload is {payload.Length} bytes");
        }

        var xattrs = ReadList(ref reader, ReadKeyValuePair);
        DataPart[] data = payload.IsEmpty ? [] : [new DataPart(from.DataOffset, payload)];
        return new Push(
            id, version, modified, size, from, next, data, xattrs, ReadList(ref reader, ReadKeyValuePair)) { Pg = pg, Epoch = epoch };
    }

    private static Push ReadDeltaPush(PgId pg, Epoch epoch, ref ByteReader reader, ReadOnlyMemory<byte> payload, bool hasState)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        long modified = reader.ReadVarInt();
        ulong size = reader.ReadVarUInt();
        TransferCursor from = hasState ? ReadCursor(ref reader) : TransferCursor.Start;
        TransferCursor? next = hasState && ReadBool(ref reader) ? ReadCursor(ref reader) : null;
        Eversion since = PgCodec.ReadEversion(ref reader);
        List<(ulong Offset, int Length)> parts =
            ReadList(ref reader, static (ref ByteReader r) => (r.ReadVarUInt(), r.ReadCount(int.MaxValue)));
        if ((since == Eversion.Zero && !hasState) || parts.Sum(static p => (long)p.Length) != payload.Length)
        {
            throw new MalformedDataException(
                $"invalid delta push from version {since}: the payload of {payload.Length} bytes does not match its {parts.Count} "
                + "extent(s)");
        }

        var data = new DataPart[parts.Count];
        int at = 0;
        for (int i = 0; i < data.Length; i++)
        {
            data[i] = new DataPart(parts[i].Offset, payload.Slice(at, parts[i].Length));
            at += parts[i].Length;
        }

        var xattrs = ReadBool(ref reader) ? ReadList(ref reader, ReadKeyValuePair) : null;
        var omap = ReadBool(ref reader) ? ReadList(ref reader, ReadKeyValuePair) : null;
        return new Push(id, version, modified, size, from, next, data, xattrs, omap)
        {
            Pg = pg,
            Epoch = epoch,
            Since = since,
            CloneInfo = hasState ? ReadCloneInfo(ref reader) : null,
        };
    }

    private static Push ReadPushExtensions(Push push, ref ByteReader details) => details.Remaining == 0 ? push : push with
    {
        Extents = LogEntryExtensionCodec.ReadRanges(ref details),
        Newest = details.Remaining > 0 ? PgCodec.ReadEversion(ref details) : Eversion.Zero,
        RemovedOmapKeys = LogEntryExtensionCodec.ReadKeys(ref details),
    };

    private static PushedClone ReadCloneInfo(ref ByteReader reader)
    {
        ulong snapshot = unchecked(reader.ReadVarUInt() - 1);
        Eversion version = PgCodec.ReadEversion(ref reader);
        return new PushedClone(
            snapshot, version, reader.ReadVarUInt(), ReadBool(ref reader),
            ReadList(ref reader, static (ref ByteReader r) => r.ReadVarUInt()));
    }

    private static ScrubEntry ReadScrubEntry(ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        return new ScrubEntry(
            id, version, reader.ReadVarUInt(), reader.ReadUInt32(), reader.ReadUInt32(), reader.ReadUInt32(), ReadBool(ref reader));
    }

    private static BackfillDigest ReadBackfillDigest(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ObjectId? after = ReadOptionalObjectId(ref reader);
        bool atEnd = ReadBool(ref reader);
        var objects = ReadList(ref reader, static (ref ByteReader r) =>
        {
            ObjectId id = PgCodec.ReadObjectId(ref r);
            return new ObjectVersion(id, PgCodec.ReadEversion(ref r));
        });
        return new BackfillDigest(after, objects, atEnd) { Pg = pg, Epoch = epoch };
    }

    private static BackfillRemove ReadBackfillRemove(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        ulong sequence = reader.ReadVarUInt();
        return new BackfillRemove(ReadList(ref reader, PgCodec.ReadObjectId), sequence) { Pg = pg, Epoch = epoch };
    }

    private static TransferCursor ReadCursor(ref ByteReader reader)
    {
        ulong offset = reader.ReadVarUInt();
        byte flags = reader.ReadByte();
        return new TransferCursor(offset, (flags & 1) != 0, (flags & 2) != 0 ? reader.ReadOmapKey() : null)
        {
            Snapshot = (flags & 4) != 0 ? unchecked(reader.ReadVarUInt() - 1) : 0,
            OmapKeysDone = (flags & 8) != 0 ? reader.ReadCount(int.MaxValue) : 0,
        };
    }

    private static ObjectId? ReadOptionalObjectId(ref ByteReader reader) => ReadBool(ref reader) ? PgCodec.ReadObjectId(ref reader) : null;

    private static bool ReadBool(ref ByteReader reader) => reader.ReadByte() switch
    {
        0 => false,
        1 => true,
        var flag => throw new MalformedDataException($"invalid boolean value {flag} in a PG message"),
    };

    private static KeyValuePair<string, byte[]> ReadKeyValuePair(ref ByteReader reader)
    {
        string key = reader.ReadOmapKey();
        return new(key, reader.ReadBytes().ToArray());
    }

    private static List<LeaseBound> ReadLeases(ref ByteReader reader) => ReadList(ref reader, static (ref ByteReader r) =>
    {
        OsdId holder = PgCodec.ReadOsd(ref r);
        return new LeaseBound(holder, r.ReadVarInt());
    });

    private static LogSegment ReadLogSegment(ref ByteReader reader, ref ByteReader details)
    {
        Eversion tail = PgCodec.ReadEversion(ref reader);
        Eversion head = PgCodec.ReadEversion(ref reader);
        int count = reader.ReadCount(MaxCount);
        var entries = new List<LogEntry>(Math.Min(count, 1024));
        for (int i = 0; i < count; i++)
        {
            entries.Add(LogEntryExtensionCodec.ReadExtensions(PgCodec.ReadLogEntry(ref reader), ref details));
        }

        List<DupEntry> dups = ReadList(ref reader, PgCodec.ReadDup);
        long lastTrimmedUnixMs = dups is [{ Request: { Client: 0, Sequence: var unixMs } }, ..] ? (long)unixMs : 0;
        RequestAge[] ages = [.. dups.Where(RequestAgeEncoding.IsEncodedAge).Select(RequestAgeEncoding.Decode)];
        dups = [.. dups.Skip(lastTrimmedUnixMs == 0 ? 0 : 1).Where(static d => !RequestAgeEncoding.IsEncodedAge(d))];
        for (int i = 0; i < dups.Count; i++)
        {
            dups[i] = dups[i] with { Request = dups[i].Request with { Sender = PgCodec.ReadSender(ref details) } };
        }

        while (dups.Count > 0 && LogEntryExtensionCodec.ReadResults(ref details) is { } results)
        {
            int index = details.ReadCount(dups.Count - 1);
            dups[index] = dups[index] with { Results = results };
        }

        return new LogSegment(tail, head, entries, dups)
        {
            LastTrimmedUnixMs = lastTrimmedUnixMs,
            Ages = ages.Any(a => a.UpTo == head.Version)
                ? ages
                : [], // Otherwise an older release forwarded stale ages, and has trimmed more requests since.
        };
    }

    private static List<T> ReadList<T>(ref ByteReader reader, ElementReader<T> read)
    {
        int count = reader.ReadCount(MaxCount);
        var items = new List<T>(Math.Min(count, 1024));
        for (int i = 0; i < count; i++)
        {
            items.Add(read(ref reader));
        }

        return items;
    }
}
