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

public sealed class GrpcChannelsTests : IDisposable
{
    private readonly TestCluster _cluster = new();

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task A_monitor_that_was_away_is_found_again_by_every_channel()
    {
        // Bound, but it does not listen: who connects is refused.
        using Socket away = new(AddressFamily.InterNetwork, SocketType.Stream, ProtocolType.Tcp);
        away.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        int port = ((IPEndPoint)away.LocalEndPoint!).Port;
        EntityIdentity client = _cluster.Identity(EntityName.Client("admin"));
        GrpcChannel[] channels =
            [
                .. Enumerable.Range(0, 20).Select(
                    _ => GrpcChannels.Create(new HostPort("127.0.0.1", port), client, EntityType.Monitor, TimeSpan.FromMilliseconds(200))),
            ];
        using CancellationTokenSource outage = new(TimeSpan.FromSeconds(2));
        Task<bool>[] callers = [.. channels.Select(channel => Task.Run(() => CallUntilAnsweredAsync(channel, outage.Token)))];

        await Task.WhenAny([Task.Delay(Timeout.Infinite, outage.Token), .. callers]);
        away.Dispose();
        await using FakeMonitor back = new(_cluster.Identity(EntityName.Monitor("a")), port);

        // One at a time: on a slow machine, concurrent handshakes could all miss the connect timeout indefinitely.
        using CancellationTokenSource limit = new(Hang.Limit);
        foreach ((GrpcChannel channel, bool isAnswered) in channels.Zip(await Task.WhenAll(callers)))
        {
            Assert.True(isAnswered || await CallUntilAnsweredAsync(channel, limit.Token));
        }

        Assert.Equal(channels.Length, back.Commands.Count);
        Array.ForEach(channels, static channel => channel.Dispose());
    }

    private static async Task<bool> CallUntilAnsweredAsync(GrpcChannel channel, CancellationToken stop)
    {
        MonitorService.MonitorServiceClient monitor = new(channel);
        while (!stop.IsCancellationRequested)
        {
            try
            {
                // A call that waits makes a channel connect anew at once when it has given up: that is when it could break.
                await monitor.SubmitCommandAsync(
                    new Command(), new CallOptions(deadline: DateTime.UtcNow + Hang.Limit).WithWaitForReady());
                return true;
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.Unavailable or StatusCode.Cancelled)
            {
                // Refused, or not connected in time: once more.
            }
        }

        return false;
    }
}
