using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Monitors that come and go under load: clients and OSDs learn of it from the map.</summary>
public sealed class MonitorChangeTests
{
    /// <summary>None is left of those that the clients' and OSDs' configuration named when they started.</summary>
    [Fact]
    public async Task All_monitors_are_replaced_one_by_one_and_nobody_notices()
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

        await client.WaitForAsync(
            "the client knows", _ => client.Map.Monitors.Members.Select(static m => m.Name).SequenceEqual(["d", "e", "f"]));
        // OSDs must tell the monitors of it, and hear of it from them.
        await cluster.DevAsync("kill", "osd.1");
        await client.WaitForAsync("osd.1 down", static s => s.OsdsUp == 2);
        await recorder.WaitForMoreAsync(50);
        await cluster.DevAsync("start", "osd.1");
        await client.WaitForAsync("osd.1 up", static s => s.OsdsUp == 3);
        await recorder.StopAsync();
        await recorder.VerifyAsync(pool);
    }

    [Fact]
    public async Task The_leader_dies_while_monitors_come_and_go()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 0);
        for (int i = 0; i < 2; i++)
        {
            string leader = await cluster.LeaderAsync();
            Task<string> added = cluster.DevAsync("add-mon");
            await cluster.DevAsync("kill", leader);
            await added;
            await cluster.DevAsync("start", leader);
        }

        string last = await cluster.LeaderAsync();
        Task<ProgramRun> removed = cluster.TryCairnAsync("mon", "rm", "b");
        await cluster.DevAsync("kill", last);
        Assert.Contains("mon.b", (await removed).Required().Output, StringComparison.Ordinal);
        // The removed one may answer with what it knew, until it has heard of it and ends.
        await Hang.UntilAsync(() => cluster.CairnAsync("mon", "stat"), static s => s.StartsWith("4 daemons", StringComparison.Ordinal));

        await cluster.CairnAsync("osd", "set", "noout");
    }

    /// <summary>By the members that the removed one knows, it and another would be two of three.</summary>
    [Fact]
    public async Task A_monitor_that_was_removed_while_it_was_cut_off_makes_no_second_quorum()
    {
        if (NetworkCluster.WhyNot() is { } reason)
        {
            Assert.Skip(reason);
        }

        await using NetworkCluster cluster = await NetworkCluster.StartAsync(hosts: 3);
        cluster.CutOff(0);
        await cluster.CairnAsync("mon", "rm", "a");
        cluster.CutOff(0, 1);
        foreach (int host in new[] { 1, 2 })
        {
            ProgramRun refused = await cluster.TryCairnOnAsync(host, "osd", "set", "noout", "-o", "rados_mon_op_timeout=5s");
            Assert.True(refused.ExitCode != 0, $"host {host} decided without a quorum: {refused.Output}");
        }

        cluster.Rejoin(0, 1);
        await cluster.CairnAsync("osd", "set", "noout");
        Assert.StartsWith("2 daemons, quorum b,c", await cluster.CairnAsync("mon", "stat"), StringComparison.Ordinal);
    }
}
