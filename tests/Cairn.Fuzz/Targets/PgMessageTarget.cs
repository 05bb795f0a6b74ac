using System.Buffers;
using Cairn.Fuzz.Inputs;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// The messages between the OSDs of a PG, with their store transactions. A message that is accepted survives being
/// encoded again.
/// </summary>
internal sealed class PgMessageTarget : FuzzTarget
{
    private const int MaxMinimalHeaderBytes = 100;

    private static readonly PgId ReplicatedPg = new(1, 0);
    private static readonly PgId ErasurePg = new(1, 0, new ShardId(1));

    public override string Name => "pg-messages";

    public override IEnumerable<byte[]> CreateSeeds()
    {
        foreach (PgMessage message in CreateMessages())
        {
            (byte[] header, byte[] payload) = Encode(message);
            yield return CreateSeed(header, payload);
        }

        foreach (PgMessageTag tag in Enum.GetValues<PgMessageTag>())
        {
            byte[]? header = FindMinimalHeader(tag, ReplicatedPg) ?? FindMinimalHeader(tag, ErasurePg);
            if (header is not null)
            {
                yield return CreateSeed(header, payload: []);
            }
        }
    }

    protected override bool Parse(InputReader input)
    {
        byte[] payload = input.ReadBytes();
        PgMessage? message = Decode(input.ReadRest(), payload);
        if (message is null)
        {
            return false;
        }

        (byte[] firstHeader, byte[] firstPayload) = Encode(message);
        (byte[] secondHeader, byte[] secondPayload) = Encode(PgMessageCodec.Decode(firstHeader, firstPayload));
        RequireSameEncoding("the header", firstHeader, secondHeader);
        RequireSameEncoding("the payload", firstPayload, secondPayload);
        return true;
    }

    private static IEnumerable<PgMessage> CreateMessages()
    {
        byte[] data = [1, 2, 3];
        Epoch epoch = new(7);
        Eversion prior = new(epoch, 7);
        Eversion version = new(epoch, 8);
        ObjectId id = new(1, "n", "o");
        LogEntry entry = new(LogEntryKind.Modify, id, version, prior, new RequestId(1, 2), 0);
        PgInfo info = new() { Pg = ReplicatedPg, LastBackfill = BackfillCursor.FromObject(id) };
        PastInterval interval = new(new Epoch(1), new Epoch(2), [new(0)], [new(0), OsdId.None], new(0), true);
        LogSegment log = new(prior, version, [entry], [new DupEntry(prior, new RequestId(1, 1))]);
        StoreTransaction transaction = new StoreTransaction()
            .Add(new WriteData(id, 5, data))
            .Add(new SetVersion(id, version, 99));
        TransferCursor next = new(3, true, "k");

        yield return new RepOp(entry, prior, transaction, false, prior, 10, -20) { Pg = ReplicatedPg, Epoch = epoch };
        yield return new PgLogReply(info, log, []) { Pg = ReplicatedPg, Epoch = epoch };
        yield return new PgNotify(info, new PastIntervals([interval]), [new LeaseBound(new(4), 500)])
        {
            Pg = ReplicatedPg,
            Epoch = epoch,
        };
        yield return new Push(
            id,
            version,
            3,
            4,
            TransferCursor.Start,
            next,
            [new(0, data)],
            [new("x", data)],
            [new("k", data)]
        )
        {
            Pg = ReplicatedPg,
            Epoch = epoch,
        };
    }

    /// <summary>
    /// Most kinds of message are valid if their fields are zeros, except for a protocol version at the end.
    /// </summary>
    private static byte[]? FindMinimalHeader(PgMessageTag tag, PgId pg)
    {
        // All headers begin with the same fields, of which the tag is the second byte.
        ArrayBufferWriter<byte> start = new();
        ByteWriter writer = new(start);
        writer.WriteByte(Encode(CreateMessages().First()).Header[0]);
        writer.WriteByte((byte)tag);
        writer.WriteVarInt(pg.Pool);
        writer.WriteVarUInt(pg.ShardedSeed);

        IEnumerable<byte[]> candidates =
            from length in Enumerable.Range(0, MaxMinimalHeaderBytes)
            from last in new byte[] { 0, (byte)PgProtocol.Newest }
            select (byte[])[.. start.WrittenSpan, .. new byte[length], last];
        return candidates.FirstOrDefault(static header => Decode(header, payload: []) is not null);
    }

    private static byte[] CreateSeed(byte[] header, byte[] payload) =>
        new InputWriter().AddBytes(payload).AddRest(header).ToArray();

    private static PgMessage? Decode(byte[] header, byte[] payload)
    {
        try
        {
            return PgMessageCodec.Decode(header, payload);
        }
        catch (MalformedDataException)
        {
            return null;
        }
    }

    private static (byte[] Header, byte[] Payload) Encode(PgMessage message)
    {
        ArrayBufferWriter<byte> header = new();
        List<ReadOnlyMemory<byte>> parts = [];
        PgMessageCodec.Encode(message, header, parts);
        return (header.WrittenSpan.ToArray(), Payloads.Join(parts));
    }
}
