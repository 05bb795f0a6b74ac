using System.Net;
using System.Security.Cryptography.X509Certificates;
using Cairn.Hosting.Listening;
using Cairn.Linux;
using Cairn.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>
/// Manages a daemon's gRPC connections once TLS has identified the peer. Peers without a certificate get only a few
/// slots, for a short time. When these are all in use, the host with the most connections loses its oldest, so that no
/// host can hold them all.
/// </summary>
/// <param name="limiter">The client limits, or null to allow as many connections as Kestrel does.</param>
internal sealed class GrpcConnectionManager(GrpcClientLimiter? limiter, TimeProvider time)
{
    /// <summary>
    /// With this many handshakes in progress, each new connection closes one that has taken too long.
    /// </summary>
    private static readonly int MaxHandshakes = Math.Min(1024, OpenFileLimit.Max / 16);

    public const int MaxAnonymousConnections = 32;

    /// <summary>
    /// How long an anonymous connection may stay open. This is longer than it takes to get a certificate while the
    /// monitors elect a leader.
    /// </summary>
    private static readonly TimeSpan AnonymousLifetime = TimeSpan.FromSeconds(20);

    private readonly AnonymousConnectionPool _anonymous = new(MaxAnonymousConnections);
    private readonly HandshakeTracker _handshakeTracker = new(time);

    /// <summary>Serves a connection from its first byte, before the TLS handshake.</summary>
    public async Task TrackHandshakeAsync(ConnectionContext connection, ConnectionDelegate serve)
    {
        if (_handshakeTracker.Count >= MaxHandshakes)
        {
            _handshakeTracker.TryCloseOldest();
        }

        // The registration is stored in the connection, so that ServeAsync can end it after the TLS handshake.
        using IDisposable handshake = _handshakeTracker.Begin(connection.Abort);
        connection.Items[_handshakeTracker] = handshake;
        await serve(connection);
    }

    /// <summary>
    /// Serves a connection after the TLS handshake, with the limits for its kind of peer: anonymous, client or daemon.
    /// </summary>
    public async Task ServeAsync(ConnectionContext connection, ConnectionDelegate serve)
    {
        EndHandshakeTracking(connection);

        X509Certificate2? certificate = connection.Features.Get<ITlsConnectionFeature>()?.ClientCertificate;
        if (certificate is null || !Credential.TryRead(certificate, out Credential credential))
        {
            await ServeAnonymousAsync(connection, serve);
            return;
        }

        connection.Features.Set(new PeerFeature(credential));
        ReceivePacer? pacer = limiter?.GetPacer(credential);
        if (pacer is not null)
        {
            connection.Transport = pacer.Apply(connection.Transport);

            // Another connection cannot help a key that is at its limit, and each handshake costs milliseconds.
            if (pacer.IsExhausted)
            {
                await _handshakeTracker.DelayRefusalAsync(connection.ConnectionClosed);
            }
        }

        if (limiter is not null && limiter.IsLimited(credential))
        {
            await ServePacedAsync(limiter.ConnectionPacer, credential, connection, paced =>
                ServeClientAsync(limiter.Connections, credential, paced, serve)
            );
        }
        else if (limiter is not null && credential.Name.IsOsd)
        {
            await ServePacedAsync(limiter.ConnectionPacer, credential, connection, serve);
        }
        else
        {
            await serve(connection);
        }
    }

    private static async Task ServePacedAsync(
        ConnectionPacer pacer,
        Credential key,
        ConnectionContext connection,
        ConnectionDelegate serve
    )
    {
        string host = (connection.RemoteEndPoint as IPEndPoint)?.Address.ToString() ?? "";
        bool wasDelayed = await pacer.WaitForTurnAsync(key, host, CancellationToken.None);
        if (wasDelayed)
        {
            pacer.ReportDelay(key);
        }

        try
        {
            await serve(connection);
        }
        finally
        {
            pacer.Refund(key, host);
        }
    }

    private void EndHandshakeTracking(ConnectionContext connection)
    {
        // TrackHandshakeAsync stored this registration. Disposing it stops counting the handshake as in progress.
        var handshake = (IDisposable)connection.Items[_handshakeTracker]!;
        handshake.Dispose();
    }

    private async Task ServeAnonymousAsync(ConnectionContext connection, ConnectionDelegate serve)
    {
        using IDisposable slot = _anonymous.Add(connection.RemoteEndPoint, connection.Abort);
        using CancellationTokenSource timeout = new(AnonymousLifetime, time);
        await using CancellationTokenRegistration abortRegistration = timeout.Token.Register(connection.Abort);
        await serve(connection);
    }

    private async Task ServeClientAsync(
        ClientSlotPool<ConnectionContext> slots,
        Credential client,
        ConnectionContext connection,
        ConnectionDelegate serve
    )
    {
        try
        {
            bool hasSlot = slots.TryAcquire(client, connection, static victim => victim.Abort());
            if (!hasSlot)
            {
                await _handshakeTracker.DelayRefusalAsync(connection.ConnectionClosed);
                return;
            }

            await serve(connection);
        }
        finally
        {
            slots.Release(client, connection);
        }
    }
}
