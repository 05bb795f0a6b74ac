using System.Net;
using System.Net.Sockets;
using Cairn.Maps.Wire;
using Cairn.Nbd.Serving;

namespace Cairn.Nbd.Tests.Serving;

public sealed class ClientProcessTests
{
    [Theory]
    [InlineData(AddressFamily.Unix)]
    [InlineData(AddressFamily.InterNetwork)]
    [InlineData(AddressFamily.InterNetworkV6)]
    public async Task A_local_client_is_known_by_its_process_only_on_a_Unix_socket(AddressFamily family)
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

        NbdPeer peer = NbdPeer.Of(accepted, Endpoint);
        GuestId guest = peer.Identify(chosenName: null);

        bool isUnix = family == AddressFamily.Unix;
        Assert.False(peer.IsRemote);
        Assert.Equal(isUnix ? GuestKind.Process : GuestKind.Unnamed, guest.Kind);
        Assert.Equal(isUnix, guest.Name == ClientProcess.FindName(Environment.ProcessId));
        File.Delete(path);
    }

    [Fact]
    public void A_process_has_exited_if_its_ID_is_unused_or_has_another_start_time()
    {
        Assert.True(ClientProcess.IsRunning(ClientProcess.FindName(Environment.ProcessId)!));
        Assert.False(ClientProcess.IsRunning($"pid {Environment.ProcessId}/0"));
        Assert.False(ClientProcess.IsRunning($"pid {int.MaxValue}/1"));
    }
}
