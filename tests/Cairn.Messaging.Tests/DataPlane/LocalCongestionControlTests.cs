using System.Net;
using System.Net.Sockets;
using System.Text;
using Cairn.Messaging.DataPlane.Transport;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class LocalCongestionControlTests
{
    private const int TcpLevel = 6;
    private const int TcpCongestion = 13;

    [Theory]
    [InlineData("10.0.0.1", "10.0.0.1", true)]
    [InlineData("::ffff:127.0.0.1", "::ffff:127.1.2.3", true)]
    [InlineData("10.0.0.1", "10.0.0.2", false)]
    [InlineData("10.0.0.1", "127.0.0.1", false)]
    [InlineData("fd00::1", "fd00::2", false)]
    public void Addresses_are_on_one_machine_if_they_are_equal_or_both_loopback(
        string own,
        string other,
        bool isLocal
    ) => Assert.Equal(isLocal, LocalCongestionControl.AreOnSameHost(IPAddress.Parse(own), IPAddress.Parse(other)));

    [Theory]
    [InlineData("127.0.0.1", "127.0.0.1")]
    [InlineData("::1", "::1")]
    [InlineData("127.0.0.1", "127.1.2.3")]
    public void Pacing_is_disabled_only_for_connections_within_a_host(string from, string to)
    {
        Assert.SkipUnless(IsAddressAvailable(from), "this host does not have the address");
        using Socket listener = CreateBoundSocket(to);
        listener.Listen();
        using Socket client = CreateBoundSocket(from);
        client.Connect(listener.LocalEndPoint!);
        using Socket server = listener.Accept();
        foreach (Socket end in (Socket[])[client, server])
        {
            LocalCongestionControl.DisablePacingIfLocal(end);
            Assert.True(LocalCongestionControl.IsLocal(end));
            Assert.Equal("reno", GetCongestionControl(end));
        }
    }

    [Fact]
    public void An_unconnected_socket_is_left_unchanged()
    {
        using Socket socket = CreateBoundSocket("127.0.0.1");
        LocalCongestionControl.DisablePacingIfLocal(socket);
        Assert.False(LocalCongestionControl.IsLocal(socket));
    }

    private static bool IsAddressAvailable(string address)
    {
        try
        {
            CreateBoundSocket(address).Dispose();
            return true;
        }
        catch (SocketException)
        {
            return false;
        }
    }

    private static Socket CreateBoundSocket(string address)
    {
        IPAddress own = IPAddress.Parse(address);
        Socket socket = new(own.AddressFamily, SocketType.Stream, ProtocolType.Tcp);
        socket.Bind(new IPEndPoint(own, 0));
        return socket;
    }

    private static string GetCongestionControl(Socket socket)
    {
        byte[] name = new byte[16];
        int length = socket.GetRawSocketOption(TcpLevel, TcpCongestion, name);
        return Encoding.ASCII.GetString(name, 0, length).TrimEnd('\0');
    }
}
