using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Security;
using DotNext.Net.Security;

namespace Cairn.Monitor.Raft;

/// <summary>
/// TLS between the monitors' Raft ports. Raft trusts everything that comes over an accepted connection, so a monitor
/// whose certificate is revoked must lose its open connections.
/// </summary>
internal sealed class RaftTls
{
    private readonly Lock _gate = new();
    private readonly List<OpenConnection> _open = [];
    private readonly EntityIdentity _identity;
    private readonly Func<Credential, bool> _isPeer;

    /// <summary>Prepares mutual TLS for the incoming and outgoing connections between monitors.</summary>
    /// <param name="isPeer">Whether a certificate is accepted.</param>
    public RaftTls(EntityIdentity identity, Func<Credential, bool> isPeer)
    {
        _identity = identity;
        _isPeer = isPeer;
        SslServerAuthenticationOptions server = PeerTls.CreateServerOptions(identity, (stream, certificate, _, _) =>
            TryAcceptPeer(stream, certificate, isIncoming: true)
        );
        SslClientAuthenticationOptions client = PeerTls.CreateClientOptions(
            (stream, certificate, _, _) => TryAcceptPeer(stream, certificate, isIncoming: false)
        );
        client.TargetHost = "cairn-mon";
        client.ClientCertificateContext = identity.TlsContext;

        Options = new SslOptions { ServerOptions = server, ClientOptions = client };
        identity.Changed += UseCurrentCertificate;
    }

    public SslOptions Options { get; }

    /// <summary>Whether the peer of a finished handshake would still be accepted.</summary>
    public bool IsStillAccepted(SslStream stream)
    {
        lock (_gate)
        {
            return _open.Exists(connection => connection.Uses(stream) && _isPeer(connection.Peer));
        }
    }

    /// <summary>Closes the incoming connections from monitors whose certificates the map has revoked.</summary>
    /// <returns>
    /// The revoked monitors to which Raft has outgoing connections. The caller must have Raft close those.
    /// </returns>
    /// <remarks>
    /// Raft must close its own connections. If it finds one already closed when the member is removed, it ignores all
    /// later membership changes.
    /// </remarks>
    public List<EntityName> CloseRevokedConnections(OsdMap map)
    {
        List<EntityName> outgoingPeers = [];
        lock (_gate)
        {
            foreach (OpenConnection connection in _open)
            {
                if (!connection.IsRevoked(map) || !connection.Stream.TryGetTarget(out SslStream? stream))
                {
                    continue;
                }

                if (connection.IsIncoming)
                {
                    stream.Dispose();
                }
                else
                {
                    outgoingPeers.Add(connection.Peer.Name);
                }
            }

            _open.RemoveAll(connection => connection.IsRevoked(map));
        }

        return outgoingPeers;
    }

    /// <summary>
    /// Validates the peer's certificate during a handshake, and registers the connection if it is accepted.
    /// </summary>
    private bool TryAcceptPeer(object stream, X509Certificate? certificate, bool isIncoming)
    {
        if (certificate is not X509Certificate2 presented)
        {
            return false;
        }

        if (!_identity.TryVerify(presented, out Credential peer, out _))
        {
            return false;
        }

        // The check and the registration are under one lock, or a revocation in between would miss this connection.
        lock (_gate)
        {
            if (!_isPeer(peer))
            {
                return false;
            }

            // Raft does not report when it closes a connection, so those whose streams have been collected are dropped
            // here.
            _open.RemoveAll(static connection => !connection.Stream.TryGetTarget(out _));

            WeakReference<SslStream> weakStream = new((SslStream)stream);
            _open.Add(new OpenConnection(weakStream, peer, isIncoming));
            return true;
        }
    }

    private void UseCurrentCertificate()
    {
        SslStreamCertificateContext context = _identity.TlsContext;
        Options.ClientOptions.ClientCertificateContext = context;
        Options.ServerOptions.ServerCertificateContext = context;
    }

    /// <summary>
    /// A connection whose peer was accepted. The reference is weak because Raft does not report when it closes a
    /// stream.
    /// </summary>
    private readonly record struct OpenConnection(WeakReference<SslStream> Stream, Credential Peer, bool IsIncoming)
    {
        public bool Uses(SslStream stream) => Stream.TryGetTarget(out SslStream? target) && target == stream;

        public bool IsRevoked(OsdMap map) => Peer.GetRevocationReason(map) is not null;
    }
}
