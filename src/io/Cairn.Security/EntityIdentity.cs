using System.Globalization;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps;

namespace Cairn.Security;

/// <summary>
/// Who we are, with the key that proves it, and the authorities whose word on others counts. Name, key and generation stay the same for
/// the life of a process. The certificate and the authorities may change, so they are read anew for each connection.
/// </summary>
public sealed class EntityIdentity : IDisposable
{
    /// <summary>ECDSA P-256: the data plane's signatures have 64 bytes.</summary>
    private const int KeyBits = 256;

    /// <summary>Renewal starts three times as early as the health warning, which is meant for when renewal fails.</summary>
    private static readonly TimeSpan RenewalAhead = TimeSpan.FromDays(90);

    private readonly Lock _gate = new();
    private readonly IdentityFiles? _files;
    private volatile Proof _proof;
    private volatile Authorities _authorities;
    private volatile OsdMap? _map;

    private EntityIdentity(
        Credential credential, X509Certificate2 certificate, Authorities authorities, IdentityFiles? files, TimeProvider time)
    {
        Time = time;
        Credential = credential;
        _proof = new Proof(certificate);
        _authorities = authorities;
        _files = files;
    }

    /// <summary>The clock of the program that holds this identity. Its sessions and connections use it too.</summary>
    public TimeProvider Time { get; }

    /// <summary>Raised when the certificate or the authorities have changed.</summary>
    public event Action? Changed;

    public EntityName Name => Credential.Name;

    /// <summary>What the certificate says of us.</summary>
    public Credential Credential { get; }

    /// <summary>With its private key.</summary>
    public X509Certificate2 Certificate => _proof.Certificate;

    public SslStreamCertificateContext TlsContext => _proof.TlsContext;

    /// <summary>The CAs that we trust.</summary>
    public Authorities Authorities => _authorities;

    /// <summary>The reason why the newest change could not be saved. The change then lasts only as long as this process.</summary>
    public string? WhyNotKept { get; private set; }

    /// <summary>The time when our certificate expires. No peer accepts us after that.</summary>
    public long EndsUnixMs => new DateTimeOffset(Certificate.NotAfter).ToUnixTimeMilliseconds();

    /// <summary>The time when our copy of the CA's certificate expires. We accept no peer after that.</summary>
    public long AuthorityEndsUnixMs => new DateTimeOffset(_authorities.Current.NotAfter).ToUnixTimeMilliseconds();

    /// <summary>Whether the certificate has expired, and must be renewed before any peer accepts us.</summary>
    public bool HasEnded => Certificate.NotAfter <= Time.GetUtcNow().LocalDateTime;

    /// <summary>Whether the certificate was issued by the current CA.</summary>
    public bool IsOfCurrentAuthority => Certificate.Issuer == _authorities.Current.Subject;

    /// <summary>Whether the certificate expires soon, or comes from a CA that is being retired.</summary>
    public bool IsRenewalDue =>
        !IsForOneCommand && (Certificate.NotAfter <= Time.GetUtcNow().LocalDateTime + RenewalAhead || !IsOfCurrentAuthority);

    private bool IsForOneCommand => Credential.Generation == uint.MaxValue;

    /// <summary>Loads ca.crt, NAME.crt and NAME.key. An expired certificate is accepted, since the monitors renew it.</summary>
    /// <param name="dataDirectory">Where a daemon keeps its renewed certificate. A client has none, and writes beside its key.</param>
    /// <exception cref="IdentityException">A file is missing or unreadable, or they do not belong together.</exception>
    public static EntityIdentity Load(string tlsDirectory, EntityName name, string? dataDirectory = null, TimeProvider? time = null)
    {
        time ??= TimeProvider.System;
        IdentityFiles files = new(tlsDirectory, name, dataDirectory);
        (X509Certificate2 certificate, Authorities authorities) = files.Read();
        Credential credential = Check(name, certificate, authorities, files.CertificatePath, time);
        return new EntityIdentity(credential, certificate, authorities, files, time);
    }

    /// <summary>Creates an identity from certificates in memory. The caller keeps ownership of them.</summary>
    /// <param name="certificate">With its private key.</param>
    /// <exception cref="IdentityException">They do not belong together, or are not the entity's.</exception>
    public static EntityIdentity Of(EntityName name, X509Certificate2 certificate, X509Certificate2 authority, TimeProvider? time = null)
    {
        time ??= TimeProvider.System;
        Authorities authorities = new(0, [new X509Certificate2(authority)]);
        Credential credential = Check(name, certificate, authorities, $"the certificate of {name}", time);
        return new EntityIdentity(credential, new X509Certificate2(certificate), authorities, null, time);
    }

    /// <summary>Checks that one of the authorities issued the certificate and that it is valid today, and reads its holder.</summary>
    public static bool TryVerify(
        Authorities authorities, X509Certificate2 certificate, out Credential holder, out string error, TimeProvider? time = null)
    {
        holder = default;
        if (!authorities.HaveIssued(certificate, atAnyTime: false, out error))
        {
            error = authorities.HaveIssued(certificate, atAnyTime: true, out string wrong)
                ? DescribeTime(certificate, authorities, time ?? TimeProvider.System)
                : $"the certificate is not one of this cluster's CA: {wrong}";
            return false;
        }

        error = Credential.TryRead(certificate, out holder) ? "" : $"the certificate's subject '{certificate.Subject}' is no entity";
        return error.Length == 0;
    }

    private static ErrorCode CodeOfUnusable(Authorities authorities, X509Certificate2 certificate) =>
        !authorities.HaveIssued(certificate, atAnyTime: true, out _) ? ErrorCode.CertificateUntrusted
        : !authorities.HaveIssued(certificate, atAnyTime: false, out _) ? ErrorCode.CertificateExpired
        : ErrorCode.CertificateInvalid;

    /// <summary>Checks that the cluster CA issued the certificate and that it is valid today, and reads its holder.</summary>
    public bool TryVerify(X509Certificate2 certificate, out Credential holder, out string error) =>
        TryVerify(_authorities, certificate, out holder, out error, Time);

    /// <summary>Learns from a map which CAs there are, and which daemons' certificates are revoked.</summary>
    public void Follow(OsdMap map)
    {
        _map = map;
        if (map.Keys.Authorities is { } listed && listed.Version > _authorities.Version)
        {
            Take(null, Authorities.Of(listed));
        }
    }

    /// <summary>Switches to a renewed certificate, and to the authorities if they are newer than ours.</summary>
    /// <param name="renewed">A certificate for our key. With null, only the authorities change.</param>
    /// <exception cref="IdentityException">The certificate is not ours, or is not valid.</exception>
    public void Take(X509Certificate2? renewed, Authorities authorities)
    {
        lock (_gate)
        {
            authorities = _authorities.Merge(authorities);
            if (renewed is not null)
            {
                if (!TryVerify(authorities, renewed, out Credential holder, out string error, Time)
                    || holder != Credential || !PemFiles.HaveSameKey(renewed, Certificate))
                {
                    throw new IdentityException(
                        ErrorCode.CertificateInvalid,
                        $"the renewed certificate is of no use: {(error.Length > 0 ? error : "it is another's")}");
                }

                using ECDsa key = Certificate.GetECDsaPrivateKey()!;
                // The old one is not disposed: handshakes may be using it.
                _proof = new Proof(renewed.CopyWithPrivateKey(key));
            }

            _authorities = authorities;
            Keep();
        }

        Changed?.Invoke();
    }

    /// <summary>
    /// Says that a daemon's certificate is void by the map that we follow; null: it is not. Clients are told so in the answers to what
    /// they ask, since a refused connection would only make them try again.
    /// </summary>
    public string? ObjectionTo(Credential peer) => peer.Name.Type == EntityType.Client ? null : peer.RevocationIn(_map);

    /// <summary>
    /// For TLS stacks: accepts peers of this cluster that <paramref name="accept"/> takes. Host names mean nothing here: the entity does.
    /// </summary>
    public RemoteCertificateValidationCallback ValidatePeer(Func<Credential, bool> accept) => (_, certificate, _, _) =>
        certificate is X509Certificate2 peer && TryVerify(peer, out Credential holder, out _) && accept(holder);

    public void Dispose() => Certificate.Dispose();

    /// <param name="certificate">Given. It need not be of a CA that is trusted here.</param>
    internal static EntityIdentity ForOneCommand(EntityName name, X509Certificate2 certificate, Authorities trusted, TimeProvider time) =>
        new(new Credential(name, uint.MaxValue), certificate, trusted, null, time);

    /// <summary>Signs with the entity's key: ECDSA P-256 over SHA-256, 64 bytes.</summary>
    internal byte[] Sign(ReadOnlySpan<byte> data)
    {
        using ECDsa key = Certificate.GetECDsaPrivateKey()
            ?? throw new IdentityException(ErrorCode.CertificateInvalid, $"the certificate of {Name} has no ECDSA key");
        return key.SignData(data, HashAlgorithmName.SHA256);
    }

    internal static bool VerifySignature(X509Certificate2 certificate, ReadOnlySpan<byte> data, ReadOnlySpan<byte> signature)
    {
        using ECDsa? key = certificate.GetECDsaPublicKey();
        return key is not null && key.VerifyData(data, signature, HashAlgorithmName.SHA256);
    }

    /// <summary>Describes our certificate's period of validity, and the current time.</summary>
    internal string DescribeTime() => DescribeTime(Certificate, _authorities, Time);

    /// <param name="source">Names the certificate in messages.</param>
    private static Credential Check(
        EntityName name, X509Certificate2 certificate, Authorities authorities, string source, TimeProvider time)
    {
        using (ECDsa? key = certificate.GetECDsaPrivateKey())
        {
            if (key?.KeySize != KeyBits)
            {
                throw new IdentityException(
                    ErrorCode.CertificateInvalid,
                    $"{source}: its key is {(key is null ? "no" : $"an {key.KeySize} bit")} ECDSA key; "
                    + $"{KeyBits} bits are due, as 'cairn auth issue' makes them");
            }
        }

        DateTime now = time.GetUtcNow().LocalDateTime;
        bool isUsable = TryVerify(authorities, certificate, out Credential holder, out string error, time)
            || (certificate.NotAfter <= now && now < authorities.Current.NotAfter
                && authorities.HaveIssued(certificate, atAnyTime: true, out _) && Credential.TryRead(certificate, out holder));
        string advice = isUsable || authorities.HaveIssued(certificate, atAnyTime: true, out _) ? ""
            : $". If the CA was changed, run 'cairn auth issue {name} --keep-old' where its key is, or join with a token";
        return !isUsable ? throw new IdentityException(CodeOfUnusable(authorities, certificate), $"{source}: {error}{advice}")
            : holder.Name != name ? throw new IdentityException(
                ErrorCode.CertificateInvalid, $"{source} was issued to {holder.Name}, not to {name}")
            : holder;
    }

    // The certificate was really issued in the past. If it starts in the future, our clock is behind or the issuer's was ahead.
    private static string DescribeTime(X509Certificate2 certificate, Authorities authorities, TimeProvider time)
    {
        X509Certificate2 authority = authorities.All.FirstOrDefault(a => a.Subject == certificate.Issuer) ?? authorities.Current;
        DateTime now = time.GetUtcNow().UtcDateTime;
        DateTime from = new[] { certificate.NotBefore, authority.NotBefore }.Max().ToUniversalTime();
        DateTime to = new[] { certificate.NotAfter, authority.NotAfter }.Min().ToUniversalTime();
        string times = string.Create(
            CultureInfo.InvariantCulture,
            $"the certificate holds from {from:yyyy-MM-dd HH:mm} to {to:yyyy-MM-dd HH:mm} UTC, "
            + $"and this host's clock says {now:yyyy-MM-dd HH:mm}");
        return now < from
            ? $"{times}: the clock is probably wrong ('timedatectl' shows and sets it)"
            : $"{times}: if the clock is right ('timedatectl' tells), the certificate has ended, and 'cairn auth issue' makes a new one";
    }

    private void Keep()
    {
        try
        {
            _files?.Write(Certificate, _authorities);
            WhyNotKept = null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or IdentityException)
        {
            WhyNotKept = e.Message;
        }
    }

    private sealed record Proof(X509Certificate2 Certificate)
    {
        public SslStreamCertificateContext TlsContext { get; } = SslStreamCertificateContext.Create(Certificate, null, offline: true);
    }
}
