using Cairn.Client.Tests.Fakes;
using Cairn.Crush;
using Cairn.Fuzz.Inputs;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;
using OsdOpReply = Cairn.Objects.Operations.OsdOpReply;
using StepResult = Cairn.Objects.Operations.StepResult;

namespace Cairn.Fuzz.Targets;

/// <summary>
/// A sequence of data-plane frames whose checksums are correct. A frame that is accepted survives being encoded again,
/// and a valid request for an object can be executed and answered.
/// </summary>
internal sealed class FrameTarget : FuzzTarget
{
    private const int MaxFrames = 8;

    private static readonly OsdMap Map = new() { Fsid = Guid.Empty, Crush = CrushMap.CreateDefault() };

    /// <summary>The store of this target keeps each object in one array, so only small objects are written.</summary>
    private static readonly OpLimits SmallObjects = new() { MaxObjectBytes = 64 << 10 };

    private enum HeaderFormat
    {
        /// <summary>Arbitrary bytes, for the handwritten Protobuf reader.</summary>
        Raw,

        /// <summary>A well-formed message with arbitrary fields.</summary>
        Message,
    }

    public override string Name => "frames";

    protected override long MaxAllocatedBytes => 64 << 20;

    public override IEnumerable<byte[]> CreateSeeds()
    {
        byte[] value = [1, 2, 3, 4, 5, 6, 7, 8];
        KeyValuePair<string, ReadOnlyMemory<byte>>[] entries = [new("k", value), new("l", "5"u8.ToArray())];
        Frame create = CreateRequest(1, new WriteFullOp(value), new SetXattrOp("x", value), new OmapSetOp(entries));
        foreach (ObjectOp step in CreateSteps(value))
        {
            yield return CreateSeed(HeaderFormat.Message, create, CreateRequest(2, step));
        }

        RequestId id = new(1, 2);
        Epoch epoch = new(3);
        StepResult result = new(OpStatus.Ok)
        {
            Data = value,
            Values = entries,
            Objects = [new ObjectId(1, "n", "o")],
        };
        Frame[] frames =
        [
            create,
            new OsdOpReplyFrame(new OsdOpReply(id, OpStatus.Ok, new Eversion(epoch, 4), [result], "message")),
            new OpRejectedFrame(id, epoch, epoch),
            new PgMessageFrame(new PgId(1, 0), new OsdId(2), epoch, value, [value]),
            new PingReplyFrame(new OsdId(2), epoch, 4, 5, default),
            new MapNoticeFrame(epoch),
        ];
        foreach (Frame frame in frames)
        {
            yield return CreateSeed(HeaderFormat.Raw, frame);
            yield return CreateSeed(HeaderFormat.Message, frame);
        }
    }

    protected override bool Parse(InputReader input)
    {
        InMemoryPrimary primary = new();
        for (int i = 0; i < MaxFrames && !input.IsAtEnd; i++)
        {
            Frame? frame = Read(input);
            if (frame is null)
            {
                return false;
            }

            CheckRoundTrip(frame);
            if (frame is OsdOpFrame request)
            {
                Execute(primary, request.Op);
            }
        }

        return true;
    }

    private static ObjectOp[] CreateSteps(byte[] value) =>
        [
            new AppendOp(value),
            new AcquireLeaseOp(new() { Id = 3, Name = "n" }),
            new AssertVersionOp(new Eversion(new Epoch(4), 9)),
            new ChecksumOp(ChecksumKind.XxHash64, 0, 8, 4, 0),
            new CompareExtentOp(0, value),
            new CompareXattrOp("x", Comparison.Less, value),
            new FindObjectsOp("n", ["a", "b"]),
            new ListChangedExtentsOp(0, 1, 2),
            new ListExtentsOp(0, 4096),
            new ListObjectsOp(new ObjectId(1, "n", "m"), 10, "n"),
            new ListUsageOp(new("n", IsPrefix: true)),
            new NotifyOp(value, 30),
            new OmapAddOp("l", -5),
            new OmapGetRangeOp("a", 7) { Prefix = "k" },
            new OmapRemoveRangeOp("a", "l"),
            new ReadOp(1, 4),
            new RollbackOp(9),
            new TruncateOp(3),
            new WriteOp(5, value),
            new WriteSameOp(1, 16, value),
            new ZeroOp(1, 4096),
        ];

    private static OsdOpFrame CreateRequest(ulong sequence, params ObjectOp[] steps) =>
        new(new OsdOp(new RequestId(1, sequence), new PgId(1, 0), new ObjectId(1, "n", "o"), new Epoch(3), steps));

    private static byte[] CreateSeed(HeaderFormat format, params Frame[] frames)
    {
        InputWriter seed = new();
        foreach (Frame frame in frames)
        {
            (byte[] header, byte[] payload) = Encode(frame);
            seed.AddChoice(format);
            if (format == HeaderFormat.Raw)
            {
                seed.AddBytes(header);
            }
            else
            {
                seed.AddMessage(FrameHeader.Parser.ParseFrom(header));
            }

            seed.AddBytes(payload);
        }

        return seed.ToArray();
    }

    private static Frame? Read(InputReader input)
    {
        HeaderFormat format = input.ReadChoice<HeaderFormat>();
        byte[] header =
            format == HeaderFormat.Raw
                ? input.ReadBytes()
                : MessageFormat.ReadAsProtobuf(input, FrameHeader.Descriptor);
        byte[] payload = input.ReadBytes();

        ReadIdOfDiscardedRequest(header);
        try
        {
            return FrameDecoder.Decode(header, payload);
        }
        catch (FrameFormatException)
        {
            return null;
        }
    }

    /// <summary>Runs the separate parser for requests whose payload is too large to be received.</summary>
    private static void ReadIdOfDiscardedRequest(byte[] header)
    {
        try
        {
            FrameDecoder.ReadRequestId(header);
        }
        catch (FrameFormatException)
        {
            // The frame is malformed, or it is not a request.
        }
    }

    private static void CheckRoundTrip(Frame frame)
    {
        (byte[] header, byte[] payload) = Encode(frame);
        Require(payload.Length == frame.PayloadLength, "the frame announces another length than its payload has");

        (byte[] secondHeader, byte[] secondPayload) = Encode(FrameDecoder.Decode(header, payload));
        RequireSameEncoding("the header", header, secondHeader);
        RequireSameEncoding("the payload", payload, secondPayload);
    }

    private static void Execute(InMemoryPrimary primary, OsdOp op)
    {
        // The estimate is charged to the client before the request is validated.
        Require(ReplySizeEstimator.Estimate(op.Steps) >= 0, "the estimated size of the reply is negative");

        OpError? error = OpValidator.Validate(op, SmallObjects);
        if (error is null && op.Object is not null)
        {
            CheckRoundTrip(new OsdOpReplyFrame(primary.Apply(op, Map)));
        }
    }

    private static (byte[] Header, byte[] Payload) Encode(Frame frame)
    {
        ProtoWriter header = new();
        List<ReadOnlyMemory<byte>> parts = [];
        frame.Encode(header, parts);
        return (header.Written.ToArray(), Payloads.Join(parts));
    }
}
