using System.Net;
using System.Net.Sockets;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ClientProcessTests
{
    [Theory]
    [InlineData(AddressFamily.Unix)]
    [InlineData(AddressFamily.InterNetwork)]
    [InlineData(AddressFamily.InterNetworkV6)]
    public async Task The_start_time_of_a_local_client_is_found(AddressFamily family)
    {
        string path = Path.Combine(Path.GetTempPath(), $"cairn-{Guid.NewGuid():N}");
        using Socket listening = new(family, SocketType.Stream, ProtocolType.Unspecified);
        listening.Bind(
            family switch
            {
                AddressFamily.Unix => new UnixDomainSocketEndPoint(path),
                AddressFamily.InterNetwork => new IPEndPoint(IPAddress.Loopback, 0),
                _ => new IPEndPoint(IPAddress.IPv6Loopback, 0),
            }
        );
        listening.Listen();
        using Socket client = new(family, SocketType.Stream, ProtocolType.Unspecified);
        await client.ConnectAsync(listening.LocalEndPoint!);
        using Socket accepted = await listening.AcceptAsync();
        Assert.Equal(ClientProcess.OwnStartTime, ClientProcess.FindStartTime(accepted));
        Assert.InRange(ClientProcess.OwnStartTime, TimeSpan.Zero, ClientProcess.Uptime);
        File.Delete(path);
    }
}
