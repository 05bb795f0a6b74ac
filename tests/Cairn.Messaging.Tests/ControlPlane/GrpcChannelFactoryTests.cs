using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Messaging.Tests.ControlPlane;

public sealed class GrpcChannelFactoryTests : IDisposable
{
    private readonly TestCluster _cluster = new();

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task Every_channel_reconnects_to_a_monitor_that_was_down()
    {
        // The socket is bound but not listening, so connections are refused. The monitor can share its port.
        using Socket unreachable = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        unreachable.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        int port = ((IPEndPoint)unreachable.LocalEndPoint!).Port;
        EntityIdentity client = _cluster.IssueIdentity(EntityName.Client("admin"));
        GrpcChannel[] channels =
        [
            .. Enumerable
                .Range(0, 20)
                .Select(_ =>
                    GrpcChannelFactory.Create(
                        new HostPort("127.0.0.1", port),
                        client,
                        EntityType.Monitor,
                        TimeSpan.FromMilliseconds(200)
                    )
                ),
        ];
        using CancellationTokenSource outage = new(TimeSpan.FromSeconds(2));
        Task<bool>[] callers =
        [
            .. channels.Select(channel => Task.Run(() => CallUntilAnsweredAsync(channel, outage.Token))),
        ];

        await Task.WhenAny([Task.Delay(Timeout.Infinite, outage.Token), .. callers]);
        await using FakeMonitor restarted = new(_cluster.IssueIdentity(EntityName.Monitor("a")), port);

        // One at a time: on a slow machine, concurrent handshakes could all miss the connect timeout indefinitely.
        using CancellationTokenSource limit = new(Hang.Limit);
        foreach ((GrpcChannel channel, bool isAnswered) in channels.Zip(await Task.WhenAll(callers)))
        {
            Assert.True(isAnswered || await CallUntilAnsweredAsync(channel, limit.Token));
        }

        Assert.Equal(channels.Length, restarted.Commands.Count);
        foreach (GrpcChannel channel in channels)
        {
            channel.Dispose();
        }
    }

    [Fact]
    public async Task A_daemon_that_never_completes_the_handshake_is_unavailable_and_is_named()
    {
        using TcpListener frozen = new(IPAddress.Loopback, 0);
        frozen.Start();
        HostPort address = new("127.0.0.1", ((IPEndPoint)frozen.LocalEndpoint).Port);
        using GrpcChannel channel = GrpcChannelFactory.Create(
            address,
            _cluster.IssueIdentity(EntityName.Client("admin")),
            EntityType.Monitor,
            TimeSpan.FromMilliseconds(50)
        );

        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await new MonitorService.MonitorServiceClient(channel).ProbeAsync(new ProbeRequest(), new CallOptions())
        );

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
        Assert.Contains(address.ToString(), failure.Status.Detail, StringComparison.Ordinal);
    }

    [Fact]
    public async Task A_daemon_is_unavailable_if_the_connect_timeout_expires_during_the_TCP_handshake()
    {
        // One connection fills the backlog, after which the kernel ignores further attempts.
        using TcpListener full = new(IPAddress.Loopback, 0);
        full.Start(backlog: 0);
        var endpoint = (IPEndPoint)full.LocalEndpoint;
        using TcpClient queued = new();
        await queued.ConnectAsync(endpoint);
        EntityIdentity client = _cluster.IssueIdentity(EntityName.Client("admin"));
        using GrpcChannel channel = GrpcChannelFactory.Create(
            new HostPort("127.0.0.1", endpoint.Port),
            client,
            EntityType.Monitor,
            TimeSpan.FromMilliseconds(50)
        );

        RpcException failure = await Assert.ThrowsAsync<RpcException>(async () =>
            await new MonitorService.MonitorServiceClient(channel).ProbeAsync(new ProbeRequest(), new CallOptions())
        );

        Assert.Equal(StatusCode.Unavailable, failure.StatusCode);
    }

    [Fact]
    public async Task A_daemon_that_needs_seconds_for_every_handshake_is_reached()
    {
        await using FakeMonitor monitor = new(_cluster.IssueIdentity(EntityName.Monitor("a")));
        using TcpListener slow = new(IPAddress.Loopback, 0);
        slow.Start();
        HostPort address = new("127.0.0.1", ((IPEndPoint)slow.LocalEndpoint).Port);
        using GrpcChannel channel = GrpcChannelFactory.Create(
            address,
            _cluster.IssueIdentity(EntityName.Client("admin")),
            EntityType.Monitor
        );
        using CancellationTokenSource limit = new(Hang.Limit);

        Task<bool> call = CallUntilAnsweredAsync(channel, limit.Token);
        for (Task<TcpClient> next; await Task.WhenAny(call, next = slow.AcceptTcpClientAsync()) == next; )
        {
            _ = ForwardAsync(await next);
        }

        Assert.True(await call);

        async Task ForwardAsync(TcpClient accepted)
        {
            using TcpClient client = accepted,
                server = new();
            await Task.Delay(TimeSpan.FromSeconds(2.5));
            await server.ConnectAsync(IPAddress.Loopback, monitor.Address.Port);
            await Task.WhenAny(
                client.GetStream().CopyToAsync(server.GetStream()),
                server.GetStream().CopyToAsync(client.GetStream())
            );
        }
    }

    private static async Task<bool> CallUntilAnsweredAsync(GrpcChannel channel, CancellationToken stop)
    {
        MonitorService.MonitorServiceClient monitor = new(channel);
        while (!stop.IsCancellationRequested)
        {
            try
            {
                // A wait-for-ready call makes the channel reconnect immediately after an attempt fails, which is when
                // it could hang.
                await monitor.SubmitCommandAsync(
                    new Command(),
                    new CallOptions(deadline: DateTime.UtcNow + Hang.Limit).WithWaitForReady()
                );
                return true;
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable)
            {
                // The connection was refused or timed out; retry.
            }
        }

        return false;
    }
}
