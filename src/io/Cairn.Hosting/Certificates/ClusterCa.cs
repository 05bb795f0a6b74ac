using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Security;

namespace Cairn.Hosting.Certificates;

/// <summary>
/// The cluster's certificate authority, with its key: needed only where identities are issued. Keys are ECDSA P-256, files PEM.
/// </summary>
public sealed class ClusterCa : IDisposable
{
    /// <summary>This file holds the key of each CA that was created here.</summary>
    private const string KeyFile = "ca.key";
    private const string AlternativeNamesOid = "2.5.29.17";
    private static readonly TimeSpan ClockSkew = TimeSpan.FromDays(1);
    private static readonly TimeSpan CaLifetime = TimeSpan.FromDays(20 * 365);
    private static readonly TimeSpan EntityLifetime = TimeSpan.FromDays(10 * 365);

    private ClusterCa(X509Certificate2 certificate) => Certificate = certificate;

    /// <summary>Its own certificate, with the private key.</summary>
    public X509Certificate2 Certificate { get; }

    /// <summary>Makes a new authority in <paramref name="tlsDirectory"/>: ca.crt and ca.key.</summary>
    /// <exception cref="IOException">There is one already.</exception>
    public static ClusterCa Create(string tlsDirectory, Guid fsid, TimeProvider time)
    {
        Directory.CreateDirectory(tlsDirectory);
        ClusterCa ca = Make(tlsDirectory, FileMode.CreateNew, $"cairn cluster {fsid}", time);
        string pem = new Authorities(0, [ca.Certificate]).ToPem();
        PemFiles.Write(Path.Combine(tlsDirectory, Authorities.FileName), FileMode.CreateNew, pem, isSecret: false);
        return ca;
    }

    /// <summary>Makes an authority that is to take over from the current one. Nobody trusts it yet.</summary>
    /// <remarks>Its key is added to ca.key, so that the file keeps its owner and its mode.</remarks>
    /// <param name="number">Distinguishes its name from those of the cluster's earlier CAs.</param>
    public static ClusterCa CreateNext(string tlsDirectory, Guid fsid, uint number, TimeProvider time) =>
        Make(tlsDirectory, FileMode.Append, $"cairn cluster {fsid} {number}", time);

    /// <summary>Opens the CA that issues certificates, as ca.crt has it.</summary>
    /// <exception cref="IdentityException">The folder has no ca.crt and ca.key that belong together.</exception>
    public static ClusterCa Open(string tlsDirectory) => Open(tlsDirectory, Authorities.Read(tlsDirectory).Current);

    /// <summary>Opens the CA of this certificate.</summary>
    /// <exception cref="IdentityException">The folder's ca.key can't be read, or does not have its key.</exception>
    public static ClusterCa Open(string tlsDirectory, X509Certificate2 authority)
    {
        try
        {
            ReadOnlySpan<char> rest = File.ReadAllText(Path.Combine(tlsDirectory, KeyFile));
            byte[] wanted = authority.PublicKey.ExportSubjectPublicKeyInfo();
            for (; PemEncoding.TryFind(rest, out PemFields found); rest = rest[found.Location.End..])
            {
                using ECDsa key = ECDsa.Create();
                key.ImportFromPem(rest[found.Location]);
                if (key.ExportSubjectPublicKeyInfo().AsSpan().SequenceEqual(wanted))
                {
                    using X509Certificate2 bare = X509CertificateLoader.LoadCertificate(authority.RawData);
                    return new ClusterCa(bare.CopyWithPrivateKey(key));
                }
            }

            throw new CryptographicException($"{KeyFile} does not have the key of '{authority.Subject}'");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new IdentityException(ErrorCode.CertificateInvalid, $"can't open the cluster's CA in {tlsDirectory}: {e.Message}", e);
        }
    }

    /// <summary>Makes a key of the kind that all entities have.</summary>
    public static ECDsa NewKey() => ECDsa.Create(ECCurve.NamedCurves.nistP256);

    /// <summary>
    /// Replaces ca.crt with one that lasts longer. Name and key stay the same, so the old and the new file accept the same certificates.
    /// </summary>
    public void Renew(string tlsDirectory, TimeProvider time)
    {
        using ECDsa key = Certificate.GetECDsaPrivateKey()!;
        using X509Certificate2 renewed = SelfSigned(Certificate.SubjectName, key, time);
        Authorities known = Authorities.Read(tlsDirectory);
        known = known with { All = [.. known.All.Select(c => PemFiles.HaveSameKey(c, renewed) ? renewed : c)] };
        PemFiles.Replace(Path.Combine(tlsDirectory, Authorities.FileName), known.ToPem(), isSecret: false);
    }

    /// <summary>Issues a certificate of generation 0, which counts unless the entity's keys were ever taken back.</summary>
    /// <inheritdoc cref="Issue(string, Credential, TimeProvider, IEnumerable{string})"/>
    public void Issue(string tlsDirectory, EntityName entity, TimeProvider time, params IEnumerable<string> hosts) =>
        Issue(tlsDirectory, new Credential(entity), time, hosts);

    /// <summary>Issues NAME.crt and NAME.key into <paramref name="tlsDirectory"/>, replacing those of an earlier issue.</summary>
    /// <param name="hosts">
    /// Host names and addresses for programs that verify hosts and not entities, such as those that use volumes.
    /// </param>
    public void Issue(string tlsDirectory, Credential holder, TimeProvider time, params IEnumerable<string> hosts)
    {
        using ECDsa key = NewKey();
        using X509Certificate2 certificate = Sign(holder, new PublicKey(key), hosts, time);
        PemFiles.WriteIdentity(tlsDirectory, holder.Name, key, certificate);
    }

    /// <summary>
    /// An identity that lives in memory only, and that no map has voided. Whoever has the CA's key acts by it, so that a thief who has
    /// taken back the administrator's keys locks nobody out.
    /// </summary>
    public EntityIdentity Impersonate(EntityName entity, Authorities trusted, TimeProvider time)
    {
        using ECDsa key = NewKey();
        using X509Certificate2 certificate = Sign(new Credential(entity, uint.MaxValue), new PublicKey(key), [], time);
        return EntityIdentity.ForOneCommand(entity, certificate.CopyWithPrivateKey(key), trusted, time);
    }

    /// <summary>Makes a certificate for a key that somebody else has.</summary>
    public X509Certificate2 Sign(Credential holder, PublicKey key, IEnumerable<string> hosts, TimeProvider time)
    {
        // gRPC in other languages checks a DNS name and lets one override it: the entity is that name.
        SubjectAlternativeNameBuilder names = new();
        names.AddDnsName(holder.Name.ToString());
        foreach (string host in hosts)
        {
            if (IPAddress.TryParse(host, out IPAddress? address))
            {
                names.AddIpAddress(address);
            }
            else
            {
                names.AddDnsName(host);
            }
        }

        return Sign(holder.ToSubject(), key, names.Build(), time);
    }

    /// <summary>Issues a certificate with the same content as this one, valid from now on.</summary>
    public X509Certificate2 SignAgain(X509Certificate2 old, TimeProvider time) =>
        Sign(old.SubjectName, old.PublicKey, old.Extensions[AlternativeNamesOid], time);

    public void Dispose() => Certificate.Dispose();

    private X509Certificate2 Sign(X500DistinguishedName subject, PublicKey key, X509Extension? names, TimeProvider time)
    {
        CertificateRequest request = new(subject, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(false, false, 0, true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, true));
        request.CertificateExtensions.Add(
            new X509EnhancedKeyUsageExtension([new Oid("1.3.6.1.5.5.7.3.1"), new Oid("1.3.6.1.5.5.7.3.2")], false));
        request.CertificateExtensions.Add(X509AuthorityKeyIdentifierExtension.CreateFromCertificate(Certificate, true, false));
        if (names is not null)
        {
            request.CertificateExtensions.Add(names);
        }

        DateTimeOffset now = time.GetUtcNow();
        if (now >= Certificate.NotAfter)
        {
            throw new IdentityException(
                ErrorCode.CertificateExpired, "the CA's certificate has ended: 'cairn auth renew-ca' makes it last longer");
        }

        DateTimeOffset end = now + EntityLifetime;
        using ECDsa own = Certificate.GetECDsaPrivateKey()!;
        return request.Create(
            Certificate.SubjectName,
            X509SignatureGenerator.CreateForECDsa(own),
            now - ClockSkew,
            end < Certificate.NotAfter ? end : Certificate.NotAfter,
            RandomNumberGenerator.GetBytes(16));
    }

    private static ClusterCa Make(string tlsDirectory, FileMode keyMode, string name, TimeProvider time)
    {
        using ECDsa key = NewKey();
        PemFiles.Write(Path.Combine(tlsDirectory, KeyFile), keyMode, key.ExportPkcs8PrivateKeyPem() + "\n", isSecret: true);
        return new ClusterCa(SelfSigned(new X500DistinguishedName($"CN={name}"), key, time));
    }

    private static X509Certificate2 SelfSigned(X500DistinguishedName name, ECDsa key, TimeProvider time)
    {
        CertificateRequest request = new(name, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, true, 0, true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, true));
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, false));
        DateTimeOffset now = time.GetUtcNow();
        return request.CreateSelfSigned(now - ClockSkew, now + CaLifetime);
    }
}
