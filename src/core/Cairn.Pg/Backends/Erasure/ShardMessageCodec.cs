using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Pg.Messages;
using Cairn.Pg.Scrub;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Backends.Erasure;

/// <summary>Encodes the messages and the fields that only erasure-coded PGs have.</summary>
internal static class ShardMessageCodec
{
    private const int MaxCount = 1 << 22;

    private delegate T ElementReader<out T>(ref ByteReader reader);

    public static void WriteHeader(ByteWriter writer, PgMessage message)
    {
        writer.WriteByte((byte)message.FromShard.Value);
        WriteVersions(writer, message.CommittedThrough is { } committed ? [committed] : []);
        WriteVersions(writer, (message as PgLogReply)?.Pending ?? []);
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
        Eversion? committed = ReadList(ref reader, PgCodec.ReadEversion) is [var only] ? only : null;
        List<Eversion> pending = ReadList(ref reader, PgCodec.ReadEversion);
        List<byte[]> signatures = ReadList(ref reader, static (ref r) => r.ReadBytes().ToArray());
        CommitPoint? commitPoint = ReadCommitPoint(ref reader);
        return new Header(from, committed, pending, signatures, commitPoint);
    }

    /// <returns>False if replicated PGs have this message too.</returns>
    public static bool TryEncode(PgMessage message, ByteWriter writer, ICollection<ReadOnlyMemory<byte>> payload)
    {
        if (message is ShardRead read)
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
        else if (message is ShardReadReply reply)
        {
            writer.WriteVarUInt(reply.Sequence);
            writer.WriteString(reply.Error);
            writer.WriteVarUInt((ulong)reply.Extents.Count);
            foreach (IReadOnlyList<Log.DataRange> ranges in reply.Extents)
            {
                ObjectChangesCodec.Write(writer, ranges);
            }

            if (!reply.Data.IsEmpty)
            {
                payload.Add(reply.Data);
            }
        }

        return message is ShardRead or ShardReadReply or CommitPoll;
    }

    /// <returns>Null if replicated PGs have this message too.</returns>
    public static PgMessage? TryDecode(
        PgMessageTag tag,
        PgId pg,
        Epoch epoch,
        ref ByteReader reader,
        ReadOnlyMemory<byte> payload
    ) =>
        tag switch
        {
            PgMessageTag.ShardRead => new ShardRead(
                reader.ReadVarUInt(),
                PgCodec.ReadObjectId(ref reader),
                PgCodec.ReadEversion(ref reader),
                ObjectChangesCodec.ReadRanges(ref reader),
                ReadList(ref reader, static (ref r) =>
                    new ExtentQuery(r.ReadVarUInt(), (ExtentKind)r.ReadCount((int)ExtentKind.ChangedBefore))
                ),
                reader.ReadCount(1) == 1
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.ShardReadReply => new ShardReadReply(
                reader.ReadVarUInt(),
                reader.ReadString(),
                payload,
                ReadList(ref reader, ObjectChangesCodec.ReadRanges)
            )
            {
                Pg = pg,
                Epoch = epoch,
            },
            PgMessageTag.CommitPoll => new CommitPoll { Pg = pg, Epoch = epoch },
            _ => null,
        };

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
        for (int left = reader.ReadCount(MaxCount); left > 0; left--)
        {
            list.Add(read(ref reader));
        }

        return list;
    }

    public sealed record Header(
        ShardId From,
        Eversion? Committed,
        List<Eversion> Pending,
        List<byte[]> Signatures,
        CommitPoint? CommitPoint
    )
    {
        public PgMessage ApplyTo(PgMessage message) =>
            (
                message switch
                {
                    PgLogReply reply => reply with { Pending = Pending },
                    PgNotify notify => notify with { LastCommitPoint = CommitPoint },
                    ScrubMap map => map with
                    {
                        Entries =
                        [
                            .. map.Entries.Zip(Signatures, static (entry, bytes) => entry with { Signature = bytes }),
                        ],
                    },
                    _ => message,
                }
            ) with
            {
                FromShard = From,
                CommittedThrough = Committed,
            };
    }
}
