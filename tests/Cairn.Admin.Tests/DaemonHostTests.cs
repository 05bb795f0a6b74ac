using System.CommandLine;
using System.Net;
using Cairn.Admin.Status;
using Cairn.Client;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Services;
using Cairn.Hosting;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Tests;

/// <summary>Runs small services in the host of all daemons, against a real monitor.</summary>
public sealed class DaemonHostTests(DaemonHostTests.Fixture fixture) : IClassFixture<DaemonHostTests.Fixture>
{
    private InProcessCluster Cluster => fixture.Cluster;

    [Fact]
    public async Task A_service_is_listed_and_serves_metrics_until_it_stops()
    {
        string client = await AddClientAsync("listed");
        string metrics = $"{Cluster.Address}:9100";
        await using (
            InProcessService service = Start(client, static host => host.WaitUntilStoppedAsync(), "--metrics", metrics)
        )
        {
            ServiceInfo listed = await WaitForReportAsync(client);
            Assert.Equal(["/run/test.sock"], listed.Addresses);
            Assert.Contains(listed.Id, await Cluster.CairnAsync("service", "ls"), StringComparison.Ordinal);
            Assert.Matches(@"nbd: \d+ running", await Cluster.CairnAsync("status"));
            Assert.Contains(listed.Host, await Cluster.CairnAsync("versions"), StringComparison.Ordinal);

            await service.WaitUntilListeningAsync(IPEndPoint.Parse(metrics));
            using HttpClient http = new(new SocketsHttpHandler { UseProxy = false });
            string page = await http.GetStringAsync($"http://{metrics}/metrics");
            Assert.Contains("process_resident_memory_bytes", page, StringComparison.Ordinal);
        }

        await Hang.UntilAsync(() => FindServiceAsync(client), static service => service is null);
    }

    [Theory]
    [InlineData("stateless")]
    [InlineData("stateful")]
    public async Task A_bug_in_any_task_stops_the_service_and_is_reported_as_a_crash(string name)
    {
        string client = await AddClientAsync(name);
        string[] options = name == "stateful" ? ["--state-dir", Path.Combine(Cluster.DataDirectory, name)] : [];
        TaskCompletionSource bug = new();
        InProcessService crashing = Start(client, host => host.WaitUntilStoppedAsync(bug.Task), options);
        await WaitForReportAsync(client);

        bug.SetException(new DivideByZeroException());
        await Assert.ThrowsAsync<DivideByZeroException>(crashing.WaitForExitAsync);
        Assert.NotNull(await FindServiceAsync(client));

        await using InProcessService next = Start(client, static host => host.WaitUntilStoppedAsync(), options);
        CrashInfo crash = await WaitForCrashAsync(client);
        Assert.Equal("cairn-nbd", crash.Program);
        Assert.Contains(nameof(DivideByZeroException), crash.Stack, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_kill_is_reported_at_the_next_start()
    {
        string client = await AddClientAsync("killed");
        string state = Directory.CreateDirectory(Path.Combine(Cluster.DataDirectory, "killed")).FullName;
        CrashMarker.Create(state, DateTimeOffset.UnixEpoch);

        await using InProcessService next = Start(
            client,
            static host => host.WaitUntilStoppedAsync(),
            "--state-dir",
            state
        );

        CrashInfo crash = await WaitForCrashAsync(client);
        Assert.Empty(crash.Stack);
    }

    [Fact]
    public async Task A_host_name_is_resolved_and_a_foreign_address_is_refused_with_its_option()
    {
        IPEndPoint local = await ListenAddress.ResolveAsync(new HostPort("localhost", 80), "--http", default);
        Assert.True(IPAddress.IsLoopback(local.Address));

        IOException error = await Assert.ThrowsAsync<IOException>(() =>
            ListenAddress.ResolveAsync(new HostPort("203.0.113.77", 80), "osd_addr", default)
        );
        Assert.Contains("203.0.113.77:80 (osd_addr)", error.Message, StringComparison.Ordinal);
    }

    private InProcessService Start(string client, Func<DaemonHost, Task> work, params string[] options)
    {
        DaemonDescription daemon = new("cairn-test", "Cairn.Test") { IsService = true };
        RootCommand root = [daemon.Options.Conf, daemon.Options.Metrics, daemon.Options.StateDirectory];
        daemon.RunsDaemon(root, host =>
        {
            HostedService service = host.StartService(client);
            service.Register(new ServiceDescription(ServiceKind.Nbd) { Addresses = ["/run/test.sock"] });
            return work(host);
        });
        return InProcessService.Start(root, ["--conf", Cluster.ConfPath, .. options]);
    }

    /// <summary>Creates a client with the least capabilities that an NBD server can have.</summary>
    private async Task<string> AddClientAsync(string id)
    {
        string client = $"client.{id}";
        await Cluster.CairnAsync("auth", "add", client, "mon", "profile volume-host", "osd", "profile volume-host");
        await Cluster.CairnAsync("auth", "issue", client);
        return client;
    }

    private async Task<ServiceInfo?> FindServiceAsync(string client)
    {
        IReadOnlyList<ServiceInfo> services = await fixture.Admin.Cluster.ListServicesAsync();
        return services.SingleOrDefault(service => service.Entity == client);
    }

    private async Task<ServiceInfo> WaitForReportAsync(string client)
    {
        ServiceInfo? service = await Hang.UntilAsync(
            () => FindServiceAsync(client),
            static found => found?.ClientCertificateExpiryUnixMs is not null
        );
        return service!;
    }

    private async Task<CrashInfo> WaitForCrashAsync(string client)
    {
        IReadOnlyList<CrashInfo> crashes = await Hang.UntilAsync(
            () => fixture.Admin.Cluster.ListCrashesAsync(),
            all => all.Any(crash => crash.Daemon == client)
        );
        return crashes.Single(crash => crash.Daemon == client);
    }

    /// <summary>A cluster without OSDs, whose health no other test depends on.</summary>
    public sealed class Fixture : IAsyncLifetime
    {
        public InProcessCluster Cluster { get; private set; } = null!;

        public CairnAdmin Admin { get; private set; } = null!;

        public async ValueTask InitializeAsync()
        {
            Cluster = await InProcessCluster.StartAsync(osds: 0);
            Admin = new CairnAdmin(CairnClientOptions.FromFile(Cluster.ConfPath, "client.admin"));
        }

        public async ValueTask DisposeAsync()
        {
            await Admin.DisposeAsync();
            await Cluster.DisposeAsync();
        }
    }
}
