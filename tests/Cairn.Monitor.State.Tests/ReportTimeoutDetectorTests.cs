using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Tests;

/// <summary>Simulates OSDs that report every 5 s and monitor each other, until some of them stop doing both.</summary>
public sealed class ReportTimeoutDetectorTests
{
    private static readonly LivenessOptions Options = new();
    private readonly ReportTimeoutDetector _detector = new();
    private readonly OsdFailureDetector _failures = new();
    private readonly ClusterStats _stats = new();

    [Theory]
    [InlineData(1, 1)]
    [InlineData(3, 2)]
    [InlineData(3, 3)]
    [InlineData(20, 17)]
    [InlineData(20, 20)]
    public void Any_number_of_silent_OSDs_are_marked_down_within_30_seconds(int osds, int silent)
    {
        World world = World.WithOsds(osds);
        HashSet<int> down = Simulate(world, seconds: 30, reports: i => i >= silent, repliesToPeers: i => i >= silent);
        Assert.Equal(Enumerable.Range(0, silent), down.Order());
    }

    /// <summary>The OSD replies to its peers, so it also serves clients.</summary>
    [Fact]
    public void An_OSD_that_is_only_cut_off_from_the_monitors_stays_up()
    {
        World world = World.WithOsds(3);
        Assert.Empty(Simulate(world, seconds: 600, reports: static i => i != 0, repliesToPeers: static _ => true));
        // mon_osd_report_timeout.
        Assert.Equal([0], Simulate(world, seconds: 900, reports: static i => i != 0, repliesToPeers: static _ => true));
    }

    [Fact]
    public void One_reporter_is_not_enough_against_an_OSD_that_still_reports()
    {
        World world = World.WithOsds(3);
        Assert.Empty(
            Simulate(world, seconds: 600, reports: static _ => true, repliesToPeers: static i => i != 0, witnesses: [1])
        );
    }

    /// <summary>
    /// None of the peer's processes lives long enough to report the hung OSD. Found by simulator seed 4220.
    /// </summary>
    [Fact]
    public void A_peer_in_a_crash_loop_does_not_keep_a_silent_OSD_up()
    {
        World world = World.WithOsds(2);
        HashSet<int> down = [];
        for (int run = 0; run < 7; run++)
        {
            down.UnionWith(
                Simulate(
                    world,
                    seconds: 3,
                    reports: static i => i != 0,
                    repliesToPeers: static i => i != 0,
                    isFresh: run == 0
                )
            );
            world.MarkDown(1);
            world.Reboot(1);
        }

        Assert.Equal([0], down);
    }

    [Fact]
    public void A_restarted_peer_keeps_an_OSD_up_once_it_has_had_time_to_report_it()
    {
        World world = World.WithOsds(3);
        foreach (int peer in (int[])[1, 2, 1])
        {
            Assert.Empty(
                Simulate(
                    world,
                    seconds: 30,
                    reports: static i => i != 0,
                    repliesToPeers: static _ => true,
                    isFresh: false
                )
            );
            world.MarkDown(peer);
            world.Reboot(peer);
        }

        Assert.Empty(
            Simulate(world, seconds: 30, reports: static i => i != 0, repliesToPeers: static _ => true, isFresh: false)
        );
    }

    [Fact]
    public void The_nodown_flag_prevents_marking_OSDs_down()
    {
        World world = World.WithOsds(3);
        world.Command(new Maps.Commands.Command { ChangeFlags = new Maps.Commands.ChangeFlags { Set = { "nodown" } } });
        Assert.Empty(Simulate(world, seconds: 60, reports: static _ => false, repliesToPeers: static _ => false));
    }

    /// <param name="isFresh">Whether all OSDs report once at the start.</param>
    /// <returns>The OSDs that were marked down.</returns>
    private HashSet<int> Simulate(
        World world,
        int seconds,
        Func<int, bool> reports,
        Func<int, bool> repliesToPeers,
        int[]? witnesses = null,
        bool isFresh = true
    )
    {
        HashSet<int> down = [];
        int[] all = [.. Enumerable.Range(0, world.Map.Osds.Length)];
        for (int second = 0; second <= seconds; second++)
        {
            foreach (int osd in all.Where(i => (isFresh && second == 0) || reports(i)))
            {
                _stats.Record(
                    world.Map,
                    new OsdStat
                    {
                        Osd = osd,
                        UpFrom = world.Osd(osd).UpFrom.Value,
                        HeartbeatPeers = { all.Except([osd]) },
                    },
                    [],
                    world.NowMs
                );
                foreach (
                    int peer in all.Where(i =>
                        second > 5 && i != osd && !repliesToPeers(i) && (witnesses ?? all).Contains(osd)
                    )
                )
                {
                    _failures.Add(
                        world.Map,
                        new FailureReport(
                            new OsdId(osd),
                            world.Osd(osd).UpFrom,
                            new OsdId(peer),
                            world.Osd(peer).UpFrom,
                            FailureKind.NoResponse,
                            6000
                        ),
                        world.NowMs
                    );
                }
            }

            foreach (OsdMarkDown change in _detector.Evaluate(world.Map, _stats, _failures, Options, world.NowMs))
            {
                down.Add(change.Osd);
                world.MarkDown(change.Osd);
            }

            world.NowMs += 1000;
        }

        return down;
    }
}
