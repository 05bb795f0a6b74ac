using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Configuration;
using Cairn.Maps;

namespace Cairn.Cluster.Tests;

/// <summary>
/// Tests hosts that are partitioned from the others. Their connections are not refused; their packets are silently
/// dropped.
/// </summary>
public sealed class PartitionTests
{
    [Fact]
    [Soak]
    public async Task Partitioned_hosts_fail_over_and_rejoin_without_data_loss()
    {
        SkipUnlessSupported();
        await using NetworkCluster cluster = await NetworkCluster.StartAsync(hosts: 4, Timers.FailureDetection);
        await cluster.CairnAsync("pool", "create", "data", "--pg-num", "16", "--size", "3");
        await using CairnClient client = await cluster.ConnectAsync();
        await client.WaitForAsync("all PGs clean", static s =>
            s.Pgs > 0 && s.PgStates.All(static p => p.State == "active+clean")
        );
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        await recorder.WaitForMoreAsync(100);

        // Host 3 has only an OSD. Host 0 also has a monitor, which may be the leader.
        foreach (int host in new[] { 3, 0 })
        {
            cluster.Partition(host);
            await client.WaitForAsync($"osd.{host} down", static s => s.OsdsUp == 3);
            await recorder.WaitForMoreAsync(100);
            cluster.Rejoin(host);
            await client.WaitForAsync($"osd.{host} up", static s => s.OsdsUp == 4);
            await recorder.WaitForMoreAsync(100);
        }

        await recorder.StopAsync();
        await client.WaitForAsync("all PGs clean", static s =>
            s.PgStates.All(static p => p.State.StartsWith("active+clean", StringComparison.Ordinal))
        );
        await recorder.VerifyAsync(pool);
    }

    [Fact]
    [Soak]
    public async Task A_primary_partitioned_together_with_a_monitor_and_a_client_serves_no_stale_reads()
    {
        SkipUnlessSupported();
        await using NetworkCluster cluster = await NetworkCluster.StartAsync(hosts: 3, Timers.FailureDetection);
        await cluster.CairnAsync("pool", "create", "data", "--pg-num", "8", "--size", "3");
        await using CairnClient client = await cluster.ConnectAsync();
        await client.WaitForAsync("all PGs clean", static s =>
            s.Pgs > 0 && s.PgStates.All(static p => p.State == "active+clean")
        );
        PoolContext pool = await client.OpenPoolAsync("data");
        string name = Enumerable
            .Range(0, 1000)
            .Select(static i => $"object-{i}")
            .First(n => client.Map.MapPg(client.Map.ObjectToPg(pool.PoolId, "", n)).ActingPrimary == new OsdId(0));
        await pool.WriteFullAsync(name, "old"u8.ToArray());
        Assert.Equal("old", (await ReadOnHost0Async(cluster, name)).EnsureSuccess().Output);

        cluster.Partition(0);
        await client.WaitForAsync("osd.0 down", static s => s.OsdsUp == 2);
        await pool.WriteFullAsync(name, "new"u8.ToArray());
        ProcessResult partitioned = await ReadOnHost0Async(cluster, name, "5s");
        Assert.True(partitioned.ExitCode != 0, $"the partitioned client read '{partitioned.Output}'");

        cluster.Rejoin(0);
        await client.WaitForAsync("osd.0 up", static s => s.OsdsUp == 3);
        Assert.Equal("new", (await ReadOnHost0Async(cluster, name)).EnsureSuccess().Output);
    }

    [Fact]
    [Soak]
    public async Task An_OSD_that_can_reach_its_peers_but_is_unreachable_stays_down_until_it_is_reachable()
    {
        SkipUnlessSupported();
        await using NetworkCluster cluster = await NetworkCluster.StartAsync(hosts: 3, Timers.FailureDetection);
        await using CairnClient client = await cluster.ConnectAsync();
        await client.RefreshAsync(CancellationToken.None); // The first map may come from a follower that is behind.
        OsdState before = client.Map.GetOsd(new OsdId(2))!;
        int port = HostPort.Parse(before.DataAddress).Port;

        cluster.Mute(2, port);
        await client.WaitForAsync("osd.2 down", static s => s.OsdsUp == 2);
        await cluster.WaitForLogAsync(2, "not booting", lines: 3);
        await client.RefreshAsync(CancellationToken.None);
        OsdState meanwhile = client.Map.GetOsd(new OsdId(2))!;
        Assert.Equal((false, before.UpFrom), (meanwhile.Up, meanwhile.UpFrom));

        cluster.Unmute(2, port);
        await client.WaitForAsync("osd.2 up", static s => s.OsdsUp == 3);
    }

    [Fact]
    [Soak]
    public async Task Replication_uses_the_cluster_network_and_an_OSD_that_loses_it_is_down_until_it_returns()
    {
        SkipUnlessSupported();
        await using NetworkCluster cluster = await NetworkCluster.StartAsync(
            hosts: 3,
            [$"cluster_network = {NetworkCluster.ClusterNetwork}", .. Timers.FailureDetection]
        );
        await cluster.CairnAsync("pool", "create", "data", "--pg-num", "4", "--size", "3");
        // An undersized PG would send the data to only one replica.
        await cluster.CairnAsync("wait", "clean", "--timeout", $"{Hang.Limit.TotalSeconds}s");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await pool.WriteFullAsync("large", new byte[4 << 20]);
        Assert.InRange(Enumerable.Range(0, 3).Sum(cluster.GetClusterNetworkBytesReceived), 8 << 20, long.MaxValue);

        Epoch upFrom = client.Map.GetOsd(new OsdId(2))!.UpFrom;
        cluster.DisconnectClusterNetwork(2);
        await pool.WriteFullAsync("large", "new"u8.ToArray()).WaitAsync(Hang.Limit);
        await cluster.WaitForLogAsync(0, "no heartbeat from osd.2 on the cluster network", lines: 1);
        await cluster.WaitForLogAsync(2, "not booting", lines: 1);
        await client.RefreshAsync(CancellationToken.None);
        Assert.Equal([true, true, false], client.Map.Osds.Select(static o => o!.Up));
        Assert.Equal(upFrom, client.Map.GetOsd(new OsdId(2))!.UpFrom);

        cluster.ConnectClusterNetwork(2);
        await cluster.CairnAsync("wait", "clean", "--timeout", $"{Hang.Limit.TotalSeconds}s");
    }

    [Fact]
    [Soak]
    public async Task Healthy_OSDs_boot_again_although_the_only_OSD_that_is_up_cannot_reach_them()
    {
        SkipUnlessSupported();
        await using NetworkCluster cluster = await NetworkCluster.StartAsync(
            hosts: 3,
            [$"cluster_network = {NetworkCluster.ClusterNetwork}", .. Timers.FailureDetection]
        );
        await using CairnClient client = await cluster.ConnectAsync();
        await cluster.CairnAsync("osd", "set", "nodown");
        cluster.DisconnectClusterNetwork(2);

        await cluster.CairnAsync("osd", "down", "0", "1", "--force");
        await client.WaitForAsync("osd.0 and osd.1 up", static s => s.OsdsUp == 3);
        Assert.Contains(
            "the daemon is still running",
            await cluster.CairnAsync("log", "--type", "osd"),
            StringComparison.Ordinal
        );

        await cluster.CairnAsync("osd", "unset", "nodown");
        await cluster.WaitForLogAsync(2, "not booting", lines: 1);
    }

    private static Task<ProcessResult> ReadOnHost0Async(NetworkCluster cluster, string name, string timeout = "0") =>
        cluster.TryCairnOnAsync(0, "get", "-p", "data", name, "-", "-o", $"rados_osd_op_timeout={timeout}");

    private static void SkipUnlessSupported()
    {
        if (NetworkCluster.GetUnsupportedReason() is { } reason)
        {
            Assert.Skip(reason);
        }
    }
}
