using System.Net;
using Cairn.Hosting.Listening;
using Cairn.Linux;
using Cairn.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>
/// Manages a daemon's gRPC connections, once TLS has identified the peer. Peers without a certificate get only a few slots, and only
/// briefly. When those are all taken, the host that has most loses its oldest, so that nobody can hold them all.
/// </summary>
/// <param name="shares">Null: clients have as many connections as Kestrel allows.</param>
internal sealed class PeerConnections(ClientShares? shares, TimeProvider time)
{
    /// <summary>With this many handshakes in progress, each new connection ends one that has taken too long.</summary>
    private static readonly int HandshakesMax = Math.Min(1024, OpenFiles.Max / 16);

    public const int StrangersMax = 32;

    /// <summary>Longer than it takes to get a certificate while the monitors elect a leader.</summary>
    private static readonly TimeSpan StrangerTime = TimeSpan.FromSeconds(20);

    private readonly Lock _gate = new();
    private readonly LinkedList<ConnectionContext> _strangers = new();
    private readonly Handshakes _handshakes = new(time);

    /// <summary>Serves a connection from its first byte on, before TLS.</summary>
    public async Task BeginAsync(ConnectionContext connection, ConnectionDelegate serve)
    {
        if (_handshakes.Count >= HandshakesMax)
        {
            _handshakes.TryEndOldest();
        }

        using IDisposable handshake = _handshakes.Begin(connection.Abort);
        connection.Items[_handshakes] = handshake;
        await serve(connection);
    }

    /// <summary>Serves a connection after TLS.</summary>
    public async Task ServeAsync(ConnectionContext connection, ConnectionDelegate serve)
    {
        ((IDisposable)connection.Items[_handshakes]!).Dispose();
        if (connection.Features.Get<ITlsConnectionFeature>()?.ClientCertificate is { } certificate
            && Credential.TryRead(certificate, out Credential credential))
        {
            connection.Features.Set(new PeerFeature(credential));
            await (shares is not null && shares.IsCounted(credential)
                ? ServeClientAsync(shares.Connections, credential, connection, serve)
                : serve(connection));
            return;
        }

        LinkedListNode<ConnectionContext> place;
        lock (_gate)
        {
            place = _strangers.AddLast(connection);
            if (_strangers.Count > StrangersMax)
            {
                ConnectionContext loser = _strangers.GroupBy(static c => (c.RemoteEndPoint as IPEndPoint)?.Address)
                    .MaxBy(static ofHost => ofHost.Count())!.First();
                loser.Abort();
                _strangers.Remove(loser);
            }
        }

        try
        {
            using CancellationTokenSource over = new(StrangerTime, time);
            await using CancellationTokenRegistration hangUp = over.Token.Register(connection.Abort);
            await serve(connection);
        }
        finally
        {
            lock (_gate)
            {
                place.List?.Remove(place);
            }
        }
    }

    private static async Task ServeClientAsync(
        Places<ConnectionContext> places, Credential client, ConnectionContext connection, ConnectionDelegate serve)
    {
        try
        {
            if (places.Take(client, connection, static loser => loser.Abort()))
            {
                await serve(connection);
            }
        }
        finally
        {
            places.Leave(client, connection);
        }
    }
}
