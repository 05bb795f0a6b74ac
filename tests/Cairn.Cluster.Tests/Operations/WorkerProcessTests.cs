using System.Security.Cryptography;
using System.Text.Json.Nodes;
using Cairn.Admin.Operations;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Maps;

namespace Cairn.Cluster.Tests.Operations;

/// <summary>Tests the rights and the lifetime of the monitors' workers, and how commands hand over to them.</summary>
public sealed class WorkerProcessTests
{
    private readonly byte[] _content = RandomNumberGenerator.GetBytes(128 << 10);

    [Fact]
    [Soak]
    public async Task A_tenants_worker_has_only_the_tenants_rights()
    {
        const string Profile = "profile volumes pool=vms";
        const string ReadOnly = "profile volumes-read-only pool=vms";
        await using OperationCluster cluster = await OperationCluster.StartAsync(osds: 1);
        await cluster.CreateVolumeAsync("a", _content);
        await cluster.AddClientAsync("tenant", Profile);
        await cluster.RunAsync("osd set pause");

        using BackgroundCommand command = new(cluster.Cluster, "cairn volume cp vms/a@s vms/b --id tenant");
        OperationInfo copy = await cluster.WaitForStartAsync(OperationType.Copy, command);
        await ReplacePauseByQuotaAsync(cluster);
        await command.WaitForOutputAsync($"operation {copy.Id} is waiting");
        await BackgroundCommand.SignalAsync(command.Id, "TERM");
        await command.WaitForExitAsync();
        ErrorAssert.Mentions(command.Output, $"operation {copy.Id} continues");

        // The monitor itself may write to a full pool, and needs no capabilities.
        copy = await cluster.WaitForNextRunnerAsync(copy);
        await cluster.WaitAsync(copy.Id, static o => o.Status.Contains("quota", StringComparison.Ordinal));
        await cluster.Cluster.CairnAsync(
            "auth",
            "caps",
            "client.tenant",
            "mon",
            Profile,
            "osd",
            ReadOnly,
            "--yes-i-really-mean-it"
        );
        await cluster.RunAsync("pool set vms quota_max_objects 0");
        await cluster.WaitAsync(copy.Id, static o => o.Status.Contains("client.tenant", StringComparison.Ordinal));

        await cluster.Cluster.CairnAsync("auth", "caps", "client.tenant", "mon", Profile, "osd", Profile);
        await cluster.RunAsync($"operation wait {copy.Id} --id tenant");
        Assert.Equal(_content, await cluster.ReadAsync("vms", "b"));
    }

    [Fact]
    [Soak]
    public async Task A_worker_ends_with_its_monitor_and_one_that_keeps_dying_fails_its_operation()
    {
        await using OperationCluster cluster = await OperationCluster.StartAsync(osds: 1);
        await cluster.CreateVolumeAsync("a", _content);
        await cluster.RunAsync("osd set pause");

        // A command that was suspended for too long waits for the worker that has taken over.
        using BackgroundCommand command = new(cluster.Cluster, "cairn volume cp vms/a@s vms/b");
        OperationInfo copy = await cluster.WaitForStartAsync(OperationType.Copy, command);
        await ReplacePauseByQuotaAsync(cluster);
        await command.WaitForOutputAsync("is waiting");
        await BackgroundCommand.SignalAsync(command.Id, "STOP");
        copy = await cluster.WaitForNextRunnerAsync(copy);
        await BackgroundCommand.SignalAsync(command.Id, "CONT");
        await command.WaitForOutputAsync("has taken over");

        string worker = $"/proc/{OperationCluster.GetRunnerId(copy)}";
        Assert.Equal("1000\n", await File.ReadAllTextAsync($"{worker}/oom_score_adj"));
        await cluster.Cluster.CrashAsync("mon.a");
        await Hang.UntilAsync(() => HasExitedAsync(worker));
        await cluster.Cluster.DevAsync("start", "mon.a");

        copy = await cluster.WaitForNextRunnerAsync(copy);
        for (int kills = 0; kills < 5 && copy.State != OperationState.Failed; kills++)
        {
            string runner = copy.Runner;
            await BackgroundCommand.SignalAsync(OperationCluster.GetRunnerId(copy), "KILL");
            copy = await cluster.WaitAsync(copy.Id, o => o.Runner != runner || o.State == OperationState.Failed);
        }

        Assert.Equal(OperationState.Failed, copy.State);
        Assert.Equal(1, await command.WaitForExitAsync());
        ErrorAssert.Mentions(command.Output, "the worker of mon.a exited with status 137");
    }

    [Fact]
    [Soak]
    public async Task A_cancellation_waits_for_its_undo_and_a_repeated_export_for_the_killed_one()
    {
        await using OperationCluster cluster = await OperationCluster.StartAsync(osds: 1);
        await cluster.CreateVolumeAsync("a", _content);
        await cluster.RunAsync("osd set pause");

        string started = await cluster.RunAsync("volume restore vms/a@s --no-wait --format json");
        ulong restore = (ulong)JsonNode.Parse(started)!["id"]!;
        using BackgroundCommand cancel = new(cluster.Cluster, $"cairn operation cancel {restore}");
        await cancel.WaitForOutputAsync("the OSDs have not answered");
        ErrorAssert.Mentions(await cluster.RunAsync($"operation info {restore}"), "canceling", "vms/a@s");

        string file = Path.Combine(cluster.Cluster.DataDirectory, "a.raw");
        using BackgroundCommand killed = new(cluster.Cluster, $"cairn volume export vms/a@s {file}");
        await cluster.WaitForStartAsync(OperationType.Export, killed);
        killed.Kill();
        using BackgroundCommand repeated = new(cluster.Cluster, $"cairn volume export vms/a@s {file}");
        await cluster.RunAsync("osd unset pause");

        Assert.Equal(0, await cancel.WaitForExitAsync());
        Assert.Equal(_content, await cluster.ReadAsync("vms", "a"));
        Assert.Equal(0, await repeated.WaitForExitAsync());
        Assert.Equal(_content, await File.ReadAllBytesAsync(file));
    }

    /// <summary>The pool must become full after the copy has begun, which it would otherwise refuse.</summary>
    private static async Task ReplacePauseByQuotaAsync(OperationCluster cluster)
    {
        await cluster.RunAsync("pool set vms quota_max_objects 1");
        await using CairnClient client = await cluster.Cluster.ConnectAsync();
        await Hang.UntilAsync(() => Task.FromResult(client.Map.FindPool("vms")!.Flags.HasFlag(PoolFlags.Full)));
        await cluster.RunAsync("osd unset pause");
    }

    /// <summary>A process that has exited has no command line, even before it has been reaped.</summary>
    private static async Task<bool> HasExitedAsync(string directory)
    {
        try
        {
            return await File.ReadAllTextAsync($"{directory}/cmdline") == "";
        }
        catch (IOException)
        {
            return true;
        }
    }
}
