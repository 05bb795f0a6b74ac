using System.Net;
using System.Net.Sockets;
using System.Security.Authentication;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Monitor.Raft;
using Cairn.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Monitor.Tests;

/// <summary>Tests a peer that answers a Raft handshake only after Raft has stopped waiting for it.</summary>
public sealed class SlowHandshakeTests : IDisposable
{
    private static readonly EntityName Entity = EntityName.Monitor("a");

    private readonly DirectoryInfo _directory = Directory.CreateTempSubdirectory("cairn-handshake-");
    private readonly TcpListener _listener = new(IPAddress.Loopback, port: 0);
    private readonly EntityIdentity _identity;
    private readonly TaskCompletionSource _peerVerified = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile bool _isPeerAccepted = true;

    public SlowHandshakeTests()
    {
        using ClusterCa ca = ClusterCa.Create(_directory.FullName, Guid.NewGuid(), TimeProvider.System);
        ca.Issue(_directory.FullName, Entity, TimeProvider.System);
        _identity = EntityIdentity.Load(_directory.FullName, Entity);
        _listener.Start();
    }

    public void Dispose()
    {
        _listener.Dispose();
        _identity.Dispose();
        _directory.Delete(recursive: true);
    }

    [Fact]
    public async Task The_next_attempt_gets_the_connection()
    {
        RaftTransport transport = CreateTransport(unclaimedLifetime: Timeout.InfiniteTimeSpan);
        using RaftConnection peer = await AnswerLateAsync(transport);

        await using ConnectionContext connection = await transport.ConnectAsync(_listener.LocalEndpoint);
        await connection.Transport.Output.WriteAsync(new byte[] { 7 });

        byte[] received = new byte[1];
        await peer.Tls.ReadExactlyAsync(received).AsTask().WaitAsync(Hang.Limit);
        Assert.Equal([7], received);
    }

    [Fact]
    public async Task The_connection_is_not_used_if_the_peer_has_been_revoked_since_the_handshake()
    {
        RaftTransport transport = CreateTransport(unclaimedLifetime: Timeout.InfiniteTimeSpan);
        using RaftConnection peer = await AnswerLateAsync(transport);
        await _peerVerified.Task.WaitAsync(Hang.Limit);

        _isPeerAccepted = false;

        await Assert.ThrowsAsync<AuthenticationException>(() =>
            transport.ConnectAsync(_listener.LocalEndpoint).AsTask()
        );
    }

    [Fact]
    public async Task A_connection_that_no_attempt_claims_is_closed()
    {
        RaftTransport transport = CreateTransport(unclaimedLifetime: TimeSpan.Zero);
        using RaftConnection peer = await AnswerLateAsync(transport);

        int received = await peer.Tls.ReadAsync(new byte[1]).AsTask().WaitAsync(Hang.Limit);

        Assert.Equal(0, received);
    }

    private RaftTransport CreateTransport(TimeSpan unclaimedLifetime)
    {
        StoppedClock time = new(); // No handshake times out.
        RaftTls tls = new(_identity, IsPeer);
        return new RaftTransport(tls, new HandshakeLog("Raft", time, NullLogger.Instance), unclaimedLifetime, time);
    }

    private bool IsPeer(Credential peer)
    {
        bool isAccepted = _isPeerAccepted;
        _peerVerified.TrySetResult();
        return isAccepted;
    }

    /// <summary>Cancels an attempt once its handshake has begun, and then finishes the peer's side of it.</summary>
    private async Task<RaftConnection> AnswerLateAsync(RaftTransport transport)
    {
        using CancellationTokenSource impatience = new();
        Task attempt = transport.ConnectAsync(_listener.LocalEndpoint, impatience.Token).AsTask();
        Socket socket = await _listener.AcceptSocketAsync();
        await socket.ReceiveAsync(new byte[1], SocketFlags.Peek);
        await impatience.CancelAsync();
        await Assert.ThrowsAnyAsync<OperationCanceledException>(() => attempt);

        RaftConnection peer = new(socket);
        RaftTls peerTls = new(_identity, static _ => true);
        await peer.Tls.AuthenticateAsServerAsync(peerTls.Options.ServerOptions);
        return peer;
    }
}
