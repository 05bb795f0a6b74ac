using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Tests.Cluster;

public sealed class AtMostOnceTests
{
    /// <summary>The hash of this name maps it to a child if the PG is split.</summary>
    private const string Name = "child's";

    private static readonly PgOptions ShortLog = new()
    {
        MinLogEntries = 8,
        MaxLogEntries = 12,
        LogTrimBatch = 2,
        DupsTracked = 20,
        ClientsTracked = 3,
    };

    public enum Change
    {
        None,
        NewPrimary,
        Restart,
        Backfill,
        Split,
    }

    /// <summary>The clients whose writes push a request out of the log.</summary>
    public enum Writers
    {
        SameClient,
        OneOtherClient,

        /// <summary>So many clients write that the floor of the request's client is evicted.</summary>
        ManyClients,
    }

    public static MatrixTheoryData<Change, Writers, int> Histories =>
        new(Enum.GetValues<Change>(), [Writers.SameClient, Writers.ManyClients], [0, 2]);

    [Theory]
    [MemberData(nameof(Histories))]
    public void A_delayed_original_is_not_applied_after_its_resend_has_left_the_log(
        Change change,
        Writers writers,
        int dataShards
    )
    {
        TestCluster cluster = StartCluster(dataShards);
        OsdOp original = CreateAppend(cluster, "x");
        Assert.Equal(OpStatus.Ok, Execute(cluster, original with { IsResend = true }).Status);
        FlushLog(cluster, writers);
        Apply(cluster, change);

        Assert.Equal(OpStatus.Expired, Execute(cluster, original).Status);
        Assert.Equal(OpStatus.OutcomeUnknown, Execute(cluster, original with { IsResend = true }).Status);
        Assert.Equal("x", cluster.Read(Name));
    }

    [Fact]
    public void A_refused_write_is_not_applied_after_its_refusal_has_left_the_log()
    {
        TestCluster cluster = StartCluster();
        OsdOp original = CreateAppend(cluster, "x");
        FlushLog(cluster, Writers.SameClient);
        Assert.Equal(OpStatus.OutcomeUnknown, Execute(cluster, original with { IsResend = true }).Status);
        cluster.Write(Name, "newer");
        FlushLog(cluster, Writers.ManyClients);

        Assert.Equal(OpStatus.Expired, Execute(cluster, original).Status);
        Assert.Equal("newer", cluster.Read(Name));
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_slow_write_is_applied_however_much_another_client_has_written(bool isResend)
    {
        TestCluster cluster = StartCluster();
        cluster.Write("b", "earlier");
        OsdOp slow = CreateAppend(cluster, "x") with { IsResend = isResend };
        FlushLog(cluster, Writers.OneOtherClient);

        Assert.Equal(OpStatus.Ok, Execute(cluster, slow).Status);
    }

    [Fact]
    public void An_expired_write_succeeds_as_a_new_request_with_the_position_of_the_reply()
    {
        TestCluster cluster = StartCluster();
        FlushLog(cluster, Writers.ManyClients);
        OsdOpReply refusal = Execute(cluster, CreateAppend(cluster, "x"));
        Assert.Equal(OpStatus.Expired, refusal.Status);

        OsdOp again = CreateAppend(cluster, "x") with { Position = refusal.Position };
        Assert.Equal(OpStatus.Ok, Execute(cluster, again).Status);
        Assert.Equal("x", cluster.Read(Name));
    }

    /// <summary>No horizon would cover such a write after it had been executed.</summary>
    [Fact]
    public void A_write_whose_position_has_not_been_reached_is_refused()
    {
        TestCluster cluster = StartCluster();
        OsdOp op = CreateAppend(cluster, "x") with { Position = new Eversion(cluster.Map.Epoch.Next, 0) };
        Assert.Equal(OpStatus.Expired, Execute(cluster, op).Status);
    }

    [Fact]
    public void A_write_that_waits_in_the_PG_is_applied_once_even_if_the_log_and_the_interval_move_on()
    {
        TestCluster cluster = StartCluster();
        cluster.Write(Name, "a");
        Assert.Equal("a", cluster.Read(Name));
        cluster.Primary.ReadLatencyMs = 60_000;
        cluster.Submit(Name, new ReadOp(0, 0));
        cluster.Run();
        cluster.Primary.ReadLatencyMs = 0;

        OsdOp waiting = CreateAppend(cluster, "x");
        cluster.Send(waiting);
        FlushLog(cluster, Writers.SameClient);
        cluster.Send(waiting with { IsResend = true });
        Assert.Null(cluster.FindReply(waiting.Id.Sequence));
        cluster.Down(2, 0, 1);
        cluster.RunFor(5000);

        var replies = cluster.Replies.Where(r => r.Reply.Id == waiting.Id);
        Assert.Equal([OpStatus.Ok, OpStatus.Ok], replies.Select(static r => r.Reply.Status));
        Assert.Equal("ax", cluster.Read(Name));
    }

    [Fact]
    public void Operations_do_not_overtake_a_write_that_was_refused()
    {
        TestCluster cluster = StartCluster();
        OsdOp slow = CreateAppend(cluster, "1");
        FlushLog(cluster, Writers.SameClient);
        OsdOp write = CreateAppend(cluster, "2") with { Predecessor = slow.Id.Sequence };
        OsdOp read = cluster.CreateOp(Name, new ReadOp(0, 0)) with { Predecessor = write.Id.Sequence };
        cluster.Send(slow);
        cluster.Send(write);
        cluster.Send(read);
        cluster.Run();

        Assert.Equal(OpStatus.Expired, cluster.FindReply(slow.Id.Sequence)!.Status);
        Assert.Equal([write.Id, read.Id], cluster.Drops.Select(static drop => drop.Id));
    }

    [Theory]
    [InlineData(0)]
    [InlineData(2)]
    public void Pipelined_writes_are_admitted_behind_their_predecessors(int dataShards)
    {
        TestCluster cluster = StartCluster(dataShards);
        cluster.Write(Name, "0");
        ulong predecessor = 0;
        for (int i = 1; i <= 4; i++)
        {
            predecessor = cluster.Send(CreateAppend(cluster, $"{i}") with { Predecessor = predecessor });
        }

        cluster.Run();
        Assert.Empty(cluster.Drops);
        Assert.Equal("01234", cluster.Read(Name));
    }

    private static TestCluster StartCluster(int dataShards = 0)
    {
        var cluster = new TestCluster(4, 2, ShortLog, [0, 1, 2], dataShards);
        cluster.RunFor(3000);
        return cluster;
    }

    private static OsdOp CreateAppend(TestCluster cluster, string text) =>
        cluster.CreateOp(Name, new AppendOp(Encoding.UTF8.GetBytes(text)));

    private static OsdOpReply Execute(TestCluster cluster, OsdOp op)
    {
        cluster.Replies.Clear();
        cluster.Send(op);
        cluster.Run();
        return cluster.FindReply(op.Id.Sequence)!;
    }

    /// <summary>Writes to another object until the log has dropped every earlier request.</summary>
    private static void FlushLog(TestCluster cluster, Writers writers)
    {
        for (ulong i = 0; i < 40; i++)
        {
            OsdOp op = cluster.CreateOp("b", new WriteFullOp("other"u8.ToArray()));
            ulong client = writers switch
            {
                Writers.SameClient => op.Id.Client,
                Writers.OneOtherClient => 100,
                _ => 100 + i,
            };
            PgId primary = cluster.GetCopy(cluster.Pg, cluster.Primary.Id.Value);
            Eversion position = cluster.Primary.Pgs[primary].Core.Position;
            OsdOpReply reply = Execute(cluster, op with { Id = op.Id with { Client = client }, Position = position });
            Assert.Equal(OpStatus.Ok, reply.Status);
        }
    }

    private static void Apply(TestCluster cluster, Change change)
    {
        switch (change)
        {
            case Change.NewPrimary:
                cluster.Down(0, 3, 1, 2);
                break;
            case Change.Restart:
                cluster.Down([0, 1, 2], []);
                cluster.Up(0);
                cluster.Up(1);
                cluster.Up(2, 0, 1, 2);
                break;
            case Change.Backfill:
                cluster.AdvanceMap([3, 1, 2]);
                break;
            case Change.Split:
                cluster.AdvanceMap(change: static m => WithPgNum(m, 4));
                break;
            default:
                break;
        }

        cluster.RunFor(5000);
    }

    private static OsdMap WithPgNum(OsdMap map, uint pgNum) =>
        map with
        {
            Pools = map.Pools.SetItem(1, map.Pools[1] with { PgNum = pgNum }),
        };
}
