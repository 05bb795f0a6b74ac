using Cairn.Pg.Messages;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>An OSD that was marked lost returns with its shard, and the PG has only k - 1 others.</summary>
public sealed class LostShardTests
{
    private const int Vacant = int.MaxValue;
    private const int DataShards = 2;
    private const int SettleMs = 30_000;
    private const string Original = "The quick brown fox jumps over the lazy dog";

    [Theory]
    [InlineData(0, 0)]
    [InlineData(0, 3)]
    [InlineData(2, 0)]
    [InlineData(2, 3)]
    public void An_intact_shard_is_used_although_its_OSD_was_marked_lost(int returning, int writesWhileAway)
    {
        TestCluster cluster = CreateCluster(shards: 3);
        LoseForNow(cluster, returning, writesWhileAway);

        Lose(cluster, 1);
        Start(cluster, returning);

        Assert.Equal(Original, cluster.Read("a"));

        // The later writes reached only two shards, and one of those has been lost.
        Assert.Equal(writesWhileAway, cluster.Primary.LastStats!.Unfound);
    }

    [Fact]
    public void The_shard_of_a_PG_that_was_never_written_is_used_although_its_OSD_was_marked_lost()
    {
        var cluster = new TestCluster(3, minSize: DataShards, new PgOptions(), [0, 1, 2], DataShards);
        cluster.Run();
        Lose(cluster, 2);
        Lose(cluster, 1);

        Start(cluster, 2);
        cluster.Write("a", Original);

        Assert.Equal(Original, cluster.Read("a"));
    }

    [Fact]
    public void The_log_that_verifies_a_shard_is_requested_again_if_the_reply_is_lost()
    {
        TestCluster cluster = CreateCluster(shards: 3);
        LoseForNow(cluster, osd: 0, writesWhileAway: 1);
        Lose(cluster, 1);

        cluster.MessageFilter = static (_, _, message) => message is not PgLogReply;
        Start(cluster, 0);
        Assert.Contains("peering", cluster.Primary.LastStats!.State, StringComparison.Ordinal);

        cluster.MessageFilter = static (_, _, _) => true;
        cluster.RunFor(SettleMs);
        Assert.Equal(Original, cluster.Read("a"));
    }

    [Theory]
    [InlineData(0, 0)]
    [InlineData(0, 3)]
    [InlineData(3, 0)]
    [InlineData(3, 3)]
    public void A_shard_with_writes_that_were_given_up_is_not_used(int returning, int writesWhileAway)
    {
        // Only the shards 0 and 3 receive the second write. They are marked lost, and the other two continue.
        TestCluster cluster = CreateCluster(shards: 4);
        Stop(cluster, 1);
        Stop(cluster, 2);
        cluster.Write("a", Original.ToUpperInvariant());
        Lose(cluster, 0);
        Lose(cluster, 3);
        Start(cluster, 1);
        Start(cluster, 2);
        cluster.AcceptLoss(LossKind.RecentWrites);
        cluster.RunFor(SettleMs);
        WriteOtherObjects(cluster, writesWhileAway);
        Assert.Equal(Original, cluster.Read("a"));

        Lose(cluster, 1);
        Start(cluster, returning);
        Assert.Contains("incomplete", cluster.Primary.LastStats!.State, StringComparison.Ordinal);

        // With k good shards, the returned one is backfilled, and then serves the right data.
        Start(cluster, 1);
        Stop(cluster, 2);
        Assert.Equal(Original, cluster.Read("a"));
    }

    private static TestCluster CreateCluster(int shards)
    {
        int[] up = [.. Enumerable.Range(0, shards)];
        var cluster = new TestCluster(shards, minSize: DataShards, new PgOptions(), up, DataShards);
        cluster.Run();
        cluster.Write("a", Original);
        return cluster;
    }

    /// <summary>Marks an OSD lost, and lets the PG continue without it.</summary>
    private static void LoseForNow(TestCluster cluster, int osd, int writesWhileAway)
    {
        Lose(cluster, osd);
        Assert.Equal(Original, cluster.Read("a"));
        WriteOtherObjects(cluster, writesWhileAway);
    }

    private static void WriteOtherObjects(TestCluster cluster, int count)
    {
        for (int i = 0; i < count; i++)
        {
            cluster.Write($"later{i}", "text");
        }
    }

    private static void Lose(TestCluster cluster, int osd)
    {
        Stop(cluster, osd);
        cluster.AdvanceMap(change: map =>
            map with
            {
                Osds = map.Osds.SetItem(osd, map.Osds[osd]! with { LostAt = map.Epoch }),
            }
        );
        cluster.RunFor(SettleMs);
    }

    private static void Stop(TestCluster cluster, int osd)
    {
        int[] up = GetUpSet(cluster);
        up[osd] = Vacant;
        cluster.Down(osd, up);
        cluster.RunFor(SettleMs);
    }

    private static void Start(TestCluster cluster, int osd)
    {
        int[] up = GetUpSet(cluster);
        up[osd] = osd;
        cluster.Up(osd, up);
        cluster.RunFor(SettleMs);
    }

    /// <summary>Returns the up set in which each running OSD has the shard with its own number.</summary>
    private static int[] GetUpSet(TestCluster cluster) =>
        [.. cluster.Osds.Select(static (osd, id) => osd.IsAlive ? id : Vacant)];
}
