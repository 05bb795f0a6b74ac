using Cairn.Client;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests;

/// <summary>Tests editing, replacing and balancing the CRUSH map of a running cluster.</summary>
[Soak]
public sealed class CrushTests
{
    [Fact]
    public async Task An_exported_and_edited_map_is_accepted_unless_a_pool_could_not_be_placed()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 3);
        await cluster.CreatePoolAsync("data");
        string directory = Path.GetDirectoryName(cluster.ConfPath)!;
        string text = Path.Combine(directory, "crush.txt");
        string compiled = Path.Combine(directory, "crush.bin");
        await cluster.CairnAsync("osd", "getcrushmap", "-o", text);
        await cluster.CairnAsync("osd", "getcrushmap", "--binary", "-o", compiled);
        Assert.Equal(
            await cluster.CairnAsync("crush", "decompile", text),
            await cluster.CairnAsync("crush", "decompile", compiled)
        );

        // Remove the class that was detected from the disk.
        await cluster.CairnAsync("osd", "crush", "rm-device-class", "0", "1", "2");
        await cluster.CairnAsync("osd", "crush", "set-device-class", "nvme", "0", "1", "2");
        await cluster.CairnAsync("osd", "crush", "rule", "create-replicated", "fast", "default", "host", "nvme");
        Assert.Contains("fast", await cluster.CairnAsync("osd", "crush", "rule", "ls"), StringComparison.Ordinal);
        await cluster.CairnAsync("osd", "crush", "reweight-subtree", "default", "2");
        Assert.NotEqual(await File.ReadAllTextAsync(text), await cluster.CairnAsync("osd", "getcrushmap"));

        await cluster.CairnAsync("osd", "crush", "weight-set", "create", "data", "positional");
        await cluster.CairnAsync("osd", "crush", "weight-set", "reweight", "data", "osd.1", "0.5", "0.75", "1");
        Assert.Equal("data", (await cluster.CairnAsync("osd", "crush", "weight-set", "ls")).Trim());
        Assert.Contains(
            "0.50000 0.75000 1.00000",
            await cluster.CairnAsync("osd", "crush", "weight-set", "dump"),
            StringComparison.Ordinal
        );
        Assert.Contains("choose_args", await cluster.CairnAsync("osd", "getcrushmap"), StringComparison.Ordinal);
        await cluster.CairnAsync("osd", "setcrushmap", compiled);
        Assert.Equal(await File.ReadAllTextAsync(text), await cluster.CairnAsync("osd", "getcrushmap"));

        ProcessResult refused = await cluster.TryCairnAsync("osd", "crush", "rm", "osd.2");
        Assert.Equal(1, refused.ExitCode);
        ErrorAssert.Printed(ErrorCode.PlacementImpossible, refused.Error, "'data'", "3", "2");
        await cluster.CairnAsync("osd", "crush", "rm", "osd.2", "--force");
        Assert.DoesNotContain("osd.2", await cluster.CairnAsync("osd", "getcrushmap"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task The_leader_balances_PGs_automatically_while_writes_continue()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(
            mons: 1,
            osds: 4,
            "balancer_interval=500ms",
            "target_max_misplaced_ratio=0.2"
        );
        await cluster.CreatePoolAsync("data", size: 2, pgs: 64);
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("data");
        await using var recorder = new WriteRecorder(pool);
        recorder.Start();
        await recorder.WaitForMoreAsync(100);
        await cluster.WaitForCleanAsync();
        await WaitForBalanceAsync(cluster);
        await cluster.WaitForCleanAsync();
        await recorder.WaitForMoreAsync(100);
        await recorder.StopAsync();
        await recorder.VerifyAsync(pool);
        Assert.Contains("upmap", await cluster.CairnAsync("balancer", "status"), StringComparison.Ordinal);
    }

    /// <summary>Waits until no OSD deviates from its fair share by more than one PG.</summary>
    private static Task<string> WaitForBalanceAsync(TestCluster cluster) =>
        Hang.UntilAsync(
            () => cluster.CairnAsync("osd", "balance"),
            static plan => plan.Contains("nothing to do", StringComparison.Ordinal)
        );
}
