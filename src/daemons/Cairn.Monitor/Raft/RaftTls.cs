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

    // The references are weak because Raft does not report when it closes a stream.
    private readonly List<(WeakReference<SslStream> Stream, Credential Peer, bool IsIncoming)> _open = [];

    /// <param name="isPeer">Whether a certificate is accepted.</param>
    public RaftTls(EntityIdentity identity, Func<Credential, bool> isPeer)
    {
        bool Validate(object sender, X509Certificate? certificate, bool isIncoming)
        {
            if (
                certificate is not X509Certificate2 presented
                || !identity.TryVerify(presented, out Credential peer, out _)
            )
            {
                return false;
            }

            // Check and register under one lock, or a revocation in between would miss this connection.
            lock (_gate)
            {
                if (!isPeer(peer))
                {
                    return false;
                }

                _open.RemoveAll(static o => !o.Stream.TryGetTarget(out _));
                _open.Add((new WeakReference<SslStream>((SslStream)sender), peer, isIncoming));
                return true;
            }
        }

        Options = new SslOptions
        {
            ServerOptions = new SslServerAuthenticationOptions
            {
                ServerCertificateContext = identity.TlsContext,
                ClientCertificateRequired = true,
                EnabledSslProtocols = SslProtocols.Tls13,
                CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
                RemoteCertificateValidationCallback = (sender, certificate, _, _) =>
                    Validate(sender, certificate, isIncoming: true),
            },
            ClientOptions = new SslClientAuthenticationOptions
            {
                // Certificates are issued to entities, not to hosts, so the callback does the validation.
                TargetHost = "cairn-mon",
                ClientCertificateContext = identity.TlsContext,
                EnabledSslProtocols = SslProtocols.Tls13,
                CertificateRevocationCheckMode = X509RevocationMode.NoCheck,
                RemoteCertificateValidationCallback = (sender, certificate, _, _) =>
                    Validate(sender, certificate, isIncoming: false),
            },
        };
        identity.Changed += () =>
            Options.ServerOptions.ServerCertificateContext = Options.ClientOptions.ClientCertificateContext =
                identity.TlsContext;
    }

    public SslOptions Options { get; }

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
        List<EntityName> outgoing = [];
        lock (_gate)
        {
            foreach ((WeakReference<SslStream> open, Credential peer, bool isIncoming) in _open)
            {
                if (peer.GetRevocationReason(map) is not null && open.TryGetTarget(out SslStream? stream))
                {
                    if (isIncoming)
                    {
                        stream.Dispose();
                    }
                    else
                    {
                        outgoing.Add(peer.Name);
                    }
                }
            }

            _open.RemoveAll(o => o.Peer.GetRevocationReason(map) is not null);
        }

        return outgoing;
    }
}
