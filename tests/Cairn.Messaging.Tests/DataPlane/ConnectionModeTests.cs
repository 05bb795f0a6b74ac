using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Cairn.Messaging.DataPlane.Handshake;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Messaging.Tests.DataPlane;

public sealed class ConnectionModeTests : IDisposable
{
    private static readonly EntityName Osd = EntityName.Osd(3);

    private readonly TestCluster _cluster = new();

    public void Dispose() => _cluster.Dispose();

    [Theory]
    [InlineData(DataPlaneMode.Crc, DataPlaneMode.Secure)]
    [InlineData(DataPlaneMode.Secure, DataPlaneMode.Crc)]
    public async Task A_connection_is_secure_if_either_end_requires_it(DataPlaneMode server, DataPlaneMode client)
    {
        await using DataListener listener = Listen(_cluster.CreateOptions(Osd, server), new RecordingHandler());
        Assert.Equal(DataPlaneMode.Secure, (await ConnectAsync(listener, "client.admin", client)).Mode);
    }

    [Theory]
    [InlineData("client.admin", 0)]
    [InlineData("osd.7", 2)]
    public async Task An_unencrypted_connection_is_closed_after_the_map_has_changed_to_secure(string peer, int checks)
    {
        OsdMap map = new()
        {
            Fsid = _cluster.Fsid,
            Epoch = new Epoch(1),
            Crush = Crush.CrushMap.CreateDefault(),
        };
        RecordingHandler server = new();
        await using DataListener listener = Listen(_cluster.CreateOptions(Osd) with { GetMap = () => map }, server);
        DataConnection connection = await ConnectAsync(listener, peer, DataPlaneMode.Crc);
        connection.Send(new PingFrame(default, default, 0));
        await server.NextAsync();

        map = map.WithEncryption(static e => e.Mode = Maps.Wire.ConnectionMode.Secure);
        listener.CloseUnauthorizedConnections();
        for (int i = 0; i < checks; i++)
        {
            listener.CloseStalledConnections();
        }

        ErrorAssert.Mentions((await server.Closed.WaitAsync(Hang.Limit))?.Message, "secure");
    }

    [Fact]
    public async Task A_client_that_does_not_switch_to_secure_is_reported()
    {
        DataPlaneOptions options = _cluster.CreateOptions(Osd, DataPlaneMode.Secure);
        await using DataListener listener = Listen(options, new RecordingHandler());
        using TcpClient old = new(listener.Address.Host, listener.Address.Port);
        NetworkStream stream = old.GetStream();
        await stream.WriteAsync(Banner.Encode(DataPlaneMode.Crc));
        await stream.ReadExactlyAsync(new byte[Banner.Bytes]);
        old.Client.Shutdown(SocketShutdown.Send);
        await stream.CopyToAsync(Stream.Null).WaitAsync(Hang.Limit);

        Assert.Contains("127.0.0.1", Assert.Single(options.RejectionLog.Reasons), StringComparison.Ordinal);
    }

    private static DataListener Listen(DataPlaneOptions options, IFrameHandler handler) =>
        new(options, new IPEndPoint(IPAddress.Loopback, 0), _ => handler, _ => null, NullLogger.Instance);

    private Task<DataConnection> ConnectAsync(DataListener listener, string name, DataPlaneMode mode) =>
        new DataConnector(_cluster.CreateOptions(EntityName.Parse(name), mode)).ConnectAsync(
            listener.Address,
            Osd,
            new RecordingHandler(),
            CancellationToken.None
        );
}
