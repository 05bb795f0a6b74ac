using System.Security.Cryptography;
using Cairn.BackupService;
using Cairn.Client;

namespace Cairn.Backups.Tests;

/// <summary>Tests the recovery of one cluster into another.</summary>
public sealed class ClusterRecoveryTests
{
    [Fact]
    public async Task A_cluster_comes_back_from_its_target_and_continues_its_chains()
    {
        await using InProcessCluster lost = await InProcessCluster.StartAsync();
        await using InProcessCluster fresh = await InProcessCluster.StartAsync();
        string target = Directory.CreateDirectory($"{lost.DataDirectory}/target").FullName;
        string image = $"{lost.DataDirectory}/image";
        await File.WriteAllBytesAsync(image, RandomNumberGenerator.GetBytes(8192));
        await BackUpAsync(lost, target, image);

        string distrusting = await fresh.CairnAsync("backup", "recover", target, "--dry-run");
        Assert.Matches(@"(?m)^target .* skipped", distrusting);
        Assert.DoesNotMatch(@"(?m)^policy .* planned", distrusting);

        string planned = await fresh.CairnAsync("backup", "recover", target, "--trust-target", "--dry-run");
        Assert.DoesNotContain("vms", await fresh.CairnAsync("pool", "ls"));
        await fresh.CairnAsync("backup", "recover", target, "--trust-target", "--only", "vms/log");
        string recovered = await fresh.CairnAsync("backup", "recover", target, "--trust-target");
        string repeated = await fresh.CairnAsync("backup", "recover", target, "--trust-target");

        ErrorAssert.Mentions(planned, "vms/renamed", "it had been removed", "planned: 5, skipped: 1");
        Assert.Contains("restored: 2, exists: 3, skipped: 1", recovered);
        Assert.Contains("exists: 5, skipped: 1", repeated);
        Assert.Equal(await lost.CairnAsync("backup", "policy", "ls"), await fresh.CairnAsync("backup", "policy", "ls"));
        Assert.Contains("1000000", await fresh.CairnAsync("pool", "get", "vms", "quota_max_objects"));
        Assert.Equal(await GetSerialAsync(lost), await GetSerialAsync(fresh));

        await fresh.CairnAsync("volume", "export", "vms/renamed", $"{image}.restored");
        Assert.Equal(await File.ReadAllBytesAsync(image), await File.ReadAllBytesAsync($"{image}.restored"));
        Assert.Contains("incremental backup", await fresh.CairnAsync("backup", "create", "local", "vms/renamed"));
        Assert.Contains(
            "exists: 5",
            await fresh.CairnAsync("backup", "recover", target, "--trust-target", "--dry-run")
        );

        string log = (await lost.CairnAsync("backup", "ls", "local", "vms/log")).Split('\n')[1][..BackupChain.IdLength];
        Directory.Delete($"{target}/backups/{log}", recursive: true);
        await fresh.CairnAsync("volume", "rm", "vms/log", "--retention", "0s");
        CliResult incomplete = await fresh.TryCairnAsync("backup", "recover", target, "--trust-target", "--dry-run");
        Assert.Equal(1, incomplete.ExitCode);
        ErrorAssert.Mentions(incomplete.Output, "vms/log", "shows none of its backups");
    }

    [Fact]
    public async Task A_volume_from_an_older_target_is_not_reported_as_recovered_from_a_newer_one()
    {
        await using InProcessCluster lost = await InProcessCluster.StartAsync();
        await using InProcessCluster fresh = await InProcessCluster.StartAsync();
        await lost.CreatePoolAsync("vms");
        await lost.CreatePoolAsync(BackupCatalog.PoolName);
        await lost.CairnAsync("volume", "create", "vms/db", "1M");
        foreach (string name in new[] { "older", "newer" })
        {
            string location = Directory.CreateDirectory($"{lost.DataDirectory}/{name}").FullName;
            await lost.CairnAsync("backup", "target", "add", name, location);
            await lost.CairnAsync("backup", "create", name, "vms/db");
        }

        await fresh.CairnAsync("backup", "recover", $"{lost.DataDirectory}/older", "--trust-target");
        CliResult second = await fresh.TryCairnAsync(
            "backup",
            "recover",
            $"{lost.DataDirectory}/newer",
            "--trust-target"
        );

        Assert.Equal(1, second.ExitCode);
        ErrorAssert.Mentions(second.Output, "vms/db was recovered from an older backup");
    }

    /// <summary>Backs up a group and a third volume by a policy, and then renames one volume and removes another.</summary>
    private static async Task BackUpAsync(InProcessCluster cluster, string target, string image)
    {
        await cluster.CreatePoolAsync("vms");
        await cluster.CreatePoolAsync(BackupCatalog.PoolName);
        await cluster.CairnAsync("pool", "set", "vms", "quota_max_objects", "1000000");
        foreach (string volume in new[] { "vms/db", "vms/log", "vms/scratch" })
        {
            await cluster.CairnAsync("volume", "import", "--raw", image, volume);
        }

        await cluster.CairnAsync("volume", "set", "vms/db", "label", "vm=one");
        await cluster.CairnAsync("volume", "set", "vms/log", "label", "vm=one");
        await cluster.CairnAsync("backup", "target", "add", "local", target);
        await cluster.CairnAsync(
            "backup",
            "policy",
            "add",
            "all",
            "local",
            "yearly=1",
            "--from",
            "vms",
            "--group-by",
            "vm"
        );
        await cluster.CairnAsync("backup", "setup");

        await using (StartService(cluster))
        {
            await Hang.UntilAsync(
                () => cluster.CairnAsync("backup", "status"),
                static status => status.Split('\n').Count(line => line.EndsWith(" ok", StringComparison.Ordinal)) == 3
            );
        }

        await cluster.CairnAsync("volume", "rename", "vms/db", "renamed");
        await cluster.CairnAsync("volume", "rm", "vms/scratch");

        await using (StartService(cluster))
        {
            await Hang.UntilAsync(
                () => cluster.CairnAsync("backup", "recover", target, "--trust-target", "--dry-run"),
                static plan => plan.Contains("it had been removed", StringComparison.Ordinal)
            );
        }

        Assert.Equal(2, (await cluster.CairnAsync("backup", "ls", "local")).Split("2 volumes").Length - 1);
    }

    private static InProcessService StartService(InProcessCluster cluster) =>
        InProcessService.Start(BackupCommandLine.Build(), "--conf", cluster.ConfPath);

    private static async Task<string> GetSerialAsync(InProcessCluster cluster)
    {
        await using CairnClient client = await cluster.ConnectAsync();
        VolumePool pool = await VolumePool.OpenAsync(client, "vms");
        return (await pool.GetAsync("renamed")).Serial;
    }
}
