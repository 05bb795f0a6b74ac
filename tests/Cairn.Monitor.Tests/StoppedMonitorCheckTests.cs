using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Rescue;
using Cairn.Security;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Monitor.Tests;

/// <summary>Tests which states of mon.b allow a recovery of mon.a.</summary>
public sealed class StoppedMonitorCheckTests : IDisposable
{
    /// <summary>The timeout for a monitor that never responds. Its length does not affect the result.</summary>
    private static readonly TimeSpan ShortTimeout = TimeSpan.FromMilliseconds(50);

    private static readonly IPEndPoint AnyPort = new(IPAddress.Loopback, 0);

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-stopped-");
    private readonly Guid _fsid = Guid.NewGuid();
    private readonly string _tls;

    /// <summary>A CA from this time is still valid, but a certificate that it issued then has expired.</summary>
    private readonly FakeTimeProvider _longAgo = new(DateTimeOffset.UtcNow.AddYears(-11));

    public StoppedMonitorCheckTests() => _tls = CreateCertificates("tls");

    public void Dispose() => _directory.Delete(recursive: true);

    [Fact]
    public async Task A_stopped_monitor_allows_a_recovery()
    {
        // The socket reserves the port, but does not listen.
        using Socket closed = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        closed.Bind(AnyPort);

        await CheckAsync(((IPEndPoint)closed.LocalEndPoint!).Port, Hang.Limit);
    }

    [Fact]
    public async Task An_unreachable_monitor_allows_a_recovery()
    {
        // One connection fills the backlog, after which the kernel ignores further attempts.
        using TcpListener full = new(AnyPort);
        full.Start(backlog: 0);
        var endpoint = (IPEndPoint)full.LocalEndpoint;
        using TcpClient queued = new();
        await queued.ConnectAsync(endpoint);

        await CheckAsync(endpoint.Port, ShortTimeout);
    }

    [Fact]
    public async Task A_hung_monitor_allows_a_recovery()
    {
        using TcpListener frozen = new(AnyPort);
        frozen.Start();

        await CheckAsync(((IPEndPoint)frozen.LocalEndpoint).Port, ShortTimeout);
    }

    [Fact]
    public async Task A_running_monitor_without_a_map_allows_a_recovery()
    {
        using EntityIdentity identity = EntityIdentity.Load(_tls, EntityName.Monitor("b"));

        await CheckRunningMonitorAsync(identity, static () => new ProbeReply { Epoch = 0 });
    }

    [Fact]
    public async Task A_running_monitor_with_a_map_prevents_a_recovery()
    {
        using EntityIdentity identity = EntityIdentity.Load(_tls, EntityName.Monitor("b"));

        await AssertRefusedAsync(identity, static () => new ProbeReply { Epoch = 5 });
    }

    [Fact]
    public async Task A_monitor_that_answers_with_an_error_prevents_a_recovery()
    {
        using EntityIdentity identity = EntityIdentity.Load(_tls, EntityName.Monitor("b"));

        await AssertRefusedAsync(identity, static () => throw new RpcException(new(StatusCode.Unavailable, "busy")));
    }

    [Fact]
    public async Task A_monitor_that_rejects_an_expired_certificate_prevents_a_recovery()
    {
        using ClusterCa ca = ClusterCa.Open(_tls);
        ca.Issue(_tls, EntityName.Monitor("a"), _longAgo);
        using EntityIdentity identity = EntityIdentity.Load(_tls, EntityName.Monitor("b"));

        await AssertRefusedAsync(identity, static () => new ProbeReply());
    }

    /// <summary>This happens if the recovered monitor has missed a CA rotation.</summary>
    [Fact]
    public async Task A_monitor_with_a_certificate_from_an_unknown_CA_prevents_a_recovery()
    {
        string otherTls = CreateCertificates("other");
        using EntityIdentity identity = EntityIdentity.Load(otherTls, EntityName.Monitor("b"));

        await AssertRefusedAsync(identity, static () => new ProbeReply());
    }

    /// <returns>The directory of a new CA, with certificates for both monitors.</returns>
    private string CreateCertificates(string name)
    {
        string tls = _directory.CreateSubdirectory(name).FullName;
        using ClusterCa ca = ClusterCa.Create(tls, _fsid, _longAgo);
        ca.Issue(tls, EntityName.Monitor("a"), TimeProvider.System);
        ca.Issue(tls, EntityName.Monitor("b"), TimeProvider.System);
        return tls;
    }

    private async Task AssertRefusedAsync(EntityIdentity identity, Func<ProbeReply> reply)
    {
        Task checking = CheckRunningMonitorAsync(identity, reply);
        MonitorStartupException refusal = await Assert.ThrowsAsync<MonitorStartupException>(() => checking);
        ErrorAssert.Is(ErrorCode.MonitorRunning, refusal, "mon.b");
    }

    private async Task CheckRunningMonitorAsync(EntityIdentity identity, Func<ProbeReply> reply)
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.WebHost.UseKestrelHttpsConfiguration();
        builder.WebHost.ConfigureKestrel(kestrel => kestrel.ListenGrpc(AnyPort, identity));
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(new ProbeService(reply));

        await using WebApplication monitor = builder.Build();
        monitor.MapGrpcService<ProbeService>();
        await monitor.StartAsync();

        await CheckAsync(new Uri(monitor.Urls.First()).Port, Hang.Limit);
    }

    private async Task CheckAsync(int port, TimeSpan timeout)
    {
        using EntityIdentity identity = EntityIdentity.Load(_tls, EntityName.Monitor("a"));
        HostPort address = new("127.0.0.1", port);
        StoppedMonitorCheck check = new(identity, TimeProvider.System, timeout);
        await check.RequireStoppedAsync(new MonitorPeer("b", address, address), CancellationToken.None);
    }

    private sealed class ProbeService(Func<ProbeReply> reply) : MonitorService.MonitorServiceBase
    {
        public override Task<ProbeReply> Probe(ProbeRequest request, ServerCallContext context) =>
            Task.FromResult(reply());
    }
}
