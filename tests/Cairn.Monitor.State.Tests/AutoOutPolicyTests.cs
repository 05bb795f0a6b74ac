using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Tests.Operations;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

public sealed class AutoOutPolicyTests
{
    private static readonly LivenessOptions Options = new();

    [Fact]
    public void An_OSD_is_marked_out_exactly_when_the_interval_has_passed()
    {
        World world = World.WithOsds(4);
        world.MarkDown(1);
        world.NowMs += Options.DownOutIntervalMs - 1;
        Assert.Empty(GetOsdsToMarkOut(world));
        world.NowMs++;
        Assert.Equal([1], GetOsdsToMarkOut(world));
    }

    [Fact]
    public void After_a_monitor_outage_OSDs_get_the_full_interval_to_return()
    {
        World world = World.WithOsds(4);
        world.MarkDown(1);
        world.NowMs += 10 * Options.DownOutIntervalMs;
        Assert.Empty(GetOsdsToMarkOut(world, Options.DownOutIntervalMs - 1));
        Assert.Equal([1], GetOsdsToMarkOut(world, Options.DownOutIntervalMs));
    }

    [Fact]
    public void The_noout_flag_prevents_marking_OSDs_out()
    {
        World world = World.WithOsds(4);
        world.Command(new Command { ChangeFlags = new ChangeFlags { Set = { "noout" } } });
        world.MarkDown(1);
        world.NowMs += Options.DownOutIntervalMs;
        Assert.Empty(GetOsdsToMarkOut(world));
    }

    [Fact]
    public void At_least_three_quarters_of_the_OSDs_stay_in()
    {
        World world = World.WithOsds(8);
        for (int i = 0; i < 4; i++)
        {
            world.MarkDown(i);
        }

        world.NowMs += Options.DownOutIntervalMs;
        Assert.Equal([0, 1], GetOsdsToMarkOut(world));
    }

    [Fact]
    public void A_rack_that_is_completely_down_is_not_marked_out()
    {
        World world = World.WithOsds(8);
        foreach (int host in new[] { 0, 1 })
        {
            world.Command(
                new Command
                {
                    CrushMove = new CrushMove
                    {
                        Item = $"host{host}",
                        Location =
                        {
                            new CrushLocation { Type = "rack", Name = "r1" },
                            new CrushLocation { Type = "root", Name = "default" },
                        },
                    },
                }
            );
        }

        world.MarkDown(0);
        world.NowMs += Options.DownOutIntervalMs;
        Assert.Equal([0], GetOsdsToMarkOut(world));
        world.MarkDown(1);
        Assert.Empty(GetOsdsToMarkOut(world));
    }

    [Fact]
    public void A_mark_out_decision_is_ignored_if_the_OSD_has_restarted_in_the_meantime()
    {
        World world = World.WithOsds(4);
        world.MarkDown(1);
        world.NowMs += Options.DownOutIntervalMs;
        OsdMarkOut decision = AutoOutPolicy.Evaluate(world.State, Options, world.NowMs, long.MaxValue)[0];
        world.Reboot(1);
        world.MarkDown(1);
        world.Apply(new Change { OsdMarkOut = decision });
        Assert.True(world.Osd(1).In);
    }

    [Fact]
    public void The_forecast_says_when_each_OSD_is_marked_out_and_why_the_last_one_is_not()
    {
        const long MinuteMs = 60_000;
        World world = World.WithOsds(8);
        foreach (int osd in new[] { 5, 3, 1 })
        {
            world.MarkDown(osd);
            world.NowMs += MinuteMs;
        }

        IReadOnlyList<MarkOutForecast> forecasts = AutoOutPolicy.Forecast(
            world.State,
            Options,
            world.NowMs,
            long.MaxValue
        );

        Assert.Equal(new MarkOutForecast(new OsdId(5), 2 * MinuteMs, Blocker: null), forecasts[0]);
        Assert.Equal(new MarkOutForecast(new OsdId(3), 3 * MinuteMs, Blocker: null), forecasts[1]);
        ErrorAssert.Mentions(forecasts[2].Blocker!, "mon_osd_min_in_ratio");
    }

    [Theory]
    [InlineData(50, false)]
    [InlineData(80, true)]
    public void The_OSDs_of_a_failed_host_stay_in_if_their_data_would_fill_another_one(ulong usedPercent, bool isKeptIn)
    {
        OperationWorld cluster = new(8, perHost: 2)
        {
            Report = osd => new OsdStat
            {
                Osd = osd,
                UsedBytes = usedPercent,
                CapacityBytes = 100,
            },
        };

        IReadOnlyDictionary<OsdId, string> blockers = FailAndFindBlockers(cluster, 0, 1);

        int[] expected = isKeptIn ? [0, 1] : [];
        Assert.Equal(expected, blockers.Keys.Select(static osd => osd.Value).Order());
        Assert.All(blockers.Values, static blocker => Assert.Matches(@"^osd\.\d would be \d+% full", blocker));
    }

    [Fact]
    public void Of_two_failed_hosts_one_is_marked_out_if_there_is_room_for_only_one()
    {
        OperationWorld cluster = new(8)
        {
            Report = static osd => new OsdStat
            {
                Osd = osd,
                UsedBytes = 66,
                CapacityBytes = 100,
            },
        };

        IReadOnlyDictionary<OsdId, string> blockers = FailAndFindBlockers(cluster, 0, 1);

        Assert.Equal(new OsdId(1), Assert.Single(blockers).Key);
    }

    [Fact]
    public void An_OSD_that_fills_up_regardless_does_not_keep_another_one_in()
    {
        // osd.2 is empty and too small. It is in the up set of every PG, so the mark-out cannot add to its data.
        OperationWorld cluster = new(3)
        {
            Report = static osd => new OsdStat
            {
                Osd = osd,
                UsedBytes = 50,
                CapacityBytes = osd == 2 ? 40UL : 100UL,
            },
            EditStat = static stat => stat.CompleteReplicas.Remove(2),
        };
        cluster.World.MarkDown(0);
        OsdMarkOut[] candidates = [new() { Osd = 0 }];

        Assert.Empty(MarkOutCapacityPolicy.FindBlockers(cluster.World.Map, candidates, cluster.Observe()));
    }

    /// <summary>Without a spare host the PGs cannot become clean, so an OSD that gets another shard keeps its old one.</summary>
    [Fact]
    public void A_shard_that_moves_to_another_OSD_of_its_PG_needs_room_there()
    {
        OperationWorld cluster = new(4, prepare: static world => world.CreateErasurePool("e", k: 2, m: 2))
        {
            Report = static osd => new OsdStat
            {
                Osd = osd,
                UsedBytes = 89,
                CapacityBytes = 100,
            },
        };
        ClusterObservation seen = cluster.Observe();
        seen = seen with { Pgs = [.. seen.Pgs.Where(view => cluster.World.Map.Pools[view.Pg.Pool].Name == "e")] };
        OsdMarkOut[] candidates = [new() { Osd = 0 }];

        Assert.NotEmpty(MarkOutCapacityPolicy.FindBlockers(cluster.World.Map, candidates, seen));
    }

    private static IReadOnlyDictionary<OsdId, string> FailAndFindBlockers(OperationWorld cluster, params int[] osds)
    {
        World world = cluster.World;
        foreach (int osd in osds)
        {
            world.MarkDown(osd);
        }

        world.NowMs += Options.DownOutIntervalMs;
        IReadOnlyList<OsdMarkOut> candidates = AutoOutPolicy.Evaluate(world.State, Options, world.NowMs, long.MaxValue);
        Assert.Equal(osds.Length, candidates.Count);
        return MarkOutCapacityPolicy.FindBlockers(world.Map, candidates, cluster.Observe());
    }

    private static IEnumerable<int> GetOsdsToMarkOut(World world, long leaderForMs = long.MaxValue) =>
        AutoOutPolicy.Evaluate(world.State, Options, world.NowMs, leaderForMs).Select(v => v.Osd);
}
