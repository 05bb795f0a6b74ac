using Cairn.Maps;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ObjectCountTests
{
    /// <summary>
    /// After a split, only the old primary, which was behind on its maps, saw the PG clean and recounted. The replicas that accepted writes
    /// in the meantime have their own counts, without the sizes of the objects that were missing at the split.
    /// </summary>
    [Theory]
    [InlineData(0, 1, 2)]
    [InlineData(1, 0, 2)]
    public void A_recount_on_one_replica_does_not_validate_the_counts_of_the_others(params int[] up)
    {
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        cluster.Write("object", "twelve bytes");
        cluster.RunFor(3000);
        cluster.Down(0, 1, 2);
        cluster.RunFor(3000);
        Epoch split = cluster.Map.Epoch;
        foreach (int osd in new[] { 1, 2 })
        {
            PgCore core = cluster.Osds[osd][cluster.Pg].Core;
            core.History = core.History with { LastEpochSplit = split };
            core.Bytes = 0;
        }

        TestOsd alone = cluster.Osds[0];
        StoredPg stored = PgStorage.Read(alone.Store, cluster.Pg);
        PgInfo clean = stored.Info with { History = stored.Info.History with { LastEpochSplit = split, LastEpochClean = split } };
        var counted = new StoreTransaction();
        PgStorage.AddInfo(counted, clean, stored.Epoch, stored.PgNum, stored.Past);
        alone.Store.Flush(alone.Store.Submit(cluster.Pg, counted));

        cluster.Write("another", "eight...");
        cluster.Up(0, up);
        cluster.RunFor(10_000);
        Assert.Contains("active+clean", cluster.Primary.LastStats!.State);
        Assert.All(
            up, osd => Assert.Equal((2, 20), (cluster.Osds[osd][cluster.Pg].Info.ObjectCount, cluster.Osds[osd][cluster.Pg].Info.Bytes)));
    }
}
