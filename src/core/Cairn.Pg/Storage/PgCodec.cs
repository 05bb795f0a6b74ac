using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Scrub;
using Google.Protobuf;

namespace Cairn.Pg.Storage;

/// <summary>Encodes the PG's data types, in the same format for the store and the wire.</summary>
internal static class PgCodec
{
    /// <summary>
    /// Precedes the results of a request. It differs from any first byte that <see cref="ObjectChangesCodec"/> writes.
    /// </summary>
    private const byte ResultsTag = 16;

    /// <summary>A sanity limit. No PG has a set with this many OSDs.</summary>
    private const int MaxOsds = 1024;

    private const int MaxIntervals = 1 << 20;

    private const byte CursorAtStart = 0;
    private const byte CursorAtObject = 1;
    private const byte CursorComplete = 2;

    public static void Write(ByteWriter writer, Eversion version)
    {
        writer.WriteVarUInt(version.Epoch.Value);
        writer.WriteVarUInt(version.Version);
    }

    public static Eversion ReadEversion(ref ByteReader reader)
    {
        Epoch epoch = ReadEpoch(ref reader);
        ulong version = reader.ReadVarUInt();
        return new Eversion(epoch, version);
    }

    public static Epoch ReadEpoch(ref ByteReader reader) => new(reader.ReadVarUInt32());

    public static void Write(ByteWriter writer, ObjectId id)
    {
        writer.WriteVarInt(id.Pool);
        writer.WriteString(id.Namespace);
        writer.WriteString(id.Name);
        writer.WriteVarUInt(id.Snapshot + 1); // The head's ID, which is all ones, wraps around to 0.
        writer.WriteUInt32(id.Hash);
    }

    public static ObjectId ReadObjectId(ref ByteReader reader)
    {
        long pool = reader.ReadVarInt();
        string ns = reader.ReadString();
        string name = reader.ReadString();
        ulong snapshot = reader.ReadVarUInt() - 1;
        uint hash = reader.ReadUInt32();
        return new ObjectId(pool, ns, name, snapshot, hash);
    }

    public static void Write(ByteWriter writer, BackfillCursor cursor)
    {
        writer.WriteByte(GetCursorKind(cursor));
        if (cursor.Last is not null)
        {
            Write(writer, cursor.Last);
        }
    }

    public static BackfillCursor ReadCursor(ref ByteReader reader)
    {
        byte kind = reader.ReadByte();
        return kind switch
        {
            CursorAtStart => BackfillCursor.Start,
            CursorAtObject => BackfillCursor.FromObject(ReadObjectId(ref reader)),
            CursorComplete => BackfillCursor.Complete,
            _ => throw new MalformedDataException($"unknown backfill cursor type {kind}"),
        };
    }

    public static void Write(ByteWriter writer, ImmutableArray<OsdId> osds)
    {
        writer.WriteVarUInt((ulong)osds.Length);
        foreach (OsdId osd in osds)
        {
            writer.WriteVarInt(osd.Value);
        }
    }

    public static ImmutableArray<OsdId> ReadOsds(ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxOsds);
        var osds = ImmutableArray.CreateBuilder<OsdId>(count);
        for (int i = 0; i < count; i++)
        {
            osds.Add(ReadOsd(ref reader));
        }

        return osds.MoveToImmutable();
    }

    public static OsdId ReadOsd(ref ByteReader reader) => new((int)reader.ReadVarInt());

    public static void Write(ByteWriter writer, PgHistory history)
    {
        writer.WriteVarUInt(history.EpochCreated.Value);
        writer.WriteVarUInt(history.LastEpochStarted.Value);
        writer.WriteVarUInt(history.LastIntervalStarted.Value);
        writer.WriteVarUInt(history.LastEpochClean.Value);
        writer.WriteVarUInt(history.LastIntervalClean.Value);
        writer.WriteVarUInt(history.LastEpochSplit.Value);
        writer.WriteVarUInt(history.LastEpochMiscounted.Value);
        writer.WriteVarUInt(history.SameIntervalSince.Value);
        writer.WriteVarUInt(history.SameUpSince.Value);
        writer.WriteVarUInt(history.SamePrimarySince.Value);
        writer.WriteVarInt(history.LastScrubUnixMs);
        writer.WriteVarInt(history.LastDeepScrubUnixMs);
    }

    public static PgHistory ReadHistory(ref ByteReader reader) =>
        new()
        {
            EpochCreated = ReadEpoch(ref reader),
            LastEpochStarted = ReadEpoch(ref reader),
            LastIntervalStarted = ReadEpoch(ref reader),
            LastEpochClean = ReadEpoch(ref reader),
            LastIntervalClean = ReadEpoch(ref reader),
            LastEpochSplit = ReadEpoch(ref reader),
            LastEpochMiscounted = ReadEpoch(ref reader),
            SameIntervalSince = ReadEpoch(ref reader),
            SameUpSince = ReadEpoch(ref reader),
            SamePrimarySince = ReadEpoch(ref reader),
            LastScrubUnixMs = reader.ReadVarInt(),
            LastDeepScrubUnixMs = reader.ReadVarInt(),
        };

    public static void Write(ByteWriter writer, PgInfo info)
    {
        writer.WriteVarInt(info.Pg.Pool);
        writer.WriteVarUInt(info.Pg.ShardedSeed);
        Write(writer, info.LastUpdate);
        Write(writer, info.LastComplete);
        Write(writer, info.LogTail);
        writer.WriteVarUInt(info.LastEpochStarted.Value);
        writer.WriteVarUInt(info.LastIntervalStarted.Value);
        Write(writer, info.LastBackfill);
        Write(writer, info.History);
        writer.WriteVarInt(info.ObjectCount);
        writer.WriteVarInt(info.Bytes);
    }

    public static PgInfo ReadInfo(ref ByteReader reader) =>
        new()
        {
            Pg = ReadPgId(ref reader),
            LastUpdate = ReadEversion(ref reader),
            LastComplete = ReadEversion(ref reader),
            LogTail = ReadEversion(ref reader),
            LastEpochStarted = ReadEpoch(ref reader),
            LastIntervalStarted = ReadEpoch(ref reader),
            LastBackfill = ReadCursor(ref reader),
            History = ReadHistory(ref reader),
            ObjectCount = reader.ReadVarInt(),
            Bytes = reader.ReadVarInt(),
        };

    public static PgId ReadPgId(ref ByteReader reader)
    {
        long pool = reader.ReadVarInt();
        uint shardedSeed = reader.ReadVarUInt32();
        return PgId.FromShardedSeed(pool, shardedSeed);
    }

    public static void Write(ByteWriter writer, PastIntervals past)
    {
        writer.WriteVarUInt((ulong)past.Intervals.Length);
        foreach (PastInterval interval in past.Intervals)
        {
            writer.WriteVarUInt(interval.First.Value);
            writer.WriteVarUInt(interval.Last.Value);
            Write(writer, interval.Up);
            Write(writer, interval.Acting);
            writer.WriteVarInt(interval.Primary.Value);
            writer.WriteByte(interval.MaybeWentRw ? (byte)1 : (byte)0);
        }
    }

    public static PastIntervals ReadPastIntervals(ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxIntervals);
        var intervals = ImmutableArray.CreateBuilder<PastInterval>();
        for (int i = 0; i < count; i++)
        {
            Epoch first = ReadEpoch(ref reader);
            Epoch last = ReadEpoch(ref reader);
            ImmutableArray<OsdId> up = ReadOsds(ref reader);
            ImmutableArray<OsdId> acting = ReadOsds(ref reader);
            OsdId primary = ReadOsd(ref reader);
            bool maybeWentRw = reader.ReadByte() != 0;
            intervals.Add(new PastInterval(first, last, up, acting, primary, maybeWentRw));
        }

        return new PastIntervals(intervals.ToImmutable());
    }

    public static void Write(ByteWriter writer, LogEntry entry)
    {
        writer.WriteByte((byte)entry.Kind);
        Write(writer, entry.Version);
        Write(writer, entry.PriorVersion);
        writer.WriteUInt64(entry.Request.Client);
        writer.WriteVarUInt(entry.Request.Sequence);
        writer.WriteVarInt(entry.ModifiedUnixMs);
        writer.WriteByte((byte)entry.Status);
        Write(writer, entry.Object);
        writer.WriteUInt32(entry.Request.Sender);
        WriteResults(writer, entry.Results);
        ObjectChangesCodec.Write(writer, entry.Changes);
    }

    public static LogEntry ReadLogEntry(ref ByteReader reader)
    {
        var kind = (LogEntryKind)reader.ReadByte();
        Eversion version = ReadEversion(ref reader);
        Eversion prior = ReadEversion(ref reader);
        ulong client = reader.ReadUInt64();
        ulong sequence = reader.ReadVarUInt();
        long modifiedUnixMs = reader.ReadVarInt();
        var status = (OpStatus)reader.ReadByte();
        ObjectId id = ReadObjectId(ref reader);
        uint sender = reader.ReadUInt32();
        ByteString? results = ReadResults(ref reader);
        ObjectChanges changes = ObjectChangesCodec.ReadChanges(ref reader);

        var request = new RequestId(client, sequence, sender);
        return new LogEntry(kind, id, version, prior, request, modifiedUnixMs, status)
        {
            Results = results,
            Changes = changes,
        };
    }

    public static void Write(ByteWriter writer, DupEntry dup)
    {
        Write(writer, dup.Version);
        writer.WriteUInt64(dup.Request.Client);
        writer.WriteVarUInt(dup.Request.Sequence);
        writer.WriteByte((byte)dup.Status);
        writer.WriteUInt32(dup.Request.Sender);
        WriteResults(writer, dup.Results);
    }

    /// <param name="reader">
    /// The reader, whose data must end where the dup ends, because the last fields are optional.
    /// </param>
    public static DupEntry ReadDup(ref ByteReader reader)
    {
        Eversion version = ReadEversion(ref reader);
        ulong client = reader.ReadUInt64();
        ulong sequence = reader.ReadVarUInt();
        var status = (OpStatus)reader.ReadByte();

        // Cairn 0.1 did not store a sender of 0 unless results followed it.
        uint sender = reader.Remaining > 0 ? reader.ReadUInt32() : 0;
        ByteString? results = ReadResults(ref reader);
        return new DupEntry(version, new RequestId(client, sequence, sender), status, results);
    }

    public static void Write(ByteWriter writer, DroppedRequests dropped)
    {
        Write(writer, dropped.Horizon);
        writer.WriteVarUInt((ulong)dropped.Floors.Count);
        foreach (ClientFloor floor in dropped.Floors)
        {
            writer.WriteUInt64(floor.Highest.Client);
            writer.WriteVarUInt(floor.Highest.Sequence);
            writer.WriteUInt32(floor.Highest.Sender);
            Write(writer, floor.Position);
        }
    }

    public static DroppedRequests ReadDroppedRequests(ref ByteReader reader)
    {
        Eversion horizon = ReadEversion(ref reader);
        int count = reader.ReadCount(reader.Remaining);
        List<ClientFloor> floors = [];
        for (int i = 0; i < count; i++)
        {
            ulong client = reader.ReadUInt64();
            ulong sequence = reader.ReadVarUInt();
            uint sender = reader.ReadUInt32();
            Eversion position = ReadEversion(ref reader);
            floors.Add(new ClientFloor(new RequestId(client, sequence, sender), position));
        }

        return new DroppedRequests(horizon, floors);
    }

    public static void Write(ByteWriter writer, ScrubFindings findings)
    {
        writer.WriteVarInt(findings.ScrubUnixMs);
        writer.WriteVarInt(findings.Errors);
        writer.WriteVarInt(findings.DeepScrubUnixMs);
        writer.WriteVarInt(findings.DeepErrors);
    }

    public static ScrubFindings ReadScrubFindings(ref ByteReader reader)
    {
        long scrubUnixMs = reader.ReadVarInt();
        int errors = (int)reader.ReadVarInt();
        long deepScrubUnixMs = reader.ReadVarInt();
        int deepErrors = (int)reader.ReadVarInt();
        return new ScrubFindings(scrubUnixMs, errors, deepScrubUnixMs, deepErrors);
    }

    public static void Write(ByteWriter writer, ImmutableArray<OsdScrubErrors> copies)
    {
        writer.WriteVarUInt((ulong)copies.Length);
        foreach (OsdScrubErrors copy in copies)
        {
            writer.WriteVarInt(copy.Osd.Value);
            writer.WriteBytes(copy.Store.ToByteArray());
            writer.WriteVarInt(copy.Errors);
            writer.WriteVarInt(copy.DeepErrors);
        }
    }

    public static ImmutableArray<OsdScrubErrors> ReadOsdScrubErrors(ref ByteReader reader)
    {
        int count = reader.ReadCount(MaxOsds);
        var copies = ImmutableArray.CreateBuilder<OsdScrubErrors>();
        for (int i = 0; i < count; i++)
        {
            OsdId osd = ReadOsd(ref reader);
            var store = new Guid(reader.ReadBytes());
            int errors = (int)reader.ReadVarInt();
            int deepErrors = (int)reader.ReadVarInt();
            copies.Add(new OsdScrubErrors(osd, store, errors, deepErrors));
        }

        return copies.ToImmutable();
    }

    public static void Write(ByteWriter writer, MissingItem item)
    {
        Write(writer, item.Object);
        Write(writer, item.Need);
        Write(writer, item.Have);
    }

    public static MissingItem ReadMissing(ref ByteReader reader)
    {
        ObjectId id = ReadObjectId(ref reader);
        Eversion need = ReadEversion(ref reader);
        Eversion have = ReadEversion(ref reader);
        return new MissingItem(id, need, have);
    }

    private static byte GetCursorKind(BackfillCursor cursor)
    {
        if (cursor.IsAtStart)
        {
            return CursorAtStart;
        }

        return cursor.IsComplete ? CursorComplete : CursorAtObject;
    }

    private static void WriteResults(ByteWriter writer, ByteString? results)
    {
        if (results is not null)
        {
            writer.WriteByte(ResultsTag);
            writer.WriteBytes(results.Span);
        }
    }

    /// <returns>Null if no results follow. The reader then stays where it was.</returns>
    private static ByteString? ReadResults(ref ByteReader reader)
    {
        if (reader.Remaining == 0)
        {
            return null;
        }

        // The tag is read from a copy of the reader, because the next byte may belong to another field.
        ByteReader ahead = reader;
        byte tag = ahead.ReadByte();
        if (tag != ResultsTag)
        {
            return null;
        }

        reader = ahead;
        return ByteString.CopyFrom(reader.ReadBytes());
    }
}
