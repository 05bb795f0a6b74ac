using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Stats;

namespace Cairn.Cluster.Tests;

/// <summary>Hosts that lose power say nothing: no connection is refused, and each one that is gone is also a witness less.</summary>
public sealed class SilenceTests
{
    [Fact]
    public async Task Hosts_that_fall_silent_together_are_down_soon_and_what_is_left_serves()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, Timers.FailureDetection);
        await cluster.CreatePoolAsync("data", size: 2);
        await cluster.CairnAsync("pool", "set", "data", "min_size", "1");
        await cluster.DevAsync("freeze", "osd.1", "osd.2");
        await cluster.WaitForAsync(
            "two of three down", static s => s.OsdsUp == 1 && s.Health.Status != HealthSeverity.HealthOk);
        await cluster.WaitForAsync(
            "PGs that osd.0 has a copy of serve",
            static s => s.PgStates.Any(static p => p.State.StartsWith("active", StringComparison.Ordinal)));

        await cluster.DevAsync("freeze", "osd.0");
        await cluster.WaitForAsync("all down", static s => s.OsdsUp == 0);

        await cluster.DevAsync("thaw", "osd.0", "osd.1", "osd.2");
        await cluster.WaitForAsync("all up again", static s => s.OsdsUp == 3);
        await cluster.WaitForCleanAsync();
    }

    /// <summary>It wakes, and what the OSDs said meanwhile waits to be read.</summary>
    [Fact]
    public async Task A_monitor_that_was_halted_takes_nobody_for_dead()
    {
        // A report times out later than the 20 s of silence after which a monitor marks an OSD down.
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "rados_mon_op_timeout=25s");
        await cluster.CreatePoolAsync("data");
        string before = await cluster.CairnAsync("osd", "dump", "--format", "json");
        await cluster.DevAsync("freeze", "mon.a");
        for (int osd = 0; osd < 3; osd++)
        {
            await ClusterWaiting.WaitForLogAsync(Path.Combine(cluster.Folder, "log", $"osd.{osd}.log"), "did not reach the monitors");
        }

        await cluster.DevAsync("thaw", "mon.a");
        await cluster.WaitForCleanAsync();
        Assert.Equal(before, await cluster.CairnAsync("osd", "dump", "--format", "json"));
    }
}
