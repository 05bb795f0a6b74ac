using System.Buffers;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Google.Protobuf;
using static Cairn.Pg.Tests.Log.LogMergerTests;

namespace Cairn.Pg.Tests.Messages;

public sealed class PgMessageCodecTests
{
    private static readonly PgId Pg = new(3, 0x1f);
    private static readonly Epoch Epoch = new(77);

    [Fact]
    public void A_write_round_trips_with_its_merged_entries_up_to_their_limit()
    {
        LogEntry merged = Modify("a", 7, 7, V(6, 1)) with { Kind = LogEntryKind.Merged };
        var sent = new RepOp(Modify("a", 7, 8, V(6, 1)), V(7, 6), new StoreTransaction(), false, V(6, 2), 1, 1)
        {
            Pg = Pg,
            Epoch = Epoch,
            Merged = [.. Enumerable.Repeat(merged, RepOp.MaxMerged)],
        };

        Assert.Equal(sent.Merged, ((RepOp)RoundTrip(sent)).Merged);
        Assert.Throws<MalformedDataException>(() => RoundTrip(sent with { Merged = [.. sent.Merged, merged] }));
    }

    [Fact]
    public void A_replica_write_round_trips_with_its_data_as_a_slice()
    {
        var transaction = new StoreTransaction()
            .Add(new WriteData(Id("a"), 5, new byte[] { 1, 2, 3 }))
            .Add(new SetVersion(Id("a"), V(7, 8), 99));
        var sent = new RepOp(Modify("a", 7, 8, V(6, 1)), V(7, 7), transaction, false, V(6, 2), 10, -20)
        {
            Pg = Pg,
            Epoch = Epoch,
        };
        var decoded = (RepOp)RoundTrip(sent);
        Assert.Equal(
            (sent.Entry, sent.Previous, sent.TrimTo, sent.ObjectCount, sent.Bytes, sent.Pg, sent.Epoch),
            (
                decoded.Entry,
                decoded.Previous,
                decoded.TrimTo,
                decoded.ObjectCount,
                decoded.Bytes,
                decoded.Pg,
                decoded.Epoch
            )
        );
        Assert.Equal([1, 2, 3], ((WriteData)decoded.Transaction.Ops[0]).Data.ToArray());
    }

    [Fact]
    public void A_push_round_trips()
    {
        var sent = new Push(
            Id("ä"),
            V(1, 2),
            3,
            4,
            TransferCursor.Start,
            new TransferCursor(9, true, "k"),
            [new DataPart(0, new byte[] { 5, 6 })],
            [new("x", [7])],
            [new("o", [8, 9])]
        )
        {
            Pg = Pg,
            Epoch = Epoch,
            KeepsOlderCopy = true,
        };
        var decoded = (Push)RoundTrip(sent);
        Assert.True(decoded.KeepsOlderCopy);
        Assert.Equal(
            (sent.Object, sent.Version, sent.Size, sent.From, sent.Next),
            (decoded.Object, decoded.Version, decoded.Size, decoded.From, decoded.Next)
        );
        Assert.Equal([5, 6], Assert.Single(decoded.Data).Bytes.ToArray());
        Assert.Equal(("x", "o"), (decoded.Xattrs![0].Key, decoded.Omap![0].Key));
        Assert.Equal([8, 9], decoded.Omap[0].Value);
    }

    [Fact]
    public void A_delta_push_round_trips_with_the_offset_of_each_part()
    {
        var sent = new Push(
            Id("a"),
            V(1, 9),
            3,
            90,
            TransferCursor.Start,
            null,
            [new DataPart(4, new byte[] { 5 }), new DataPart(70, new byte[] { 6, 7 })],
            null,
            [new("o", [8])]
        )
        {
            Pg = Pg,
            Epoch = Epoch,
            Since = V(1, 2),
        };
        var decoded = (Push)RoundTrip(sent);
        Assert.Equal(
            (sent.Object, sent.Version, sent.Size, sent.Since, sent.Next),
            (decoded.Object, decoded.Version, decoded.Size, decoded.Since, decoded.Next)
        );
        Assert.Equal(
            [(4UL, "05"), (70UL, "0607")],
            decoded.Data.Select(static p => (p.Offset, Convert.ToHexString(p.Bytes.Span)))
        );
        Assert.Null(decoded.Xattrs);
        Assert.Equal("o", Assert.Single(decoded.Omap!).Key);
    }

    [Fact]
    public void The_extents_of_a_push_round_trip()
    {
        var sent = new Push(
            Id("a"),
            V(1, 9),
            3,
            90,
            TransferCursor.Start,
            null,
            [new DataPart(0, new byte[90])],
            [],
            []
        )
        {
            Pg = Pg,
            Epoch = Epoch,
            Extents = [new DataRange(4, 9), new DataRange(70, 71)],
        };
        Assert.Equal(sent.Extents, ((Push)RoundTrip(sent)).Extents);
    }

    [Fact]
    public void A_log_round_trips_with_the_senders_results_and_ages_of_its_requests()
    {
        ByteString results = ByteString.CopyFromUtf8("results");
        LogEntry entry = Modify("a", 16, 3, V(16, 2)) with
        {
            Request = new RequestId(1, 3, Sender: 7),
            Results = results,
        };

        // The second dup starts with the same byte as the results of the first one would.
        DupEntry[] dups =
        [
            new(V(16, 1), new RequestId(1, 1, Sender: 8)),
            new(V(16, 2), new RequestId(1, 2, Sender: 9), Results: results),
        ];
        LogSegment sent = new(V(16, 2), V(16, 3), [entry], dups)
        {
            Dropped = new DroppedRequests(V(14, 9), [new ClientFloor(new RequestId(2, 90_001, Sender: 5), V(15, 17))]),
        };

        var decoded = (PgLogReply)RoundTrip(
            new PgLogReply(new PgInfo { Pg = Pg }, sent, []) { Pg = Pg, Epoch = Epoch }
        );
        Assert.Equal(sent.Entries, decoded.Log.Entries);
        Assert.Equal(sent.Dups, decoded.Log.Dups);
        Assert.Equal(sent.Dropped.Horizon, decoded.Log.Dropped.Horizon);
        Assert.Equal(sent.Dropped.Floors, decoded.Log.Dropped.Floors);
    }

    [Fact]
    public void A_peer_whose_protocol_version_is_too_old_is_rejected()
    {
        PgActivateAck sent = new(Epoch)
        {
            Pg = Pg,
            Epoch = Epoch,
            ProtocolVersion = PgProtocol.Oldest - 1,
        };
        Assert.Throws<MalformedDataException>(() => RoundTrip(sent));
    }

    [Fact]
    public void A_truncated_header_is_rejected()
    {
        byte[] header = Encode(
            new PgNotify(
                new PgInfo { Pg = Pg, LastBackfill = BackfillCursor.FromObject(Id("a")) },
                new PastIntervals([
                    new PastInterval(new Epoch(1), new Epoch(2), [new(0)], [new(0), OsdId.None], new(0), true),
                ]),
                [new LeaseBound(new(4), 500)]
            )
            {
                Pg = Pg,
                Epoch = Epoch,
            },
            out _
        );
        Assert.IsType<PgNotify>(PgMessageCodec.Decode(header, default));
        for (int length = 0; length < header.Length; length++)
        {
            Assert.Throws<MalformedDataException>(() => PgMessageCodec.Decode(header.AsSpan(0, length), default));
        }
    }

    private static PgMessage RoundTrip(PgMessage message)
    {
        byte[] header = Encode(message, out byte[] payload);
        return PgMessageCodec.Decode(header, payload);
    }

    private static byte[] Encode(PgMessage message, out byte[] payload)
    {
        var header = new ArrayBufferWriter<byte>();
        var parts = new List<ReadOnlyMemory<byte>>();
        PgMessageCodec.Encode(message, header, parts);
        payload = [.. parts.SelectMany(static p => p.ToArray())];
        return header.WrittenSpan.ToArray();
    }
}
