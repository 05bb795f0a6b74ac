using System.Security.Cryptography.X509Certificates;
using Cairn.Common;

namespace Cairn.Security;

/// <summary>
/// The files that store an identity. Renewal never changes the key, so only certificates are written. A client
/// overwrites the old ones. A daemon has no permission to do that and stores them in one file in its data directory.
/// </summary>
/// <param name="dataDirectory">The daemon's data directory, or null for a client.</param>
internal sealed class IdentityFiles(string tlsDirectory, EntityName name, string? dataDirectory)
{
    public string CertificatePath { get; } = Path.Combine(tlsDirectory, $"{name}.crt");

    private string KeyPath => Path.Combine(tlsDirectory, $"{name}.key");

    private string? RenewedPath =>
        dataDirectory is null ? null : Path.Combine(dataDirectory, EntityIdentity.RenewedFileName);

    /// <summary>
    /// Reads the certificate with its key, and the trusted CAs. A daemon's renewed certificate is preferred.
    /// </summary>
    /// <exception cref="IdentityException">A file is missing or unreadable.</exception>
    public (X509Certificate2 Certificate, TrustedCas TrustedCas) Read()
    {
        X509Certificate2 issued = ReadWithKey(CertificatePath);
        TrustedCas trustedCas = TrustedCas.Read(tlsDirectory);

        // For a client the path is null, so File.Exists is false. A daemon has the file only after saving a change.
        if (!File.Exists(RenewedPath))
        {
            return (issued, trustedCas);
        }

        // The file holds the renewed certificate and the CAs that were trusted when it was saved.
        TrustedCas? savedCas = ReadSavedCasIfKeyMatches(RenewedPath, issued);
        if (savedCas is null)
        {
            return (issued, trustedCas); // The daemon has since been given a different key.
        }

        issued.Dispose();
        X509Certificate2 renewed = ReadWithKey(RenewedPath);
        return (renewed, trustedCas.Merge(savedCas));
    }

    /// <summary>
    /// Reads the version of the trusted CAs with which a client's certificate was renewed, or 0 if it was not. The version
    /// in ca.crt does not show that, because it is saved before the renewal, and also by the other clients of the host.
    /// </summary>
    /// <exception cref="IdentityException">The certificate is missing or unreadable.</exception>
    public uint ReadCaVersionAtRenewal() =>
        PemFile.Read(CertificatePath, static path => TrustedCas.ParseVersion(File.ReadAllText(path)));

    /// <summary>
    /// Reads the CA certificates that follow the renewed certificate in a daemon's file. Returns null if there are
    /// none, or if the renewed certificate has a different key than the issued one.
    /// </summary>
    private static TrustedCas? ReadSavedCasIfKeyMatches(string renewedPath, X509Certificate2 issued)
    {
        // The file is parsed as one list, whose first entry is therefore not a CA.
        TrustedCas saved = PemFile.Read(renewedPath, static path => TrustedCas.Parse(File.ReadAllText(path)));
        if (saved.All.Count < 2 || !PemFile.HaveSameKey(saved.All[0], issued))
        {
            return null;
        }

        return saved with
        {
            All = [.. saved.All.Skip(1)],
        };
    }

    /// <exception cref="IOException">The files cannot be written.</exception>
    /// <exception cref="UnauthorizedAccessException">The files belong to another user.</exception>
    /// <exception cref="IdentityException">The existing files can no longer be read.</exception>
    public void Write(X509Certificate2 certificate, TrustedCas trustedCas, uint caVersionAtRenewal)
    {
        string pem = certificate.ExportCertificatePem() + "\n";
        if (RenewedPath is not null)
        {
            PemFile.Replace(RenewedPath, pem + trustedCas.ToPem(), isSecret: false);
            return;
        }

        PemFile.WriteTrustedCas(tlsDirectory, trustedCas);

        // Another process may have renewed the certificate again, or the client may have been given another key. It may
        // also have been given a newer generation for the same key, which is part of the subject.
        using X509Certificate2 existing = PemFile.Read(CertificatePath, X509CertificateLoader.LoadCertificateFromFile);
        if (IsRenewalOf(certificate, existing))
        {
            PemFile.Replace(CertificatePath, pem + TrustedCas.FormatVersion(caVersionAtRenewal), isSecret: false);
        }
    }

    private static bool IsRenewalOf(X509Certificate2 certificate, X509Certificate2 existing) =>
        PemFile.HaveSameKey(existing, certificate)
        && existing.Subject == certificate.Subject
        && !existing.Equals(certificate)
        && existing.NotBefore <= certificate.NotBefore;

    private X509Certificate2 ReadWithKey(string certificatePath) =>
        PemFile.Read(certificatePath, path => X509Certificate2.CreateFromPemFile(path, KeyPath));
}
