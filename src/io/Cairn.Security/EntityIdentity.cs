using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Wire;

namespace Cairn.Security;

/// <summary>
/// The identity of this process: its certificate, its private key, and the CAs it trusts. The name is fixed for the
/// life of the process, and so are a daemon's key and generation. Everything else may change, so it is read again for
/// each connection.
/// </summary>
public sealed class EntityIdentity : IDisposable
{
    /// <summary>
    /// The file in a daemon's data directory that contains its renewed certificate and the CAs that it trusts.
    /// </summary>
    public const string RenewedFileName = "renewed.crt";

    /// <summary>Keys are ECDSA P-256 keys, because data-plane signatures are 64 bytes long.</summary>
    private const int KeyBits = 256;

    /// <summary>
    /// Renewal starts three times as early as the health warning, which is meant to appear only if renewal fails.
    /// </summary>
    private static readonly TimeSpan RenewalWindow = TimeSpan.FromDays(90);

    private readonly Lock _gate = new();
    private readonly IdentityFiles? _files;
    private volatile CertificateState _certificateState;
    private volatile TrustedCas _trustedCas;
    private volatile OsdMap? _map;

    /// <summary>The version of the trusted CAs when the certificate was last renewed, or 0 if it never was.</summary>
    private volatile uint _caVersionAtRenewal;

    private EntityIdentity(
        Credential credential,
        X509Certificate2 certificate,
        TrustedCas trustedCas,
        IdentityFiles? files,
        TimeProvider time
    )
    {
        Time = time;
        _certificateState = new CertificateState(credential, certificate);
        _trustedCas = trustedCas;
        _caVersionAtRenewal = files?.ReadCaVersionAtRenewal() ?? 0;
        _files = files;
    }

    /// <summary>The clock of the program that holds this identity. Its sessions and connections use it too.</summary>
    public TimeProvider Time { get; }

    /// <summary>Raised when the certificate or the trusted CAs have changed.</summary>
    public event Action? Changed;

    public EntityName Name => Credential.Name;

    /// <summary>The credential in this entity's certificate.</summary>
    public Credential Credential => _certificateState.Credential;

    /// <summary>The certificate, with its private key.</summary>
    public X509Certificate2 Certificate => _certificateState.Certificate;

    public SslStreamCertificateContext TlsContext => _certificateState.TlsContext;

    /// <summary>The trusted CAs.</summary>
    public TrustedCas TrustedCas => _trustedCas;

    /// <summary>
    /// The reason why the latest change could not be saved, in which case it lasts only until this process exits.
    /// </summary>
    public string? SaveError { get; private set; }

    /// <summary>The time at which the certificate expires. No peer accepts this entity after that.</summary>
    public long ExpiresUnixMs => new DateTimeOffset(Certificate.NotAfter).ToUnixTimeMilliseconds();

    /// <summary>
    /// The time at which the local copy of the CA certificate expires. No peer is accepted after that.
    /// </summary>
    public long CaExpiresUnixMs => new DateTimeOffset(_trustedCas.Current.NotAfter).ToUnixTimeMilliseconds();

    /// <summary>Whether the certificate has expired and must be renewed before any peer accepts it.</summary>
    public bool IsExpired => Certificate.NotAfter <= Time.GetUtcNow().LocalDateTime;

    /// <summary>Whether the certificate was issued by the current CA.</summary>
    public bool IsIssuedByCurrentCa => Certificate.Issuer == _trustedCas.Current.Subject;

    /// <summary>The version of the trusted CAs, or 0 until the certificate is from their issuing CA.</summary>
    public uint AdoptedCaVersion
    {
        get
        {
            TrustedCas trusted = _trustedCas;
            return Certificate.Issuer == trusted.Current.Subject ? trusted.Version : 0;
        }
    }

    /// <summary>Whether the certificate expires soon, or a CA rotation is waiting for its renewal.</summary>
    public bool IsRenewalDue => IsRenewable && (ExpiresSoon || IsAwaitedByRotation);

    /// <summary>Whether it comes from <see cref="Borrow"/>.</summary>
    public bool IsBorrowed { get; private init; }

    private bool IsRenewable => !IsEphemeral && !IsBorrowed;

    private bool IsAwaitedByRotation => !IsIssuedByCurrentCa || MustConfirmNewCa;

    private bool ExpiresSoon => Certificate.NotAfter <= Time.GetUtcNow().LocalDateTime + RenewalWindow;

    /// <summary>Only a renewal shows the monitors that a client has learned of a new CA from the map.</summary>
    private bool MustConfirmNewCa =>
        Name.Type == EntityType.Client && _trustedCas.All.Count > 1 && _caVersionAtRenewal < _trustedCas.Version;

    private bool IsEphemeral => Credential.Generation == uint.MaxValue;

    /// <summary>
    /// Loads ca.crt, NAME.crt and NAME.key. An expired certificate is accepted, since the monitors renew it.
    /// </summary>
    /// <param name="dataDirectory">
    /// The directory in which a daemon stores its renewed certificate. Null for a client, which stores it next to its
    /// key.
    /// </param>
    /// <exception cref="IdentityException">A file is missing or unreadable, or the files do not match.</exception>
    public static EntityIdentity Load(
        string tlsDirectory,
        EntityName name,
        string? dataDirectory = null,
        TimeProvider? time = null
    )
    {
        time ??= TimeProvider.System;
        IdentityFiles files = new(tlsDirectory, name, dataDirectory);
        (X509Certificate2 certificate, TrustedCas trustedCas) = files.Read();
        Credential credential = Validate(name, certificate, trustedCas, files.CertificatePath, time);
        return new EntityIdentity(credential, certificate, trustedCas, files, time);
    }

    /// <summary>Loads the identity of a running daemon, which alone renews the certificate and writes the files.</summary>
    /// <inheritdoc cref="Load"/>
    public static EntityIdentity Borrow(string tlsDirectory, EntityName name, string dataDirectory)
    {
        EntityIdentity loaded = Load(tlsDirectory, name, dataDirectory);
        return new EntityIdentity(loaded.Credential, loaded.Certificate, loaded.TrustedCas, files: null, loaded.Time)
        {
            IsBorrowed = true,
        };
    }

    /// <summary>Creates an identity from certificates in memory. The caller keeps ownership of them.</summary>
    /// <param name="certificate">The certificate, with its private key.</param>
    /// <exception cref="IdentityException">The certificates do not match, or were not issued to the entity.</exception>
    public static EntityIdentity Create(
        EntityName name,
        X509Certificate2 certificate,
        X509Certificate2 authority,
        TimeProvider? time = null
    )
    {
        time ??= TimeProvider.System;
        TrustedCas trustedCas = new(Version: 0, [new X509Certificate2(authority)]);
        Credential credential = Validate(name, certificate, trustedCas, $"the certificate for {name}", time);
        return new EntityIdentity(credential, new X509Certificate2(certificate), trustedCas, files: null, time);
    }

    /// <summary>
    /// Verifies that one of the trusted CAs issued the certificate and that it is currently valid, and reads its
    /// credential.
    /// </summary>
    public static bool TryVerify(
        TrustedCas trustedCas,
        X509Certificate2 certificate,
        out Credential holder,
        out string error,
        TimeProvider? time = null
    )
    {
        holder = default;
        if (!trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: false, out error))
        {
            error = ExplainFailedVerification(trustedCas, certificate, time ?? TimeProvider.System);
            return false;
        }

        if (!Credential.TryRead(certificate, out holder))
        {
            error = $"the certificate's subject '{certificate.Subject}' is not an entity name";
            return false;
        }

        error = "";
        return true;
    }

    /// <summary>Explains whether a rejected certificate is out of date or is from a foreign CA.</summary>
    private static string ExplainFailedVerification(
        TrustedCas trustedCas,
        X509Certificate2 certificate,
        TimeProvider time
    )
    {
        if (trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out string chainError))
        {
            return FormatValidityError(certificate, trustedCas, time);
        }

        return $"the certificate was not issued by this cluster's CA: {chainError}";
    }

    /// <summary>
    /// Verifies that the cluster CA issued the certificate and that it is currently valid, and reads its credential.
    /// </summary>
    public bool TryVerify(X509Certificate2 certificate, out Credential holder, out string error) =>
        TryVerify(_trustedCas, certificate, out holder, out error, Time);

    /// <summary>Updates the trusted CAs and the revoked daemon certificates from a map.</summary>
    public void ApplyMap(OsdMap map)
    {
        _map = map;

        TrustedCas known = _trustedCas;
        TrustedCas adopted = known.AdoptIfSigned(map.Revocations.TrustedCas);
        if (adopted.Version > known.Version)
        {
            Update(renewed: null, adopted);
        }
    }

    /// <summary>
    /// Switches to a renewed certificate, and to the given CAs if they are newer than the current ones.
    /// </summary>
    /// <param name="renewed">A certificate for this entity's key, or null to update only the trusted CAs.</param>
    /// <exception cref="IdentityException">The certificate is invalid or belongs to a different identity.</exception>
    public void Update(X509Certificate2? renewed, TrustedCas trustedCas)
    {
        lock (_gate)
        {
            if (renewed is not null && MustConfirmNewCa && trustedCas.Version < _trustedCas.Version)
            {
                throw CreateRenewalException("the monitor has not learned of the latest step of the CA rotation");
            }

            trustedCas = _trustedCas.Merge(trustedCas);
            if (renewed is not null)
            {
                Credential holder = ValidateRenewed(renewed, trustedCas);
                using ECDsa key = Certificate.GetECDsaPrivateKey()!;

                // The old certificate is not disposed, because handshakes may still be using it.
                _certificateState = new CertificateState(holder, renewed.CopyWithPrivateKey(key));
                _caVersionAtRenewal = trustedCas.Version;
            }

            _trustedCas = trustedCas;
            Save();
        }

        Changed?.Invoke();
    }

    /// <summary>
    /// Rereads a client's files, and switches to the key and certificate in them if they are new and valid.
    /// </summary>
    /// <returns>Whether the key changed. Existing connections still use the old one.</returns>
    public bool TryReload()
    {
        // An identity that was created in memory has no files, and a daemon keeps its key for as long as it runs.
        if (_files is null || Name.Type != EntityType.Client)
        {
            return false;
        }

        bool hasSwitched = TrySwitchToKeyInFiles(_files);
        if (hasSwitched)
        {
            Changed?.Invoke();
        }

        return hasSwitched;
    }

    /// <summary>
    /// Switches to the certificate in a client's files if it is for the current key and has a newer generation. The
    /// command <c>auth issue</c> writes two certificates for one key, and a running client may have read the first.
    /// </summary>
    public void ReloadGeneration()
    {
        if (_files is null || Name.Type != EntityType.Client)
        {
            return;
        }

        X509Certificate2? certificateToDispose = null;
        try
        {
            (X509Certificate2 stored, TrustedCas trustedCas) = _files.Read();
            certificateToDispose = stored;
            lock (_gate)
            {
                TrustedCas mergedCas = _trustedCas.Merge(trustedCas);
                Credential holder = Validate(Name, stored, mergedCas, _files.CertificatePath, Time);
                if (PemFile.HaveSameKey(stored, Certificate) && holder.Generation > Credential.Generation)
                {
                    _certificateState = new CertificateState(holder, stored);
                    _trustedCas = mergedCas;
                    certificateToDispose = null; // The identity now owns the certificate.
                }
            }
        }
        catch (IdentityException)
        {
            // The files may be in the middle of being replaced. The current certificate remains usable.
        }
        finally
        {
            certificateToDispose?.Dispose();
        }
    }

    /// <summary>Switches to the key in the files. Returns false if it is unreadable, invalid or not new.</summary>
    private bool TrySwitchToKeyInFiles(IdentityFiles files)
    {
        X509Certificate2? certificateToDispose = null;
        try
        {
            (X509Certificate2 certificate, TrustedCas trustedCas) = files.Read();
            certificateToDispose = certificate;
            if (!TrySwitchKey(certificate, trustedCas, files))
            {
                return false;
            }

            certificateToDispose = null; // The identity now owns the certificate.
            return true;
        }
        catch (IdentityException)
        {
            return false; // The files may be in the middle of being replaced.
        }
        finally
        {
            certificateToDispose?.Dispose();
        }
    }

    /// <summary>
    /// Returns the reason if the current map revokes a daemon's certificate, and null otherwise. Clients learn of a
    /// revocation from the replies to their requests instead, because a rejected connection would only make them retry.
    /// </summary>
    public string? GetRefusalReason(Credential peer) =>
        peer.Name.Type == EntityType.Client ? null : peer.GetRevocationReason(_map);

    /// <summary>
    /// Creates a TLS validation callback that accepts peers of this cluster for which <paramref name="accept"/> returns
    /// true. The entity name is verified, not the host name.
    /// </summary>
    public RemoteCertificateValidationCallback CreatePeerValidator(Func<Credential, bool> accept) =>
        (_, certificate, _, _) =>
            certificate is X509Certificate2 peer && TryVerify(peer, out Credential holder, out _) && accept(holder);

    public void Dispose() => Certificate.Dispose();

    /// <param name="certificate">
    /// The certificate, which the identity takes ownership of. It need not be issued by a CA that is trusted on this
    /// host.
    /// </param>
    internal static EntityIdentity CreateEphemeral(
        EntityName name,
        X509Certificate2 certificate,
        TrustedCas trusted,
        TimeProvider time
    ) => new(new Credential(name, uint.MaxValue), certificate, trusted, files: null, time);

    /// <summary>Signs with the entity's key: ECDSA P-256 over SHA-256, 64 bytes.</summary>
    public byte[] Sign(ReadOnlySpan<byte> data)
    {
        using ECDsa key = Certificate.GetECDsaPrivateKey()
            ?? throw new IdentityException(
                ErrorCode.CertificateInvalid,
                $"the certificate for {Name} has no ECDSA key"
            );
        return key.SignData(data, HashAlgorithmName.SHA256);
    }

    /// <summary>Verifies the result of <see cref="Sign"/>.</summary>
    public static bool VerifySignature(
        X509Certificate2 certificate,
        ReadOnlySpan<byte> data,
        ReadOnlySpan<byte> signature
    )
    {
        using ECDsa? key = certificate.GetECDsaPublicKey();
        return key is not null && key.VerifyData(data, signature, HashAlgorithmName.SHA256);
    }

    /// <summary>Describes the certificate's validity period and the current time.</summary>
    internal string FormatValidityError() => FormatValidityError(Certificate, _trustedCas, Time);

    /// <summary>Switches to a certificate and its key, unless that key is already in use or has been revoked.</summary>
    /// <exception cref="IdentityException">The certificate is invalid.</exception>
    private bool TrySwitchKey(X509Certificate2 certificate, TrustedCas trustedCas, IdentityFiles files)
    {
        lock (_gate)
        {
            TrustedCas mergedCas = _trustedCas.Merge(trustedCas);
            Credential credential = Validate(Name, certificate, mergedCas, files.CertificatePath, Time);
            if (PemFile.HaveSameKey(certificate, Certificate) || credential.GetRevocationReason(_map) is not null)
            {
                return false;
            }

            _caVersionAtRenewal = files.ReadCaVersionAtRenewal();
            _certificateState = new CertificateState(credential, certificate);
            _trustedCas = mergedCas;
            return true;
        }
    }

    /// <summary>
    /// Checks that the entity can use a certificate as its own. An expired one is accepted if it can still be renewed.
    /// </summary>
    /// <param name="source">The name of the certificate, for error messages.</param>
    /// <returns>The credential in the certificate.</returns>
    private static Credential Validate(
        EntityName name,
        X509Certificate2 certificate,
        TrustedCas trustedCas,
        string source,
        TimeProvider time
    )
    {
        ValidateKey(certificate, source);

        DateTime now = time.GetUtcNow().LocalDateTime;
        bool isUsable = TryVerify(trustedCas, certificate, out Credential holder, out string error, time);
        if (!isUsable && IsExpiredButRenewable(certificate, trustedCas, now))
        {
            // Verification failed before it read the credential, so that is read here.
            isUsable = Credential.TryRead(certificate, out holder);
        }

        if (!isUsable)
        {
            throw CreateVerificationException(name, certificate, trustedCas, $"{source}: {error}");
        }

        if (holder.Name != name)
        {
            throw new IdentityException(
                ErrorCode.CertificateInvalid,
                $"{source} was issued to {holder.Name}, not to {name}"
            );
        }

        return holder;
    }

    private static void ValidateKey(X509Certificate2 certificate, string source)
    {
        using ECDsa? key = certificate.GetECDsaPrivateKey();
        if (key is not null && key.KeySize == KeyBits)
        {
            return;
        }

        string problem = key is null ? "not an ECDSA key" : $"a {key.KeySize}-bit ECDSA key";
        throw new IdentityException(
            ErrorCode.CertificateInvalid,
            $"{source}: the key is {problem}; a {KeyBits}-bit ECDSA key is required, as created by 'cairn auth issue'"
        );
    }

    private static bool IsExpiredButRenewable(X509Certificate2 certificate, TrustedCas trustedCas, DateTime now) =>
        certificate.NotAfter <= now
        && now < trustedCas.Current.NotAfter
        && trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out _);

    /// <summary>Chooses the error code and the advice for an entity's certificate that failed verification.</summary>
    private static IdentityException CreateVerificationException(
        EntityName name,
        X509Certificate2 certificate,
        TrustedCas trustedCas,
        string message
    )
    {
        if (!trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out _))
        {
            return new IdentityException(
                ErrorCode.CertificateUntrusted,
                $"{message}. If the CA has been rotated, run 'cairn auth issue {name} --keep-old' "
                    + "on the host that has the CA key, or rejoin with a token from 'cairn auth token'"
            );
        }

        // The issuer is trusted, so if the check fails now, the validity period is the cause.
        if (!trustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: false, out _))
        {
            return new IdentityException(ErrorCode.CertificateExpired, message);
        }

        return new IdentityException(ErrorCode.CertificateInvalid, message);
    }

    /// <summary>
    /// Checks that a renewed certificate is valid, has this entity's credential and key, and is from the current CA.
    /// The caller holds the lock.
    /// </summary>
    /// <returns>The credential in the certificate.</returns>
    private Credential ValidateRenewed(X509Certificate2 renewed, TrustedCas trustedCas)
    {
        if (!TryVerify(trustedCas, renewed, out Credential holder, out string error, Time))
        {
            throw CreateRenewalException(error);
        }

        if (holder != Credential || !PemFile.HaveSameKey(renewed, Certificate))
        {
            throw CreateRenewalException("it belongs to a different identity");
        }

        // The issuer differs if a CA rotation was aborted while the renewal was in flight. If this entity used the
        // certificate, the next step of the rotation would lock it out.
        if (renewed.Issuer != trustedCas.Current.Subject)
        {
            throw CreateRenewalException("the cluster has switched to another CA");
        }

        return holder;
    }

    private static IdentityException CreateRenewalException(string reason) =>
        new(ErrorCode.CertificateInvalid, $"cannot use the renewed certificate: {reason}");

    /// <summary>
    /// Explains that the current time is outside a certificate's validity period, and what to do about it.
    /// </summary>
    private static string FormatValidityError(X509Certificate2 certificate, TrustedCas trustedCas, TimeProvider time)
    {
        X509Certificate2 issuer = trustedCas.All.FirstOrDefault(a => a.Subject == certificate.Issuer)
            ?? trustedCas.Current;
        DateTime now = time.GetUtcNow().UtcDateTime;

        // The certificate is valid only while its CA's certificate is valid too.
        DateTime from = new[] { certificate.NotBefore, issuer.NotBefore }.Max().ToUniversalTime();
        DateTime to = new[] { certificate.NotAfter, issuer.NotAfter }.Min().ToUniversalTime();
        string validityAndClock =
            $"the certificate is valid from {Timestamp.Format(from)} to {Timestamp.Format(to)}, "
            + $"but this host's clock shows {Timestamp.Format(now)}";

        // The certificate was necessarily issued in the past. If it is not yet valid, the local clock is behind or the
        // issuer's was ahead.
        if (now < from)
        {
            return $"{validityAndClock}; the clock is probably wrong (check it with 'timedatectl')";
        }

        return $"{validityAndClock}; if the clock is correct (check with 'timedatectl'), the certificate has expired; "
            + "run 'cairn auth issue' to create a new one";
    }

    /// <summary>
    /// Writes the certificate and the trusted CAs, and records a failure in <see cref="SaveError"/>. The caller holds
    /// the lock.
    /// </summary>
    private void Save()
    {
        try
        {
            _files?.Write(Certificate, _trustedCas, _caVersionAtRenewal);
            SaveError = null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or IdentityException)
        {
            SaveError = e.Message;
        }
    }

    private sealed record CertificateState(Credential Credential, X509Certificate2 Certificate)
    {
        public SslStreamCertificateContext TlsContext { get; } =
            SslStreamCertificateContext.Create(Certificate, additionalCertificates: null, offline: true);
    }
}
