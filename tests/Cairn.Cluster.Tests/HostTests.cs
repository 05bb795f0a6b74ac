using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Routine administration of hosts and disks, each task with a single command.</summary>
[Soak]
public sealed class HostTests
{
    [Fact]
    public async Task Host_maintenance_host_removal_and_disk_replacement_lose_no_data()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 4);
        await cluster.CreatePoolAsync("data", pgs: 8);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        await recorder.WaitForMoreAsync(100);
        await recorder.StopAsync();

        await MaintainAsync(cluster);
        await RemoveHostAsync(cluster);
        await ReplaceDiskAsync(cluster);
        await recorder.VerifyAsync(pool);
    }

    private static async Task MaintainAsync(TestCluster cluster)
    {
        await cluster.CairnAsync("host", "maintenance", "enter", "host1");
        // Its OSD is still running, but is no longer relied on.
        await AssertFailsAsync(cluster, ErrorCode.UnsafeToStop, "host1", "host", "maintenance", "enter", "host2");
        await cluster.CairnAsync("osd", "set-group", "noout", "host3");
        Assert.Matches(
            @"(?s)host1 .* maintenance +1\nhost2 .*host3 .* noout +3\n",
            await cluster.CairnAsync("host", "ls")
        );
        Assert.Matches(
            "(?s)HOST_IN_MAINTENANCE.*maintenance exit host1.*OSD_FLAGS.*unset-group noout osd.3",
            await cluster.CairnAsync("health", "detail")
        );
        await cluster.CairnAsync("host", "maintenance", "exit", "host1");
        await cluster.CairnAsync("host", "disks", "host0");
    }

    private static async Task RemoveHostAsync(TestCluster cluster)
    {
        await cluster.CairnAsync("osd", "drain", "host3");
        string[] drained = await GetUpSetsAsync(cluster);
        await cluster.CairnAsync("host", "rm", "host3");
        Assert.Equal(drained, await GetUpSetsAsync(cluster));
        Assert.DoesNotContain("host3", await cluster.CairnAsync("osd", "tree"), StringComparison.Ordinal);
        await cluster.CairnAsync("wait", "health-ok", "--timeout", $"{Hang.Limit.TotalSeconds}s");
        Assert.Contains("osd.3\n", (await ZapAsync(cluster, 3)).EnsureSuccess().Output, StringComparison.Ordinal);
        await AssertFailsAsync(cluster, ErrorCode.InsufficientCapacity, "CRUSH", "host", "rm", "host2");
    }

    private static async Task ReplaceDiskAsync(TestCluster cluster)
    {
        await AssertFailsAsync(cluster, ErrorCode.InsufficientCapacity, "--now", "osd", "replace", "2");
        await cluster.CairnAsync("osd", "replace", "2", "--now");
        await AssertFailsAsync(cluster, ErrorCode.UnsafeToStop, "osd.1", "osd", "replace", "1", "--now");
        await cluster.WaitForAsync("all PGs active without osd.2", static s =>
            s.PgStates.All(static p => p.State.StartsWith("active", StringComparison.Ordinal))
        );
        (await ZapAsync(cluster, 2)).EnsureSuccess();

        string uuid = Guid.NewGuid().ToString();
        await cluster.CairnAsync("osd", "new", uuid, "--osd-id", "2");

        // The old disk's certificate was revoked when the OSD was destroyed.
        await cluster.CairnAsync("auth", "issue", "osd.2");
        (
            await CairnExecutable.RunAsync(
                "cairn-osd",
                ["mkfs", "--id", "2", "--uuid", uuid, "--conf", cluster.ConfPath]
            )
        ).EnsureSuccess();
        ErrorAssert.Printed(ErrorCode.UnsafeToDestroy, (await ZapAsync(cluster, 2)).Error, "osd.2");
        await cluster.DevAsync("start", "osd.2");
        await cluster.CairnAsync("wait", "clean", "--timeout", $"{Hang.Limit.TotalSeconds}s");
    }

    private static Task<ProcessResult> ZapAsync(TestCluster cluster, int osd) =>
        CairnExecutable.RunAsync(
            "cairn-osd",
            ["zap", Path.Combine(cluster.DataDirectory, $"osd.{osd}"), "--conf", cluster.ConfPath]
        );

    private static async Task<string[]> GetUpSetsAsync(TestCluster cluster)
    {
        await using CairnClient client = await cluster.ConnectAsync();
        long pool = client.Map.Pools.Keys.Single();
        return
        [
            .. Enumerable
                .Range(0, 8)
                .Select(seed => string.Join(',', client.Map.MapPg(new Maps.PgId(pool, (uint)seed)).Up)),
        ];
    }

    private static async Task AssertFailsAsync(
        TestCluster cluster,
        ErrorCode code,
        string expected,
        params string[] command
    )
    {
        ProcessResult run = await cluster.TryCairnAsync(command);
        Assert.Equal(1, run.ExitCode);
        ErrorAssert.Printed(code, run.Error, expected);
    }
}
