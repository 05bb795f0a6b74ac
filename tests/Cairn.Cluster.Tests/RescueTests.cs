using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps.Volumes;
using Cairn.Volumes;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Monitors are lost and replaced using the commands in the README. The OSDs, and a client that keeps writing, must
/// continue.
/// </summary>
[Soak]
public sealed class RescueTests
{
    private const string ConfirmFlag = "--yes-i-really-mean-it";

    [Fact]
    public async Task Restoring_a_backup_keeps_the_changes_made_since()
    {
        await using TestCluster cluster = await StartAsync();
        string backup = Path.Combine(cluster.DataDirectory, "backup");
        await cluster.CairnAsync("config", "set", "osd", "osd_max_backfills", "2");
        await cluster.CreatePoolAsync("early", pgs: 1);
        await cluster.CairnAsync("volume", "create", "early/old-name", "1M");
        await cluster.CairnAsync("mon", "backup", backup);
        await cluster.CairnAsync("volume", "rename", "early/old-name", "new-name");
        await WaitForDirectoryRecordAsync(cluster, "early", static r => r.Name == "new-name");
        await LoseMonitorsAndRecoverAsync(cluster, lost: ["mon.a", "mon.b", "mon.c"], kill: "mons", async () =>
        {
            byte[] damaged = await File.ReadAllBytesAsync(backup);
            damaged[^1] ^= 1;
            await File.WriteAllBytesAsync(backup + ".damaged", damaged);
            ErrorAssert.Printed(
                ErrorCode.FileCorrupt,
                (await RescueAsync(cluster, "restore", backup + ".damaged")).Error
            );
            (await RescueAsync(cluster, "restore", backup)).EnsureSuccess();
        });
        Assert.Contains("osd_max_backfills", await cluster.CairnAsync("config", "dump"), StringComparison.Ordinal);
        await cluster.CairnAsync("volume", "status", "early/new-name");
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
            }
        );
    }

    [Theory]
    [InlineData("mons")]
    [InlineData("all")]
    public async Task Monitors_are_rebuilt_from_running_or_stopped_OSDs(string kill)
    {
        await using TestCluster cluster = await StartAsync();
        string map = Path.Combine(cluster.DataDirectory, "osd.3.map");
        await LoseMonitorsAndRecoverAsync(cluster, lost: ["mon.a", "mon.b", "mon.c"], kill, async () =>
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
    /// The monitor was restored from an old backup while no OSD could be queried. The OSDs have newer maps, and wait
    /// until it catches up.
    /// </summary>
    [Fact]
    public async Task A_monitor_that_is_behind_the_OSDs_is_fixed_by_promoting_it_again()
    {
        await using TestCluster cluster = await StartAsync();
        string backup = Path.Combine(cluster.DataDirectory, "backup");
        await cluster.CairnAsync("mon", "backup", backup);
        await LoseMonitorsAndRecoverAsync(cluster, lost: ["mon.a", "mon.b", "mon.c"], kill: "all", async () =>
        {
            (await RescueAsync(cluster, "restore", backup, "--without-osds")).EnsureSuccess();
            await cluster.DevAsync("start", "mon.a");
            await cluster.DevAsync("start", "osds", "--no-wait");
            await Hang.UntilAsync(
                () => cluster.TryCairnAsync("health", "detail"),
                static health => health.Output.Contains("MON_HISTORY_LOST", StringComparison.Ordinal)
            );
            await cluster.DevAsync("kill", "all");
            (await RescueAsync(cluster, "promote", ConfirmFlag)).EnsureSuccess();
        });
    }

    /// <summary>Uses one host more than there are replicas, because osd.3 is marked out during the test.</summary>
    private static Task<TestCluster> StartAsync() => TestCluster.StartAsync(mons: 3, osds: 4);

    /// <summary>Trusts every OSD, because a kill can come before some of them have the newest map.</summary>
    private static Task<ProcessResult> RescueAsync(TestCluster cluster, string verb, params string[] arguments)
    {
        string[] trust = ["--trust", "osd.0", "--trust", "osd.1", "--trust", "osd.2", "--trust", "osd.3"];
        return CairnExecutable.RunAsync(
            "cairn-mon",
            [verb, "--id", "a", "--conf", cluster.ConfPath, .. arguments, .. trust]
        );
    }

    private static async Task LoseMonitorsAndRecoverAsync(
        TestCluster cluster,
        string[] lost,
        string kill,
        Func<Task> rescue
    )
    {
        await cluster.CreatePoolAsync("data", pgs: 8);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext data = await client.OpenPoolAsync("data");
        await using var writes = new WriteRecorder(data);
        writes.Start();
        await writes.WaitForMoreAsync(100);
        await CreateVolumesAsync(cluster, client);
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
        await VerifyVolumesAsync(cluster, client);

        // The other monitors are recreated from scratch.
        await cluster.DevAsync("add-mon");
        await cluster.DevAsync("add-mon");
        await cluster.WaitForAsync("three monitors in the quorum", static s =>
            s.Monitors.Monitors.Count(static m => m.InQuorum) == 3
        );
        foreach (string log in Directory.EnumerateFiles(Path.Combine(cluster.DataDirectory, "log"), "osd.*"))
        {
            Assert.DoesNotContain("its pool was removed", await File.ReadAllTextAsync(log), StringComparison.Ordinal);
        }
    }

    private static async Task CreateVolumesAsync(TestCluster cluster, CairnClient client)
    {
        await cluster.CreatePoolAsync("clones", pgs: 1);
        VolumePool data = await VolumePool.OpenAsync(client, "data");
        await using (Volume golden = await data.OpenAsync(await data.CreateAsync("golden", 1 << 20)))
        {
            await golden.WriteAsync(0, "then"u8.ToArray());
            await data.Snapshots.CreateAsync("golden", "v1");
            await golden.WriteAsync(0, "late"u8.ToArray());
        }

        await data.Clones.CreateAsync("golden", "v1", "clone", await VolumePool.OpenAsync(client, "clones"));
        VolumeInfo removed = await data.CreateAsync("removed", 1 << 20);
        await data.RemoveAsync(removed);
        await WaitForDirectoryRecordAsync(cluster, "clones", static r => r.Name == "clone");
        await WaitForDirectoryRecordAsync(cluster, "data", r => r.Id == removed.Id && r.Trash is not null);
    }

    /// <summary>
    /// A command waits only briefly for the backup of the catalog, which may take longer on a busy machine.
    /// </summary>
    private static async Task WaitForDirectoryRecordAsync(
        TestCluster cluster,
        string pool,
        Func<VolumeRecord, bool> matches
    )
    {
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext context = await client.OpenPoolAsync(pool);
        await Hang.UntilAsync(async () => (await context.FindObjectsAsync([VolumeDirectory.ObjectName]))[0]);
        await Hang.UntilAsync(async () =>
        {
            OmapPage page = await context.GetOmapRangeAsync(VolumeDirectory.ObjectName, null, 1000);
            return VolumeDirectory.Decode(context.PoolId, page.Entries).Any(volume => matches(volume.Record));
        });
    }

    private static async Task VerifyVolumesAsync(TestCluster cluster, CairnClient client)
    {
        // All pools are loaded.
        await Hang.UntilAsync(() => cluster.TryCairnAsync("volume", "ls"), static list => list.ExitCode == 0);
        VolumePool data = await VolumePool.OpenAsync(client, "data");
        Assert.Equal(1 << 20, (await data.GetAsync("golden")).Size);
        Assert.Equal("v1", Assert.Single(await data.Snapshots.ListAsync("golden")).Name);
        await data.Trash.RestoreAsync("removed");
        ErrorAssert.Printed(
            ErrorCode.VolumeHasClones,
            (await cluster.TryCairnAsync("volume", "rm", "data/golden")).Error,
            "clones/clone"
        );

        await using Volume clone = await (await VolumePool.OpenAsync(client, "clones")).OpenAsync(
            "clone",
            readOnly: true
        );
        byte[] read = new byte[4];
        await clone.ReadAsync(0, read);
        Assert.Equal("then"u8.ToArray(), read);
    }

    private static async Task<string> DescribeAsync(TestCluster cluster) =>
        string.Join(
            '\n',
            await cluster.CairnAsync("auth", "ls"),
            await cluster.CairnAsync("osd", "getcrushmap"),
            await cluster.CairnAsync("pool", "get", "data", "all"),
            (await cluster.CairnAsync("osd", "dump"))
                .Split('\n')
                .Single(static l => l.StartsWith("osd.3 ", StringComparison.Ordinal))
                .Contains(" out ", StringComparison.Ordinal)
        );
}
