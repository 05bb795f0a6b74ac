using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Monitors are lost and replaced using the commands in the README. The OSDs, and a client that keeps writing, must continue.
/// </summary>
public sealed class RescueTests
{
    private const string ConfirmFlag = "--yes-i-really-mean-it";

    [Fact]
    public async Task Restoring_a_backup_keeps_the_changes_made_since()
    {
        await using TestCluster cluster = await StartAsync();
        string backup = Path.Combine(cluster.DataDirectory, "backup");
        await cluster.CairnAsync("config", "set", "osd", "osd_max_backfills", "2");
        await cluster.CairnAsync("mon", "backup", backup);
        await LoseMonitorsAndRecoverAsync(
            cluster,
            lost: ["mon.a", "mon.b", "mon.c"],
            kill: "mons",
            async () =>
            {
                byte[] damaged = await File.ReadAllBytesAsync(backup);
                damaged[^1] ^= 1;
                await File.WriteAllBytesAsync(backup + ".damaged", damaged);
                ErrorAssert.Printed(ErrorCode.FileCorrupt, (await RescueAsync(cluster, "restore", backup + ".damaged")).Error);
                (await RescueAsync(cluster, "restore", backup)).EnsureSuccess();
            });
        Assert.Contains("osd_max_backfills", await cluster.CairnAsync("config", "dump"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_sole_surviving_monitor_is_promoted_once_the_risk_is_confirmed()
    {
        await using TestCluster cluster = await StartAsync();
        await LoseMonitorsAndRecoverAsync(
            cluster,
            lost: ["mon.c"], // mon.b's disk still exists, but its contents are now obsolete.
            kill: "mons",
            async () =>
            {
                ErrorAssert.Printed(ErrorCode.ConfirmationRequired, (await RescueAsync(cluster, "promote")).Error);
                (await RescueAsync(cluster, "promote", ConfirmFlag)).EnsureSuccess();
            });
    }

    [Theory]
    [InlineData("mons")]
    [InlineData("all")]
    public async Task Monitors_are_rebuilt_from_running_or_stopped_OSDs(string kill)
    {
        await using TestCluster cluster = await StartAsync();
        string map = Path.Combine(cluster.DataDirectory, "osd.3.map");
        await LoseMonitorsAndRecoverAsync(
            cluster,
            lost: ["mon.a", "mon.b", "mon.c"],
            kill,
            async () =>
            {
                if (kill == "all")
                {
                    // As if it were on another host, whose OSD stores cannot be read from here.
                    string[] read = ["store", "get-osdmap", "--id", "3", map, "--conf", cluster.ConfPath];
                    (await CairnExecutable.RunAsync("cairn-osd", read)).EnsureSuccess();
                }

                (await RescueAsync(cluster, "rebuild", kill == "all" ? ["--map", map] : [])).EnsureSuccess();
            });
    }

    /// <summary>
    /// The monitor was restored from an old backup while no OSD could be queried. The OSDs have newer maps, and wait until it catches up.
    /// </summary>
    [Fact]
    public async Task A_monitor_that_is_behind_the_OSDs_is_fixed_by_promoting_it_again()
    {
        await using TestCluster cluster = await StartAsync();
        string backup = Path.Combine(cluster.DataDirectory, "backup");
        await cluster.CairnAsync("mon", "backup", backup);
        await LoseMonitorsAndRecoverAsync(
            cluster,
            lost: ["mon.a", "mon.b", "mon.c"],
            kill: "all",
            async () =>
            {
                (await RescueAsync(cluster, "restore", backup, "--without-osds")).EnsureSuccess();
                await cluster.DevAsync("start", "mon.a");
                await cluster.DevAsync("start", "osds", "--no-wait");
                await Hang.UntilAsync(
                    () => cluster.TryCairnAsync("health", "detail"),
                    static health => health.Output.Contains("MON_HISTORY_LOST", StringComparison.Ordinal));
                await cluster.DevAsync("kill", "all");
                (await RescueAsync(cluster, "promote", ConfirmFlag)).EnsureSuccess();
            });
    }

    /// <summary>Uses one host more than there are replicas, because osd.3 is marked out during the test.</summary>
    private static Task<TestCluster> StartAsync() => TestCluster.StartAsync(mons: 3, osds: 4);

    private static Task<ProcessResult> RescueAsync(TestCluster cluster, string verb, params string[] arguments) =>
        CairnExecutable.RunAsync("cairn-mon", [verb, "--id", "a", "--conf", cluster.ConfPath, .. arguments]);

    private static async Task LoseMonitorsAndRecoverAsync(TestCluster cluster, string[] lost, string kill, Func<Task> rescue)
    {
        await cluster.CreatePoolAsync("data", pgs: 8);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext data = await client.OpenPoolAsync("data");
        await using var writes = new WriteRecorder(data);
        writes.Start();
        await writes.WaitForMoreAsync(100);
        await cluster.CairnAsync("auth", "add", "client.late", "mon", "allow r", "osd", "allow r pool=data");
        await cluster.CairnAsync("osd", "crush", "rule", "create-replicated", "late", "default", "osd");
        await cluster.CairnAsync("pool", "set", "data", "quota_max_objects", "100000");
        await cluster.CairnAsync("osd", "out", "3");
        string before = await DescribeAsync(cluster);

        await cluster.DevAsync("kill", kill);
        foreach (string monitor in lost)
        {
            Directory.Delete(Path.Combine(cluster.DataDirectory, monitor), recursive: true);
        }

        await rescue();
        await cluster.DevAsync("start", "mon.a");
        if (kill == "all")
        {
            await cluster.DevAsync("start", "osds");
        }

        Assert.Equal(before, await DescribeAsync(cluster));
        await writes.WaitForMoreAsync(100);
        await cluster.CreatePoolAsync("after", pgs: 8); // This waits until all PGs are clean.
        await writes.WaitForMoreAsync(100);
        await writes.StopAsync();
        await writes.VerifyAsync(data);

        // The other monitors are recreated from scratch.
        await cluster.DevAsync("add-mon");
        await cluster.DevAsync("add-mon");
        await cluster.WaitForAsync("three monitors in the quorum", static s => s.Monitors.Monitors.Count(static m => m.InQuorum) == 3);
        foreach (string log in Directory.EnumerateFiles(Path.Combine(cluster.DataDirectory, "log"), "osd.*"))
        {
            Assert.DoesNotContain("its pool was removed", await File.ReadAllTextAsync(log), StringComparison.Ordinal);
        }
    }

    private static async Task<string> DescribeAsync(TestCluster cluster) => string.Join(
        '\n',
        await cluster.CairnAsync("auth", "ls"),
        await cluster.CairnAsync("osd", "getcrushmap"),
        await cluster.CairnAsync("pool", "get", "data", "all"),
        (await cluster.CairnAsync("osd", "dump")).Split('\n').Single(static l => l.StartsWith("osd.3 ", StringComparison.Ordinal))
            .Contains(" out ", StringComparison.Ordinal));
}
