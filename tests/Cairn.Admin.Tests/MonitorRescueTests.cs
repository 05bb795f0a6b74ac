using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Admin.Tests;

/// <summary>
/// Tests the recovery of a monitor, from the commands that prepare it to a monitor that serves again. The cluster that
/// rotates its CA has no OSDs, because the simulated ones do not renew their certificates.
/// </summary>
public sealed class MonitorRescueTests
{
    private const int CaRotationSteps = 3;

    [Fact]
    public async Task A_monitor_can_be_promoted_after_a_CA_rotation()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        await cluster.CairnAsync("auth", "add", "client.kept", "mon", "allow r");
        for (int step = 0; step < CaRotationSteps; step++)
        {
            // A step is refused until the monitor has adopted the previous one, and waits only briefly for that.
            await Hang.UntilAsync(() => cluster.TryCairnAsync("auth", "rotate-ca"), static run => run.ExitCode == 0);
        }

        await cluster.StopMonitorAsync();
        await cluster.RunMonitorToolAsync("promote", "--without-osds", "--yes-i-really-mean-it");
        await cluster.StartMonitorAsync();

        await cluster.CairnAsync("auth", "get", "client.kept");
    }

    [Fact]
    public async Task A_backup_restores_the_secrets_only_with_the_recovery_key()
    {
        byte[] secret = "correct-horse-battery-staple"u8.ToArray();
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        string recoveryKey = Path.Combine(cluster.DataDirectory, "recovery.key");
        string backup = Path.Combine(cluster.DataDirectory, "backup");
        await cluster.CairnAsync("encryption", "recovery-key", "create", recoveryKey);
        await admin.Secrets.PutAsync("app/key", secret);

        await cluster.CairnAsync("mon", "backup", backup);
        byte[] backupContents = await File.ReadAllBytesAsync(backup);
        Assert.Equal(-1, backupContents.AsSpan().IndexOf(secret));

        await cluster.StopMonitorAsync();
        Directory.Delete(cluster.MonitorDataDirectory, recursive: true);

        // The two attempts differ only in the recovery key.
        string[] restore = ["restore", backup, "--without-osds"];
        await Assert.ThrowsAsync<InvalidOperationException>(() => cluster.RunMonitorToolAsync(restore));
        await cluster.RunMonitorToolAsync([.. restore, "--recovery-key", recoveryKey]);
        await cluster.StartMonitorAsync();

        Assert.Equal(secret, await admin.Secrets.GetAsync("app/key"));
    }

    [Fact]
    public async Task Rights_that_only_one_OSD_knows_of_are_recovered_only_if_that_OSD_is_trusted()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        OsdMap genuine = await cluster.GetMapAsync();
        OsdMap forged = genuine with { Auth = genuine.Auth.Add("client.thief", new ClientCaps("allow *", "")) };
        forged = forged.AsSuccessorOf(genuine);
        await using ForgingOsd thief = new(cluster, forged);
        await thief.StartAsync();
        string[] rebuild = ["rebuild", "--osd", thief.Address];

        // The helper passes the genuine map in a file, which stands for an honest OSD.
        await Assert.ThrowsAsync<InvalidOperationException>(() => cluster.RecoverMonitorAsync(rebuild));
        rebuild = [.. rebuild, "--map", cluster.OsdMapPath, "--trust"];
        await Assert.ThrowsAsync<InvalidOperationException>(() =>
            cluster.RunMonitorToolAsync([.. rebuild, cluster.OsdMapPath])
        );
        await cluster.RunMonitorToolAsync([.. rebuild, "osd.0"]);
    }

    [Fact]
    public async Task The_map_of_a_revoked_OSD_is_refused_even_if_it_changes_no_rights()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync();
        await cluster.CairnAsync("auth", "revoke", "osd.0", "--yes-i-really-mean-it");
        OsdMap genuine = await cluster.GetMapAsync();
        await cluster.StopMonitorAsync();
        OsdMap forged = genuine with { Flags = OsdMapFlags.NoOut, Epoch = new Epoch(genuine.Epoch.Value + 100) };
        await using ForgingOsd thief = new(cluster, forged.AsSuccessorOf(forged));
        await thief.StartAsync();
        string[] promote = ["promote", "--osd", thief.Address, "--yes-i-really-mean-it"];

        await Assert.ThrowsAsync<InvalidOperationException>(() => cluster.RunMonitorToolAsync(promote));

        await cluster.RunMonitorToolAsync([.. promote, "--without-osds"]);
    }
}
