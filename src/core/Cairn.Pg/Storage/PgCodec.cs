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

    public static void Write(ByteWriter writer, Eversion version)
    {
        writer.WriteVarUInt(version.Epoch.Value);
        writer.WriteVarUInt(version.Version);
    }

    public static Eversion ReadEversion(ref ByteReader reader)
    {
        uint epoch = reader.ReadVarUInt32();
        return new Eversion(new Epoch(epoch), reader.ReadVarUInt());
    }

    public static Epoch ReadEpoch(ref ByteReader reader) => new(reader.ReadVarUInt32());

    public static void Write(ByteWriter writer, ObjectId id)
    {
        writer.WriteVarInt(id.Pool);
        writer.WriteString(id.Namespace);
        writer.WriteString(id.Name);
        writer.WriteVarUInt(id.Snapshot + 1); // The head, all ones, becomes 0.
        writer.WriteUInt32(id.Hash);
    }

    public static ObjectId ReadObjectId(ref ByteReader reader)
    {
        long pool = reader.ReadVarInt();
        string nspace = reader.ReadString();
        string name = reader.ReadString();
        ulong snapshot = reader.ReadVarUInt() - 1;
        return new ObjectId(pool, nspace, name, snapshot, reader.ReadUInt32());
    }

    public static void Write(ByteWriter writer, BackfillCursor cursor)
    {
        writer.WriteByte(
            cursor.IsAtStart ? (byte)0
            : cursor.IsComplete ? (byte)2
            : (byte)1
        );
        if (cursor.Last is { } last)
        {
            Write(writer, last);
        }
    }

    public static BackfillCursor ReadCursor(ref ByteReader reader) =>
        reader.ReadByte() switch
        {
            0 => BackfillCursor.Start,
            1 => BackfillCursor.FromObject(ReadObjectId(ref reader)),
            2 => BackfillCursor.Complete,
            var kind => throw new MalformedDataException($"unknown backfill cursor type {kind}"),
        };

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
        var osds = ImmutableArray.CreateBuilder<OsdId>(reader.ReadCount(MaxOsds));
        for (int i = osds.Capacity; i > 0; i--)
        {
            osds.Add(ReadOsd(ref reader));
        }

        return osds.MoveToImmutable();
    }

    public static OsdId ReadOsd(ref ByteReader reader) => new((int)reader.ReadVarInt());

    public static void Write(ByteWriter writer, PgHistory history)
    {
        foreach (
            Epoch epoch in (ReadOnlySpan<Epoch>)
                [
                    history.EpochCreated,
                    history.LastEpochStarted,
                    history.LastIntervalStarted,
                    history.LastEpochClean,
                    history.LastIntervalClean,
                    history.LastEpochSplit,
                    history.LastEpochMiscounted,
                    history.SameIntervalSince,
                    history.SameUpSince,
                    history.SamePrimarySince,
                ]
        )
        {
            writer.WriteVarUInt(epoch.Value);
        }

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
        return PgId.FromShardedSeed(pool, reader.ReadVarUInt32());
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
            intervals.Add(new PastInterval(first, last, up, acting, primary, reader.ReadByte() != 0));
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
        var request = new RequestId(reader.ReadUInt64(), reader.ReadVarUInt());
        long modified = reader.ReadVarInt();
        var status = (OpStatus)reader.ReadByte();
        ObjectId id = ReadObjectId(ref reader);
        request = request with { Sender = reader.ReadUInt32() };
        return new LogEntry(kind, id, version, prior, request, modified, status)
        {
            Results = ReadResults(ref reader),
            Changes = ObjectChangesCodec.ReadChanges(ref reader),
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

    /// <param name="reader">It must end where the dup ends, because the last fields are optional.</param>
    public static DupEntry ReadDup(ref ByteReader reader)
    {
        Eversion version = ReadEversion(ref reader);
        var request = new RequestId(reader.ReadUInt64(), reader.ReadVarUInt());
        var status = (OpStatus)reader.ReadByte();

        // Cairn 0.1 did not store a sender of 0 unless results followed it.
        uint sender = reader.Remaining > 0 ? reader.ReadUInt32() : 0;
        return new DupEntry(version, request with { Sender = sender }, status, ReadResults(ref reader));
    }

    public static void Write(ByteWriter writer, ScrubFindings findings)
    {
        writer.WriteVarInt(findings.ScrubUnixMs);
        writer.WriteVarInt(findings.Errors);
        writer.WriteVarInt(findings.DeepScrubUnixMs);
        writer.WriteVarInt(findings.DeepErrors);
    }

    public static ScrubFindings ReadScrubFindings(ref ByteReader reader) =>
        new(reader.ReadVarInt(), (int)reader.ReadVarInt(), reader.ReadVarInt(), (int)reader.ReadVarInt());

    public static void Write(ByteWriter writer, ImmutableArray<OsdScrubErrors> copies)
    {
        writer.WriteVarUInt((ulong)copies.Length);
        foreach (OsdScrubErrors bad in copies)
        {
            writer.WriteVarInt(bad.Osd.Value);
            writer.WriteBytes(bad.Store.ToByteArray());
            writer.WriteVarInt(bad.Errors);
            writer.WriteVarInt(bad.DeepErrors);
        }
    }

    public static ImmutableArray<OsdScrubErrors> ReadOsdScrubErrors(ref ByteReader reader)
    {
        var copies = ImmutableArray.CreateBuilder<OsdScrubErrors>();
        for (int left = reader.ReadCount(MaxOsds); left > 0; left--)
        {
            OsdId osd = new((int)reader.ReadVarInt());
            copies.Add(
                new OsdScrubErrors(
                    osd,
                    new Guid(reader.ReadBytes()),
                    (int)reader.ReadVarInt(),
                    (int)reader.ReadVarInt()
                )
            );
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
        return new MissingItem(id, need, ReadEversion(ref reader));
    }

    private static void WriteResults(ByteWriter writer, ByteString? results)
    {
        if (results is not null)
        {
            writer.WriteByte(ResultsTag);
            writer.WriteBytes(results.Span);
        }
    }

    private static ByteString? ReadResults(ref ByteReader reader)
    {
        ByteReader ahead = reader;
        if (ahead.Remaining == 0 || ahead.ReadByte() != ResultsTag)
        {
            return null;
        }

        reader = ahead;
        return ByteString.CopyFrom(reader.ReadBytes());
    }
}
