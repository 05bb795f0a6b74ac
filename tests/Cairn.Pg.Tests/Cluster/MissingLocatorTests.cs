using Cairn.Objects.Operations;
using Cairn.Pg.Messages;

namespace Cairn.Pg.Tests.Cluster;

public sealed class MissingLocatorTests
{
    /// <summary>
    /// An object's newest version is on one OSD, and the others know of it only from the log. While that OSD is down,
    /// they write so much that their log no longer overlaps its own, so it must be backfilled if it is in the up set.
    /// </summary>
    [Theory]
    [InlineData(1, 0)]
    [InlineData(1)]
    public void A_peer_that_is_far_behind_is_a_source_for_objects_that_only_it_has(params int[] up)
    {
        TestCluster cluster = CreateClusterWithUnfound(
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
            }
        );
        for (int i = 0; i < 30; i++)
        {
            cluster.Write($"other-{i}", "text");
        }

        cluster.Up(0, up);
        cluster.RunFor(10_000);
        Assert.DoesNotContain("unfound", cluster.Primary.LastStats!.State);
        Assert.Equal("only on 0", cluster.Read("a"));
    }

    /// <summary>
    /// The OSD was briefly in the acting set, so according to the maps it may have accepted writes. It is queried and
    /// has nothing, and must not be asked for the object forever.
    /// </summary>
    [Fact]
    public void An_OSD_without_the_PG_is_not_a_source()
    {
        TestCluster cluster = CreateClusterWithUnfound(
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
            },
            osds: 4
        );
        for (int i = 0; i < 30; i++)
        {
            cluster.Write($"other-{i}", "text");
        }

        cluster.AdvanceMap([1, 3]);
        cluster.AdvanceMap(change: static m =>
            m with
            {
                Osds = m.Osds.SetItem(1, m.Osds[1]! with { UpThru = m.Epoch }),
            }
        );
        cluster.AdvanceMap([1]);
        cluster.RunFor(5000);
        Assert.Contains("unfound", cluster.Primary.LastStats!.State);

        cluster.Up(0, 1);
        cluster.RunFor(10_000);
        Assert.Equal("only on 0", cluster.Read("a"));
    }

    /// <summary>
    /// Its reply waits for the object to be recovered, and in the meantime the request is trimmed from the log.
    /// </summary>
    [Fact]
    public void A_request_resent_while_its_object_is_missing_is_not_applied_twice()
    {
        TestCluster cluster = CreateClusterWithUnfound(
            new PgOptions
            {
                MinLogEntries = 8,
                MaxLogEntries = 12,
                LogTrimBatch = 2,
                DupsTracked = 20,
            }
        );
        const ulong Done = 1;
        cluster.Replies.Clear();
        cluster.ResendMarked(Done, "a", new AppendOp("!"u8.ToArray()));
        Assert.Null(cluster.FindReply(Done));
        for (int i = 0; i < 50; i++)
        {
            cluster.Write($"other-{i}", "text");
        }

        cluster.Up(0, 1);
        cluster.RunFor(10_000);
        Assert.Equal(OpStatus.Ok, cluster.FindReply(Done)?.Status);
        Assert.Equal("only on 0", cluster.Read("a"));
    }

    /// <summary>
    /// Creates a cluster in which the replicas that have the object's newest version in their logs never received its
    /// data, and the one that has it is down.
    /// </summary>
    /// <param name="existed">
    /// Whether osd.1 has an old version of the object, and osd.2, which is down, a newer one.
    /// </param>
    internal static TestCluster CreateClusterWithUnfound(PgOptions options, int osds = 3, bool existed = false)
    {
        var cluster = new TestCluster(osds, 1, options, [0, 1, 2]);
        cluster.Run();
        if (existed)
        {
            cluster.Write("a", "old");
        }

        cluster.Down(1, 0, 2);
        cluster.Run();
        if (existed)
        {
            cluster.Write("a", "newer");
        }

        cluster.Down(2, 0);
        cluster.Run();
        cluster.Write("a", "only on 0");
        cluster.MessageFilter = static (_, _, message) => message is not Push;
        cluster.Up(1, 0, 1);
        cluster.RunFor(1500);
        cluster.Down(0, 1);
        cluster.RunFor(1500);
        cluster.MessageFilter = static (_, _, _) => true;
        return cluster;
    }
}
