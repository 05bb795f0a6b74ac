using System.Buffers.Text;
using System.Globalization;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin;
using Cairn.Admin.Auth;
using Cairn.Client;
using Cairn.Cluster.Tests.Harness;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Cairn.Volumes;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests;

/// <summary>Tests key revocation, join tokens, renewal and CA rotation with real daemons.</summary>
public sealed class KeyTests
{
    [Fact]
    public async Task A_used_token_yields_its_certificate_again_only_until_that_is_revoked()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 0);
        await cluster.CairnAsync("auth", "add", "client.thief", "mon", "allow r");
        string text = await cluster.CairnAsync("auth", "token", "client.thief");
        Token token = Token.Parser.ParseFrom(Base64Url.DecodeFromChars(text.Trim().AsSpan("cairn1.".Length)));
        using ECDsa key = ClusterCa.GenerateKey();

        // A monitor that a thief runs sees only this part of a token that another host redeems.
        Token overheard = new(token) { Claim = JoinClaims.RemoveSecret(token.Claim) };
        MonitorException unproven = await Assert.ThrowsAsync<MonitorException>(() =>
            CertificateClient.RedeemJoinTokenAsync(overheard, key, TimeProvider.System, default)
        );
        ErrorAssert.Mentions(unproven.Message, "does not prove");

        Task RedeemAsync() => CertificateClient.RedeemJoinTokenAsync(token, key, TimeProvider.System, default);
        await RedeemAsync();
        await RedeemAsync();

        await cluster.CairnAsync("auth", "revoke", "client.thief");

        MonitorException refusal = await Assert.ThrowsAsync<MonitorException>(RedeemAsync);
        ErrorAssert.Mentions(refusal.Message, "revoked");
    }

    [Fact]
    public async Task Replacing_a_stolen_administrator_key_locks_out_the_clients_that_the_thief_has_enrolled()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 0);
        await cluster.CairnAsync("auth", "add", "client.web", "mon", "allow r");
        await cluster.CairnAsync("auth", "issue", "client.web");

        // The thief enrolls one administrator with the stolen key, and a second with the key of the first.
        string theft = DateTimeOffset.UtcNow.ToString("O", CultureInfo.InvariantCulture);
        string thiefConf = Path.Combine(cluster.DataDirectory, "thief", "cairn.conf");
        await cluster.CairnAsync("auth", "add", "client.first", "mon", "allow *");
        await cluster.CairnAsync("auth", "add", "client.second", "mon", "allow *");
        await AuthAdmin.JoinAsync(await cluster.CairnAsync("auth", "token", "client.first"), thiefConf);
        string token = await cluster.CairnAsync("auth", "token", "client.second", "--id", "first", "--conf", thiefConf);

        // The thief cannot register the key of another as its own.
        Token parsed = Token.Parser.ParseFrom(Base64Url.DecodeFromChars(token.Trim().AsSpan("cairn1.".Length)));
        using ECDsa otherKey = ClusterCa.GenerateKey();
        MonitorException unproven = await Assert.ThrowsAsync<MonitorException>(() =>
            CertificateClient.RedeemForVolumeHostAsync(
                parsed,
                new PublicKey(otherKey),
                TimeProvider.System,
                CancellationToken.None
            )
        );
        ErrorAssert.Mentions(unproven.Message, "not signed");

        await AuthAdmin.JoinAsync(token, thiefConf);
        Assert.Contains("obtained through client.first", await cluster.CairnAsync("auth", "get", "client.second"));

        ProcessResult preview = await cluster.TryCairnAsync("auth", "issue", "client.admin", "--since", theft);
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, preview.Error, "client.first, client.second");
        string[] command = ["auth", "issue", "client.admin", "--since", theft, "--yes-i-really-mean-it"];
        ProcessResult lockout = await cluster.TryCairnAsync(command);
        Assert.Equal(0, lockout.ExitCode);
        Assert.Contains("client.first, client.second", lockout.Error);

        ProcessResult ofThief = await cluster.TryCairnAsync("auth", "ls", "--id", "second", "--conf", thiefConf);
        ErrorAssert.Printed(ErrorCode.CertificateRejected, ofThief.Error, "client.second");
        await cluster.CairnAsync("pool", "ls", "--id", "web");
    }

    [Fact]
    [Soak]
    public async Task A_host_joins_without_the_key_of_an_OSD_that_has_come_back()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await cluster.DevAsync("kill", "osd.0", "osd.1");
        await cluster.CairnAsync("osd", "down", "0", "1", "--force");
        string added = await cluster.CairnAsync("host", "add", "other", "--osd", "0", "--osd", "1");
        Assert.Matches(@"other .* 64 disk\(s\) within 24h +- +0,1", await cluster.CairnAsync("host", "ls"));
        await cluster.DevAsync("start", "osd.1");
        await cluster.CairnAsync("wait", "osd", "1", "up");

        string conf = Path.Combine(cluster.DataDirectory, "host", "cairn.conf");
        JoinResult joined = await AuthAdmin.JoinAsync(added.Split("<<<")[1].Trim(), conf);
        Assert.Equal(["osd.0"], joined.Daemons);
        Assert.Equal(
            ["ca.crt", "client.other.crt", "client.other.key", "osd.0.crt", "osd.0.key"],
            Directory.GetFiles(joined.TlsDirectory).Select(Path.GetFileName).Order()
        );
    }

    [Fact]
    [Soak]
    public async Task Adding_a_host_again_needs_confirmation_while_it_has_volumes_open()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("vms", size: 1, pgs: 1);
        await cluster.CairnAsync("volume", "create", "vms/db", "8M");
        string conf = Path.Combine(cluster.DataDirectory, "host", "cairn.conf");
        await AuthAdmin.JoinAsync(
            (await cluster.CairnAsync("host", "add", "other", "--pool", "vms")).Split("<<<")[1].Trim(),
            conf
        );
        await using CairnClient host = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(conf, "client.other")
        );
        await using Volume volume = await (await VolumePool.OpenAsync(host, "vms")).OpenAsync("db");

        ProcessResult refused = await cluster.TryCairnAsync("host", "add", "third", "other", "--pool", "secret");
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, refused.Error);
        Assert.Contains("vms/db", refused.Error, StringComparison.Ordinal);
        Assert.DoesNotContain(
            "secret",
            await cluster.CairnAsync("auth", "get", "client.other"),
            StringComparison.Ordinal
        );
        ProcessResult invalid = await cluster.TryCairnAsync("host", "grant", "admin", "vms");
        Assert.Contains("invalid host name", invalid.Error, StringComparison.Ordinal);
        Assert.NotEqual(0, (await cluster.TryCairnAsync("host", "add", "third", "--ttl", "9999d")).ExitCode);
        Assert.NotEqual(
            0,
            (await cluster.TryCairnAsync("host", "add", "third", "--monitor", "--pool", "a,b")).ExitCode
        );
        Assert.DoesNotContain("third", await cluster.CairnAsync("auth", "ls", "-f", "json"), StringComparison.Ordinal);

        string added = await cluster.CairnAsync("host", "add", "other", "--pool", "secret", "--yes-i-really-mean-it");
        await AuthAdmin.JoinAsync(added.Split("<<<")[1].Trim(), conf);
        Assert.Contains("secret", await cluster.CairnAsync("auth", "get", "client.other"), StringComparison.Ordinal);
    }

    [Fact]
    public async Task Keys_are_revoked_immediately_and_a_token_can_be_redeemed_only_once()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await cluster.CreatePoolAsync("p", size: 2, pgs: 1);
        await cluster.CairnAsync("pool", "set", "p", "min_size", "2");
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");

        // A host that has only the token.
        await cluster.CairnAsync("auth", "add", "client.web", "mon", "allow r", "osd", "allow rw");
        string token = (await cluster.CairnAsync("auth", "token", "client.web", "--host", "web.example.org")).Trim();
        Assert.Contains("tokens: 1 unused", await cluster.CairnAsync("auth", "ls"), StringComparison.Ordinal);
        string conf = Path.Combine(cluster.DataDirectory, "host", "cairn.conf");
        await cluster.CairnAsync("auth", "join", token, "--conf", conf);
        ProcessResult again = await cluster.TryCairnAsync(
            "auth",
            "join",
            token,
            "-c",
            Path.Combine(cluster.DataDirectory, "thief", "cairn.conf")
        );
        ErrorAssert.Printed(ErrorCode.TokenInvalid, again.Error);
        await using CairnClient web = await CairnClient.ConnectAsync(CairnClientOptions.FromFile(conf, "client.web"));
        Assert.True(web.Identity.Certificate.MatchesHostname("web.example.org"));
        PoolContext pool = await web.OpenPoolAsync("p");
        await pool.WriteFullAsync("before", "data"u8.ToArray());

        // A running OSD is disconnected when its key is revoked, and the key no longer grants access.
        using EntityIdentity stolen = EntityIdentity.Load(config.TlsDirectory, EntityName.Osd(1));
        Assert.Contains(
            "--keep-old",
            (await cluster.TryCairnAsync("auth", "issue", "osd.1")).Error,
            StringComparison.Ordinal
        );
        HostPort peer = HostPort.Parse(web.Map.Osds[0]!.DataAddress);
        DataConnector connector = new(DataPlaneOptions.From(config, stolen));
        DataConnection open = await connector.ConnectAsync(peer, EntityName.Osd(0), new NullFrameHandler(), default);
        string keyFile = Path.Combine(config.TlsDirectory, "osd.1.key");
        // As on a real host, where the daemon does not own the file.
        File.SetUnixFileMode(keyFile, UnixFileMode.UserRead | UnixFileMode.GroupRead);
        await cluster.CairnAsync("auth", "issue", "osd.1", "--yes-i-really-mean-it");
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.GroupRead, File.GetUnixFileMode(keyFile));
        await open.Closed.WaitAsync(Hang.Limit);
        HandshakeException refused = await Assert.ThrowsAsync<HandshakeException>(() =>
            connector.ConnectAsync(peer, EntityName.Osd(0), new NullFrameHandler(), default)
        );
        ErrorAssert.Mentions(refused.Message, "certificate", "osd.1");
        await ClusterWaits.WaitForLogAsync(
            Path.Combine(cluster.DataDirectory, "log", "osd.1.log"),
            ErrorCode.CertificateRejected.GetName()
        );

        // The PG is now not serving, so a write is queued in it while its client's key is revoked.
        Task late = pool.WriteFullAsync("late", "data"u8.ToArray());
        await Hang.UntilAsync(
            () => cluster.CairnAsync("osd", "ops", "0"),
            ops => late.IsCompleted || ops.Contains("late", StringComparison.Ordinal)
        );
        Assert.False(late.IsCompleted);

        using GrpcChannel channel = GrpcChannelFactory.Create(config.MonitorHosts[0], web.Identity, EntityType.Monitor);
        using AsyncServerStreamingCall<MapUpdate> maps = new MonitorService.MonitorServiceClient(channel).SubscribeMaps(
            new()
        );
        await maps.ResponseStream.MoveNext();
        ProcessResult unwritable = await cluster.TryCairnAsync("auth", "issue", "client.web", "--output-dir", "/proc");
        ErrorAssert.Mentions(unwritable.Error, "no certificate was issued");
        string hostile = Directory.CreateDirectory(Path.Combine(cluster.DataDirectory, "hostile")).FullName;
        File.CreateSymbolicLink(Path.Combine(hostile, "client.web.lock"), Path.Combine(hostile, "target"));
        await cluster.TryCairnAsync("auth", "issue", "client.web", "--keep-old", "--output-dir", hostile);
        Assert.False(File.Exists(Path.Combine(hostile, "target")));
        ErrorAssert.Mentions(
            await cluster.CairnAsync("auth", "issue", "client.web"),
            "revoked all",
            "client.web --keep-old"
        );
        // If the write was delayed in transit, only a serving PG could determine that it is not a resend.
        CairnException failed = await Assert.ThrowsAsync<CairnException>(() => late.WaitAsync(Hang.Limit));
        Assert.Contains(failed.Status, (CairnStatus[])[CairnStatus.PermissionDenied, CairnStatus.OutcomeUnknown]);
        Assert.Equal(ErrorCode.CertificateRejected, RpcErrors.GetErrorCode(await WaitForStreamErrorAsync(maps)));
        ProcessResult renewal = await cluster.TryCairnAsync("auth", "renew", "--conf", conf, "--id", "web");
        ErrorAssert.Printed(ErrorCode.CertificateRejected, renewal.Error);
        await cluster.DevAsync("kill", "osd.1");
        await cluster.DevAsync("start", "osd.1");
        Assert.Equal("before", (await cluster.CairnAsync("ls", "-p", "p", "--id", "web")).Trim());

        // An OSD host can obtain certificates for the OSDs that it creates, and no others.
        await cluster.CairnAsync("auth", "add", "client.host", "mon", "profile osd-host");
        await cluster.CairnAsync("host", "allow-disks", "host", "1");
        await cluster.CairnAsync(
            "auth",
            "issue",
            "client.host",
            "--output-dir",
            Path.Combine(cluster.DataDirectory, "host", "tls")
        );
        string[] asHost = ["--conf", conf, "--id", "host"];
        await cluster.CairnAsync(["osd", "new", $"{Guid.NewGuid()}", .. asHost]);
        await cluster.CairnAsync(["auth", "issue", "osd.2", .. asHost]);
        foreach (string other in (string[])["osd.0", "client.admin"])
        {
            ProcessResult run = await cluster.TryCairnAsync(["auth", "issue", other, "--keep-old", .. asHost]);
            ErrorAssert.Printed(ErrorCode.PermissionDenied, run.Error, "'allow *'");
        }

        // A stream also ends when the capability that it needs is removed.
        await cluster.CairnAsync("auth", "add", "client.watcher", "mon", "allow r");
        await cluster.CairnAsync("auth", "issue", "client.watcher");
        using EntityIdentity watcher = EntityIdentity.Load(config.TlsDirectory, EntityName.Client("watcher"));
        using GrpcChannel watching = GrpcChannelFactory.Create(config.MonitorHosts[0], watcher, EntityType.Monitor);
        using AsyncServerStreamingCall<MapUpdate> watched = new MonitorService.MonitorServiceClient(
            watching
        ).SubscribeMaps(new());
        await watched.ResponseStream.MoveNext();
        await cluster.CairnAsync("auth", "caps", "client.watcher", "osd", "allow r");
        ErrorAssert.Mentions((await WaitForStreamErrorAsync(watched)).Status.Detail, "'allow r'");

        // An attacker who revokes the administrator's keys cannot lock out the holder of the CA key.
        ErrorAssert.Printed(
            ErrorCode.ConfirmationRequired,
            (await cluster.TryCairnAsync("auth", "revoke", "client.admin")).Error
        );
        ErrorAssert.Mentions((await cluster.TryCairnAsync("auth", "revoke", "client.wbe")).Error, "client.wbe");
        await cluster.CairnAsync("auth", "revoke", "client.admin", "--yes-i-really-mean-it");
        ErrorAssert.Printed(ErrorCode.CertificateRejected, (await cluster.TryCairnAsync("status")).Error);
        await cluster.CairnAsync("auth", "issue", "client.admin", "--yes-i-really-mean-it");
        await cluster.CairnAsync("status");

        // A client that has the map does not accept a certificate or CAs from a monitor whose key is revoked.
        using EntityIdentity careful = EntityIdentity.Load(config.TlsDirectory, EntityName.Client("admin"));
        await CertificateClient.RenewAsync(careful, config.MonitorHosts, default);
        careful.ApplyMap(
            web.Map with
            {
                Revocations = web.Map.Revocations with
                {
                    Generations = web.Map.Revocations.Generations.SetItem("mon.a", 1 << 30),
                },
            }
        );
        await Assert.ThrowsAsync<MonitorException>(() =>
            CertificateClient.RenewAsync(careful, config.MonitorHosts, default)
        );

        // Without a certificate, only the calls that issue certificates are available.
        using GrpcChannel anonymous = GrpcChannelFactory.CreateAnonymous(config.MonitorHosts[0], stolen.TrustedCas);
        RpcException denied = await Assert.ThrowsAsync<RpcException>(async () =>
            await new MonitorService.MonitorServiceClient(anonymous).ProbeAsync(new ProbeRequest())
        );
        Assert.Equal(StatusCode.Unauthenticated, denied.StatusCode);
    }

    [Fact]
    [Soak]
    public async Task A_cluster_whose_certificates_have_all_expired_starts_and_then_rotates_its_CA_while_serving()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 1);
        await cluster.CreatePoolAsync("p", size: 1, pgs: 1);
        await cluster.DevAsync("kill", "all");
        string tls = Path.Combine(cluster.DataDirectory, "tls");
        using (ClusterCa ca = ClusterCa.Open(tls))
        {
            foreach (string name in (string[])["mon.a", "mon.b", "mon.c", "osd.0", "client.admin", "client.asleep"])
            {
                ca.Issue(tls, EntityName.Parse(name), new PastTimeProvider(TimeSpan.FromDays(11 * 365)));
            }
        }

        // mon.b is on a host without the CA key.
        string ofB = Directory.CreateDirectory(Path.Combine(cluster.DataDirectory, "tls-b")).FullName;
        foreach (string file in (string[])["ca.crt", "mon.b.crt", "mon.b.key"])
        {
            File.Copy(Path.Combine(tls, file), Path.Combine(ofB, file));
        }

        string text = await File.ReadAllTextAsync(cluster.ConfPath);
        await File.WriteAllTextAsync(
            cluster.ConfPath,
            text.Replace("[mon.b]\n", $"[mon.b]\ntls_dir = {ofB}\n", StringComparison.Ordinal)
        );
        await cluster.DevAsync("start", "all");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("p");
        await pool.WriteFullAsync("o", "data"u8.ToArray());

        X509Certificate2 old = TrustedCas.Read(tls).Current;
        string away = Directory.CreateDirectory(Path.Combine(cluster.DataDirectory, "tls-away")).FullName;
        foreach (string file in (string[])["ca.crt", "client.admin.crt", "client.admin.key"])
        {
            File.Copy(Path.Combine(tls, file), Path.Combine(away, file));
        }

        for (int step = 1; step <= 3; step++)
        {
            await cluster.CairnAsync("auth", "rotate-ca");
            await pool.WriteFullAsync("o", new[] { (byte)step });
            if (step == 2)
            {
                // The last step waits only for daemons, and would lock out a client that has not renewed its
                // certificate yet.
                await Hang.UntilAsync(() => Task.FromResult(client.Identity.Certificate.Issuer != old.Subject));
            }
        }

        await using (CairnClient fresh = await cluster.ConnectAsync())
        {
            // A follower that has not applied the last step would still renew a certificate from the old CA.
            await Hang.UntilAsync(() => HaveAllMonitorsCaughtUpAsync(fresh));
        }

        Assert.NotEqual(old.Subject, Assert.Single(TrustedCas.Read(tls).All).Subject);
        Assert.NotEqual(old.Subject, client.Identity.Certificate.Issuer);
        ProcessResult asleep = await cluster.TryCairnAsync("status", "--id", "asleep");
        ErrorAssert.Printed(ErrorCode.CertificateUntrusted, asleep.Error);

        // A host that missed all the steps is not advised to start monitors that are already running.
        using EntityIdentity late = EntityIdentity.Load(away, EntityName.Client("admin"));
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        QuorumProbeResult presence = await QuorumProbe.ProbeAsync(config.MonitorHosts, late, Hang.Limit, default);
        ErrorAssert.Mentions(presence.GetNoQuorumReason(), "token");
        await cluster.DevAsync("kill", "all");
        await cluster.DevAsync("start", "all");
        Assert.Equal([3], await pool.ReadAsync("o").WaitAsync(Hang.Limit));
    }

    [Fact]
    [Soak]
    public async Task Roles_gateways_single_revocations_and_an_aborted_CA_rotation_work_end_to_end()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 1);
        await cluster.CreatePoolAsync("p", size: 1, pgs: 1);
        await using CairnAdmin admin = new(CairnClientOptions.FromFile(cluster.ConfPath, "client.admin"));
        string tls = admin.Auth.TlsDirectory;
        await admin.Auth.AddClientAsync("client.gw", new("profile gateway user=client.web-*", "allow *"));
        await admin.Auth.AddClientAsync("client.web-view", new("profile viewer"));
        await admin.Auth.IssueAsync(new(EntityName.Client("gw"), []), new(tls));

        // The OSD applies the user's rights, although the gateway itself has all.
        await cluster.CairnAsync("osd", "ops", "0", "--id", "gw", "--as", "client.web-view");
        foreach (
            string[] denied in (string[][])
                [
                    ["scrub", "1.0"],
                    ["pg", "mark-unfound-lost", "1.0", "revert", "--yes-i-really-mean-it"],
                    ["ls", "-p", "p"],
                    ["auth", "issue", "client.x"],
                    ["volume", "serve"],
                ]
        )
        {
            ProcessResult run = await cluster.TryCairnAsync([.. denied, "--id", "gw", "--as", "client.web-view"]);
            ErrorAssert.Printed(ErrorCode.PermissionDenied, run.Error, "client.web-view");
        }

        await using CairnClient first = await CairnClient.ConnectAsync(
            CairnClientOptions.FromFile(cluster.ConfPath, "client.gw")
        );
        PoolContext pool = await first.OpenPoolAsync("p");
        string away = Path.Combine(cluster.DataDirectory, "away");
        await admin.Auth.IssueAsync(new(EntityName.Client("gw"), [], KeepOld: true), new(tls, away));
        await admin.Auth.RevokeCertificateAsync(
            EntityName.Client("gw"),
            (await admin.Auth.GetClientAsync("client.gw")).Certificates[0].Id
        );
        Assert.Equal(
            [true, false],
            (await admin.Auth.GetClientAsync("client.gw")).Certificates.Select(static c => c.Revoked)
        );
        await Hang.UntilAsync(() => Task.FromResult(!first.Map.Revocations.Keys.IsEmpty));
        await Assert.ThrowsAsync<CairnException>(() => pool.WriteFullAsync("o", "data"u8.ToArray()));

        string original = TrustedCas.Read(tls).Current.Subject;
        string[] renewFromAway = ["auth", "renew", "--id", "gw", "-o", $"tls_dir={away}"];
        File.Copy(Path.Combine(tls, "ca.crt"), Path.Combine(away, "ca.crt"));
        await admin.Auth.RotateCaAsync();
        await cluster.CairnAsync(renewFromAway);
        foreach (bool abort in (bool[])[false, true, true, false])
        {
            await (abort ? admin.Auth.AbortCaRotationAsync() : admin.Auth.RotateCaAsync());
        }

        Assert.Equal(original, TrustedCas.Read(tls).Current.Subject);
        string[] listFromAway = ["pool", "ls", "--id", "gw", "-o", $"tls_dir={away}"];
        await cluster.CairnAsync(listFromAway);
        await cluster.CairnAsync(renewFromAway);

        // That host misses the last two steps. It trusts the monitors, but they no longer trust it.
        foreach (
            CertificateTrust trust in (CertificateTrust[])[CertificateTrust.NeedsRenewal, CertificateTrust.Untrusted]
        )
        {
            await cluster.CairnAsync("auth", "rotate-ca");
            await Hang.UntilAsync(async () =>
                (await admin.Auth.GetClientAsync("client.gw")).Certificates[^1].Trust == trust
            );
        }

        ErrorAssert.Printed(
            ErrorCode.CertificateUntrusted,
            (await cluster.TryCairnAsync(listFromAway)).Error,
            "rejoin"
        );

        await cluster.DevAsync("kill", "all");
        ProcessResult offline = await cluster.TryCairnAsync(
            "auth",
            "issue",
            "client.gw",
            "-o",
            "rados_mon_op_timeout=100ms"
        );
        ErrorAssert.Printed(ErrorCode.MonitorUnreachable, offline.Error, "--keep-old");
    }

    private static async Task<bool> HaveAllMonitorsCaughtUpAsync(CairnClient client)
    {
        try
        {
            await Task.WhenAll(
                client.Monitors.Clients.Select(static m =>
                    m.GetMapsAsync(new GetMapsRequest { Confirm = true }).ResponseAsync
                )
            );
            return true;
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.Unavailable)
        {
            // An election is in progress.
            return false;
        }
    }

    private static Task<RpcException> WaitForStreamErrorAsync(AsyncServerStreamingCall<MapUpdate> maps) =>
        Assert.ThrowsAsync<RpcException>(async () =>
        {
            while (await maps.ResponseStream.MoveNext().WaitAsync(Hang.Limit))
            {
                // It receives the maps up to the one that locks it out.
            }
        });

    private sealed class NullFrameHandler : IFrameHandler
    {
        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload) => payload.Dispose();

        public void OnClosed(DataConnection connection, Exception? reason)
        {
            // The test waits for the connection's own task.
        }
    }
}
