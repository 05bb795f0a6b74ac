using Cairn.Client;
using Cairn.Configuration;
using Cairn.Hosting.Options;
using Cairn.Monitor.State.Liveness;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;
using Cairn.Simulation.Network;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Tests;

/// <summary>
/// Checks how long a failover takes with the default options, in simulated time, if the network and the other disks are
/// healthy. The limits are constants, so that a slower default fails here. <c>scripts/bench limits</c> and
/// <c>failover</c> measure real daemons.
/// </summary>
public sealed class FailoverTimeTests
{
    private const long SecondUs = 1_000_000;
    private const int PgCount = 8;

    private static readonly CairnConfig Defaults = KnownOptions.LoadConfig(
        null,
        "osd.0",
        [new("fsid", SimMonitor.Fsid)]
    );

    /// <summary>The time from a heartbeat to the failure, in milliseconds.</summary>
    public static TheoryData<int> Phases => [10, 500, 990];

    [Theory]
    [MemberData(nameof(Phases))]
    public void Clients_wait_at_most_a_second_when_an_OSD_is_killed(int phaseMs)
    {
        SimCluster cluster = StartCluster(osds: 3, phaseMs);

        double seconds = MeasureStall(cluster, () => KillAndRefuseConnections(cluster, cluster.Osds[0]));

        Assert.InRange(seconds, 0, 1);
    }

    [Theory]
    [MemberData(nameof(Phases))]
    public void Clients_wait_about_six_seconds_at_most_when_an_OSD_hangs(int phaseMs)
    {
        SimCluster cluster = StartCluster(osds: 3, phaseMs);

        double seconds = MeasureStall(cluster, cluster.Osds[0].Pause);

        Assert.InRange(seconds, 4, 6.5);
    }

    [Theory]
    [MemberData(nameof(Phases))]
    public void Clients_resume_within_a_second_of_an_election_if_an_OSD_was_killed_during_it(int phaseMs)
    {
        const int ElectionSeconds = 2;
        SimCluster cluster = StartCluster(osds: 3, phaseMs);

        double seconds = MeasureStall(cluster, () =>
        {
            cluster.Monitor.HasQuorum = false;
            cluster.Events.Schedule(ElectionSeconds * SecondUs, () => cluster.Monitor.HasQuorum = true);
            KillAndRefuseConnections(cluster, cluster.Osds[0]);
        });

        Assert.InRange(seconds, ElectionSeconds, ElectionSeconds + 1);
    }

    /// <summary>Each host that fails silently is also one fewer failure reporter.</summary>
    [Theory]
    [InlineData(2)]
    [InlineData(3)]
    public void OSDs_that_hang_together_are_marked_down_within_thirty_seconds(int count)
    {
        SimCluster cluster = StartCluster(osds: 3, phaseMs: 10);
        foreach (SimOsd osd in cluster.Osds.Take(count))
        {
            osd.Pause();
        }

        Run(cluster, 30 * SecondUs);

        Assert.All(cluster.Osds, osd => Assert.Equal(!osd.IsPaused, cluster.Monitor.Map.GetOsd(osd.Id)!.Up));
    }

    [Fact]
    public void The_replicas_of_a_dead_OSD_are_rebuilt_after_five_minutes()
    {
        SimCluster cluster = StartCluster(osds: 5, phaseMs: 10);
        KillAndRefuseConnections(cluster, cluster.Osds[0]);

        Run(cluster, 299 * SecondUs);
        Assert.False(cluster.IsClean);

        Run(cluster, 10 * SecondUs);
        Assert.True(cluster.IsClean);
    }

    private static SimCluster StartCluster(int osds, int phaseMs)
    {
        ClusterOptions options = new()
        {
            OsdCount = osds,
            HeartbeatIntervalUs = (long)Defaults.GetDuration("osd_heartbeat_interval").TotalMicroseconds,
            HeartbeatGraceUs = (long)Defaults.GetDuration("osd_heartbeat_grace").TotalMicroseconds,
            Liveness = new LivenessOptions
            {
                MinDownReporters = Defaults.GetInt("mon_osd_min_down_reporters"),
                MinUpRatio = Defaults.GetRatio("mon_osd_min_up_ratio"),
                MinInRatio = Defaults.GetRatio("mon_osd_min_in_ratio"),
                DownOutIntervalMs = (long)Defaults.GetDuration("mon_osd_down_out_interval").TotalMilliseconds,
            },
            ProposeMaxUs = 50_000,
            LateMapShare = 0,
            LateCopyShare = 0,
            Network = new NetworkOptions { SlowShare = 0 },
            Disk = new DiskOptions { SlowShare = 0 },
        };
        SimCluster cluster = new(seed: (ulong)phaseMs, options, new EventTrace(0));
        Run(cluster, SecondUs);
        cluster.Monitor.Submit(SimCommands.CreatePool("sim", PgCount, size: 3, minSize: 2));
        Run(cluster, (5 * SecondUs) + (phaseMs * 1000));
        Assert.True(cluster.IsClean);
        return cluster;
    }

    private static void KillAndRefuseConnections(SimCluster cluster, SimOsd victim)
    {
        victim.Kill();
        foreach (SimOsd peer in cluster.Osds)
        {
            peer.Process?.OnConnectionRefused(victim.Id);
        }
    }

    /// <summary>
    /// Injects a failure under load, and returns the seconds that the slowest pair of a write and a read took.
    /// </summary>
    private static double MeasureStall(SimCluster cluster, Action fail)
    {
        long failureUs = cluster.Events.NowUs + SecondUs;
        long longestUs = 0;
        ClientProcess process = cluster.AddClient();
        for (int i = 0; i < 2 * PgCount; i++)
        {
            string name = $"object-{i}";
            process.Start(() => UseObjectAsync(name));
        }

        cluster.Events.RunUntil(failureUs);
        fail();
        Run(cluster, 30 * SecondUs);
        Assert.Equal(0, process.UnfinishedTasks);
        return (double)longestUs / SecondUs;

        // The reads keep the primaries' leases fresh, so a new primary has to wait for them to expire.
        async Task UseObjectAsync(string name)
        {
            PoolContext pool = await process.Client.OpenPoolAsync("sim");
            while (cluster.Events.NowUs < failureUs + SecondUs)
            {
                long startUs = cluster.Events.NowUs;
                await pool.WriteFullAsync(name, new byte[] { 1 });
                await pool.ReadAsync(name);
                longestUs = Math.Max(longestUs, cluster.Events.NowUs - startUs);
                await process.DelayAsync(50_000);
            }
        }
    }

    private static void Run(SimCluster cluster, long durationUs) =>
        cluster.Events.RunUntil(cluster.Events.NowUs + durationUs);
}
