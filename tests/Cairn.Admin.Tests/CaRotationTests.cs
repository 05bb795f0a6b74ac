using Cairn.Admin.Auth;
using Cairn.Client;
using Cairn.Security;

namespace Cairn.Admin.Tests;

/// <summary>
/// Tests that a CA rotation does not lock anything out. The clusters have no OSDs, because the simulated ones do not
/// renew their certificates.
/// </summary>
public sealed class CaRotationTests
{
    private const int RotationSteps = 3;

    [Fact]
    public async Task The_second_step_waits_for_an_idle_client_but_not_for_a_running_one()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        string idleConf = await JoinAsync(cluster, "client.idle");
        string runningConf = await JoinAsync(cluster, "client.running");
        await using CairnClient running = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(runningConf, "client.running")
        );
        await cluster.CairnAsync("auth", "rotate-ca");

        CliResult refusal = await Hang.UntilAsync(
            () => cluster.TryCairnAsync("auth", "rotate-ca"),
            static run => run.ExitCode == 0 || NamesOnlyIdleClient(run.Error)
        );
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refusal.Error, "cairn auth renew");
        Assert.Contains("needs renewal", await cluster.CairnAsync("auth", "get", "client.idle"));

        await using CairnAdmin idle = new(CairnClientOptions.FromFile(idleConf, "client.idle"));
        await idle.Auth.RenewAsync();
        await cluster.CairnAsync("auth", "rotate-ca");
        Assert.Equal(2, TrustedCas.Read(idle.Auth.TlsDirectory).All.Count);

        static bool NamesOnlyIdleClient(string error) =>
            error.Contains("client.idle", StringComparison.Ordinal)
            && !error.Contains("client.running", StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_daemon_that_was_renewed_in_a_rotation_needs_no_new_key()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        for (int step = 0; step < RotationSteps; step++)
        {
            // A step is refused until the monitor has adopted the previous one, and waits only briefly for that.
            await Hang.UntilAsync(() => cluster.TryCairnAsync("auth", "rotate-ca"), static run => run.ExitCode == 0);
        }

        string keyFile = Path.Combine(cluster.DataDirectory, "tls", "mon.a.key");
        string key = await File.ReadAllTextAsync(keyFile);

        await cluster.CairnAsync("auth", "issue", "mon.a", "--if-needed", "--keep-old");

        Assert.Equal(key, await File.ReadAllTextAsync(keyFile));
    }

    /// <summary>Enrolls a client with a TLS directory of its own, and returns its configuration file.</summary>
    private static async Task<string> JoinAsync(InProcessCluster cluster, string client)
    {
        await cluster.CairnAsync("auth", "add", client, "mon", "allow r");
        string token = await cluster.CairnAsync("auth", "token", client);

        // A join keeps an existing configuration, so the client gets the cluster's long timeouts.
        DirectoryInfo directory = Directory.CreateDirectory(Path.Combine(cluster.DataDirectory, client));
        string conf = Path.Combine(directory.FullName, "cairn.conf");
        File.Copy(cluster.ConfPath, conf);
        await AuthAdmin.JoinAsync(token, conf);
        return conf;
    }
}
