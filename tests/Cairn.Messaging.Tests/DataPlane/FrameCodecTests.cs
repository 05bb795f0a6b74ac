using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Wire;
using Cairn.Messaging.Wire;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Google.Protobuf;
using OsdOpReply = Cairn.Objects.Operations.OsdOpReply;
using StepResult = Cairn.Objects.Operations.StepResult;

namespace Cairn.Messaging.Tests.DataPlane;

public class FrameCodecTests
{
    private static readonly KeyValuePair<string, ReadOnlyMemory<byte>>[] Entries =
    [
        new("a", new byte[] { 1, 2 }),
        new("", ReadOnlyMemory<byte>.Empty),
        new("ключ", new byte[300]),
    ];

    public static TheoryData<ObjectOp> Steps =>
        [
            new CreateOp(true),
            new WriteOp(5, new byte[] { 1 }),
            new WriteFullOp(new byte[200]),
            new AppendOp(new byte[3]),
            new TruncateOp(0),
            new ZeroOp(1, 1UL << 40),
            new RemoveOp(),
            new SetXattrOp("x", new byte[9]),
            new RemoveXattrOp(""),
            new OmapSetOp(Entries),
            new OmapRemoveKeysOp(["k", ""]),
            new OmapClearOp(),
            new OmapSetOp([]) { IsForReclaim = true },
            new ReadOp(ulong.MaxValue, 0),
            new StatOp(),
            new GetXattrOp("y"),
            new GetXattrsOp(),
            new OmapGetKeysOp(["k"]),
            new OmapGetRangeOp(null, 7),
            new OmapGetRangeOp("", 1000),
            new AssertExistsOp(),
            new AssertVersionOp(new Eversion(new Epoch(4), 9)),
            new CompareXattrOp("z", Comparison.Less, new byte[1]),
            new CompareExtentOp(8, new byte[2]),
            new OmapCompareOp("o", Comparison.NotEqual, default),
            new ListObjectsOp(new ObjectId(3, "n", "m", 5), 10, ""),
            new ListObjectsOp(null, 1, null),
            new FindObjectsOp("", ["a", "b"]),
            new FindObjectsOp("n", []),
            new ListExtentsOp(4096, 1UL << 40),
            new FindObjectsOp("n", ["a"]) { Snapshot = 0 },
            new ListObjectsOp(null, 1, "n") { Snapshot = 7 },
            new ListChangedObjectsOp(null, 3, "", 0, ObjectId.Head),
            new ListChangedObjectsOp(new ObjectId(3, "n", "m"), 3, "n", 5, 1UL << 63),
            new ListChangedExtentsOp(0, 1, 2),
            new RollbackOp(9),
            new PauseOp(["", "n"]),
            new ResumeOp(["n"], new Eversion(new Epoch(4), 9)),
            new WriteSameOp(1, 6, new byte[3]),
            new ChecksumOp(ChecksumKind.XxHash64, 1, 2, 3, ulong.MaxValue),
            new OmapAddOp("k", -5),
            new OmapGetRangeOp("a", 7)
            {
                Prefix = "p",
                IsReverse = true,
                KeysOnly = true,
            },
            new OmapRemoveRangeOp("", null),
            new OmapRemoveRangeOp("a", "b"),
            new AcquireLeaseOp(new() { Id = 3, Name = "n" }),
            new ReleaseLeaseOp(3, IsBreak: true),
            new RenewLockOp(3),
            new AssertLockOp(3),
            new ListLeasesOp(),
            new NotifyOp(new byte[2], 30),
            new PollWatchOp(3, new Eversion(new Epoch(4), 9), 5, Entries),
            new ReadClockOp(),
            new AssertBeforeOp(new Eversion(new Epoch(4), 9)),
            new ListIntentsOp(new ObjectId(3, "n", "m")),
            new ListUsageOp(new("", IsPrefix: true) { After = new("", 0) }),
            new ListUsageOp(new("n", IsPrefix: false) { After = new("n", ObjectId.Head) }),
            new ListUsageOp(new("n", IsPrefix: false)),
        ];

    [Theory]
    [MemberData(nameof(Steps))]
    public void Every_step_round_trips(ObjectOp step)
    {
        OsdOp op = new(
            new RequestId(ulong.MaxValue, 12),
            new PgId(3, 31),
            new ObjectId(3, "ns", "name"),
            new Epoch(77),
            [new StatOp(), step, new AppendOp(new byte[] { 7 })]
        )
        {
            Backoff = 300,
            IsResend = true,
            Position = new Eversion(new Epoch(76), ulong.MaxValue),
            Predecessor = 11,
            SnapshotEpoch = new Epoch(78),
        };
        OsdOp decoded = Assert.IsType<OsdOpFrame>(RoundTrip(new OsdOpFrame(op))).Op;
        Assert.Equal(
            (op.Id, op.Pg, op.Object, op.MapEpoch, op.RequiredEpoch, op.Backoff),
            (decoded.Id, decoded.Pg, decoded.Object, decoded.MapEpoch, decoded.RequiredEpoch, decoded.Backoff)
        );
        Assert.Equal(
            (op.IsResend, op.Position, op.Predecessor),
            (decoded.IsResend, decoded.Position, decoded.Predecessor)
        );
        Assert.Equal(3, decoded.Steps.Count);
        Assert.Equal(Describe(step), Describe(decoded.Steps[1]));
        Assert.Equal([7], Assert.IsType<AppendOp>(decoded.Steps[2]).Data.ToArray());
    }

    [Theory]
    [MemberData(nameof(Steps))]
    public void The_generated_classes_read_and_write_the_same_encoding(ObjectOp step)
    {
        OsdOp op = new(new RequestId(5, 12), new PgId(3, 31), new ObjectId(3, "ns", "name"), new Epoch(77), [step]);
        (byte[] header, byte[] payload) = Encode(new OsdOpFrame(op));
        FrameHeader parsed = FrameHeader.Parser.ParseFrom(header);
        Assert.Equal(12UL, parsed.OsdOp.Sequence);
        Assert.Equal(payload.Length, (int)parsed.OsdOp.Steps[0].DataLength);
        OsdOp decoded = Assert.IsType<OsdOpFrame>(FrameDecoder.Decode(parsed.ToByteArray(), payload)).Op;
        Assert.Equal(Describe(step), Describe(decoded.Steps[0]));
    }

    [Theory]
    [MemberData(nameof(Steps))]
    public void A_step_reports_its_payload_size_and_names_correctly(ObjectOp step)
    {
        (byte[] header, byte[] payload) = Encode(
            new OsdOpFrame(new OsdOp(new RequestId(5, 12), new PgId(3, 31), null, new Epoch(77), [step]))
        );
        OpStep sent = FrameHeader.Parser.ParseFrom(header).OsdOp.Steps[0];
        Assert.Equal(payload.Length, step.PayloadBytes);
        Assert.Equal([.. sent.HasName ? [sent.Name] : Array.Empty<string>(), .. sent.Keys], step.Names);
        Assert.True(step.Xattr is null || step.Names.Contains(step.Xattr));
    }

    [Fact]
    public void The_test_data_covers_every_kind_of_step() =>
        Assert.Equal(
            typeof(ObjectOp)
                .Assembly.GetTypes()
                .Where(static t => t.IsSubclassOf(typeof(ObjectOp)))
                .Select(static t => t.Name)
                .Order(),
            Steps.Select(static s => s.Data.GetType().Name).Distinct().Order()
        );

    [Fact]
    public void A_reply_round_trips()
    {
        StepResult[] results =
        [
            StepResult.Done,
            new(OpStatus.Ok)
            {
                Data = new byte[] { 1, 2, 3 },
                Stat = new ObjectStat(9, new Eversion(new Epoch(1), 2), 1234567890123),
            },
            new(OpStatus.Ok) { Values = Entries, More = true },
            new(OpStatus.NoData),
            new(OpStatus.Ok) { Objects = [new ObjectId(0, "", "a"), new ObjectId(7, "n", "b", 3)], More = true },
            new(OpStatus.Ok) { More = true, ListedTo = ObjectId.CreateCursorBefore(0, 77) },
        ];
        OsdOpReply reply = new(
            new RequestId(1, 2),
            OpStatus.CompareFailed,
            new Eversion(new Epoch(3), 4),
            results,
            "step 3: no"
        )
        {
            Position = new Eversion(new Epoch(5), 6),
        };
        Frame frame = new OsdOpReplyFrame(reply);
        OsdOpReply decoded = Assert.IsType<OsdOpReplyFrame>(RoundTrip(frame)).Reply;
        Assert.Equal(
            (reply.Id, reply.Status, reply.Version, reply.Message, reply.Position),
            (decoded.Id, decoded.Status, decoded.Version, decoded.Message, decoded.Position)
        );
        Assert.Equal(results.Select(Describe), decoded.Results.Select(Describe));
        (byte[] header, byte[] payload) = Encode(frame);
        Assert.Equal(payload.Length, frame.PayloadLength);
        Frame again = FrameDecoder.Decode(FrameHeader.Parser.ParseFrom(header).ToByteArray(), payload);
        Assert.Equal(results.Select(Describe), Assert.IsType<OsdOpReplyFrame>(again).Reply.Results.Select(Describe));
    }

    [Fact]
    public void Heartbeats_and_their_replies_do_not_fit_in_a_standard_Ethernet_packet()
    {
        const int EthernetMtu = 1500;
        Frame[] frames = [new PingFrame(default, default, 0), new PingReplyFrame(default, default, 0, 0)];
        foreach (Frame frame in frames)
        {
            (byte[] header, byte[] payload) = Encode(frame);

            Assert.InRange(header.Length, EthernetMtu + 1, 2 * EthernetMtu);
            Assert.Empty(payload);
        }
    }

    [Fact]
    public void OSD_frames_round_trip()
    {
        PingReplyFrame ping = Assert.IsType<PingReplyFrame>(
            RoundTrip(new PingReplyFrame(new OsdId(3), new Epoch(4), 5, 6, DialBackResult.Unreachable))
        );
        Assert.Equal(
            (3, 4u, 5ul, 6ul, DialBackResult.Unreachable),
            (ping.From.Value, ping.Epoch.Value, ping.Stamp, ping.ReplyStamp, ping.Reach)
        );
        PingFrame request = Assert.IsType<PingFrame>(
            RoundTrip(new PingFrame(new OsdId(0), new Epoch(4), ulong.MaxValue, dialBack: true))
        );
        Assert.Equal(
            (0, 4u, ulong.MaxValue, true),
            (request.From.Value, request.Epoch.Value, request.Stamp, request.DialBack)
        );
        OpRejectedFrame rejected = Assert.IsType<OpRejectedFrame>(
            RoundTrip(new OpRejectedFrame(new RequestId(9, 8), new Epoch(7), new Epoch(6), 5, isObjectBackoff: true))
        );
        Assert.Equal(
            (new RequestId(9, 8), new Epoch(7), new Epoch(6), 5u, true),
            (rejected.Id, rejected.OpEpoch, rejected.Epoch, rejected.Backoff, rejected.IsObjectBackoff)
        );
        Assert.Equal(new Epoch(9), Assert.IsType<MapNoticeFrame>(RoundTrip(new MapNoticeFrame(new Epoch(9)))).Epoch);
        PgMessageFrame pg = Assert.IsType<PgMessageFrame>(
            RoundTrip(
                new PgMessageFrame(
                    new PgId(1, 2),
                    new OsdId(3),
                    new Epoch(4),
                    new byte[] { 5, 6 },
                    [new byte[] { 1 }, new byte[] { 2, 3 }]
                )
            )
        );
        Assert.Equal([5, 6], pg.Body.ToArray());
        Assert.Equal([1, 2, 3], Assert.Single(pg.Data).ToArray());
    }

    [Fact]
    public void Unknown_fields_are_skipped()
    {
        OsdOp op = new(new RequestId(5, 12), new PgId(3, 31), null, new Epoch(77), [new StatOp()]);
        (byte[] header, _) = Encode(new OsdOpFrame(op));
        byte[] longer = [.. header[..2], .. header[2..], 0xf8, 0x01, 0x05]; // Field 31, varint 5, inside the request.
        longer[1] += 3;
        Assert.Equal(op.Id, Assert.IsType<OsdOpFrame>(FrameDecoder.Decode(longer, default)).Op.Id);
    }

    [Fact]
    public void A_header_that_does_not_match_the_payload_length_is_rejected()
    {
        OsdOp op = new(new RequestId(5, 12), new PgId(3, 31), null, new Epoch(77), [new WriteFullOp(new byte[10])]);
        (byte[] header, _) = Encode(new OsdOpFrame(op));
        Assert.Throws<FrameFormatException>(() => FrameDecoder.Decode(header, new byte[9]));
        Assert.Throws<FrameFormatException>(() => FrameDecoder.Decode(header, new byte[11]));
    }

    /// <summary>The encoding omits a hash of 0. With another hash, the listing would skip objects.</summary>
    [Fact]
    public void The_cursor_before_the_first_hash_round_trips()
    {
        ObjectId cursor = ObjectId.CreateCursorBefore(pool: 3, hash: 0);
        OsdOp op = new(new RequestId(5, 12), new PgId(3, 0), null, new Epoch(77), [new ListObjectsOp(cursor, 1, null)]);

        OsdOp decoded = Assert.IsType<OsdOpFrame>(RoundTrip(new OsdOpFrame(op))).Op;

        Assert.Equal(0u, Assert.IsType<ListObjectsOp>(decoded.Steps[0]).After!.Hash);
    }

    [Fact]
    public void Keys_without_values_are_rejected()
    {
        OsdOpRequest request = new()
        {
            Steps =
            {
                new OpStep { Code = OpStep.Types.Code.OmapSet, Keys = { "k" } },
            },
        };
        Assert.Throws<FrameFormatException>(() =>
            FrameDecoder.Decode(new FrameHeader { OsdOp = request }.ToByteArray(), default)
        );
    }

    [Fact]
    public void Arbitrary_bytes_decode_to_a_frame_or_cause_a_format_error()
    {
        (byte[] header, byte[] payload) = Encode(
            new OsdOpFrame(
                new OsdOp(
                    new RequestId(5, 12),
                    new PgId(3, 31),
                    new ObjectId(3, "n", "name"),
                    new Epoch(77),
                    [.. Steps.Select(s => s.Data)]
                )
            )
        );
        CsCheck.Check.Sample(
            CsCheck.Gen.Select(
                CsCheck.Gen.Int[0, header.Length - 1],
                CsCheck.Gen.Byte,
                CsCheck.Gen.Int[0, header.Length]
            ),
            mutation =>
            {
                (int at, byte value, int length) = mutation;
                byte[] mutated = [.. header];
                mutated[at] = value;
                Assert.True(DecodesOrRejects(mutated, payload) && DecodesOrRejects(mutated[..length], payload));
            },
            iter: 20_000
        );
    }

    private static bool DecodesOrRejects(byte[] header, byte[] payload)
    {
        try
        {
            FrameDecoder.Decode(header, payload);
        }
        catch (FrameFormatException)
        {
            // This is the only exception that a peer's bytes may cause.
        }

        return true;
    }

    private static Frame RoundTrip(Frame frame)
    {
        (byte[] header, byte[] payload) = Encode(frame);
        return FrameDecoder.Decode(header, payload);
    }

    private static (byte[] Header, byte[] Payload) Encode(Frame frame)
    {
        ProtoWriter header = new();
        List<ReadOnlyMemory<byte>> payload = [];
        frame.Encode(header, payload);
        return (header.Written.ToArray(), [.. payload.SelectMany(p => p.ToArray())]);
    }

    /// <summary>Formats buffers and lists by their contents, because records compare them by reference.</summary>
    private static string Describe(object value) =>
        value switch
        {
            StepResult r =>
                $"{r.Status} {Hex(r.Data)} {r.Stat} [{string.Join(",", r.Values.Select(v => v.Key + Hex(v.Value)))}] "
                    + $"{string.Join(",", r.Objects)} {r.More} {r.ListedTo} {r.ListedTo?.Hash}",
            _ => value.GetType().Name
                + string.Join(
                    ";",
                    value
                        .GetType()
                        .GetProperties()
                        .Select(p =>
                            p.GetValue(value) switch
                            {
                                ReadOnlyMemory<byte> m => Hex(m),
                                IEnumerable<KeyValuePair<string, ReadOnlyMemory<byte>>> e => string.Join(
                                    ",",
                                    e.Select(v => v.Key + Hex(v.Value))
                                ),
                                IReadOnlyList<string> keys => string.Join(",", keys),
                                { } other => other.ToString(),
                                null => "null",
                            }
                        )
                ),
        };

    private static string Hex(ReadOnlyMemory<byte> bytes) => Convert.ToHexString(bytes.Span);
}
