using System.Security.Cryptography.X509Certificates;

namespace Cairn.S3.Hosting;

/// <summary>The trust with which the gateway connects to webhooks and identity providers.</summary>
internal static class OutgoingTls
{
    private static readonly string[] SystemCas =
    [
        "/etc/ssl/certs/ca-certificates.crt",
        "/etc/pki/tls/certs/ca-bundle.crt",
    ];

    /// <param name="trustedCas">In PEM format, or empty for those of the host.</param>
    public static X509ChainPolicy CreateTrustPolicy(string trustedCas)
    {
        X509ChainPolicy trust = new()
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
            DisableCertificateDownloads = true,
        };

        // The executable does not load the system's CAs by itself.
        string pem =
            trustedCas.Length > 0 ? trustedCas : string.Concat(SystemCas.Where(File.Exists).Select(File.ReadAllText));
        trust.CustomTrustStore.ImportFromPem(pem);
        return trust;
    }
}
