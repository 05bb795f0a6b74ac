using Cairn.Maps;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;
using Cairn.Pg.Info;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Tests.Cluster;

public sealed class ObjectCountTests
{
    /// <summary>A PG may have millions of objects, and its shard serves nothing else during one input.</summary>
    [Fact]
    public void A_split_is_counted_in_steps_while_writes_continue()
    {
        const int Objects = 6000;
        var cluster = new TestCluster(3, 0, 1, 2);
        cluster.Run();
        for (int i = 0; i < Objects; i++)
        {
            cluster.Write($"o{i}", "x");
        }

        int writes = 0;
        cluster.Osds[0].AfterInput = () =>
        {
            if (cluster.Osds[0][cluster.Pg].Core.Recount is { IsDone: false } && writes == 0)
            {
                writes = 200;
                for (int i = 0; i < writes; i++)
                {
                    string name = $"o{i}";
                    cluster.Defer(() => cluster.Submit(name, new AppendOp(new byte[1])));
                }
            }
        };

        cluster.AdvanceMap(change: static m =>
            m with
            {
                Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = 2, PgpNum = 1 }),
            }
        );
        cluster.RunFor(10_000);

        Assert.All(cluster.Osds, static osd =>
            Assert.Equal(Objects, osd.Pgs.Values.Sum(static p => p.Info.ObjectCount))
        );
        Assert.All(cluster.Osds, static osd =>
            Assert.Equal(Objects + 200, osd.Pgs.Values.Sum(static p => p.Info.Bytes))
        );
    }

    /// <summary>
    /// After a split, only the old primary, which was behind on its maps, saw the PG clean and recounted. The replicas
    /// that accepted writes in the meantime have their own counts, without the sizes of the objects that were missing
    /// at the split.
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
        PgInfo clean = stored.Info with
        {
            History = stored.Info.History with { LastEpochSplit = split, LastEpochClean = split },
        };
        var counted = new StoreTransaction();
        PgStorage.AddInfo(counted, clean, stored.Epoch, stored.PgNum, stored.Past);
        alone.Store.Flush(alone.Store.Submit(cluster.Pg, counted));

        cluster.Write("another", "eight...");
        cluster.Up(0, up);
        cluster.RunFor(10_000);
        Assert.Contains("active+clean", cluster.Primary.LastStats!.State);
        Assert.All(up, osd =>
            Assert.Equal(
                (2, 20),
                (cluster.Osds[osd][cluster.Pg].Info.ObjectCount, cluster.Osds[osd][cluster.Pg].Info.Bytes)
            )
        );
    }
}
