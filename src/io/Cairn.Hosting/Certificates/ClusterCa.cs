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
    private const string ServerAuthenticationOid = "1.3.6.1.5.5.7.3.1";
    private const string ClientAuthenticationOid = "1.3.6.1.5.5.7.3.2";
    private const int SerialNumberBytes = 16;

    /// <summary>Certificates are backdated by this much, so that hosts whose clocks are behind accept them.</summary>
    private static readonly TimeSpan ClockSkew = TimeSpan.FromDays(1);

    /// <summary>
    /// The start of a new cluster's certificates. It does not depend on the clock, which may be far ahead when the
    /// cluster is created, so that they are still valid once the clock has been corrected.
    /// </summary>
    private static readonly DateTimeOffset FirstValidity = new(2020, 1, 1, 0, 0, 0, TimeSpan.Zero);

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
    public static ClusterCa CreateSuccessor(string tlsDirectory, Guid fsid, uint number, TimeProvider time)
    {
        X509Certificate2 predecessor = TrustedCas.Read(tlsDirectory).Current;
        return Generate(tlsDirectory, FileMode.Append, $"cairn cluster {fsid} {number}", predecessor, time);
    }

    /// <summary>Opens the issuing CA listed in ca.crt.</summary>
    /// <exception cref="IdentityException">The directory does not contain a matching ca.crt and ca.key.</exception>
    public static ClusterCa Open(string tlsDirectory) => Open(tlsDirectory, TrustedCas.Read(tlsDirectory).Current);

    /// <summary>Opens the CA that has the given certificate.</summary>
    /// <exception cref="IdentityException">ca.key cannot be read or does not contain the CA's key.</exception>
    public static ClusterCa Open(string tlsDirectory, X509Certificate2 authority)
    {
        try
        {
            string keysPem = File.ReadAllText(Path.Combine(tlsDirectory, KeyFile));
            return new ClusterCa(AttachPrivateKey(authority, keysPem));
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

        TrustedCas current = TrustedCas.Read(tlsDirectory);
        TrustedCas updated = current with
        {
            All = [.. current.All.Select(ca => PemFile.HaveSameKey(ca, renewed) ? renewed : ca)],
        };
        PemFile.Replace(Path.Combine(tlsDirectory, TrustedCas.FileName), updated.ToPem(), isSecret: false);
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
        Credential holder = new(entity, Generation: uint.MaxValue);
        TimeSpan lifetime = Credential.EphemeralValidity - ClockSkew;
        using X509Certificate2 certificate = Sign(
            holder.ToSubject(),
            new PublicKey(key),
            alternativeNames: null,
            lifetime,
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

        return Sign(holder.ToSubject(), key, names.Build(), EntityLifetime, time, Certificate.NotBefore);
    }

    /// <summary>Issues a certificate with the same content as an old one, and a later end of validity.</summary>
    /// <remarks>
    /// The new certificate is backdated to the start of the old certificate or of the CA, whichever is later. A clock
    /// that is years ahead causes renewals, and the renewed certificates must still be valid once the clock is
    /// corrected.
    /// </remarks>
    public X509Certificate2 Reissue(X509Certificate2 old, TimeProvider time)
    {
        X509Extension? alternativeNames = old.Extensions[AlternativeNamesOid];
        DateTime latestStart = old.NotBefore > Certificate.NotBefore ? old.NotBefore : Certificate.NotBefore;
        return Sign(old.SubjectName, old.PublicKey, alternativeNames, EntityLifetime, time, latestStart);
    }

    /// <summary>Describes, for the monitors' list, the certificate that this CA would now issue for a key.</summary>
    public CertificateRecord Describe(Credential holder, TimeProvider time)
    {
        long issuedUnixMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        long lifetimeEndUnixMs = (time.GetUtcNow() + EntityLifetime).ToUnixTimeMilliseconds();
        long caExpiresUnixMs = new DateTimeOffset(Certificate.NotAfter).ToUnixTimeMilliseconds();
        return new CertificateRecord
        {
            Entity = holder.Name.ToString(),
            KeyId = holder.KeyId,
            Generation = holder.Generation,
            IssuerKeyId = Credential.GetKeyId(Certificate.PublicKey),
            IssuedUnixMs = issuedUnixMs,
            ExpiresUnixMs = Math.Min(lifetimeEndUnixMs, caExpiresUnixMs),
        };
    }

    /// <summary>Signs a list of CAs, to prove that the holder of this CA's key has chosen them.</summary>
    public ByteString Sign(TrustedCaList list) => SignBytes(CaSignatures.GetSignedBytes(list));

    /// <summary>Signs the join token of a monitor, to prove that the holder of this CA's key has created it.</summary>
    public ByteString Sign(Maps.Wire.JoinTokenEntry token) => SignBytes(CaSignatures.GetSignedBytes(token));

    public void Dispose() => Certificate.Dispose();

    private ByteString SignBytes(byte[] bytes)
    {
        using ECDsa key = Certificate.GetECDsaPrivateKey()!;
        return ByteString.CopyFrom(key.SignData(bytes, HashAlgorithmName.SHA256));
    }

    /// <summary>
    /// Issues an entity's certificate, which is backdated to allow for clock skew. It expires after its lifetime or
    /// with the CA's own certificate (<c>Certificate</c>), whichever is earlier.
    /// </summary>
    private X509Certificate2 Sign(
        X500DistinguishedName subject,
        PublicKey key,
        X509Extension? alternativeNames,
        TimeSpan lifetime,
        TimeProvider time,
        DateTimeOffset? latestStart = null
    )
    {
        CertificateRequest request = CreateEntityRequest(subject, key, alternativeNames);

        DateTimeOffset now = time.GetUtcNow();
        if (now >= Certificate.NotAfter)
        {
            throw new IdentityException(
                ErrorCode.CertificateExpired,
                "the CA certificate has expired; run 'cairn auth renew-ca' to renew it"
            );
        }

        // A long-lived certificate is backdated further, so that it stays valid if a clock that is ahead is corrected.
        DateTimeOffset start = now - ClockSkew;
        if (latestStart is not null && latestStart.Value < start)
        {
            start = latestStart.Value;
        }

        DateTimeOffset lifetimeEnd = now + lifetime;
        DateTimeOffset end = lifetimeEnd < Certificate.NotAfter ? lifetimeEnd : Certificate.NotAfter;

        return SignWithCaKey(request, start, end);
    }

    private X509Certificate2 SignWithCaKey(CertificateRequest request, DateTimeOffset start, DateTimeOffset end)
    {
        using ECDsa caKey = Certificate.GetECDsaPrivateKey()!;
        X509SignatureGenerator signer = X509SignatureGenerator.CreateForECDsa(caKey);
        byte[] serialNumber = RandomNumberGenerator.GetBytes(SerialNumberBytes);
        return request.Create(Certificate.SubjectName, signer, start, end, serialNumber);
    }

    /// <summary>
    /// Creates the request for a certificate that can authenticate both a TLS server and a TLS client.
    /// </summary>
    private CertificateRequest CreateEntityRequest(
        X500DistinguishedName subject,
        PublicKey key,
        X509Extension? alternativeNames
    )
    {
        CertificateRequest request = new(subject, key, HashAlgorithmName.SHA256);
        ICollection<X509Extension> extensions = request.CertificateExtensions;
        OidCollection usages = [new Oid(ServerAuthenticationOid), new Oid(ClientAuthenticationOid)];

        extensions.Add(
            new X509BasicConstraintsExtension(
                certificateAuthority: false,
                hasPathLengthConstraint: false,
                pathLengthConstraint: 0,
                critical: true
            )
        );
        extensions.Add(new X509KeyUsageExtension(X509KeyUsageFlags.DigitalSignature, critical: true));
        extensions.Add(new X509EnhancedKeyUsageExtension(usages, critical: false));
        extensions.Add(
            X509AuthorityKeyIdentifierExtension.CreateFromCertificate(
                Certificate,
                includeKeyIdentifier: true,
                includeIssuerAndSerial: false
            )
        );
        if (alternativeNames is not null)
        {
            extensions.Add(alternativeNames);
        }

        return request;
    }

    /// <summary>
    /// Finds a CA's key among the keys of ca.key, and returns a copy of its certificate with that key.
    /// </summary>
    /// <exception cref="CryptographicException">None of the keys belongs to the CA.</exception>
    private static X509Certificate2 AttachPrivateKey(X509Certificate2 authority, string keysPem)
    {
        byte[] wantedPublicKey = authority.PublicKey.ExportSubjectPublicKeyInfo();
        ReadOnlySpan<char> rest = keysPem;
        while (PemEncoding.TryFind(rest, out PemFields found))
        {
            using ECDsa key = ECDsa.Create();
            key.ImportFromPem(rest[found.Location]);
            if (key.ExportSubjectPublicKeyInfo().AsSpan().SequenceEqual(wantedPublicKey))
            {
                using X509Certificate2 withoutKey = X509CertificateLoader.LoadCertificate(authority.RawData);
                return withoutKey.CopyWithPrivateKey(key);
            }

            rest = rest[found.Location.End..];
        }

        throw new CryptographicException($"{KeyFile} does not contain the private key for '{authority.Subject}'");
    }

    /// <summary>Generates a key, writes it to ca.key, and creates a self-signed CA certificate for it.</summary>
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
        string keyPem = $"{separator}{key.ExportPkcs8PrivateKeyPem()}\n";
        PemFile.Write(Path.Combine(tlsDirectory, KeyFile), keyMode, keyPem, isSecret: true);

        X500DistinguishedName subject = new($"CN={name}");
        return new ClusterCa(CreateSelfSigned(subject, key, predecessor, time));
    }

    /// <summary>
    /// Creates the certificate of a root CA, which can sign entities' certificates but not those of other CAs. It is
    /// backdated to the start of the certificate that it replaces, if there is one.
    /// </summary>
    private static X509Certificate2 CreateSelfSigned(
        X500DistinguishedName name,
        ECDsa key,
        X509Certificate2? predecessor,
        TimeProvider time
    )
    {
        CertificateRequest request = new(name, key, HashAlgorithmName.SHA256);
        ICollection<X509Extension> extensions = request.CertificateExtensions;
        extensions.Add(
            new X509BasicConstraintsExtension(
                certificateAuthority: true,
                hasPathLengthConstraint: true,
                pathLengthConstraint: 0,
                critical: true
            )
        );
        extensions.Add(
            new X509KeyUsageExtension(X509KeyUsageFlags.KeyCertSign | X509KeyUsageFlags.CrlSign, critical: true)
        );
        extensions.Add(new X509SubjectKeyIdentifierExtension(request.PublicKey, critical: false));

        DateTimeOffset now = time.GetUtcNow();
        DateTimeOffset start = now - ClockSkew;

        // If this host's clock is ahead, a CA that became valid only now would lock out the whole cluster once the
        // clock is corrected.
        DateTimeOffset latestStart = predecessor?.NotBefore ?? FirstValidity;
        if (latestStart < start)
        {
            start = latestStart;
        }

        return request.CreateSelfSigned(start, now + CaLifetime);
    }
}
