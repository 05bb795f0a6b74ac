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
        AuthRevokeOthers command = new() { Kept = { ReadKeys(directory, trustedCas) }, Confirm = confirm };

        // A temporary certificate proves that this host has the CA key.
        using ClusterCa ca = ClusterCa.Open(directory, trustedCas.Current);
        EntityIdentity admin = ca.CreateEphemeralIdentity(EntityName.Client("admin"), trustedCas, monitors.Time);
        await using MonitorConnection adminConnection = monitors.WithIdentity(admin);
        return await adminConnection.ApplyAsync(new Command { AuthRevokeOthers = command }, cancellationToken);
    }

    /// <summary>Returns the keys of the certificates in the directory that the cluster's CA has issued.</summary>
    private static IEnumerable<KeptKey> ReadKeys(string directory, TrustedCas trustedCas)
    {
        List<KeptKey> keys = [];
        foreach (string path in Directory.GetFiles(directory, "*.crt"))
        {
            using X509Certificate2 certificate = ReadCertificate(path);
            bool isTrusted = trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out _);
            if (isTrusted && Credential.TryRead(certificate, out Credential credential))
            {
                KeptKey key = new()
                {
                    Entity = credential.Name.ToString(),
                    KeyId = credential.KeyId,
                    Generation = credential.Generation,
                };
                keys.Add(key);
            }
        }

        // The directory may have several copies or renewals of one certificate.
        return keys.OrderByDescending(static key => key.Generation).DistinctBy(static key => (key.Entity, key.KeyId));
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
