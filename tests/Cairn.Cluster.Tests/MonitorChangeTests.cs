using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Monitors are added and removed under load. Clients and OSDs learn of the changes from the map.</summary>
[Soak]
public sealed class MonitorChangeTests
{
    /// <summary>In the end, none of the monitors in the clients' and OSDs' initial configuration remains.</summary>
    [Fact]
    public async Task All_monitors_can_be_replaced_one_by_one_without_disruption()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 3);
        await cluster.CreatePoolAsync("data");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        foreach (string old in new[] { "a", "b", "c" })
        {
            await recorder.WaitForMoreAsync(50);
            await cluster.DevAsync("add-mon");
            await cluster.CairnAsync("mon", "rm", old);
        }

        await client.WaitForAsync("the client to learn the new monitors", _ =>
            client.Map.Monitors.Members.Select(static m => m.Name).SequenceEqual(["d", "e", "f"])
        );
        // The OSDs must report this to the new monitors, and receive the result from them.
        await cluster.DevAsync("kill", "osd.1");
        await client.WaitForAsync("osd.1 down", static s => s.OsdsUp == 2);
        await recorder.WaitForMoreAsync(50);
        await cluster.DevAsync("start", "osd.1");
        await client.WaitForAsync("osd.1 up", static s => s.OsdsUp == 3);
        await recorder.StopAsync();
        await recorder.VerifyAsync(pool);
    }

    [Fact]
    public async Task Membership_changes_survive_the_death_of_the_leader()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 0);
        for (int i = 0; i < 2; i++)
        {
            string leader = await cluster.GetLeaderAsync();
            Task<string> added = cluster.DevAsync("add-mon");
            await cluster.DevAsync("kill", leader);
            await added;
            await cluster.DevAsync("start", leader);

            // The next kill must be the only failure, or the monitors rightly refuse the removal below.
            string all = $"{4 + i} daemons, quorum {string.Join(',', "abcde"[..(4 + i)].ToCharArray())} ";
            await Hang.UntilAsync(
                () => cluster.CairnAsync("mon", "stat"),
                s => s.StartsWith(all, StringComparison.Ordinal)
            );
        }

        string last = await cluster.GetLeaderAsync();
        Task<ProcessResult> removed = cluster.TryCairnAsync("mon", "rm", "b");
        await cluster.DevAsync("kill", last);
        Assert.Contains("mon.b", (await removed).EnsureSuccess().Output, StringComparison.Ordinal);
        // The removed monitor may respond with stale information until it learns of its removal and exits.
        await Hang.UntilAsync(
            () => cluster.CairnAsync("mon", "stat"),
            static s => s.StartsWith("4 daemons", StringComparison.Ordinal)
        );

        await cluster.CairnAsync("osd", "set", "noout");
    }

    /// <summary>
    /// According to the removed monitor's membership, it and one other would be a majority of two out of three.
    /// </summary>
    [Fact]
    public async Task A_monitor_that_was_removed_while_partitioned_cannot_form_a_second_quorum()
    {
        if (NetworkCluster.GetUnsupportedReason() is { } reason)
        {
            Assert.Skip(reason);
        }

        await using NetworkCluster cluster = await NetworkCluster.StartAsync(hosts: 3);
        cluster.Partition(0);
        await cluster.CairnAsync("mon", "rm", "a");
        cluster.Partition(0, 1);
        foreach (int host in new[] { 1, 2 })
        {
            ProcessResult refused = await cluster.TryCairnOnAsync(
                host,
                "osd",
                "set",
                "noout",
                "-o",
                "rados_mon_op_timeout=5s"
            );
            Assert.True(refused.ExitCode != 0, $"host {host} committed a change without a quorum: {refused.Output}");
        }

        cluster.Rejoin(0, 1);
        await cluster.CairnAsync("osd", "set", "noout");
        // The removed monitor is reachable again, and may respond with stale information until it exits.
        await Hang.UntilAsync(
            () => cluster.CairnAsync("mon", "stat"),
            static s => s.StartsWith("2 daemons, quorum b,c", StringComparison.Ordinal)
        );
    }
}
