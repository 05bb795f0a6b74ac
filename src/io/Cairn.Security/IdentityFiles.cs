using System.Security.Cryptography.X509Certificates;
using Cairn.Common;

namespace Cairn.Security;

/// <summary>
/// Where an identity is kept. Renewing it never changes the key, so only certificates are written. A client writes them in the place of
/// the old ones. A daemon may not write there, and keeps them in one file of its own folder.
/// </summary>
/// <param name="dataDirectory">A daemon's own folder. It is null for a client.</param>
internal sealed class IdentityFiles(string tlsDirectory, EntityName name, string? dataDirectory)
{
    public string CertificatePath { get; } = Path.Combine(tlsDirectory, $"{name}.crt");

    private string? RenewedPath => dataDirectory is null ? null : Path.Combine(dataDirectory, "renewed.crt");

    /// <exception cref="IdentityException">A file is missing or unreadable.</exception>
    public (X509Certificate2 Certificate, Authorities Authorities) Read()
    {
        string keyPath = Path.Combine(tlsDirectory, $"{name}.key");
        X509Certificate2 issued = PemFiles.Read(CertificatePath, path => X509Certificate2.CreateFromPemFile(path, keyPath));
        Authorities authorities = Authorities.Read(tlsDirectory);
        if (!File.Exists(RenewedPath))
        {
            return (issued, authorities);
        }

        // The file has the daemon's certificate first, and then those of the CAs.
        Authorities kept = PemFiles.Read(RenewedPath, static path => Authorities.Parse(File.ReadAllText(path)));
        if (kept.All.Count < 2 || !PemFiles.HaveSameKey(kept.All[0], issued))
        {
            return (issued, authorities); // The daemon has been given another key since.
        }

        issued.Dispose();
        return (
            PemFiles.Read(RenewedPath, path => X509Certificate2.CreateFromPemFile(path, keyPath)),
            authorities.Merge(kept with { All = [.. kept.All.Skip(1)] }));
    }

    /// <exception cref="IOException">The files can't be written.</exception>
    /// <exception cref="UnauthorizedAccessException">They are somebody else's.</exception>
    /// <exception cref="IdentityException">Those that are there can't be read any more.</exception>
    public void Write(X509Certificate2 certificate, Authorities authorities)
    {
        string pem = certificate.ExportCertificatePem() + "\n";
        if (RenewedPath is not null)
        {
            PemFiles.Replace(RenewedPath, pem + authorities.ToPem(), isSecret: false);
            return;
        }

        PemFiles.WriteAuthorities(tlsDirectory, authorities);
        // Another process may have renewed it further, or the client may have been given another key.
        using X509Certificate2 there = PemFiles.Read(CertificatePath, X509CertificateLoader.LoadCertificateFromFile);
        if (PemFiles.HaveSameKey(there, certificate) && !there.Equals(certificate) && there.NotBefore <= certificate.NotBefore)
        {
            PemFiles.Replace(CertificatePath, pem, isSecret: false);
        }
    }
}
