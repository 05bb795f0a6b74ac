using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Encodes the messages and the fields that only erasure-coded PGs have.</summary>
internal static class ShardMessageCodec
{
    private const int MaxCount = 1 << 22;

    private delegate T ElementReader<out T>(ref ByteReader reader);

    /// <summary>
    /// Writes the fields that erasure-coded PGs add to messages. Every message has all of them, and those that do not
    /// apply to its type are empty.
    /// </summary>
    public static void WriteHeader(ByteWriter writer, PgMessage message)
    {
        writer.WriteByte((byte)message.FromShard.Value);

        IReadOnlyCollection<Eversion> committed = message.CommittedThrough is { } version ? [version] : [];
        WriteVersions(writer, committed);

        IReadOnlyCollection<Eversion> pending = (message as PgLogReply)?.Pending ?? [];
        WriteVersions(writer, pending);

        IReadOnlyList<ScrubEntry> entries = (message as ScrubMap)?.Entries ?? [];
        writer.WriteVarUInt((ulong)entries.Count);
        foreach (ScrubEntry entry in entries)
        {
            writer.WriteBytes(entry.Signature);
        }

        WriteCommitPoint(writer, (message as PgNotify)?.LastCommitPoint);
    }

    public static Header ReadHeader(ref ByteReader reader)
    {
        var from = new ShardId(reader.ReadCount(ShardId.MaxCount - 1));
        List<Eversion> committedOrEmpty = ReadList(ref reader, PgCodec.ReadEversion);
        Eversion? committed = committedOrEmpty.Count == 1 ? committedOrEmpty[0] : null;
        List<Eversion> pending = ReadList(ref reader, PgCodec.ReadEversion);
        List<byte[]> signatures = ReadList(ref reader, ReadSignature);
        CommitPoint? commitPoint = ReadCommitPoint(ref reader);
        return new Header(from, committed, pending, signatures, commitPoint);
    }

    /// <returns>False if replicated PGs have this message too.</returns>
    public static bool TryEncode(PgMessage message, ByteWriter writer, ICollection<ReadOnlyMemory<byte>> payload)
    {
        switch (message)
        {
            case ShardRead read:
                WriteShardRead(writer, read);
                return true;
            case ShardReadReply reply:
                WriteShardReadReply(writer, reply, payload);
                return true;
            case CommitPoll:
                return true;
            default:
                return false;
        }
    }

    /// <returns>Null if replicated PGs have this message too.</returns>
    public static PgMessage? TryDecode(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlyMemory<byte> payload
    )
    {
        return tag switch
        {
            PgMessageTag.ShardRead => ReadShardRead(ref reader, pg, epoch),
            PgMessageTag.ShardReadReply => ReadShardReadReply(ref reader, pg, epoch, payload),
            PgMessageTag.CommitPoll => new CommitPoll { Pg = pg, Epoch = epoch },
            _ => null,
        };
    }

    private static void WriteShardRead(ByteWriter writer, ShardRead read)
    {
        writer.WriteVarUInt(read.Sequence);
        PgCodec.Write(writer, read.State);
        PgCodec.Write(writer, read.Version);
        ObjectChangesCodec.Write(writer, read.Ranges);
        writer.WriteVarUInt((ulong)read.Queries.Count);
        foreach (ExtentQuery query in read.Queries)
        {
            writer.WriteVarUInt(query.Snapshot);
            writer.WriteByte((byte)query.Kind);
        }

        writer.WriteByte(read.IsRecovery ? (byte)1 : (byte)0);
    }

    private static ShardRead ReadShardRead(ref ByteReader reader, PgId pg, Epoch epoch)
    {
        ulong sequence = reader.ReadVarUInt();
        ObjectId state = PgCodec.ReadObjectId(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        DataRange[] ranges = ObjectChangesCodec.ReadRanges(ref reader);
        List<ExtentQuery> queries = ReadList(ref reader, ReadExtentQuery);
        bool isRecovery = reader.ReadCount(1) == 1;
        return new ShardRead(sequence, state, version, ranges, queries, isRecovery) { Pg = pg, Epoch = epoch };
    }

    private static ExtentQuery ReadExtentQuery(ref ByteReader reader)
    {
        ulong snapshot = reader.ReadVarUInt();
        var kind = (ExtentKind)reader.ReadCount((int)ExtentKind.ChangedBefore);
        return new ExtentQuery(snapshot, kind);
    }

    private static void WriteShardReadReply(
        ByteWriter writer,
        ShardReadReply reply,
        ICollection<ReadOnlyMemory<byte>> payload
    )
    {
        writer.WriteVarUInt(reply.Sequence);
        writer.WriteString(reply.Error);
        writer.WriteByte(reply.LacksVersion ? (byte)1 : (byte)0);
        writer.WriteVarUInt((ulong)reply.Extents.Count);
        foreach (IReadOnlyList<DataRange> ranges in reply.Extents)
        {
            ObjectChangesCodec.Write(writer, ranges);
        }

        if (!reply.Data.IsEmpty)
        {
            payload.Add(reply.Data);
        }
    }

    private static ShardReadReply ReadShardReadReply(
        ref ByteReader reader,
        PgId pg,
        Epoch epoch,
        ReadOnlyMemory<byte> payload
    )
    {
        ulong sequence = reader.ReadVarUInt();
        string error = reader.ReadString();
        bool lacksVersion = reader.ReadCount(max: 1) == 1;
        List<DataRange[]> extents = ReadList(ref reader, ObjectChangesCodec.ReadRanges);
        return new ShardReadReply(sequence, error, payload, extents)
        {
            Pg = pg,
            Epoch = epoch,
            LacksVersion = lacksVersion,
        };
    }

    private static byte[] ReadSignature(ref ByteReader reader) => reader.ReadBytes().ToArray();

    private static void WriteCommitPoint(ByteWriter writer, CommitPoint? commitPoint)
    {
        if (commitPoint is not { } point)
        {
            writer.WriteByte(0);
            return;
        }

        writer.WriteByte(1);
        writer.WriteVarUInt(point.Interval.Value);
        PgCodec.Write(writer, point.Version);
    }

    private static CommitPoint? ReadCommitPoint(ref ByteReader reader)
    {
        if (reader.ReadCount(1) == 0)
        {
            return null;
        }

        Epoch interval = PgCodec.ReadEpoch(ref reader);
        Eversion version = PgCodec.ReadEversion(ref reader);
        return new CommitPoint(interval, version);
    }

    private static void WriteVersions(ByteWriter writer, IReadOnlyCollection<Eversion> versions)
    {
        writer.WriteVarUInt((ulong)versions.Count);
        foreach (Eversion version in versions)
        {
            PgCodec.Write(writer, version);
        }
    }

    private static List<T> ReadList<T>(ref ByteReader reader, ElementReader<T> read)
    {
        List<T> list = [];
        int count = reader.ReadCount(MaxCount);
        for (int i = 0; i < count; i++)
        {
            list.Add(read(ref reader));
        }

        return list;
    }

    /// <summary>The decoded fields of <see cref="WriteHeader"/>.</summary>
    public sealed record Header(
        ShardId From,
        Eversion? Committed,
        List<Eversion> Pending,
        List<byte[]> Signatures,
        CommitPoint? CommitPoint
    )
    {
        /// <summary>Returns a decoded message with the header's fields filled in.</summary>
        public PgMessage ApplyTo(PgMessage message)
        {
            PgMessage completed = message switch
            {
                PgLogReply reply => reply with { Pending = Pending },
                PgNotify notify => notify with { LastCommitPoint = CommitPoint },
                ScrubMap map => map with { Entries = AddSignatures(map.Entries) },
                _ => message,
            };

            return completed with
            {
                FromShard = From,
                CommittedThrough = Committed,
            };
        }

        private IReadOnlyList<ScrubEntry> AddSignatures(IReadOnlyList<ScrubEntry> entries) =>
            [.. entries.Zip(Signatures, static (entry, signature) => entry with { Signature = signature })];
    }
}
