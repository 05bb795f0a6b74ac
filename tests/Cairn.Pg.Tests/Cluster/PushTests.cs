using System.Text;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>
/// Objects that are pushed in several chunks, while any chunk or reply may be lost or the primary may fail.
/// </summary>
public sealed class PushTests
{
    private const string Text = "in several pieces";

    [Fact]
    public void A_replica_that_has_the_complete_object_is_not_pushed_again_while_another_is_still_missing_it()
    {
        TestCluster cluster = CreateClusterWithTwoBehind();
        bool isComplete = false;
        cluster.MessageFilter = (from, to, message) =>
        {
            Assert.False(isComplete && to == new OsdId(1) && message is Push, "the replica was pushed again");
            isComplete |= from == new OsdId(1) && message is PushReply { From.DataOffset: 16 };
            return message is not PushReply { From.DataOffset: 16 } || from != new OsdId(2);
        };
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.True(isComplete);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal($"a={Text}", cluster.GetContent(2));
    }

    [Fact]
    public void A_partly_pushed_replica_is_not_considered_complete_when_the_interval_ends()
    {
        TestCluster cluster = CreateClusterWithTwoBehind();
        int firstChunks = 0;
        cluster.MessageFilter = (_, to, message) =>
        {
            firstChunks += message is Push { From.DataOffset: 0 } && to == new OsdId(1) ? 1 : 0;
            return message is not PushReply { From.DataOffset: 16 }
                && (firstChunks < 2 || message is not Push { From.DataOffset: > 0 });
        };
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.True(firstChunks > 1, "the replies are lost, so the object must be resent");

        cluster.Down(2, 0, 1);
        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal($"a={Text}", cluster.GetContent(1));
    }

    [Fact]
    public void A_locally_corrupt_object_is_pulled_from_an_OSD_outside_the_acting_set()
    {
        var cluster = new TestCluster(5, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", Text);
        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        cluster.AdvanceMap([0, 3, 4]);
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal(Text, cluster.Read("a"));
        Assert.All([0, 3, 4], osd => Assert.Equal($"a={Text}", cluster.GetContent(osd)));
    }

    /// <summary>While the good copy arrives chunk by chunk, the local data is a mix of both.</summary>
    [Fact]
    public void A_read_in_progress_when_the_local_copy_is_found_corrupt_returns_the_repaired_data()
    {
        var cluster = new TestCluster(3, 1, new PgOptions { RecoveryChunkBytes = 4 }, [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", Text);
        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        ulong first = cluster.Submit("a", new ReadOp(0, 0));
        cluster.Osds[0].ReadLatencyMs = 500;
        ulong second = cluster.Submit("a", new ReadOp(0, 0));
        cluster.MessageFilter = static (_, _, message) => message is not Push { From.DataOffset: > 0 };
        cluster.RunFor(1000);
        Assert.Null(cluster.FindReply(second));

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.All([first, second], read =>
            Assert.Equal(Text, Encoding.UTF8.GetString(cluster.FindReply(read)!.Results[0].Data.Span))
        );
    }

    /// <summary>Otherwise a large object would never reach a replica that is always slow.</summary>
    [Fact]
    public void A_late_reply_for_a_chunk_does_not_restart_the_transfer()
    {
        TestCluster cluster = CreateClusterWithTwoBehind();
        int firstChunks = 0;
        HashSet<(OsdId, ulong)> late = [];
        cluster.MessageFilter = (from, _, message) =>
        {
            firstChunks += message is Push { From.DataOffset: 0 } ? 1 : 0;
            return message is not PushReply reply || !late.Add((from, reply.From.DataOffset));
        };
        cluster.RunFor(40 * cluster.Options.ResendMs);
        Assert.All([1, 2], osd => Assert.Equal($"a={Text}", cluster.GetContent(osd)));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
        Assert.InRange(firstChunks, 2, 4); // One resend to each of the two replicas.
    }

    [Fact]
    public void No_chunk_exceeds_the_limit_on_xattrs_and_omap()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Down(2, 0, 1);
        cluster.Run();
        cluster.Execute(
            "a",
            new SetXattrOp("x", new byte[64 << 10]),
            new SetXattrOp("y", new byte[64 << 10]),
            new SetXattrOp("z", new byte[64 << 10])
        );
        for (int i = 0; i < 6; i++)
        {
            cluster.Execute("a", new OmapSetOp([new($"k{i}", new byte[i % 2 == 0 ? 200 << 10 : 1000])]));
        }

        long largest = 0;
        cluster.MessageFilter = (_, _, message) =>
        {
            largest = Math.Max(
                largest,
                message is Push push
                    ? push.Xattrs!.Concat(push.Omap!).Sum(static e => e.Key.Length + e.Value.Length)
                    : 0
            );
            return true;
        };
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.InRange(largest, 1, ObjectLimits.MaxAttributeBytes);
        Assert.Equal(6, cluster.Osds[2].Store.GetOmapRange(cluster.Pg, cluster.GetObjectId("a"), null, 100).Count);
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void An_object_is_pulled_from_another_source_when_the_first_one_fails()
    {
        var cluster = new TestCluster(5, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", Text);
        Assert.True(cluster.Osds[0].Store.Corrupt(cluster.Pg, cluster.GetObjectId("a")));
        OsdId? source = null;
        cluster.MessageFilter = (from, to, message) =>
        {
            source ??= message is Pull ? to : null;
            return message is not Push || from != source;
        };
        cluster.AdvanceMap([0, 3, 4]);
        cluster.Run();
        cluster.Osds[source!.Value.Value].Kill();
        cluster.AdvanceMap(change: m =>
            m with
            {
                Osds = m.Osds.SetItem(
                    source.Value.Value,
                    m.GetOsd(source.Value)! with
                    {
                        Up = false,
                        DownAt = m.Epoch,
                    }
                ),
            }
        );
        cluster.RunFor(10 * cluster.Options.ResendMs);
        Assert.Equal(Text, cluster.Read("a"));
        Assert.All([0, 3, 4], osd => Assert.Equal($"a={Text}", cluster.GetContent(osd)));
    }

    /// <summary>
    /// Recovery reads are queued, and while clients keep the disk busy they may take longer than the resend timeout.
    /// </summary>
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    public void Each_chunk_is_read_only_once_however_slow_the_disk_is(int behind)
    {
        var cluster = new TestCluster(3, 1, new PgOptions { RecoveryChunkBytes = 4 }, [0, 1, 2]);
        cluster.Run();
        cluster.Down(behind, [.. new[] { 0, 1, 2 }.Where(osd => osd != behind)]);
        cluster.Run();
        cluster.Execute("a", new WriteFullOp(Encoding.UTF8.GetBytes(Text)));
        Assert.All(cluster.Osds, osd => osd.ReadLatencyMs = 5 * cluster.Options.ResendMs);
        int chunks = 0;
        cluster.MessageFilter = (_, _, message) => message is not Push || ++chunks > 0;
        cluster.Up(behind, 0, 1, 2);
        cluster.RunFor(60 * cluster.Options.ResendMs);
        Assert.Equal((5, $"a={Text}"), (chunks, cluster.GetContent(behind)));
    }

    [Fact]
    public void The_source_of_a_pull_is_notified_when_a_client_waits_for_the_object()
    {
        var cluster = new TestCluster(3, 1, new PgOptions { RecoveryChunkBytes = 16 }, [0, 1, 2]);
        cluster.Run();
        cluster.Down(0, 1, 2);
        cluster.Run();
        cluster.Execute("a", new WriteFullOp(Encoding.UTF8.GetBytes(Text)));
        Assert.All(cluster.Osds, static osd => osd.ReadLatencyMs = 100);
        List<(bool IsFirstPiece, bool IsAwaited)> pulls = [];
        cluster.MessageFilter = (_, _, message) =>
        {
            if (message is Pull pull)
            {
                pulls.Add((pull.From == TransferCursor.Start, pull.IsUrgent));
            }

            return true;
        };
        cluster.Up(0, 0, 1, 2);
        cluster.Run();
        Assert.Equal([(true, false)], pulls);

        ulong read = cluster.Submit("a", new ReadOp(0, 0));
        cluster.RunFor(cluster.Options.ResendMs);
        Assert.Equal([(true, false), (true, true), (false, true)], pulls);
        Assert.Equal(Text, Encoding.UTF8.GetString(cluster.FindReply(read)!.Results[0].Data.Span));
    }

    /// <summary>
    /// Creates a cluster in which only osd.0 has the object. osd.1 and osd.2 are up again and know that it is missing.
    /// </summary>
    private static TestCluster CreateClusterWithTwoBehind()
    {
        var cluster = new TestCluster(3, 1, new PgOptions { RecoveryChunkBytes = 4 }, [0, 1, 2]);
        cluster.Run();
        cluster.Down(1, 0, 2);
        cluster.Down(2, 0);
        cluster.Run();
        cluster.Execute("a", new WriteFullOp(Encoding.UTF8.GetBytes(Text)));
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(1, 0, 1);
        cluster.Up(2, 0, 1, 2);
        return cluster;
    }
}
