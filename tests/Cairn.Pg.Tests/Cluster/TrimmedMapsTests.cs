using Cairn.Maps;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>Old maps are trimmed, so a replica must learn the history that it missed from its peers.</summary>
public sealed class TrimmedMapsTests
{
    [Fact]
    public void The_stored_epoch_of_an_idle_PG_stays_close_to_the_newest()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.RunFor(2000);
        TrimMaps(cluster);
        Assert.All(cluster.Osds, osd =>
            Assert.True(PlacementGroup.GetStoredEpoch(osd.Store, cluster.Pg) >= cluster.OldestEpoch)
        );
    }

    [Fact]
    public void A_clean_PG_does_not_need_maps_from_before_its_stored_epoch()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.RunFor(2000);
        TrimMaps(cluster);
        cluster.RunFor(6000);
        Epoch needed = cluster.Primary.LastStats!.LastEpochClean;
        Assert.True(needed > cluster.OldestEpoch);
        // Otherwise they would have a gap in their history.
        Assert.All(cluster.Osds, osd => Assert.True(PlacementGroup.GetStoredEpoch(osd.Store, cluster.Pg) >= needed));
    }

    [Fact]
    public void A_replica_older_than_the_oldest_map_is_recovered()
    {
        var cluster = new TestCluster(4, 0, 1, 2);
        cluster.Down(3, 0, 1, 2); // Irrelevant: the other replicas know that it never served the PG.
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        cluster.Write("a", "two");
        TrimMaps(cluster);
        cluster.Up(0, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("two", cluster.Read("a"));
        Assert.Equal("a=two", cluster.GetContent(0));
        Assert.Equal("active+clean", cluster.Primary.LastStats!.State);
    }

    [Fact]
    public void Replicas_with_a_gap_in_their_history_wait_for_all_OSDs()
    {
        var cluster = new TestCluster(4, 0, 1, 2);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down(0, 1, 2, 3);
        cluster.RunFor(5000);
        cluster.Down(1, 2, 3);
        cluster.RunFor(5000);
        cluster.Write("a", "two");
        cluster.Down(2, 3);
        cluster.Down(3);
        TrimMaps(cluster);
        cluster.Up(0, 0);
        cluster.Up(1, 0, 1);
        cluster.RunFor(5000);
        Assert.Contains("down", cluster.Primary.LastStats!.State);
        Assert.Equal([new OsdId(2), new OsdId(3)], cluster.Primary.LastStats!.BlockedBy);

        cluster.Up(2, 0, 1, 2);
        cluster.Up(3, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.Equal("two", cluster.Read("a"));
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void A_new_primary_without_notifies_waits_for_all_possible_members_until_they_are_marked_lost(
        bool areMarkedLost
    )
    {
        var cluster = new TestCluster(4, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "one");
        TrimMaps(cluster);
        cluster.Down([0, 1, 2], [3]);
        cluster.Osds[3].CreateFromMaps(cluster.Pg);
        cluster.RunFor(5000);
        Assert.Contains("down", cluster.Primary.LastStats!.State);
        Assert.Equal([new OsdId(0), new OsdId(1), new OsdId(2)], cluster.Primary.LastStats!.BlockedBy);

        if (areMarkedLost)
        {
            cluster.AdvanceMap(change: static m =>
                m with
                {
                    Osds = [.. m.Osds.Select(o => o!.Up ? o : o with { LostAt = m.Epoch })],
                }
            );
            cluster.RunFor(5000);
            cluster.AcceptLoss(LossKind.AllObjects);
        }
        else
        {
            cluster.Up(1, 3);
        }

        cluster.RunFor(5000);
        Assert.Equal(areMarkedLost ? "NotFound" : "one", cluster.Read("a"));
    }

    [Fact]
    public void A_replica_with_a_gap_in_its_history_does_not_silently_replace_newer_ones_that_were_lost()
    {
        var cluster = new TestCluster(3, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down(0, 1, 2);
        cluster.RunFor(5000);
        cluster.Write("a", "two");
        cluster.Down([1, 2], []);
        TrimMaps(cluster);
        cluster.Up(0, 0);
        cluster.AdvanceMap(change: static m =>
            m with
            {
                Osds = [.. m.Osds.Select(o => o!.Up ? o : o with { LostAt = m.Epoch })],
            }
        );
        cluster.RunFor(5000);

        cluster.AcceptLoss(LossKind.RecentWrites);
        cluster.RunFor(5000);

        Assert.Equal("one", cluster.Read("a"));
    }

    [Theory]
    [InlineData(2, false, LossKind.None)]
    [InlineData(2, true, LossKind.RecentWrites)]
    [InlineData(1, false, LossKind.RecentWrites)]
    public void An_OSD_that_was_lost_during_a_gap_matters_only_if_it_could_have_accepted_writes_alone(
        int minSize,
        bool hasPoolChanged,
        LossKind expected
    )
    {
        var cluster = new TestCluster(3, minSize, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down([0, 1, 2], []);
        cluster.AdvanceMap(change: map =>
        {
            Pool pool = hasPoolChanged ? map.Pools[1] with { LastChange = map.Epoch } : map.Pools[1];
            OsdState lost = map.Osds[2]! with { LostAt = map.Epoch };
            return map with { Osds = map.Osds.SetItem(2, lost), Pools = map.Pools.SetItem(1, pool) };
        });
        TrimMaps(cluster);

        cluster.Up(0, 0);
        cluster.Up(1, 0, 1);
        cluster.RunFor(5000);

        Assert.Equal(expected, cluster.Primary.LastStats!.PendingLoss);
        Assert.Equal(expected == LossKind.None, cluster.Primary[cluster.Pg].IsActive);
    }

    [Fact]
    public void A_replica_that_missed_a_split_in_trimmed_maps_still_splits_its_objects()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        for (int i = 0; i < 16; i++)
        {
            cluster.Write($"o{i:00}", $"v{i}");
        }

        foreach (int osd in new[] { 0, 1, 2 })
        {
            cluster.Down(osd);
        }

        cluster.AdvanceMap(null, static m => m with { Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 4 }) });
        TrimMaps(cluster);
        cluster.Up(0, 0);
        cluster.Up(1, 0, 1);
        cluster.Up(2, 0, 1, 2);
        cluster.RunFor(5000);
        Assert.All(Enumerable.Range(0, 16), i => Assert.Equal($"v{i}", cluster.Read($"o{i:00}")));
        Assert.Equal(4, cluster.Osds[0].Pgs.Count);
    }

    [Fact]
    public void An_old_copy_of_a_PG_that_is_clean_elsewhere_does_not_add_a_gap_to_its_history()
    {
        var cluster = new TestCluster(5, 1, new PgOptions(), [0, 1, 2]);
        cluster.Run();
        cluster.Write("a", "one");
        cluster.Down(0, 1, 2, 3);
        cluster.RunFor(5000);
        TrimMaps(cluster);
        cluster.Up(0, 1, 2, 3);
        cluster.RunFor(5000);
        Assert.Empty(cluster.Osds[0].Pgs);

        cluster.Down([2, 3, 4], [1]);
        cluster.RunFor(3000);
        Assert.Equal("one", cluster.Read("a"));
    }

    [Fact]
    public void An_old_copy_of_a_removed_pool_is_deleted()
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Down(0, 1, 2);
        cluster.AdvanceMap(null, static m => m with { Pools = m.Pools.Clear(), MaxPoolId = 1 });
        cluster.Run();
        TrimMaps(cluster);
        cluster.Up(0, 0, 1, 2);
        cluster.Run();
        Assert.Empty(cluster.Osds[0].Store.ListCollections());
    }

    private static void TrimMaps(TestCluster cluster)
    {
        for (int i = 0; i < 200; i++)
        {
            cluster.AdvanceMap();
            cluster.Run();
        }

        cluster.OldestEpoch = new Epoch(cluster.Map.Epoch.Value - 100);
    }
}
