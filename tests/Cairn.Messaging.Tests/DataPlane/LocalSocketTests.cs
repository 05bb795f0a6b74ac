using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Listening;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Messaging.DataPlane.Frames;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Messaging.Tests.DataPlane;

/// <summary>Runs the TCP connection tests over Unix sockets.</summary>
public sealed class LocalDataConnectionTests() : DataConnectionTests(localSockets: true);

/// <inheritdoc cref="LocalDataConnectionTests"/>
public sealed class LocalEventLoopTests() : EventLoopTests(localSockets: true);

/// <inheritdoc cref="LocalDataConnectionTests"/>
public sealed class LocalConnectionLimitTests() : ConnectionLimitTests(localSockets: true)
{
    [Fact]
    [Soak]
    public override Task Thousands_of_connections_work_concurrently_and_idle_ones_use_little_memory() =>
        base.Thousands_of_connections_work_concurrently_and_idle_ones_use_little_memory();
}

public sealed class LocalSocketTests : IDisposable
{
    private static readonly EntityName Osd = EntityName.Osd(3);
    private readonly TestCluster _cluster = new(localSockets: true);

    public void Dispose() => _cluster.Dispose();

    /// <summary>
    /// A process that has no Unix socket, or is on another host, is reached at its address in the map.
    /// </summary>
    [Theory]
    [InlineData(true, true, true)]
    [InlineData(true, false, false)]
    [InlineData(false, true, false)]
    public async Task Peers_on_one_host_use_a_Unix_socket_if_both_enable_it(
        bool initiatorEnabled,
        bool acceptorEnabled,
        bool expectsUnixSocket
    )
    {
        TaskCompletionSource<HostPort> accepted = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd) with
            {
                LocalSockets = acceptorEnabled,
            },
            new IPEndPoint(IPAddress.Loopback, 0),
            connection =>
            {
                accepted.SetResult(connection.Remote);
                return new RecordingHandler();
            },
            static _ => null,
            NullLogger.Instance
        );
        DataConnector connector = new(
            _cluster.CreateOptions(EntityName.Client("admin")) with
            {
                LocalSockets = initiatorEnabled,
            }
        );
        DataConnection connection = await connector.ConnectAsync(
            listener.Address,
            Osd,
            new RecordingHandler(),
            CancellationToken.None
        );

        // Only a TCP peer has a port.
        Assert.Equal(expectsUnixSocket, (await accepted.Task).Port == 0);
        connection.Close();
    }

    /// <summary>
    /// The peer may be stopped in a debugger, for example, and its replies must not stay in the daemon's memory. TCP
    /// has its own timeout.
    /// </summary>
    [Fact]
    public async Task A_peer_that_reads_nothing_is_disconnected()
    {
        using var stopped = new ManualResetEventSlim();
        var server = new RecordingHandler(
            static (c, _, _) => c.Send(new PgMessageFrame(default, default, default, default, [new byte[16 << 20]]))
        );
        await using DataListener listener = new(
            _cluster.CreateOptions(Osd) with
            {
                UserTimeout = TimeSpan.FromMilliseconds(200),
            },
            new IPEndPoint(IPAddress.Loopback, 0),
            _ => server,
            static _ => null,
            NullLogger.Instance
        );
        var client = new RecordingHandler((_, _, _) => stopped.Wait());
        DataConnection connection = await new DataConnector(
            _cluster.CreateOptions(EntityName.Client("admin"))
        ).ConnectAsync(listener.Address, Osd, client, CancellationToken.None);

        connection.Send(new MapNoticeFrame(new Epoch(1)));
        connection.Send(new MapNoticeFrame(new Epoch(2)));

        Assert.NotNull(await server.Closed.WaitAsync(Hang.Limit));
        stopped.Set();
        connection.Close();
    }

    /// <summary>
    /// Any local user could listen there, relay the handshake to the OSD, and read the rest of the traffic.
    /// </summary>
    [Fact]
    public async Task A_peer_on_another_host_is_never_contacted_over_a_Unix_socket()
    {
        using Socket other = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        other.Bind(new UnixDomainSocketEndPoint("\0cairn-data/192.0.2.1:6800"));
        other.Listen();
        DataConnector connector = new(
            _cluster.CreateOptions(EntityName.Client("admin")) with
            {
                ConnectTimeout = TimeSpan.FromMilliseconds(200),
            }
        );

        Exception failure = await Assert.ThrowsAnyAsync<Exception>(() =>
            connector.ConnectAsync(new HostPort("192.0.2.1", 6800), Osd, new RecordingHandler(), CancellationToken.None)
        );

        // The type depends on whether this host has a route to the address.
        Assert.True(failure is TimeoutException or IOException, failure.ToString());
        Assert.False(other.Poll(0, SelectMode.SelectRead));
    }

    [Fact]
    public async Task A_daemon_reserves_its_socket_name_even_if_it_does_not_use_it()
    {
        await using DataListener listener = Listen(0, localSockets: false);
        using Socket other = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);

        Assert.Throws<SocketException>(() =>
            other.Bind(new UnixDomainSocketEndPoint($"\0cairn-data/{listener.Address}"))
        );
    }

    /// <summary>If another process has the name, clients would connect to it.</summary>
    [Fact]
    public async Task A_daemon_does_not_start_if_another_process_has_bound_its_socket_name()
    {
        await using DataListener listener = Listen(0);
        using Socket other = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        int port = listener.Address.Port;
        await listener.DisposeAsync();
        other.Bind(new UnixDomainSocketEndPoint($"\0cairn-data/127.0.0.1:{port}"));

        Assert.Throws<IOException>(() => Listen(port));
    }

    private DataListener Listen(int port, bool localSockets = true) =>
        new(
            _cluster.CreateOptions(Osd) with
            {
                LocalSockets = localSockets,
            },
            new IPEndPoint(IPAddress.Loopback, port),
            static _ => new RecordingHandler(),
            static _ => null,
            NullLogger.Instance
        );
}
