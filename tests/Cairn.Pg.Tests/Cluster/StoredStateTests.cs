using Cairn.Objects.Operations;
using Cairn.Pg.Info;
using Cairn.Pg.Log;
using Cairn.Pg.Missing;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Tests.Cluster;

/// <summary>A PG's stored state matches its in-memory state.</summary>
public sealed class StoredStateTests
{
    private static readonly PgOptions ShortLogs = new()
    {
        MinLogEntries = 8,
        MaxLogEntries = 12,
        LogTrimBatch = 2,
        DupsTracked = 20,
    };

    [Theory]
    [InlineData(1)]
    [InlineData(2)]
    [InlineData(3)]
    [InlineData(4)]
    public void The_stored_state_matches_the_state_in_memory_after_any_sequence_of_events(int seed)
    {
        var random = new Random(seed);
        var cluster = new TestCluster(4, 2, ShortLogs, [0, 1, 2]);
        cluster.Run();
        int down = -1;
        for (int step = 0; step < 60; step++)
        {
            switch (random.Next(12))
            {
                case 0 when down < 0:
                    down = random.Next(3);

                    // It may not reach every replica before the OSD fails, and is then divergent.
                    Write(cluster, random);
                    cluster.Down(down, [.. Enumerable.Range(0, 3).Where(o => o != down)]);
                    break;
                case 1 when down >= 0:
                    cluster.Up(down, 0, 1, 2);
                    down = -1;
                    break;
                case 2 when down < 0:
                    cluster.AdvanceMap(random.Next(2) == 0 ? [1, 0, 2] : [0, 1, 2]);
                    break;
                case 3 when step > 30 && cluster.Map.Pools[1].PgNum < 4:
                    cluster.AdvanceMap(change: static m =>
                        m with
                        {
                            Pools = m.Pools.SetItem(1, m.Pools[1] with { PgNum = m.Pools[1].PgNum * 2 }),
                        }
                    );
                    break;
                case 4:
                    cluster.RunFor(1000);
                    break;
                default:
                    Write(cluster, random);
                    break;
            }

            cluster.Run();
            AssertStored(cluster);
        }
    }

    private static void Write(TestCluster cluster, Random random)
    {
        ObjectOp op = random.Next(4) == 0 ? new RemoveOp() : new WriteFullOp(new byte[random.Next(1, 100)]);
        cluster.Submit($"object-{random.Next(20)}", op);
    }

    private static void AssertStored(TestCluster cluster)
    {
        foreach (TestOsd osd in cluster.Osds.Where(static o => o.IsAlive))
        {
            foreach (PlacementGroup pg in osd.Pgs.Values)
            {
                StoredPg stored = PgStorage.Read(osd.Store, pg.Id);
                Assert.Equal(
                    Describe(pg.Info, pg.Core.Log, pg.Core.Missing),
                    Describe(stored.Info, stored.Log, stored.Missing)
                );

                // The store may still have dups of a split child that a merge dropped from memory.
                Assert.Subset(stored.Log.ListDups().ToHashSet(), pg.Core.Log.ListDups().ToHashSet());
            }
        }
    }

    private static string Describe(PgInfo info, PgLog log, MissingSet missing) =>
        string.Join(
            '\n',
            [
                $"{info.LastUpdate} {info.LogTail} {info.ObjectCount} {info.Bytes} {log.Head} {log.Tail}",
                log.Floors.ToSnapshot().Horizon.ToString(),
                .. log
                    .Floors.ToSnapshot()
                    .Floors.Select(static floor => floor.ToString())
                    .Order(StringComparer.Ordinal),
                .. Enumerable.Range(0, log.Count).Select(i => log[i].ToString()),
                .. missing.Items.Select(static m => m.ToString()),
            ]
        );
}
