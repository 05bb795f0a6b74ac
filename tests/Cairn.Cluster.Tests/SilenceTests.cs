using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Stats;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Hosts that lose power fail silently: no connection is refused, and each lost host is also one fewer failure
/// reporter.
/// </summary>
[Soak]
public sealed class SilenceTests
{
    [Fact]
    public async Task Hosts_that_fail_silently_together_are_marked_down_and_the_rest_keep_serving()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, Timers.FailureDetection);
        await cluster.CreatePoolAsync("data", size: 2);
        await cluster.CairnAsync("pool", "set", "data", "min_size", "1");
        await cluster.DevAsync("freeze", "osd.1", "osd.2");
        await cluster.WaitForAsync("two of three down", static s =>
            s.OsdsUp == 1 && s.Health.Status != HealthSeverity.HealthOk
        );
        await cluster.WaitForAsync("the PGs with a replica on osd.0 to serve", static s =>
            s.PgStates.Any(static p => p.State.StartsWith("active", StringComparison.Ordinal))
        );

        await cluster.DevAsync("freeze", "osd.0");
        await cluster.WaitForAsync("all down", static s => s.OsdsUp == 0);

        await cluster.DevAsync("thaw", "osd.0", "osd.1", "osd.2");
        await cluster.WaitForAsync("all up again", static s => s.OsdsUp == 3);
        await cluster.WaitForCleanAsync();
    }

    /// <summary>When it resumes, the reports that the OSDs sent in the meantime are still waiting to be read.</summary>
    [Fact]
    public async Task A_monitor_that_was_suspended_does_not_mark_any_OSD_down()
    {
        // A report times out later than the 20 s of silence after which a monitor marks an OSD down.
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3, "rados_mon_op_timeout=25s");
        // The OSDs have read the timeout. It must not apply to this test's own commands.
        await File.AppendAllTextAsync(cluster.ConfPath, "\n[client]\nrados_mon_op_timeout = 4m\n");
        await cluster.CreatePoolAsync("data");
        string before = await cluster.CairnAsync("osd", "dump", "--format", "json");
        await cluster.DevAsync("freeze", "mon.a");
        for (int osd = 0; osd < 3; osd++)
        {
            await ClusterWaits.WaitForLogAsync(
                Path.Combine(cluster.DataDirectory, "log", $"osd.{osd}.log"),
                "cannot send a report"
            );
        }

        await cluster.DevAsync("thaw", "mon.a");
        await cluster.WaitForCleanAsync();
        Assert.Equal(before, await cluster.CairnAsync("osd", "dump", "--format", "json"));
    }
}
