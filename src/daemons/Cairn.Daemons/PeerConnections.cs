using Cairn.Messaging.Security;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>
/// The gRPC connections of a daemon, once TLS has said whose they are. Strangers have few places, and not for long. When all of those
/// are taken the oldest connection goes, so that nobody can keep them by doing nothing.
/// </summary>
internal sealed class PeerConnections
{
    private const int StrangersMax = 32;

    /// <summary>Longer than it takes to get a certificate while the monitors elect a leader.</summary>
    private static readonly TimeSpan StrangerTime = TimeSpan.FromSeconds(20);

    private readonly Lock _gate = new();
    private readonly LinkedList<ConnectionContext> _strangers = new();

    public async Task ServeAsync(ConnectionContext connection, ConnectionDelegate serve)
    {
        if (connection.Features.Get<ITlsConnectionFeature>()?.ClientCertificate is { } certificate
            && Credential.TryRead(certificate, out Credential credential))
        {
            connection.Features.Set(new PeerFeature(credential));
            await serve(connection);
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
}
