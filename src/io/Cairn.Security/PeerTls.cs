using System.Net.Security;
using System.Security.Authentication;
using System.Security.Cryptography.X509Certificates;

namespace Cairn.Security;

/// <summary>
/// Creates the TLS options for all connections within a cluster. Certificates are issued to entities and not to hosts,
/// and the trusted CAs change, so a callback alone decides whether a peer is accepted.
/// </summary>
public static class PeerTls
{
    /// <summary>Creates the options of a server that asks each client for its certificate.</summary>
    public static SslServerAuthenticationOptions CreateServerOptions(
        EntityIdentity identity,
        RemoteCertificateValidationCallback validatePeer
    ) =>
        new()
        {
            EnabledSslProtocols = SslProtocols.Tls13,
            ServerCertificateContext = identity.TlsContext,
            ClientCertificateRequired = true,
            CertificateChainPolicy = CreateOfflinePolicy(),
            RemoteCertificateValidationCallback = validatePeer,
        };

    /// <summary>Creates the options of a client. The caller adds the client's own certificate, if it has one.</summary>
    public static SslClientAuthenticationOptions CreateClientOptions(
        RemoteCertificateValidationCallback validatePeer
    ) =>
        new()
        {
            EnabledSslProtocols = SslProtocols.Tls13,
            CertificateChainPolicy = CreateOfflinePolicy(),
            RemoteCertificateValidationCallback = validatePeer,
        };

    /// <summary>
    /// The framework builds a chain before it runs the callback. By default, it would search all of the system's CAs, and
    /// block a thread to download an issuer from any URL that an unauthenticated peer has put into its certificate.
    /// </summary>
    private static X509ChainPolicy CreateOfflinePolicy() =>
        new()
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            DisableCertificateDownloads = true,
            RevocationMode = X509RevocationMode.NoCheck,
        };
}
