using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Admin.Connection;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps.Commands;
using Cairn.Security;

namespace Cairn.Admin.Auth;

/// <summary>
/// Has the monitors revoke every key that is not in this client's TLS directory. The thief of the CA key or of a monitor's
/// key can have forged any detail of the monitors' records, so only the local files decide what is kept.
/// </summary>
internal static class OtherKeysRevocation
{
    public static async Task<CommandOutcome> RunAsync(
        MonitorConnection monitors,
        bool confirm,
        CancellationToken cancellationToken
    )
    {
        monitors.ThrowIfActingForUser("use the CA key");
        string directory = monitors.Config.TlsDirectory;
        TrustedCas trustedCas = monitors.Identity.TrustedCas;
        using ClusterCa ca = ClusterCa.Open(directory, trustedCas.Current);
        AuthRevokeOthers command = new() { Kept = { ReadKeys(directory, trustedCas) }, Confirm = confirm };

        // A temporary certificate proves that this host has the CA key.
        EntityIdentity admin = ca.CreateEphemeralIdentity(EntityName.Client("admin"), trustedCas, monitors.Time);
        await using MonitorConnection adminConnection = monitors.WithIdentity(admin);
        return await adminConnection.ApplyAsync(new Command { AuthRevokeOthers = command }, cancellationToken);
    }

    /// <summary>Returns a record for each key of the certificates in the directory that the cluster's CA has issued.</summary>
    private static IEnumerable<CertificateRecord> ReadKeys(string directory, TrustedCas trustedCas)
    {
        List<CertificateRecord> keys = [];
        foreach (string path in Directory.GetFiles(directory, "*.crt"))
        {
            using X509Certificate2 certificate = ReadCertificate(path);
            bool isTrusted = trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out _);
            if (isTrusted && Credential.TryRead(certificate, out Credential credential))
            {
                // The monitors refuse the command during a rotation, so the current CA is the only possible issuer.
                CertificateRecord key = new()
                {
                    Entity = credential.Name.ToString(),
                    KeyId = credential.KeyId,
                    Generation = credential.Generation,
                    IssuerKeyId = Credential.GetKeyId(trustedCas.Current.PublicKey),
                    IssuedUnixMs = new DateTimeOffset(certificate.NotBefore).ToUnixTimeMilliseconds(),
                    ExpiresUnixMs = new DateTimeOffset(certificate.NotAfter).ToUnixTimeMilliseconds(),
                };
                keys.Add(key);
            }
        }

        // The directory may have several copies or renewals of one certificate.
        return keys.OrderByDescending(static key => key.IssuedUnixMs).DistinctBy(static key => (key.Entity, key.KeyId));
    }

    private static X509Certificate2 ReadCertificate(string path)
    {
        try
        {
            return X509CertificateLoader.LoadCertificateFromFile(path);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException)
        {
            throw new AdminException(ErrorCode.IoError, $"nothing was revoked: cannot read {path}: {e.Message}", e);
        }
    }
}
