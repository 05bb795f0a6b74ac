using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Daemons.Metrics;
using Cairn.Hosting.Certificates;
using Cairn.Monitor.Raft;
using Cairn.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Monitor.Tests;

/// <summary>Tests that peers which connect and send nothing cannot lock out others.</summary>
public sealed class SilentConnectionTests : IDisposable
{
    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-silent-");
    private readonly List<Socket> _silent = [];

    public void Dispose()
    {
        foreach (Socket socket in _silent)
        {
            socket.Dispose();
        }

        _directory.Delete(recursive: true);
    }

    [Fact]
    public async Task The_Raft_port_closes_excess_handshakes_and_still_accepts_monitors()
    {
        using ClusterCa ca = ClusterCa.Create(_directory.FullName, Guid.NewGuid(), TimeProvider.System);
        ca.Issue(_directory.FullName, EntityName.Monitor("a"), TimeProvider.System);
        using EntityIdentity identity = EntityIdentity.Load(_directory.FullName, EntityName.Monitor("a"));
        StoppedClock time = new(); // No handshake times out.
        RaftTransport transport = new(
            new RaftTls(identity, static _ => true),
            new HandshakeLog("Raft", time, NullLogger.Instance),
            unclaimedLifetime: TimeSpan.Zero,
            time
        );
        IPEndPoint address = new(IPAddress.Parse(LoopbackAddress.Reserve()), TestQuorum.PortOf("a"));
        await using IConnectionListener listener = await transport.BindAsync(address);

        await ExceedLimitAsync(address, RaftTransport.MaxHandshakes);
        await using ConnectionContext outgoing = await transport.ConnectAsync(address);
        await using ConnectionContext? incoming = await listener.AcceptAsync().AsTask().WaitAsync(Hang.Limit);
        Assert.NotNull(incoming);
    }

    [Fact]
    public async Task The_metrics_port_still_serves_requests()
    {
        using CancellationTokenSource stop = new();
        MetricsEndpoint metrics = new(
            "127.0.0.1",
            static () => new HostPort("127.0.0.1", 0),
            new Dictionary<string, Func<CancellationToken, Task<MetricsReply>>>(),
            TimeProvider.System,
            NullLogger.Instance
        );
        Task running = metrics.RunAsync(stop.Token);
        await Hang.UntilAsync(() => Task.FromResult(metrics.Address.Length > 0));

        await ExceedLimitAsync(IPEndPoint.Parse(metrics.Address), 70);
        using HttpClient client = new(new SocketsHttpHandler { UseProxy = false });
        using HttpResponseMessage response = await client.GetAsync(new Uri($"http://{metrics.Address}/"));
        Assert.Equal(HttpStatusCode.NotFound, response.StatusCode);
        await stop.CancelAsync();
        await running.ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing | ConfigureAwaitOptions.ContinueOnCapturedContext
        );
    }

    /// <summary>Opens more connections than the limit, and waits until the server closes one of them.</summary>
    private async Task ExceedLimitAsync(IPEndPoint address, int limit)
    {
        for (int i = 0; i <= limit; i++)
        {
            _silent.Add(new Socket(SocketType.Stream, ProtocolType.Tcp));
            await _silent[i].ConnectAsync(address);
        }

        await Hang.UntilAsync(() =>
            Task.FromResult(_silent.Any(static socket => socket.Poll(0, SelectMode.SelectRead)))
        );
    }
}
