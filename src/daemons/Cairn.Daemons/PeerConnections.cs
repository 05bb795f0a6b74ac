using Cairn.Messaging;
using Cairn.Messaging.Hosting;
using Cairn.Messaging.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>
/// The gRPC connections of a daemon, once TLS has said whose they are. Strangers have few places, and not for long. When all of those
/// are taken the oldest connection goes, so that nobody can keep them by doing nothing.
/// </summary>
/// <param name="shares">Null: clients have as many connections as Kestrel allows.</param>
internal sealed class PeerConnections(ClientShares? shares)
{
    /// <summary>From so many handshakes on, each new connection ends one that has had its time.</summary>
    private static readonly int HandshakesMax = Math.Min(1024, OpenFiles.Max / 16);

    private const int StrangersMax = 32;

    /// <summary>Longer than it takes to get a certificate while the monitors elect a leader.</summary>
    private static readonly TimeSpan StrangerTime = TimeSpan.FromSeconds(20);

    private readonly Lock _gate = new();
    private readonly LinkedList<ConnectionContext> _strangers = new();
    private readonly Handshakes _handshakes = new();

    /// <summary>Whom the calls of all peers without a certificate are counted against. No entity can have this name.</summary>
    public static Credential Stranger { get; } = new(EntityName.Client("(no certificate)"));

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
            await (shares is not null && credential.Name.Type == EntityType.Client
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
                _strangers.First!.Value.Abort();
                _strangers.RemoveFirst();
            }
        }

        try
        {
            using CancellationTokenSource over = new(StrangerTime);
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
