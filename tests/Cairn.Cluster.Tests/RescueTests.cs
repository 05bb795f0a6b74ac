using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Monitors are lost, and one takes their place, by the commands that the README gives. OSDs, and a client that writes meanwhile, go on.
/// </summary>
public sealed class RescueTests
{
    private const string Sure = "--yes-i-really-mean-it";

    [Fact]
    public async Task A_backup_goes_on_with_all_that_was_made_since()
    {
        await using TestCluster cluster = await StartAsync();
        string backup = Path.Combine(cluster.Folder, "backup");
        await cluster.CairnAsync("config", "set", "osd", "osd_max_backfills", "2");
        await cluster.CairnAsync("mon", "backup", backup);
        await LoseAsync(
            cluster,
            lost: ["mon.a", "mon.b", "mon.c"],
            kill: "mons",
            async () =>
            {
                byte[] damaged = await File.ReadAllBytesAsync(backup);
                damaged[^1] ^= 1;
                await File.WriteAllBytesAsync(backup + ".damaged", damaged);
                ErrorAssert.Printed(ErrorCode.FileCorrupt, (await RescueAsync(cluster, "restore", backup + ".damaged")).Error);
                (await RescueAsync(cluster, "restore", backup)).Required();
            });
        Assert.Contains("osd_max_backfills", await cluster.CairnAsync("config", "dump"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_lone_survivor_goes_on_once_somebody_has_accepted_what_that_risks()
    {
        await using TestCluster cluster = await StartAsync();
        await LoseAsync(
            cluster,
            lost: ["mon.c"], // mon.b's disk is still there, and what is on it counts no more.
            kill: "mons",
            async () =>
            {
                ErrorAssert.Printed(ErrorCode.ConfirmationRequired, (await RescueAsync(cluster, "promote")).Error);
                (await RescueAsync(cluster, "promote", Sure)).Required();
            });
    }

    [Theory]
    [InlineData("mons")]
    [InlineData("all")]
    public async Task Monitors_are_made_anew_of_what_OSDs_know_that_run_or_are_stopped(string kill)
    {
        await using TestCluster cluster = await StartAsync();
        string map = Path.Combine(cluster.Folder, "osd.3.map");
        await LoseAsync(
            cluster,
            lost: ["mon.a", "mon.b", "mon.c"],
            kill,
            async () =>
            {
                if (kill == "all")
                {
                    // As on another host, whose OSDs this one can't look into.
                    string[] read = ["store", "get-osdmap", "--id", "3", map, "--conf", cluster.ConfPath];
                    (await CairnProgram.RunAsync("cairn-osd", read)).Required();
                }

                (await RescueAsync(cluster, "rebuild", kill == "all" ? ["--map", map] : [])).Required();
            });
    }

    /// <summary>It went on from an old backup while no OSD could be asked. They have seen more, and wait until it does, too.</summary>
    [Fact]
    public async Task A_monitor_that_knows_less_than_the_OSDs_is_put_right_by_promoting_it_again()
    {
        await using TestCluster cluster = await StartAsync();
        string backup = Path.Combine(cluster.Folder, "backup");
        await cluster.CairnAsync("mon", "backup", backup);
        await LoseAsync(
            cluster,
            lost: ["mon.a", "mon.b", "mon.c"],
            kill: "all",
            async () =>
            {
                (await RescueAsync(cluster, "restore", backup, "--without-osds")).Required();
                await cluster.DevAsync("start", "mon.a");
                await cluster.DevAsync("start", "osds", "--no-wait");
                await Hang.UntilAsync(
                    () => cluster.TryCairnAsync("health", "detail"),
                    static health => health.Output.Contains("MON_HISTORY_LOST", StringComparison.Ordinal));
                await cluster.DevAsync("kill", "all");
                (await RescueAsync(cluster, "promote", Sure)).Required();
            });
    }

    /// <summary>One host fewer than there are copies would be too few: osd.3 goes out on the way.</summary>
    private static Task<TestCluster> StartAsync() => TestCluster.StartAsync(mons: 3, osds: 4);

    private static Task<ProgramRun> RescueAsync(TestCluster cluster, string verb, params string[] arguments) =>
        CairnProgram.RunAsync("cairn-mon", [verb, "--id", "a", "--conf", cluster.ConfPath, .. arguments]);

    private static async Task LoseAsync(TestCluster cluster, string[] lost, string kill, Func<Task> rescue)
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
            Directory.Delete(Path.Combine(cluster.Folder, monitor), recursive: true);
        }

        await rescue();
        await cluster.DevAsync("start", "mon.a");
        if (kill == "all")
        {
            await cluster.DevAsync("start", "osds");
        }

        Assert.Equal(before, await DescribeAsync(cluster));
        await writes.WaitForMoreAsync(100);
        await cluster.CreatePoolAsync("after", pgs: 8); // All PGs are clean.
        await writes.WaitForMoreAsync(100);
        await writes.StopAsync();
        await writes.VerifyAsync(data);

        // The others begin anew.
        await cluster.DevAsync("add-mon");
        await cluster.DevAsync("add-mon");
        await cluster.WaitForAsync("three monitors in the quorum", static s => s.Monitors.Monitors.Count(static m => m.InQuorum) == 3);
        foreach (string log in Directory.EnumerateFiles(Path.Combine(cluster.Folder, "log"), "osd.*"))
        {
            Assert.DoesNotContain("removes itself: its pool", await File.ReadAllTextAsync(log), StringComparison.Ordinal);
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
