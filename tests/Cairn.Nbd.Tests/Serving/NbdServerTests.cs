using System.Net;
using System.Net.Sockets;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.Tests;
using Cairn.Nbd.Protocol;
using Cairn.Nbd.Serving;
using Cairn.Security;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Cairn.Nbd.Tests.Serving;

public sealed class NbdServerTests
{
    /// <summary>
    /// The TCP client has to authenticate, although it connects over loopback. The socket's client does not.
    /// </summary>
    [Fact]
    public async Task A_silent_peer_is_disconnected_and_sooner_if_it_has_not_authenticated()
    {
        using TestCluster cluster = new();
        EntityName name = EntityName.Client("server");
        cluster.IssueIdentity(name).Dispose();
        FakeTimeProvider time = new(TimeProvider.System.GetUtcNow());
        using EntityIdentity identity = EntityIdentity.Load(cluster.Directory, name, time: time);
        using Socket unix = ListenerSocketFactory.ListenUnix(Path.Combine(cluster.Directory, "socket"));
        using Socket tcp = await ListenerSocketFactory.ListenTcpAsync(
            new HostPort("127.0.0.1", 0),
            CancellationToken.None
        );
        using CancellationTokenSource stopping = new();
        await using VolumeTestContext world = new();
        await using TestServer parts = new(world);
        NbdServer server = new(parts.Exports, new RequestBudget(1), identity, default, NullLogger.Instance);
        Task running = server.RunAsync([new Listener(unix), new Listener(tcp)], stopping.Token);

        using NetworkStream local = await ConnectAsync(unix);
        using NetworkStream remote = await ConnectAsync(tcp);
        Assert.Equal($"uid {Linux.Libc.geteuid()}", PeerName.Of(local.Socket));
        time.Advance(ConnectionLimiter.AuthenticationTimeout);
        Assert.Equal(0, await remote.ReadAsync(new byte[1]).AsTask().WaitAsync(Hang.Limit));
        Assert.False(local.Socket.Poll(0, SelectMode.SelectRead));
        time.Advance(ConnectionLimiter.HandshakeTimeout);
        Assert.Equal(0, await local.ReadAsync(new byte[1]).AsTask().WaitAsync(Hang.Limit));
        await stopping.CancelAsync();
        await running.WaitAsync(Hang.Limit);
    }

    [Theory]
    [InlineData("127.0.0.1", false, false, true)]
    [InlineData("127.0.0.1", false, true, false)]
    [InlineData("127.0.0.1", true, true, true)]
    [InlineData("10.0.0.1", false, true, true)]
    public void Plain_TCP_is_accepted_only_on_loopback_and_on_request(
        string address,
        bool tls,
        bool allowAll,
        bool isRequired
    ) =>
        Assert.Equal(
            isRequired,
            new TlsPolicy(tls, allowAll).IsRequired(new IPEndPoint(IPAddress.Parse(address), 10809))
        );

    [Fact]
    public void A_loopback_listener_requires_a_choice_between_TLS_and_access_for_all_local_users()
    {
        IPEndPoint loopback = new(IPAddress.Loopback, 10809);
        ConfigException error = Assert.Throws<ConfigException>(() => default(TlsPolicy).ValidateListener(loopback));
        ErrorAssert.Is(ErrorCode.Usage, error, "every local user", "--allow-all-local-users", "--tls");
        new TlsPolicy(IsAlwaysRequired: true, AllowsAllLocalUsers: false).ValidateListener(loopback);
        new TlsPolicy(IsAlwaysRequired: false, AllowsAllLocalUsers: true).ValidateListener(loopback);
    }

    private static async Task<NetworkStream> ConnectAsync(Socket listener)
    {
        Socket client = new(listener.AddressFamily, SocketType.Stream, ProtocolType.Unspecified);
        await client.ConnectAsync(listener.LocalEndPoint!).WaitAsync(Hang.Limit);
        NetworkStream stream = new(client, ownsSocket: true);
        await stream.ReadExactlyAsync(new byte[NbdHandshake.Greeting.Length]).AsTask().WaitAsync(Hang.Limit);
        return stream;
    }
}
