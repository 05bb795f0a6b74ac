using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Security;
using Google.Protobuf;
using CertificateRecord = Cairn.Maps.Commands.CertificateRecord;
using TrustedCaList = Cairn.Maps.Wire.TrustedCaList;

namespace Cairn.Hosting.Certificates;

/// <summary>
/// The cluster's certificate authority, including its private key. It is needed only where certificates are issued.
/// Keys are ECDSA P-256, and files are in PEM format.
/// </summary>
public sealed class ClusterCa : IDisposable
{
    /// <summary>The file that contains the key of each CA created on this host.</summary>
    private const string KeyFile = "ca.key";
    private const string AlternativeNamesOid = "2.5.29.17";
    private static readonly TimeSpan ClockSkew = TimeSpan.FromDays(1);
    private static readonly TimeSpan CaLifetime = TimeSpan.FromDays(20 * 365);
    private static readonly TimeSpan EntityLifetime = TimeSpan.FromDays(10 * 365);

    private ClusterCa(X509Certificate2 certificate) => Certificate = certificate;

    /// <summary>The CA certificate, with its private key.</summary>
    public X509Certificate2 Certificate { get; }

    /// <summary>Creates a CA in <paramref name="tlsDirectory"/> by writing ca.crt and ca.key.</summary>
    /// <exception cref="IOException">A CA already exists in the directory.</exception>
    public static ClusterCa Create(string tlsDirectory, Guid fsid, TimeProvider time)
    {
        Directory.CreateDirectory(tlsDirectory);
        ClusterCa ca = Generate(tlsDirectory, FileMode.CreateNew, $"cairn cluster {fsid}", predecessor: null, time);
        string pem = new TrustedCas(0, [ca.Certificate]).ToPem();
        PemFile.Write(Path.Combine(tlsDirectory, TrustedCas.FileName), FileMode.CreateNew, pem, isSecret: false);
        return ca;
    }

    /// <summary>Creates the CA that will replace the current one. It is not trusted yet.</summary>
    /// <remarks>Its key is appended to ca.key, so that the file keeps its owner and mode.</remarks>
    /// <param name="number">A number that distinguishes its name from those of the cluster's earlier CAs.</param>
    public static ClusterCa CreateSuccessor(string tlsDirectory, Guid fsid, uint number, TimeProvider time) =>
        Generate(
            tlsDirectory,
            FileMode.Append,
            $"cairn cluster {fsid} {number}",
            TrustedCas.Read(tlsDirectory).Current,
            time
        );

    /// <summary>Opens the issuing CA listed in ca.crt.</summary>
    /// <exception cref="IdentityException">The directory does not contain a matching ca.crt and ca.key.</exception>
    public static ClusterCa Open(string tlsDirectory) => Open(tlsDirectory, TrustedCas.Read(tlsDirectory).Current);

    /// <summary>Opens the CA that has the given certificate.</summary>
    /// <exception cref="IdentityException">ca.key cannot be read or does not contain the CA's key.</exception>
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

            throw new CryptographicException($"{KeyFile} does not contain the private key for '{authority.Subject}'");
        }
        catch (Exception e)
            when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            throw new IdentityException(
                ErrorCode.CertificateInvalid,
                $"cannot open the cluster CA in {tlsDirectory}: {e.Message}",
                e
            );
        }
    }

    /// <summary>Generates a key of the type that all entities use.</summary>
    public static ECDsa GenerateKey() => ECDsa.Create(ECCurve.NamedCurves.nistP256);

    /// <summary>
    /// Replaces ca.crt with one that expires later. The name and key are unchanged, so the old and new files accept the
    /// same certificates.
    /// </summary>
    public void Renew(string tlsDirectory, TimeProvider time)
    {
        using ECDsa key = Certificate.GetECDsaPrivateKey()!;
        using X509Certificate2 renewed = CreateSelfSigned(Certificate.SubjectName, key, Certificate, time);
        TrustedCas known = TrustedCas.Read(tlsDirectory);
        known = known with { All = [.. known.All.Select(c => PemFile.HaveSameKey(c, renewed) ? renewed : c)] };
        PemFile.Replace(Path.Combine(tlsDirectory, TrustedCas.FileName), known.ToPem(), isSecret: false);
    }

    /// <summary>
    /// Issues a certificate of generation 0, which is valid unless the entity's keys have ever been revoked.
    /// </summary>
    /// <inheritdoc cref="Issue(string, Credential, TimeProvider, IEnumerable{string})"/>
    public void Issue(string tlsDirectory, EntityName entity, TimeProvider time, params IEnumerable<string> hosts) =>
        Issue(tlsDirectory, new Credential(entity), time, hosts);

    /// <summary>
    /// Writes a new NAME.crt and NAME.key to <paramref name="tlsDirectory"/>, replacing any existing ones.
    /// </summary>
    /// <param name="hosts">
    /// Host names and addresses for applications that verify hosts rather than entities, such as NBD clients.
    /// </param>
    public void Issue(string tlsDirectory, Credential holder, TimeProvider time, params IEnumerable<string> hosts)
    {
        using ECDsa key = GenerateKey();
        using X509Certificate2 certificate = Sign(holder, new PublicKey(key), hosts, time);
        PemFile.WriteIdentity(tlsDirectory, holder.Name, key, certificate);
    }

    /// <summary>
    /// Creates a short-lived identity that no map can have revoked. It lets the holder of the CA key act even if an
    /// attacker has revoked the administrator's keys.
    /// </summary>
    public EntityIdentity CreateEphemeralIdentity(EntityName entity, TrustedCas trusted, TimeProvider time)
    {
        using ECDsa key = GenerateKey();
        using X509Certificate2 certificate = Sign(
            new Credential(entity, uint.MaxValue).ToSubject(),
            new PublicKey(key),
            null,
            Credential.EphemeralValidity - ClockSkew,
            time
        );
        return EntityIdentity.CreateEphemeral(entity, certificate.CopyWithPrivateKey(key), trusted, time);
    }

    /// <summary>Issues a certificate for a public key whose private key is held elsewhere.</summary>
    public X509Certificate2 Sign(Credential holder, PublicKey key, IEnumerable<string> hosts, TimeProvider time)
    {
        // gRPC libraries for other languages verify a DNS name and allow it to be overridden. The entity name serves as
        // that name.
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

        return Sign(holder.ToSubject(), key, names.Build(), EntityLifetime, time);
    }

    /// <summary>Issues a certificate with the same content as this one, and a later end of validity.</summary>
    /// <remarks>
    /// Its validity starts no later than it must. A clock that is years ahead makes renewals due, and they must work
    /// once it is corrected.
    /// </remarks>
    public X509Certificate2 Reissue(X509Certificate2 old, TimeProvider time) =>
        Sign(
            old.SubjectName,
            old.PublicKey,
            old.Extensions[AlternativeNamesOid],
            EntityLifetime,
            time,
            latestStart: old.NotBefore > Certificate.NotBefore ? old.NotBefore : Certificate.NotBefore
        );

    /// <summary>Describes, for the monitors' list, the certificate that this CA would now issue for a key.</summary>
    public CertificateRecord Describe(Credential holder, TimeProvider time) =>
        new()
        {
            Entity = holder.Name.ToString(),
            KeyId = holder.KeyId,
            Generation = holder.Generation,
            IssuerKeyId = Credential.GetKeyId(Certificate.PublicKey),
            IssuedUnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
            ExpiresUnixMs = Math.Min(
                (time.GetUtcNow() + EntityLifetime).ToUnixTimeMilliseconds(),
                new DateTimeOffset(Certificate.NotAfter).ToUnixTimeMilliseconds()
            ),
        };

    /// <summary>Signs a list of CAs, to prove that the holder of this CA's key has chosen them.</summary>
    public ByteString Sign(TrustedCaList list)
    {
        using ECDsa key = Certificate.GetECDsaPrivateKey()!;
        return ByteString.CopyFrom(key.SignData(list.ToByteArray(), HashAlgorithmName.SHA256));
    }

    /// <summary>Verifies the result of <see cref="Sign(TrustedCaList)"/>.</summary>
    public static bool IsSignedBy(X509Certificate2 authority, TrustedCaList list, ByteString signature)
    {
        using ECDsa? key = authority.GetECDsaPublicKey();
        return key is not null && key.VerifyData(list.ToByteArray(), signature.ToByteArray(), HashAlgorithmName.SHA256);
    }

    public void Dispose() => Certificate.Dispose();

    private X509Certificate2 Sign(
        X500DistinguishedName subject,
        PublicKey key,
        X509Extension? names,
        TimeSpan lifetime,
        TimeProvider time,
        DateTimeOffset? latestStart = null
    )
    {
        CertificateRequest request = new(subject, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(false, false, 0, true));
        request.CertificateExtensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, true));
        request.CertificateExtensions.Add(
            new X509EnhancedKeyUsageExtension([new Oid("1.3.6.1.5.5.7.3.1"), new Oid("1.3.6.1.5.5.7.3.2")], false)
        );
        request.CertificateExtensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(Certificate, true, false)
        );
        if (names is not null)
        {
            request.CertificateExtensions.Add(names);
        }

        DateTimeOffset now = time.GetUtcNow();
        if (now >= Certificate.NotAfter)
        {
            throw new IdentityException(
                ErrorCode.CertificateExpired,
                "the CA certificate has expired; run 'cairn auth renew-ca' to renew it"
            );
        }

        DateTimeOffset end = now + lifetime;
        using ECDsa own = Certificate.GetECDsaPrivateKey()!;
        return request.Create(
            Certificate.SubjectName,
            X509SignatureGenerator.CreateForECDsa(own),
            latestStart < now - ClockSkew ? latestStart.Value : now - ClockSkew,
            end < Certificate.NotAfter ? end : Certificate.NotAfter,
            RandomNumberGenerator.GetBytes(16)
        );
    }

    private static ClusterCa Generate(
        string tlsDirectory,
        FileMode keyMode,
        string name,
        X509Certificate2? predecessor,
        TimeProvider time
    )
    {
        using ECDsa key = GenerateKey();

        // A file restored by copy and paste may lack its final newline.
        string separator = keyMode == FileMode.Append ? "\n" : "";
        PemFile.Write(
            Path.Combine(tlsDirectory, KeyFile),
            keyMode,
            $"{separator}{key.ExportPkcs8PrivateKeyPem()}\n",
            isSecret: true
        );
        return new ClusterCa(CreateSelfSigned(new X500DistinguishedName($"CN={name}"), key, predecessor, time));
    }

    private static X509Certificate2 CreateSelfSigned(
        X500DistinguishedName name,
        ECDsa key,
        X509Certificate2? predecessor,
        TimeProvider time
    )
    {
        CertificateRequest request = new(name, key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509BasicConstraintsExtension(true, true, 0, true));
        request.CertificateExtensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, true)
        );
        request.CertificateExtensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, false));
        DateTimeOffset now = time.GetUtcNow();

        // If this host's clock is ahead, a CA that became valid only now would lock out the whole cluster once the
        // clock is corrected.
        DateTimeOffset start =
            predecessor is not null && predecessor.NotBefore < now - ClockSkew
                ? predecessor.NotBefore
                : now - ClockSkew;
        return request.CreateSelfSigned(start, now + CaLifetime);
    }
}
