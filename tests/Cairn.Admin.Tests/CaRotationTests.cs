using System.Security.Cryptography;
using Cairn.Admin.Auth;
using Cairn.Client;
using Cairn.Common;
using Cairn.Control;
using Cairn.Hosting.Certificates;
using Cairn.Maps.Auth;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;

namespace Cairn.Admin.Tests;

/// <summary>
/// Tests that a CA rotation does not lock anything out. The clusters have no OSDs, because the simulated ones do not
/// renew their certificates.
/// </summary>
public sealed class CaRotationTests
{
    private const int RotationSteps = 3;
    private const string Confirm = "--yes-i-really-mean-it";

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
            await TakeStepAsync(cluster);
        }

        string keyFile = Path.Combine(cluster.DataDirectory, "tls", "mon.a.key");
        string key = await File.ReadAllTextAsync(keyFile);

        await cluster.CairnAsync("auth", "issue", "mon.a", "--if-needed", "--keep-old");

        Assert.Equal(key, await File.ReadAllTextAsync(keyFile));
    }

    [Fact]
    public async Task A_used_token_yields_no_certificate_from_a_later_CA()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        await cluster.CairnAsync("auth", "add", "client.idle", "mon", "allow r");
        Token token = JoinTokens.ParseToken(await cluster.CairnAsync("auth", "token", "client.idle"));
        using ECDsa key = ClusterCa.GenerateKey();
        await CertificateClient.RedeemJoinTokenAsync(token, key, TimeProvider.System, CancellationToken.None);

        await TakeStepAsync(cluster, Confirm);
        await TakeStepAsync(cluster, Confirm);

        // The holder of the token accepts the monitor's certificate from either CA.
        TrustedCas both = TrustedCas.Read(Path.Combine(cluster.DataDirectory, "tls"));
        token.TrustedCas.Clear();
        token.TrustedCas.AddRange(both.Encode());
        MonitorException refusal = await Assert.ThrowsAsync<MonitorException>(() =>
            CertificateClient.RedeemJoinTokenAsync(token, key, TimeProvider.System, CancellationToken.None)
        );
        ErrorAssert.Mentions(refusal.Message, "already been used");
    }

    /// <summary>Follows steps 3 to 8 of the procedure in docs/threat-model.md.</summary>
    [Fact]
    public async Task A_forged_certificate_is_not_renewed_while_the_new_CA_key_is_kept_from_the_monitors()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        string monitorTls = Path.Combine(cluster.DataDirectory, "tls");
        string thiefTls = CopyAdministratorFiles(cluster, "thief");
        string newTls = CopyAdministratorFiles(cluster, "new-ca");
        string[] asThief = ["-o", $"tls_dir={thiefTls}"];
        string[] asOwner = ["-o", $"tls_dir={newTls}"];

        await TakeStepAsync(cluster, [Confirm, .. asOwner]);
        await TakeStepAsync(cluster, [Confirm, .. asOwner]);
        await cluster.CairnAsync(["auth", "issue", "mon.a", "--since", "yesterday", Confirm, .. asOwner]);
        await cluster.StopMonitorAsync();
        Copy(newTls, monitorTls, "mon.a.crt", "mon.a.key", "ca.crt");
        await cluster.StartMonitorAsync();
        string[] issueAdministrator = ["auth", "issue", "client.admin", "--since", "yesterday", Confirm];
        string issued = await cluster.CairnAsync([.. issueAdministrator, .. asOwner]);

        // The thief forges a certificate that the latest lockout has not revoked, and asks for one from the new CA.
        ForgeUnrevokedAdministrator(thiefTls, newTls);
        await cluster.CairnAsync(["status", .. asThief]);
        CliResult renewal = await cluster.TryCairnAsync(["auth", "renew", .. asThief]);
        ErrorAssert.Mentions(renewal.Error, "cannot read the current CA key");

        Token planted = JoinTokens.ParseToken(
            await cluster.CairnAsync(["auth", "token", "client.admin", "--keep-old", .. asThief])
        );
        string[] revokeOthers = ["auth", "revoke-others", Confirm, .. asOwner];
        ErrorAssert.Printed(ErrorCode.Refused, (await cluster.TryCairnAsync(revokeOthers)).Error, "CA rotation");

        await TakeStepAsync(cluster, asOwner);
        await WaitUntilMonitorHasSavedLastStepAsync(cluster);
        await cluster.CairnAsync(revokeOthers);
        await cluster.StopMonitorAsync();
        Copy(newTls, monitorTls, "ca.key");
        await cluster.StartMonitorAsync();

        CliResult lateRenewal = await cluster.TryCairnAsync(["auth", "renew", .. asThief]);
        ErrorAssert.Printed(ErrorCode.CertificateUntrusted, lateRenewal.Error);
        using ECDsa thiefKey = ClusterCa.GenerateKey();
        MonitorException refusal = await Assert.ThrowsAsync<MonitorException>(() =>
            CertificateClient.RedeemJoinTokenAsync(planted, thiefKey, TimeProvider.System, CancellationToken.None)
        );
        ErrorAssert.Mentions(refusal.Message, "was revoked");
        await cluster.CairnAsync(["auth", "renew", .. asOwner]);

        // The ID that was printed for a certificate identifies it in the list.
        using EntityIdentity owner = EntityIdentity.Load(newTls, EntityName.Client("admin"));
        string id = CredentialIds.Format(owner.Credential.KeyId);
        Assert.Contains(id, issued);
        Assert.Contains(id, await cluster.CairnAsync(["auth", "ls", .. asOwner]));
    }

    [Fact]
    public async Task Only_the_certificates_in_the_TLS_directory_survive_the_revocation_of_all_others()
    {
        await using InProcessCluster cluster = await InProcessCluster.StartAsync(osds: 0);
        await JoinAsync(cluster, "client.app");
        await cluster.CairnAsync("auth", "issue", "client.app", "--keep-old");
        await cluster.CairnAsync("auth", "token", "client.admin", "--keep-old");
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));

        CliResult preview = await cluster.TryCairnAsync("auth", "revoke-others");
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, preview.Error, "client.admin, client.app");
        CommandOutcome outcome = await admin.Auth.RevokeOthersAsync(confirm: true);

        ErrorAssert.Mentions(outcome.Message, "kept 3", "client.admin, client.app");
        using EntityIdentity kept = EntityIdentity.Load(admin.Auth.TlsDirectory, EntityName.Client("app"));
        IReadOnlyList<ClientInfo> clients = await admin.Auth.ListClientsAsync();
        ClientInfo app = clients.Single(static client => client.Entity == "client.app");
        CertificateInfo valid = Assert.Single(app.Certificates, static certificate => !certificate.Revoked);
        Assert.Equal(CredentialIds.Format(kept.Credential.KeyId), valid.Id);
        Assert.Empty(clients.SelectMany(static client => client.Tokens));

        await cluster.CairnAsync("auth", "revoke", "client.app");
        CliResult repetition = await cluster.TryCairnAsync("auth", "revoke-others");
        ErrorAssert.Printed(ErrorCode.CertificateRejected, repetition.Error, "client.app");

        File.Delete(Path.Combine(admin.Auth.TlsDirectory, "ca.key"));
        ErrorAssert.Mentions((await cluster.TryCairnAsync("auth", "revoke-others")).Error, "ca.key");
    }

    private static Task WaitUntilMonitorHasSavedLastStepAsync(InProcessCluster cluster)
    {
        string path = Path.Combine(cluster.MonitorDataDirectory, EntityIdentity.RenewedFileName);
        return Hang.UntilAsync(
            () => File.ReadAllTextAsync(path),
            static saved => saved.Contains($"# version {RotationSteps}", StringComparison.Ordinal)
        );
    }

    /// <summary>Signs a certificate with the old CA's key, and the generation of the owner's new certificate.</summary>
    private static void ForgeUnrevokedAdministrator(string thiefTls, string ownerTls)
    {
        EntityName administrator = EntityName.Client("admin");
        using EntityIdentity owner = EntityIdentity.Load(ownerTls, administrator);
        Copy(ownerTls, thiefTls, "ca.crt");
        using ClusterCa stolen = ClusterCa.Open(thiefTls, owner.TrustedCas.All[^1]);
        stolen.Issue(thiefTls, new Credential(administrator, owner.Credential.Generation), TimeProvider.System);
    }

    /// <summary>Copies the CA and the administrator's key to a new directory, and returns that.</summary>
    private static string CopyAdministratorFiles(InProcessCluster cluster, string name)
    {
        string source = Path.Combine(cluster.DataDirectory, "tls");
        string target = Path.Combine(cluster.DataDirectory, name);
        Directory.CreateDirectory(target);
        Copy(source, target, "ca.crt", "ca.key", "client.admin.crt", "client.admin.key");
        return target;
    }

    private static void Copy(string source, string target, params string[] files)
    {
        foreach (string file in files)
        {
            File.Copy(Path.Combine(source, file), Path.Combine(target, file), overwrite: true);
        }
    }

    /// <summary>A step is refused until the monitor has adopted the previous one, and waits only briefly for that.</summary>
    private static Task TakeStepAsync(InProcessCluster cluster, params string[] options) =>
        Hang.UntilAsync(
            () => cluster.TryCairnAsync(["auth", "rotate-ca", .. options]),
            static run => run.ExitCode == 0
        );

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
