using System.Security.Cryptography.X509Certificates;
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
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Cluster.Tests;

/// <summary>Keys are taken back, given for tokens and renewed, and the CA changes, with real daemons.</summary>
public sealed class KeyTests
{
    [Fact]
    public async Task Keys_are_taken_back_at_once_and_given_for_a_token_once()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 1, osds: 2);
        await cluster.CreatePoolAsync("p", size: 2, pgs: 1);
        await cluster.CairnAsync("pool", "set", "p", "min_size", "2");
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");

        // A host that has nothing but the token.
        await cluster.CairnAsync("auth", "add", "client.web", "mon", "allow r", "osd", "allow rw");
        string token = (await cluster.CairnAsync("auth", "token", "client.web", "--host", "web.example.org")).Trim();
        Assert.Contains("tokens: 1 not used yet", await cluster.CairnAsync("auth", "ls"), StringComparison.Ordinal);
        string conf = Path.Combine(cluster.Folder, "host", "cairn.conf");
        await cluster.CairnAsync("auth", "join", token, "--conf", conf);
        ProgramRun again = await cluster.TryCairnAsync("auth", "join", token, "-c", Path.Combine(cluster.Folder, "thief", "cairn.conf"));
        ErrorAssert.Printed(ErrorCode.TokenInvalid, again.Error);
        await using CairnClient web = await CairnClient.ConnectAsync(CairnClientOptions.FromFile(conf, "client.web"));
        Assert.True(web.Identity.Certificate.MatchesHostname("web.example.org"));
        PoolContext pool = await web.OpenPoolAsync("p");
        await pool.WriteFullAsync("before", "data"u8.ToArray());

        // An OSD that runs drops out with its key, and the key opens nothing any more.
        using EntityIdentity stolen = EntityIdentity.Load(config.TlsDirectory, EntityName.Osd(1));
        Assert.Contains("--keep-old", (await cluster.TryCairnAsync("auth", "issue", "osd.1")).Error, StringComparison.Ordinal);
        HostPort peer = HostPort.Parse(web.Map.Osds[0]!.DataAddress);
        DataConnector connector = new(DataPlaneOptions.From(config, stolen));
        DataConnection open = await connector.ConnectAsync(peer, EntityName.Osd(0), new NoHandler(), default);
        string keyFile = Path.Combine(config.TlsDirectory, "osd.1.key");
        File.SetUnixFileMode(keyFile, UnixFileMode.UserRead | UnixFileMode.GroupRead); // As on a host, where the daemon is not its owner.
        await cluster.CairnAsync("auth", "issue", "osd.1", "--yes-i-really-mean-it");
        Assert.Equal(UnixFileMode.UserRead | UnixFileMode.GroupRead, File.GetUnixFileMode(keyFile));
        await open.Closed.WaitAsync(Hang.Limit);
        HandshakeException refused =
            await Assert.ThrowsAsync<HandshakeException>(() => connector.ConnectAsync(peer, EntityName.Osd(0), new NoHandler(), default));
        ErrorAssert.Mentions(refused.Message, "certificate", "osd.1");
        await ClusterWaiting.WaitForLogAsync(Path.Combine(cluster.Folder, "log", "osd.1.log"), ErrorCode.CertificateRejected.Name());

        // So the PG does not serve, and a write waits in it while its client's key is taken back.
        Task late = pool.WriteFullAsync("late", "data"u8.ToArray());
        await Hang.UntilAsync(
            () => cluster.CairnAsync("osd", "ops", "0"), ops => late.IsCompleted || ops.Contains("late", StringComparison.Ordinal));
        Assert.False(late.IsCompleted);

        using GrpcChannel channel = GrpcChannels.Create(config.MonitorHosts[0], web.Identity, EntityType.Monitor);
        using AsyncServerStreamingCall<MapUpdate> maps = new MonitorService.MonitorServiceClient(channel).SubscribeMaps(new());
        await maps.ResponseStream.MoveNext();
        await cluster.CairnAsync("auth", "issue", "client.web");
        // If it was slow on its way, only a PG that serves could tell that it is not a write that was sent again.
        CairnException failed = await Assert.ThrowsAsync<CairnException>(() => late.WaitAsync(Hang.Limit));
        Assert.Contains(failed.Status, (CairnStatus[])[CairnStatus.PermissionDenied, CairnStatus.OutcomeUnknown]);
        Assert.Equal(ErrorCode.CertificateRejected, RpcErrors.CodeOf(await EndOfAsync(maps)));
        ProgramRun renewal = await cluster.TryCairnAsync("auth", "renew", "--conf", conf, "--id", "web");
        ErrorAssert.Printed(ErrorCode.CertificateRejected, renewal.Error);
        await cluster.DevAsync("kill", "osd.1");
        await cluster.DevAsync("start", "osd.1");
        Assert.Equal("before", (await cluster.CairnAsync("ls", "-p", "p", "--id", "web")).Trim());

        // A host of OSDs gets the certificates of those that it creates, and no others.
        await cluster.CairnAsync("auth", "add", "client.host", "mon", "profile osd-host");
        await cluster.CairnAsync("auth", "issue", "client.host", "--into", Path.Combine(cluster.Folder, "host", "tls"));
        string[] asHost = ["--conf", conf, "--id", "host"];
        await cluster.CairnAsync(["osd", "new", $"{Guid.NewGuid()}", .. asHost]);
        await cluster.CairnAsync(["auth", "issue", "osd.2", .. asHost]);
        foreach (string other in (string[])["osd.0", "client.admin"])
        {
            ProgramRun run = await cluster.TryCairnAsync(["auth", "issue", other, "--keep-old", .. asHost]);
            ErrorAssert.Printed(ErrorCode.PermissionDenied, run.Error, "'allow *'");
        }

        // A stream ends with the capability that it needs, too.
        await cluster.CairnAsync("auth", "add", "client.watcher", "mon", "allow r");
        await cluster.CairnAsync("auth", "issue", "client.watcher");
        using EntityIdentity watcher = EntityIdentity.Load(config.TlsDirectory, EntityName.Client("watcher"));
        using GrpcChannel watching = GrpcChannels.Create(config.MonitorHosts[0], watcher, EntityType.Monitor);
        using AsyncServerStreamingCall<MapUpdate> watched = new MonitorService.MonitorServiceClient(watching).SubscribeMaps(new());
        await watched.ResponseStream.MoveNext();
        await cluster.CairnAsync("auth", "caps", "client.watcher", "osd", "allow r");
        ErrorAssert.Mentions((await EndOfAsync(watched)).Status.Detail, "'allow r'");

        // A thief who takes the administrator's keys back does not lock out whoever has the CA's key.
        ErrorAssert.Printed(ErrorCode.ConfirmationRequired, (await cluster.TryCairnAsync("auth", "revoke", "client.admin")).Error);
        ErrorAssert.Mentions((await cluster.TryCairnAsync("auth", "revoke", "client.wbe")).Error, "client.wbe");
        await cluster.CairnAsync("auth", "revoke", "client.admin", "--yes-i-really-mean-it");
        ErrorAssert.Printed(ErrorCode.CertificateRejected, (await cluster.TryCairnAsync("status")).Error);
        await cluster.CairnAsync("auth", "issue", "client.admin");
        await cluster.CairnAsync("status");

        // Nobody who has the map takes a certificate, or other CAs, from a monitor whose key is void.
        using EntityIdentity careful = EntityIdentity.Load(config.TlsDirectory, EntityName.Client("admin"));
        await CertificateDesk.RenewAsync(careful, config.MonitorHosts, default);
        careful.Follow(web.Map with { Keys = web.Map.Keys with { Generations = web.Map.Keys.Generations.SetItem("mon.a", 1 << 30) } });
        await Assert.ThrowsAsync<MonitorException>(() => CertificateDesk.RenewAsync(careful, config.MonitorHosts, default));

        // Without a certificate nothing but certificates can be had.
        using GrpcChannel stranger = GrpcChannels.CreateAnonymous(config.MonitorHosts[0], stolen.Authorities);
        RpcException denied = await Assert.ThrowsAsync<RpcException>(
            async () => await new MonitorService.MonitorServiceClient(stranger).ProbeAsync(new ProbeRequest()));
        Assert.Equal(StatusCode.Unauthenticated, denied.StatusCode);
    }

    [Fact]
    public async Task A_cluster_whose_certificates_have_all_ended_starts_and_then_changes_its_CA_while_it_serves()
    {
        await using TestCluster cluster = await TestCluster.StartAsync(mons: 3, osds: 1);
        await cluster.CreatePoolAsync("p", size: 1, pgs: 1);
        await cluster.DevAsync("kill", "all");
        string tls = Path.Combine(cluster.Folder, "tls");
        using (ClusterCa ca = ClusterCa.Open(tls))
        {
            foreach (string name in (string[])["mon.a", "mon.b", "mon.c", "osd.0", "client.admin", "client.asleep"])
            {
                ca.Issue(tls, EntityName.Parse(name), new TimeAgo(TimeSpan.FromDays(11 * 365)));
            }
        }

        // mon.b is on a host without the CA's key.
        string ofB = Directory.CreateDirectory(Path.Combine(cluster.Folder, "tls-b")).FullName;
        Array.ForEach(["ca.crt", "mon.b.crt", "mon.b.key"], file => File.Copy(Path.Combine(tls, file), Path.Combine(ofB, file)));
        string text = await File.ReadAllTextAsync(cluster.ConfPath);
        await File.WriteAllTextAsync(cluster.ConfPath, text.Replace("[mon.b]\n", $"[mon.b]\ntls_dir = {ofB}\n", StringComparison.Ordinal));
        await cluster.DevAsync("start", "all");
        await using CairnClient client = await cluster.ConnectAsync();
        PoolContext pool = await client.OpenPoolAsync("p");
        await pool.WriteFullAsync("o", "data"u8.ToArray());

        X509Certificate2 old = Authorities.Read(tls).Current;
        string away = Directory.CreateDirectory(Path.Combine(cluster.Folder, "tls-away")).FullName;
        Array.ForEach(
            ["ca.crt", "client.admin.crt", "client.admin.key"], file => File.Copy(Path.Combine(tls, file), Path.Combine(away, file)));
        for (int step = 1; step <= 3; step++)
        {
            await cluster.CairnAsync("auth", "rotate-ca");
            await pool.WriteFullAsync("o", new[] { (byte)step });
        }

        Assert.NotEqual(old.Subject, Assert.Single(Authorities.Read(tls).All).Subject);
        Assert.NotEqual(old.Subject, client.Identity.Certificate.Issuer);
        ProgramRun asleep = await cluster.TryCairnAsync("status", "--id", "asleep");
        ErrorAssert.Printed(ErrorCode.CertificateUntrusted, asleep.Error);

        // A host that has missed all steps is not told to start monitors that run.
        using EntityIdentity late = EntityIdentity.Load(away, EntityName.Client("admin"));
        CairnConfig config = CairnConfig.Load(cluster.ConfPath, "client.admin");
        QuorumPresence presence = await QuorumInquiry.AskAsync(config.MonitorHosts, late, Hang.Limit, default);
        ErrorAssert.Mentions(presence.WhyNone(), "token");
        await cluster.DevAsync("kill", "all");
        await cluster.DevAsync("start", "all");
        Assert.Equal([3], await pool.ReadAsync("o").WaitAsync(Hang.Limit));
    }

    private static Task<RpcException> EndOfAsync(AsyncServerStreamingCall<MapUpdate> maps) => Assert.ThrowsAsync<RpcException>(async () =>
    {
        while (await maps.ResponseStream.MoveNext().WaitAsync(Hang.Limit))
        {
            // It gets the maps up to the one that shuts it out.
        }
    });

    private sealed class NoHandler : IFrameHandler
    {
        public void OnFrame(DataConnection connection, Frame frame, PooledBuffer payload) => payload.Dispose();

        public void OnClosed(DataConnection connection, Exception? reason)
        {
            // The test waits for the connection's own task.
        }
    }
}
