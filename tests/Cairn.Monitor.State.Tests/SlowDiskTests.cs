using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Wire;
using static Cairn.Monitor.State.Wire.SlowDiskAction;

namespace Cairn.Monitor.State.Tests;

/// <summary>In most of these tests, osd.0 takes 400 ms for a write and the others take 1 ms.</summary>
public sealed class SlowDiskTests
{
    private const int SecondsUntilHeld = 60;
    private const int SecondsUntilOut = 400;

    private static readonly OsdId Slow = new(0);

    [Fact]
    public void A_slow_disk_is_avoided_then_held_then_marked_out_and_stays_out()
    {
        SlowDiskCluster cluster = Create();
        World world = cluster.World;
        Assert.Contains(world.Map.EnumeratePgs(), pg => world.Map.MapPg(pg).ActingPrimary == Slow);

        cluster.Run(seconds: 15);
        Assert.DoesNotContain(world.Map.EnumeratePgs(), pg => world.Map.MapPg(pg).ActingPrimary == Slow);
        Assert.Contains("It will be taken out of service in 43 s", cluster.GetHealthDetail());

        cluster.Run(seconds: 45);
        Assert.Contains("kept down because its disk is slow", world.Reboot(0).Message);
        Assert.True(world.Osd(0) is { Up: false, In: true });

        cluster.Run(SecondsUntilOut);
        Assert.True(world.Osd(0) is { Up: true, In: false, IsSlow: true });
        Assert.Equal([Avoid, Hold, Release], cluster.Actions);
    }

    [Fact]
    public void A_slow_OSD_is_not_the_primary_of_a_temporary_mapping()
    {
        SlowDiskCluster cluster = Create();
        cluster.Run(seconds: 15);
        OsdMap map = cluster.World.Map;
        PgId pg = map.EnumeratePgs().First();

        map = map with { PgTemp = map.PgTemp.Add(pg, [Slow, new OsdId(4), new OsdId(5)]) };

        Assert.Equal(new OsdId(4), map.MapPg(pg).ActingPrimary);
    }

    [Theory]
    [InlineData(SecondsUntilHeld)]
    [InlineData(SecondsUntilOut)]
    public void A_disk_that_is_fast_again_returns_to_service(int slowSeconds)
    {
        SlowDiskCluster cluster = Create();
        cluster.Run(slowSeconds);

        cluster.WriteLatencyMs = static _ => 1;
        cluster.Run(seconds: 62);

        Assert.True(cluster.World.Osd(0) is { Up: true, In: true, IsSlow: false });
    }

    [Fact]
    public void A_disk_that_is_slow_only_under_load_returns_once_and_then_waits_for_an_administrator()
    {
        SlowDiskCluster cluster = Create();
        cluster.WriteLatencyMs = osd => osd == 0 && cluster.World.Osd(0) is { Up: true, In: true } ? 400 : 1;

        cluster.Run(seconds: 1000);
        Assert.Equal([Avoid, Hold, Restore, Avoid, Hold, Release], cluster.Actions);
        Assert.Contains("will not return to normal service by itself for 24 hour(s)", cluster.GetHealthDetail());

        cluster.World.Command(new Command { OsdIn = new OsdIn { Osds = { 0 } } });
        Assert.True(cluster.World.Osd(0) is { In: true, IsSlow: false });
    }

    [Fact]
    public void A_hold_ends_at_once_when_a_PG_needs_the_OSD()
    {
        SlowDiskCluster cluster = Create(osds: 4);
        cluster.Run(SecondsUntilHeld);

        cluster.Stop(1);
        cluster.Run(seconds: 1);
        Assert.True(cluster.World.Osd(0).Up);

        cluster.Run(seconds: 200);
        Assert.Equal([Avoid, Hold, Release], cluster.Actions);
    }

    [Fact]
    public void A_hold_ends_when_a_PG_becomes_inconsistent()
    {
        SlowDiskCluster cluster = Create();
        cluster.Run(SecondsUntilHeld);

        cluster.AdjustPg = static pg => pg with { States = pg.States | PgStates.Inconsistent };
        cluster.Run(seconds: 100);

        Assert.True(cluster.World.Osd(0).Up);
        Assert.Single(cluster.Actions, Hold);
    }

    [Fact]
    public void A_hold_ends_when_the_mark_out_is_refused_for_lack_of_space()
    {
        SlowDiskCluster cluster = Create(osds: 4);
        cluster.Run(SecondsUntilHeld);

        cluster.Utilization = 0.8;
        cluster.Run(SecondsUntilOut);

        Assert.True(cluster.World.Osd(0) is { Up: true, In: true });
        Assert.Equal([Avoid, Hold, Release], cluster.Actions);
    }

    [Fact]
    public void A_disk_is_taken_out_only_if_it_is_still_slow_well_after_its_backfill()
    {
        SlowDiskCluster cluster = Create();
        cluster.AdjustPg = static pg =>
            pg with
            {
                Mapping = pg.Mapping with { Acting = pg.Mapping.Acting.Remove(Slow) },
            };
        cluster.Run(seconds: 100);
        Assert.Contains("while it is being backfilled", cluster.GetHealthDetail());

        cluster.AdjustPg = static pg => pg;
        cluster.Run(seconds: 30);
        Assert.Equal([Avoid], cluster.Actions);

        cluster.Run(seconds: 30);
        Assert.Equal([Avoid, Hold], cluster.Actions);
    }

    [Fact]
    public void A_held_OSD_that_stops_is_treated_like_any_OSD_that_is_down()
    {
        SlowDiskCluster cluster = Create();
        cluster.Run(SecondsUntilHeld);

        cluster.Stop(0);
        cluster.Run(seconds: 30);

        Assert.False(cluster.World.Osd(0).IsHeld);
    }

    [Fact]
    public void With_two_replicas_the_OSD_is_drained_instead_of_held()
    {
        SlowDiskCluster cluster = Create(size: 2);
        cluster.Run(SecondsUntilOut);
        Assert.Equal([Avoid, Drain], cluster.Actions);
    }

    [Theory]
    [InlineData(3, 1, 0.1, "too few OSDs would stay in")]
    [InlineData(5, 2, 0.1, "no other OSD can take its replica")]
    [InlineData(4, 1, 0.8, "full")]
    public void An_OSD_whose_data_cannot_move_is_only_avoided(int osds, int perHost, double utilization, string reason)
    {
        SlowDiskCluster cluster = Create(osds, perHost: perHost);
        cluster.WriteLatencyMs = osd => osd == osds - 1 ? 400 : 1;
        cluster.Utilization = utilization;

        cluster.Run(seconds: 100);

        Assert.Equal([Avoid], cluster.Actions);
        Assert.Contains(reason, cluster.GetHealthDetail());
    }

    [Fact]
    public void The_OSDs_of_one_overloaded_PG_stay_in_service()
    {
        SlowDiskCluster cluster = Create(osds: 12);
        OsdMap map = cluster.World.Map;
        PgMapping hot = map.MapPg(map.EnumeratePgs().First());
        cluster.WriteLatencyMs = osd => hot.Acting.Contains(new OsdId(osd)) ? 400 : 1;

        cluster.Run(seconds: 100);

        Assert.Equal([Avoid, Avoid, Avoid], cluster.Actions);
    }

    [Theory]
    [InlineData(400, 400)]
    [InlineData(400, 60)]
    [InlineData(400, 0)]
    [InlineData(15, 1)]
    public void A_disk_is_not_slow_unless_busy_peers_are_much_faster(int latencyMs, int peerLatencyMs)
    {
        SlowDiskCluster cluster = Create();
        cluster.WriteLatencyMs = osd => osd == 0 ? latencyMs : peerLatencyMs;
        cluster.Run(seconds: 100);
        Assert.Empty(cluster.Actions);
    }

    [Fact]
    public void A_disk_with_slow_reads_is_avoided()
    {
        SlowDiskCluster cluster = Create();
        cluster.WriteLatencyMs = static _ => 1;
        cluster.ReadLatencyMs = static osd => osd == 0 ? 400 : 1;
        cluster.Run(seconds: 15);
        Assert.Contains("read latency is 400 ms", cluster.GetHealthDetail());
    }

    [Theory]
    [InlineData(20, false)] // Less than eight times slower.
    [InlineData(60, true)]
    public void A_disk_is_compared_with_others_of_its_device_class(int ms, bool isSlow)
    {
        SlowDiskCluster cluster = Create();
        CrushSetDeviceClass hardDisks = new() { DeviceClass = "hdd", Osds = { 3, 4, 5 } };
        cluster.World.Command(new Command { CrushSetDeviceClass = hardDisks });
        int[] latencies = [1, 2, 1, 30, ms, 5]; // osd.3 is slow too, and must not set the baseline for the class.
        cluster.WriteLatencyMs = osd => latencies[osd];

        cluster.Run(seconds: 100);

        Assert.Equal(isSlow ? [Avoid] : [], cluster.Actions);
        if (isSlow)
        {
            const string Expected =
                "osd.4 (root=default,host=host4): write latency is 60 ms, compared with 5 ms for other OSDs of class hdd";
            Assert.StartsWith(Expected, cluster.GetHealthDetail());
        }
    }

    [Fact]
    public void Any_steady_mix_of_slow_and_failed_disks_settles_without_endangering_a_PG()
    {
        int holds = 0;
        for (int seed = 0; seed < 30; seed++)
        {
            Random random = new(seed);
            SlowDiskCluster cluster = CreateRandom(random);
            for (int second = 0; second < 1500; second++)
            {
                RunOneSecondSafely(cluster, seed);
                if (second < 300)
                {
                    Disturb(cluster, random);
                }
            }

            Epoch settled = cluster.World.Map.Epoch;
            cluster.Run(seconds: 400);
            Assert.True(settled == cluster.World.Map.Epoch, $"seed {seed}: {string.Join(", ", cluster.Actions)}");
            holds += cluster.Actions.Count(static action => action == Hold);
        }

        Assert.True(holds >= 5, $"only {holds} holds were tested");
    }

    private static SlowDiskCluster Create(int osds = 6, int size = 3, int perHost = 1)
    {
        World world = World.WithOsds(osds, perHost);
        world.CreatePool("p", size, pgNum: 16);
        return new SlowDiskCluster(world) { WriteLatencyMs = static osd => osd == 0 ? 400 : 1 };
    }

    private static SlowDiskCluster CreateRandom(Random random)
    {
        int perHost = random.Next(1, 3);
        World world = World.WithOsds(random.Next(4, 8) * perHost, perHost);
        if (random.Next(3) == 0)
        {
            world.CreateErasurePool("p", k: 2, m: random.Next(1, 3));
        }
        else
        {
            world.CreatePool("p", size: random.Next(2, 5));
        }

        int[] latencies = random.GetItems([1, 1, 1, 1, 1, 2, 5, 30, 400, 2000], world.Map.Osds.Length);
        bool isFastWhenIdle = random.Next(2) == 0;
        return new SlowDiskCluster(world)
        {
            WriteLatencyMs = osd => isFastWhenIdle && world.Osd(osd) is not { Up: true, In: true } ? 1 : latencies[osd],
        };
    }

    private static void Disturb(SlowDiskCluster cluster, Random random)
    {
        switch (random.Next(300))
        {
            case 0:
                cluster.Stop(random.Next(cluster.World.Map.Osds.Length));
                break;
            case 1:
                cluster.Stopped.Clear();
                break;
            case 2:
                cluster.ChangeLeader();
                break;
        }
    }

    /// <summary>Requires that after any second, a held OSD leaves every PG active and able to lose another OSD.</summary>
    private static void RunOneSecondSafely(SlowDiskCluster cluster, int seed)
    {
        cluster.Run(seconds: 1);
        OsdMap map = cluster.World.Map;
        int[] held = [.. Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id]!.IsHeld)];
        if (held.Length == 0)
        {
            return;
        }

        Assert.Single(held.DistinctBy(id => map.GetHostId(new OsdId(id))));
        Pool pool = map.Pools.Values.Single();
        int needed = Math.Max(pool.MinSize, Math.Max(pool.DataShards, 1) + 1);
        foreach (PgId pg in map.EnumeratePgs())
        {
            int replicas = map.MapPg(pg).Acting.Count(static osd => osd.IsValid);
            Assert.True(replicas >= needed, $"seed {seed}: pg {pg} has {replicas} replica(s) in {map.Epoch}");
        }
    }
}
