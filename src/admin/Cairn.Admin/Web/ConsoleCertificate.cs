using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Security;

namespace Cairn.Admin.Web;

/// <summary>
/// Creates the certificate with which the console serves HTTPS. It is self-signed and is not a CA, so a browser that
/// trusts it trusts nothing else. The cluster's CA is unsuitable, because it issues certificates for any name.
/// </summary>
internal static class ConsoleCertificate
{
    private const string ServerAuthenticationOid = "1.3.6.1.5.5.7.3.1";

    /// <summary>Apple's systems refuse a server's certificate that is valid for more than 825 days.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromDays(800);

    /// <summary>This is longer than the time for which health warns of the expiry.</summary>
    private static readonly TimeSpan RenewalPeriod = TimeSpan.FromDays(30);

    private static readonly TimeSpan ClockTolerance = TimeSpan.FromDays(1);

    /// <summary>
    /// Writes a new key and certificate to the directory, unless the existing ones are still suitable. If that is
    /// interrupted, the files do not match, and the next call replaces them.
    /// </summary>
    /// <param name="directory">It must contain the key and the certificate of the console's client.</param>
    /// <param name="hosts">The names and addresses. Without any, the present ones or this host's name are used.</param>
    public static WebSetup Ensure(string directory, IReadOnlyList<string> hosts, TimeProvider time)
    {
        string basePath = Path.Combine(directory, WebAdmin.CertificateName);
        string clientPath = Path.Combine(directory, WebAdmin.Client);
        using X509Certificate2? existing = TryLoad(basePath);
        IReadOnlyList<string> wantedHosts = ChooseHosts(hosts, existing);

        // A thief of the client's key has stolen this one too. The subject names the client's key, so that
        // replacing that key also replaces this one.
        string subject = $"CN=Cairn console {ReadKeyId(clientPath):x16}";
        X509Extension names = CreateNames(wantedHosts);
        DateTimeOffset now = time.GetUtcNow();
        if (existing is not null && IsSuitable(existing, subject, names, now))
        {
            return Describe(existing, directory, isNew: false);
        }

        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        using X509Certificate2 certificate = Create(key, subject, names, now);
        PemFile.WriteKeyPair(basePath, key, certificate, accessLike: $"{clientPath}.key");
        return Describe(certificate, directory, isNew: true);
    }

    /// <summary>Returns the extension that lists the hosts.</summary>
    /// <exception cref="AdminException">One of them is neither a name nor an address.</exception>
    public static X509Extension CreateNames(IReadOnlyList<string> hosts)
    {
        SubjectAlternativeNameBuilder names = new();
        foreach (string host in hosts)
        {
            if (IPAddress.TryParse(host, out IPAddress? address))
            {
                names.AddIpAddress(address);
            }
            else if (Uri.CheckHostName(host) == UriHostNameType.Dns)
            {
                names.AddDnsName(host);
            }
            else
            {
                throw new AdminException(
                    ErrorCode.InvalidArgument,
                    $"invalid host '{PrintableText.Sanitize(host)}': expected a host name or an IP address"
                );
            }
        }

        return new X509SubjectAlternativeNameExtension(names.Build().RawData);
    }

    private static X509Certificate2 Create(ECDsa key, string subject, X509Extension names, DateTimeOffset now)
    {
        CertificateRequest request = new(subject, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(X509BasicConstraintsExtension.CreateForEndEntity(critical: true));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true)
        );
        request.CertificateExtensions.Add(
            new X509EnhancedKeyUsageExtension([new Oid(ServerAuthenticationOid)], critical: false)
        );
        request.CertificateExtensions.Add(names);
        return request.CreateSelfSigned(now - ClockTolerance, now + Lifetime);
    }

    /// <summary>Returns the existing certificate, or null if it is missing, damaged or without its key.</summary>
    private static X509Certificate2? TryLoad(string basePath)
    {
        try
        {
            return X509Certificate2.CreateFromPemFile($"{basePath}.crt", $"{basePath}.key");
        }
        catch (Exception e) when (e is FileNotFoundException or CryptographicException or ArgumentException)
        {
            return null;
        }
    }

    private static ulong ReadKeyId(string basePath)
    {
        using X509Certificate2 certificate = X509CertificateLoader.LoadCertificateFromFile($"{basePath}.crt");
        return Credential.GetKeyId(certificate.PublicKey);
    }

    private static IReadOnlyList<string> ChooseHosts(IReadOnlyList<string> given, X509Certificate2? existing)
    {
        if (given.Count > 0)
        {
            return given;
        }

        string[] present = existing is null ? [] : ListHosts(existing.Extensions);
        return present.Length > 0 ? present : [Dns.GetHostName()];
    }

    private static bool IsSuitable(X509Certificate2 existing, string subject, X509Extension names, DateTimeOffset now)
    {
        bool isCurrent = existing.NotBefore <= now && now + RenewalPeriod < existing.NotAfter;
        bool hasSameHosts = ListHosts(existing.Extensions).SequenceEqual(ListHosts([names]));

        // The console owns the directory, and must not have this command recommend a CA of its own to the browsers.
        X509BasicConstraintsExtension? constraints = existing
            .Extensions.OfType<X509BasicConstraintsExtension>()
            .FirstOrDefault();
        bool isEndEntity = constraints is { CertificateAuthority: false };
        return existing.Subject == subject && isCurrent && hasSameHosts && isEndEntity;
    }

    /// <summary>Returns the names and addresses that a certificate's extensions list, in sorted order.</summary>
    private static string[] ListHosts(IEnumerable<X509Extension> extensions)
    {
        SortedSet<string> hosts = new(StringComparer.Ordinal);
        foreach (X509SubjectAlternativeNameExtension names in extensions.OfType<X509SubjectAlternativeNameExtension>())
        {
            hosts.UnionWith(names.EnumerateDnsNames());
            hosts.UnionWith(names.EnumerateIPAddresses().Select(static address => address.ToString()));
        }

        return [.. hosts];
    }

    private static WebSetup Describe(X509Certificate2 certificate, string directory, bool isNew)
    {
        byte[] hash = certificate.GetCertHash(HashAlgorithmName.SHA256);
        string fingerprint = BitConverter.ToString(hash).Replace('-', ':');
        string path = Path.Combine(directory, $"{WebAdmin.CertificateName}.crt");
        return new WebSetup(WebAdmin.Client, directory, path, ListHosts(certificate.Extensions), fingerprint, isNew);
    }
}
