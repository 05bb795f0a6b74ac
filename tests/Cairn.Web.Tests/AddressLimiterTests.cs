using System.Net;
using Cairn.Daemons;
using Cairn.Web.Hosting;
using Microsoft.AspNetCore.Connections;

namespace Cairn.Web.Tests;

public sealed class AddressLimiterTests
{
    [Fact]
    public async Task An_address_has_at_most_256_connections_and_does_not_affect_others()
    {
        using AddressLimiter limiter = new(WebCommandLine.MaxConnectionsPerAddress);
        TaskCompletionSource closed = new();
        int served = 0;
        Task[] connections = [.. Enumerable.Range(0, 300).Select(_ => ConnectAsync("192.0.2.1"))];
        Assert.Equal(256, served);

        Task other = ConnectAsync("192.0.2.2");
        Assert.Equal(257, served);

        closed.SetResult();
        await Task.WhenAll([.. connections, other]);
        await ConnectAsync("192.0.2.1");
        Assert.Equal(258, served);

        Task ConnectAsync(string address)
        {
            DefaultConnectionContext connection = new() { RemoteEndPoint = IPEndPoint.Parse($"{address}:1234") };
            return limiter.ServeAsync(connection, _ =>
            {
                served++;
                return closed.Task;
            });
        }
    }
}
