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
    /// A sanity limit that is larger than any list that a PG sends. Lists grow as they are read, and are never sized by
    /// an untrusted count.
    /// </summary>
    private const int MaxCount = 1 << 22;

    private delegate T ElementReader<out T>(ref ByteReader reader);

    public static PgMessage Decode(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlySpan<byte> header,
        ReadOnlyMemory<byte> payload
    )
    {
        if (
            tag is not (PgMessageTag.RepOp or PgMessageTag.Push or PgMessageTag.PushChanges or PgMessageTag.PushState)
            && !payload.IsEmpty
        )
        {
            throw new MalformedDataException($"unexpected payload of {payload.Length} bytes in a {tag} message");
        }

        return tag switch
        {
            PgMessageTag.Query => new PgQuery((QueryKind)reader.ReadByte(), PgCodec.ReadEversion(ref reader))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.Notify => new PgNotify(
                PgCodec.ReadInfo(ref reader),
                PgCodec.ReadPastIntervals(ref reader),
                ReadLeases(ref reader)
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.LogReply => new PgLogReply(
                PgCodec.ReadInfo(ref reader),
                ReadLogSegment(ref reader),
                ReadList(ref reader, PgCodec.ReadMissing)
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.Activate => ReadActivate(pg, epoch, ref reader),
            PgMessageTag.ActivateAck => new PgActivateAck(PgCodec.ReadEpoch(ref reader)) { Pg = pg, Epoch = epoch },
            PgMessageTag.HistoryUpdate => new PgHistoryUpdate(PgCodec.ReadHistory(ref reader))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.Remove => new PgRemove { Pg = pg, Epoch = epoch },
            PgMessageTag.RepOp => ReadRepOp(pg, epoch, ref reader, header, payload),
            PgMessageTag.RepOpReply => new RepOpReply(PgCodec.ReadEversion(ref reader), ReadBool(ref reader))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.LeaseRequest => new LeaseRequest(reader.ReadVarInt()) { Pg = pg, Epoch = epoch },
            PgMessageTag.LeaseAck => new LeaseAck(reader.ReadVarInt()) { Pg = pg, Epoch = epoch },
            _ => DecodeRecovery(tag, pg, epoch, ref reader, payload),
        };
    }

    private static PgMessage DecodeRecovery(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlyMemory<byte> payload
    ) =>
        tag switch
        {
            PgMessageTag.Pull => new Pull(
                PgCodec.ReadObjectId(ref reader),
                PgCodec.ReadEversion(ref reader),
                ReadCursor(ref reader),
                ReadBool(ref reader)
            )
            {
                Pg = pg,
                Epoch = epoch,
                Since = PgCodec.ReadEversion(ref reader),
            },
            PgMessageTag.PullRefused => new PullRefused(
                PgCodec.ReadObjectId(ref reader),
                PgCodec.ReadEversion(ref reader),
                reader.ReadString()
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.Push => ReadPushTrailer(ReadPush(pg, epoch, ref reader, payload), ref reader),
            PgMessageTag.PushChanges or PgMessageTag.PushState => ReadPushTrailer(
                ReadDeltaPush(pg, epoch, ref reader, payload, hasState: tag == PgMessageTag.PushState),
                ref reader
            ),
            PgMessageTag.PushReply => new PushReply(
                PgCodec.ReadObjectId(ref reader),
                PgCodec.ReadEversion(ref reader),
                ReadCursor(ref reader)
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.ScrubRequest => new ScrubRequest(
                reader.ReadVarUInt(),
                ReadOptionalObjectId(ref reader),
                ReadOptionalObjectId(ref reader),
                ReadBool(ref reader)
            )
            {
                Pg = pg,
                Epoch = epoch,
                ClonesOnly = ReadBool(ref reader),
            },
            PgMessageTag.ScrubMap => new ScrubMap(reader.ReadVarUInt(), ReadList(ref reader, ReadScrubEntry))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.ScrubReport => new ScrubReport(PgCodec.ReadScrubFindings(ref reader))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.BackfillScan => new BackfillScan(ReadOptionalObjectId(ref reader), reader.ReadCount(MaxCount))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.BackfillDigest => ReadBackfillDigest(pg, epoch, ref reader),
            PgMessageTag.BackfillRemove => ReadBackfillRemove(pg, epoch, ref reader),
            PgMessageTag.BackfillRemoveReply => new BackfillRemoveReply(reader.ReadVarUInt())
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.BackfillProgress => new BackfillProgress(
                PgCodec.ReadCursor(ref reader),
                reader.ReadVarInt(),
                reader.ReadVarInt()
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.BackfillProgressReply => new BackfillProgressReply(PgCodec.ReadCursor(ref reader))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.ReserveRequest => new ReserveRequest((int)reader.ReadVarInt(), ReadBool(ref reader))
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.ReserveGrant => new ReserveGrant { Pg = pg, Epoch = epoch },
            PgMessageTag.ReserveReject => new ReserveReject { Pg = pg, Epoch = epoch },
            PgMessageTag.ReserveRelease => new ReserveRelease { Pg = pg, Epoch = epoch },
            _ => throw new MalformedDataException($"unknown PG message type {(byte)tag}"),
        };

    private static PgActivate ReadActivate(PgId pg, Epoch epoch, ref ByteReader reader)
    {
        PgInfo info = PgCodec.ReadInfo(ref reader);
        PastIntervals past = PgCodec.ReadPastIntervals(ref reader);
        LogSegment log = ReadLogSegment(ref reader);
        bool startsBackfill = ReadBool(ref reader);
        List<LeaseBound> leases = ReadLeases(ref reader);
        Epoch started = PgCodec.ReadEpoch(ref reader);
        return new PgActivate(info, past, log, startsBackfill, leases, started) { Pg = pg, Epoch = epoch };
    }

    private static RepOp ReadRepOp(
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlySpan<byte> header,
        ReadOnlyMemory<byte> payload
    )
    {
        LogEntry entry = PgCodec.ReadLogEntry(ref reader);
        Eversion previous = PgCodec.ReadEversion(ref reader);
        bool logOnly = ReadBool(ref reader);
        Eversion trimTo = PgCodec.ReadEversion(ref reader);
        long objectCount = reader.ReadVarInt();
        long bytes = reader.ReadVarInt();
        Eversion? have = ReadBool(ref reader) ? PgCodec.ReadEversion(ref reader) : null;
        StoreTransaction transaction = StoreTransactionCodec.Decode(header[^reader.Remaining..], payload);
        return new RepOp(entry, previous, transaction, logOnly, trimTo, objectCount, bytes)
        {
            Pg = pg,
            Epoch = epoch,
            Have = have,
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
            throw new MalformedDataException(
                $"push message declares {length} bytes of data, but its payload is {payload.Length} bytes"
            );
        }

        var xattrs = ReadList(ref reader, ReadKeyValuePair);
        DataPart[] data = payload.IsEmpty ? [] : [new DataPart(from.DataOffset, payload)];
        return new Push(id, version, modified, size, from, next, data, xattrs, ReadList(ref reader, ReadKeyValuePair))
        {
            Pg = pg,
            Epoch = epoch,
        };
    }

    private static Push ReadDeltaPush(
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlyMemory<byte> payload,
        bool hasState
    )
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        long modified = reader.ReadVarInt();
        ulong size = reader.ReadVarUInt();
        TransferCursor from = hasState ? ReadCursor(ref reader) : TransferCursor.Start;
        TransferCursor? next = hasState && ReadBool(ref reader) ? ReadCursor(ref reader) : null;
        Eversion since = PgCodec.ReadEversion(ref reader);
        List<(ulong Offset, int Length)> parts = ReadList(ref reader, static (ref ByteReader r) =>
            (r.ReadVarUInt(), r.ReadCount(int.MaxValue))
        );
        if ((since == Eversion.Zero && !hasState) || parts.Sum(static p => (long)p.Length) != payload.Length)
        {
            throw new MalformedDataException(
                $"invalid delta push from version {since}: the payload of {payload.Length} bytes does not match its {parts.Count} "
                    + "extent(s)"
            );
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

    /// <summary>Reads the fields that every kind of push ends with.</summary>
    private static Push ReadPushTrailer(Push push, ref ByteReader reader) =>
        push with
        {
            Extents = ObjectChangesCodec.ReadRanges(ref reader),
            Newest = PgCodec.ReadEversion(ref reader),
            RemovedOmapKeys = ObjectChangesCodec.ReadKeys(ref reader),
        };

    private static PushedClone ReadCloneInfo(ref ByteReader reader)
    {
        ulong snapshot = unchecked(reader.ReadVarUInt() - 1);
        Eversion version = PgCodec.ReadEversion(ref reader);
        return new PushedClone(
            snapshot,
            version,
            reader.ReadVarUInt(),
            ReadBool(ref reader),
            ReadList(ref reader, static (ref ByteReader r) => r.ReadVarUInt())
        );
    }

    private static ScrubEntry ReadScrubEntry(ref ByteReader reader)
    {
        ObjectId id = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        return new ScrubEntry(
            id,
            version,
            reader.ReadVarUInt(),
            reader.ReadUInt32(),
            reader.ReadUInt32(),
            reader.ReadUInt32(),
            ReadBool(ref reader)
        );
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

    private static ObjectId? ReadOptionalObjectId(ref ByteReader reader) =>
        ReadBool(ref reader) ? PgCodec.ReadObjectId(ref reader) : null;

    private static bool ReadBool(ref ByteReader reader) =>
        reader.ReadByte() switch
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

    private static List<LeaseBound> ReadLeases(ref ByteReader reader) =>
        ReadList(ref reader, static (ref ByteReader r) =>
        {
            OsdId holder = PgCodec.ReadOsd(ref r);
            return new LeaseBound(holder, r.ReadVarInt());
        });

    private static LogSegment ReadLogSegment(ref ByteReader reader)
    {
        Eversion tail = PgCodec.ReadEversion(ref reader);
        Eversion head = PgCodec.ReadEversion(ref reader);
        List<LogEntry> entries = ReadList(ref reader, PgCodec.ReadLogEntry);
        List<DupEntry> dups = ReadList(ref reader, ReadDup);
        List<RequestAge> ages = ReadList(ref reader, ReadRequestAge);
        return new LogSegment(tail, head, entries, dups) { Ages = ages };
    }

    private static DupEntry ReadDup(ref ByteReader reader)
    {
        var dupReader = new ByteReader(reader.ReadBytes());
        DupEntry dup = PgCodec.ReadDup(ref dupReader);
        dupReader.EnsureFullyConsumed();
        return dup;
    }

    private static RequestAge ReadRequestAge(ref ByteReader reader) =>
        new(UpTo: reader.ReadVarUInt(), AgeMs: reader.ReadVarInt());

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
