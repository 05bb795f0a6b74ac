using System.Security.Authentication;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Hosting.Options;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Admin.Auth;

/// <summary>
/// Issues a new key and certificate, and revokes the entity's earlier ones. On a host that has the CA key, this signs
/// the certificate itself and needs no certificate of its own. On other hosts it creates a join token and redeems it
/// immediately, so that the monitors sign.
/// </summary>
/// <remarks>
/// The new key is first stored with a certificate that revokes nothing. A second certificate for the same key then
/// revokes those of all other keys. A failure before that leaves the old keys valid, and one after it leaves a stored
/// key that works. The second certificate replaces the first only because offline issuance copies its generation.
/// </remarks>
internal sealed class CertificateIssuance(MonitorConnection monitors, IssuanceRequest request, IssueOptions options)
{
    private static readonly TimeSpan ProbeTimeout = TimeSpan.FromSeconds(3);
    private static readonly TimeSpan TokenLifetime = TimeSpan.FromMinutes(2);

    /// <summary>
    /// Writes a new key and certificate to the output directory. They are signed with the CA key if this host has it,
    /// and otherwise by the monitors.
    /// </summary>
    public async Task<IssuedCertificate> RunAsync(CancellationToken cancellationToken)
    {
        bool mayRevokeNothing = request.KeepOld || options.Offline || options.IfNeeded;
        if (request.StolenSince is not null && mayRevokeNothing)
        {
            throw new AdminException(
                ErrorCode.Usage,
                "--since revokes stolen keys, so it cannot be combined with --keep-old, --offline or --if-needed"
            );
        }

        string outputDirectory = options.OutputDirectory ?? options.TlsDirectory;
        if (options.IfNeeded && await IsExistingCertificateValidAsync(outputDirectory, cancellationToken))
        {
            return new IssuedCertificate($"{request.Entity}", outputDirectory, RevokedPrevious: false, IsNew: false);
        }

        // Offline issuance never falls back to the monitors: TryIssueLocallyAsync throws if the CA key is missing.
        if (options.Offline)
        {
            monitors.ThrowIfActingForUser("use the CA key");
        }

        TrustedCas trustedCas = TrustedCas.Read(options.TlsDirectory);
        using FileStream directoryLock = LockDirectory(outputDirectory);

        // A connection that acts for another user is limited to that user's capabilities, which the CA key bypasses.
        bool mayUseCaKey = monitors.User is null;
        if (mayUseCaKey)
        {
            IssuedCertificate? issued = await TryIssueLocallyAsync(trustedCas, outputDirectory, cancellationToken);
            if (issued is not null)
            {
                return issued;
            }
        }

        return await IssueThroughMonitorsAsync(outputDirectory, cancellationToken);
    }

    private async Task<bool> IsExistingCertificateValidAsync(string directory, CancellationToken cancellationToken)
    {
        // The map lists the revocations. Offline, the existing certificate is judged without them.
        OsdMap? map = options.Offline ? null : await monitors.GetMapAsync(cancellationToken);
        return HasValidCertificate(directory, FindDataDirectory(), request.Entity, map);
    }

    /// <summary>
    /// Returns the directory in which a daemon on this host stores its renewed certificate, or null for a client. After
    /// a CA rotation, that certificate is the only valid one.
    /// </summary>
    private string? FindDataDirectory()
    {
        string? configFile = monitors.Config.Path;
        if (configFile is null || request.Entity.Type == EntityType.Client)
        {
            return null;
        }

        string option = request.Entity.IsOsd ? "osd_data" : "mon_data";
        return KnownOptions.LoadConfig(configFile, $"{request.Entity}").GetText(option);
    }

    /// <summary>
    /// Has the monitors sign a new key, by creating join tokens and redeeming them at once. One token yields a
    /// certificate that keeps the previous ones valid. Unless they are to be kept, another token then revokes them.
    /// </summary>
    private async Task<IssuedCertificate> IssueThroughMonitorsAsync(
        string outputDirectory,
        CancellationToken cancellationToken
    )
    {
        // The token that revokes is created first, so that no file is replaced if the monitors refuse the revocation.
        Token? revokingToken = request.KeepOld ? null : await CreateTokenAsync(request, cancellationToken);
        Token keepingToken = await CreateTokenAsync(request with { KeepOld = true }, cancellationToken);

        using ECDsa key = ClusterCa.GenerateKey();
        await RedeemAndStoreAsync(keepingToken, key, outputDirectory, cancellationToken);
        if (revokingToken is null)
        {
            return CreateResult(outputDirectory, key, revokedPrevious: false);
        }

        await RevokePreviousAsync(outputDirectory, key, () => RedeemAsync(revokingToken, key, cancellationToken));
        return CreateResult(outputDirectory, key, revokedPrevious: true);
    }

    /// <summary>Redeems a join token, and writes the trusted CAs, the key and its certificate to a directory.</summary>
    private async Task RedeemAndStoreAsync(
        Token token,
        ECDsa key,
        string directory,
        CancellationToken cancellationToken
    )
    {
        (X509Certificate2 certificate, TrustedCas trustedCas) = await CertificateClient.RedeemJoinTokenAsync(
            token,
            key,
            monitors.Time,
            cancellationToken
        );
        using (certificate)
        {
            PemFile.WriteTrustedCas(directory, trustedCas);
            PemFile.WriteIdentity(directory, request.Entity, key, certificate);
        }
    }

    private async Task<X509Certificate2> RedeemAsync(Token token, ECDsa key, CancellationToken cancellationToken)
    {
        (X509Certificate2 certificate, _) = await CertificateClient.RedeemJoinTokenAsync(
            token,
            key,
            monitors.Time,
            cancellationToken,
            ReportLockout
        );
        return certificate;
    }

    /// <summary>Shows the result of a lockout, which names what it has revoked and what it has had to keep.</summary>
    private void ReportLockout(string result)
    {
        if (request.StolenSince is not null)
        {
            monitors.Notify(result);
        }
    }

    private Task<Token> CreateTokenAsync(IssuanceRequest tokenRequest, CancellationToken cancellationToken) =>
        JoinTokenFactory.CreateAsync(monitors, tokenRequest, TokenLifetime, cancellationToken, isIssue: true);

    /// <summary>Revokes the previous certificates, after the new key has been stored with a valid one.</summary>
    /// <param name="issueRevoking">Obtains the second certificate for the key, which revokes the others.</param>
    private async Task RevokePreviousAsync(string directory, ECDsa key, Func<Task<X509Certificate2>> issueRevoking)
    {
        // With --if-needed, another run would find the stored certificate valid, and do nothing.
        string again = options.IfNeeded ? "again without --if-needed" : "again";

        X509Certificate2 certificate;
        try
        {
            certificate = await issueRevoking();
        }
        catch (Exception e) when (e is AdminException or MonitorException)
        {
            throw new AdminException(
                AdminException.From(e).Reason,
                $"the new key of {request.Entity} is in {directory}, but the previous ones may still be valid: "
                    + $"{e.Message}. Run this command {again} to revoke them",
                e
            );
        }

        try
        {
            PemFile.WriteIdentity(directory, request.Entity, key, certificate);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new AdminException(
                ErrorCode.IoError,
                $"the previous keys of {request.Entity} were revoked, and the new one is in {directory}, "
                    + $"but its certificate cannot be updated: {e.Message}. Fix that, and run this command {again}",
                e
            );
        }
        finally
        {
            certificate.Dispose();
        }
    }

    private IssuedCertificate CreateResult(string outputDirectory, ECDsa key, bool revokedPrevious)
    {
        ulong keyId = Credential.GetKeyId(new PublicKey(key));
        return new IssuedCertificate($"{request.Entity}", outputDirectory, revokedPrevious, IsNew: true)
        {
            Id = CredentialIds.Format(keyId),
        };
    }

    /// <summary>
    /// Takes the entity's lock file in a directory. That proves that the directory is writable before anything is
    /// revoked, and keeps two issuers from mixing their files.
    /// </summary>
    /// <returns>The open lock file. Disposing it releases the lock and deletes the file.</returns>
    private FileStream LockDirectory(string directory)
    {
        try
        {
            Directory.CreateDirectory(directory);
            string path = Path.Combine(directory, $"{request.Entity}.lock");

            // The directory's owner may have put a symbolic link at this path. OpenOrCreate would create the link's
            // target, whereas Open creates nothing, and CreateNew fails on a link.
            if (File.Exists(path))
            {
                return OpenLockFile(path, FileMode.Open, FileAccess.Read);
            }

            // The file is opened without sharing in both cases, which is what locks it.
            return OpenLockFile(path, FileMode.CreateNew, FileAccess.Write);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new AdminException(
                ErrorCode.IoError,
                $"no certificate was issued: cannot lock {directory}: {e.Message}",
                e
            );
        }
    }

    private static FileStream OpenLockFile(string path, FileMode mode, FileAccess access) =>
        new(path, mode, access, FileShare.None, bufferSize: 0, FileOptions.DeleteOnClose);

    /// <summary>Signs a certificate with the CA key on this host, and writes it to the output directory.</summary>
    /// <returns>
    /// Null if this host has no CA key, or if the monitors report that the cluster now uses another CA.
    /// </returns>
    private async Task<IssuedCertificate?> TryIssueLocallyAsync(
        TrustedCas trustedCas,
        string outputDirectory,
        CancellationToken cancellationToken
    )
    {
        using ClusterCa? ca = TryOpenSigningCa(trustedCas);
        if (ca is null)
        {
            return null;
        }

        using ECDsa key = ClusterCa.GenerateKey();
        LocalSigner signer = new(ca, key, request, monitors.Time);

        // A certificate has a generation number, by which the monitors recognize it as revoked. They normally assign
        // it, and the old certificate's is the fallback for when they are not asked or are unavailable. Either
        // directory may hold an old certificate, and the higher generation is less likely to be revoked.
        uint oldGeneration = Math.Max(
            ReadGeneration(options.TlsDirectory, request.Entity),
            ReadGeneration(outputDirectory, request.Entity)
        );
        if (options.Offline)
        {
            signer.Store(outputDirectory, oldGeneration);
            return CreateResult(outputDirectory, signer.Key, revokedPrevious: false);
        }

        return await TryIssueOnlineAsync(signer, trustedCas, outputDirectory, oldGeneration, cancellationToken);
    }

    /// <summary>
    /// Stores a certificate with a generation (the number by which revoked certificates are recognized) that the
    /// monitors assign. If they are unavailable and the old certificates are kept rather than revoked, the generation
    /// is estimated instead.
    /// </summary>
    /// <returns>Null if the cluster now uses another CA.</returns>
    private async Task<IssuedCertificate?> TryIssueOnlineAsync(
        LocalSigner signer,
        TrustedCas trustedCas,
        string outputDirectory,
        uint oldGeneration,
        CancellationToken cancellationToken
    )
    {
        // This host may have no certificate of its own, so it connects with a temporary one that the CA signs.
        EntityIdentity admin = signer.Ca.CreateEphemeralIdentity(EntityName.Client("admin"), trustedCas, monitors.Time);
        await using MonitorConnection adminConnection = monitors.WithIdentity(admin);

        ProbeReply[] replies = await ProbeMonitorsAsync(adminConnection, cancellationToken);
        bool areMonitorsAvailable = replies.Any(static r => r.HasLeader && r.Epoch > 0);
        if (request.KeepOld && !areMonitorsAvailable)
        {
            signer.Store(outputDirectory, EstimateGeneration(replies, oldGeneration));
            return CreateResult(outputDirectory, signer.Key, revokedPrevious: false);
        }

        return await TryIssueRegisteredAsync(adminConnection, signer, outputDirectory, cancellationToken);
    }

    /// <summary>
    /// Registers and stores the new certificate, and then has the monitors revoke the previous ones unless they are
    /// kept.
    /// </summary>
    /// <param name="adminConnection">A connection with a temporary certificate from this host's CA.</param>
    /// <returns>Null if the cluster now uses another CA.</returns>
    private async Task<IssuedCertificate?> TryIssueRegisteredAsync(
        MonitorConnection adminConnection,
        LocalSigner signer,
        string outputDirectory,
        CancellationToken cancellationToken
    )
    {
        uint? generation = await TryRegisterAsync(adminConnection, signer, cancellationToken);
        if (generation is null)
        {
            return null;
        }

        signer.Store(outputDirectory, generation.Value);
        if (request.KeepOld)
        {
            return CreateResult(outputDirectory, signer.Key, revokedPrevious: false);
        }

        // Revoking assigns a new generation, the number by which revoked certificates are recognized. The callback
        // revokes and signs the key again with that number, and RevokePreviousAsync stores the result.
        await RevokePreviousAsync(outputDirectory, signer.Key, () =>
            RevokeAndSignAsync(adminConnection, signer, cancellationToken)
        );
        return CreateResult(outputDirectory, signer.Key, revokedPrevious: true);
    }

    /// <summary>Revokes the certificates of all other keys, and signs the new key with the new generation.</summary>
    private async Task<X509Certificate2> RevokeAndSignAsync(
        MonitorConnection adminConnection,
        LocalSigner signer,
        CancellationToken cancellationToken
    )
    {
        // The command is not conditional on the entity's identity (Command.Expected). Otherwise the thief of a key
        // could make it fail by raising the generation repeatedly.
        Command command = new() { AuthIssue = CreateIssueCommand(signer) };
        CommandResult result = await adminConnection.ExecuteCommandAsync(command, cancellationToken);
        ReportLockout(result.Message);
        return signer.Sign(result.Generation);
    }

    private AuthIssue CreateIssueCommand(LocalSigner signer)
    {
        AuthIssue issue = new() { Certificate = signer.Describe(), Confirm = request.Confirm };
        if (request.StolenSince is not null)
        {
            issue.StolenSinceUnixMs = request.StolenSince.Value.ToUnixTimeMilliseconds();
        }

        return issue;
    }

    /// <returns>
    /// Null if this host has no usable key for the current CA. Offline that is an error, because nothing else can sign.
    /// </returns>
    private ClusterCa? TryOpenSigningCa(TrustedCas trustedCas) =>
        options.Offline ? ClusterCa.Open(options.TlsDirectory) : TryOpenCa(options.TlsDirectory, trustedCas.Current);

    /// <summary>Chooses a generation without the monitors, and warns that they may reject it.</summary>
    private uint EstimateGeneration(ProbeReply[] replies, uint oldGeneration)
    {
        // Generations are map epochs, so the highest known epoch is the least likely to have been revoked.
        uint estimatedGeneration = replies.Select(static r => r.Epoch).Append(oldGeneration).Max();
        monitors.Notify(
            "the monitors are unavailable; if they reject the new certificate as revoked, run this command again"
        );
        return estimatedGeneration;
    }

    /// <summary>
    /// Registers the new certificate without revoking any. Unless the previous ones are kept, the monitors also check
    /// that they can be revoked.
    /// </summary>
    /// <returns>The generation of the certificate, or null if the cluster now uses another CA.</returns>
    private async Task<uint?> TryRegisterAsync(
        MonitorConnection adminConnection,
        LocalSigner signer,
        CancellationToken cancellationToken
    )
    {
        try
        {
            // Fetching the map updates the trusted CAs of the connection's identity.
            await adminConnection.GetMapAsync(cancellationToken);
            bool isCurrentCa = adminConnection.Identity.TrustedCas.Current.Subject == signer.Ca.Certificate.Subject;
            if (!isCurrentCa)
            {
                return null;
            }

            AuthIssue issue = CreateIssueCommand(signer);
            issue.KeepExisting = true;
            issue.PreparesRevocation = !request.KeepOld;
            CommandResult result = await adminConnection.ExecuteCommandAsync(
                new() { AuthIssue = issue },
                cancellationToken
            );
            return result.Generation;
        }
        catch (AdminException e) when (e.Reason == ErrorCode.MonitorUnreachable && !request.KeepOld)
        {
            throw new AdminException(
                e.Reason,
                $"no certificate was issued, because the previous ones of {request.Entity} cannot be revoked: "
                    + $"{e.Message}. To issue one without revoking them, use --keep-old or --offline",
                e
            );
        }
    }

    /// <summary>Probes all monitors concurrently, and returns as soon as one reports a leader.</summary>
    /// <returns>The replies that have arrived by then. Monitors that cannot be reached are omitted.</returns>
    private static async Task<ProbeReply[]> ProbeMonitorsAsync(
        MonitorConnection monitorConnection,
        CancellationToken cancellationToken
    )
    {
        List<ProbeReply> replies = [];
        bool hasUntrustedMonitor = false;
        Task<ProbeReply>[] probes = StartProbes(monitorConnection, cancellationToken);
        await foreach (Task<ProbeReply> probe in Task.WhenEach(probes))
        {
            if (probe.IsCompletedSuccessfully)
            {
                ProbeReply reply = await probe;
                replies.Add(reply);
                if (reply.HasLeader)
                {
                    break;
                }
            }
            else if (IsAuthenticationFailure(probe.Exception?.InnerException))
            {
                hasUntrustedMonitor = true;
            }
        }

        cancellationToken.ThrowIfCancellationRequested();

        // A failed TLS handshake is reported only if no other monitor has answered.
        if (replies.Count == 0 && hasUntrustedMonitor)
        {
            throw new AdminException(
                ErrorCode.CertificateUntrusted,
                "the monitors' certificates were issued by a CA that this host does not trust; if the CA was rotated, "
                    + "rejoin with a token from 'cairn auth token'"
            );
        }

        return [.. replies];
    }

    private static Task<ProbeReply>[] StartProbes(MonitorConnection connection, CancellationToken cancellationToken)
    {
        CallOptions call = new(
            deadline: connection.Time.GetDeadline(ProbeTimeout),
            cancellationToken: cancellationToken
        );
        return [.. connection.Clients.Select(m => m.ProbeAsync(new ProbeRequest(), call).ResponseAsync)];
    }

    private static bool IsAuthenticationFailure(Exception? error) =>
        error is RpcException rpcError && rpcError.Status.DebugException?.GetBaseException() is AuthenticationException;

    private static ClusterCa? TryOpenCa(string tlsDirectory, X509Certificate2 authority)
    {
        try
        {
            return ClusterCa.Open(tlsDirectory, authority);
        }
        catch (IdentityException)
        {
            return null;
        }
    }

    private static bool HasValidCertificate(string tlsDirectory, string? dataDirectory, EntityName entity, OsdMap? map)
    {
        try
        {
            using EntityIdentity identity = EntityIdentity.Load(tlsDirectory, entity, dataDirectory);
            return identity.Credential.GetRevocationReason(map) is null;
        }
        catch (IdentityException)
        {
            return false;
        }
    }

    /// <summary>
    /// Reads the generation of the old certificate. If no monitor is available, the new certificate gets the same
    /// generation.
    /// </summary>
    private static uint ReadGeneration(string tlsDirectory, EntityName entity)
    {
        try
        {
            using X509Certificate2 old = X509CertificateLoader.LoadCertificateFromFile(
                Path.Combine(tlsDirectory, $"{entity}.crt")
            );
            return Credential.TryRead(old, out Credential holder) ? holder.Generation : 0;
        }
        catch (Exception e) when (e is IOException or CryptographicException)
        {
            return 0;
        }
    }

    /// <summary>Signs certificates for one new key with the CA key of this host.</summary>
    private sealed record LocalSigner(ClusterCa Ca, ECDsa Key, IssuanceRequest Request, TimeProvider Time)
    {
        /// <summary>Returns the record by which the monitors list the certificate.</summary>
        public CertificateRecord Describe() => Ca.Describe(GetHolder(generation: 0), Time);

        public X509Certificate2 Sign(uint generation) =>
            Ca.Sign(GetHolder(generation), new PublicKey(Key), Request.Hosts, Time);

        /// <summary>Signs a certificate, and writes it to a directory together with the key.</summary>
        public void Store(string directory, uint generation)
        {
            using X509Certificate2 certificate = Sign(generation);
            PemFile.WriteIdentity(directory, Request.Entity, Key, certificate);
        }

        private Credential GetHolder(uint generation) =>
            new(Request.Entity, generation, Credential.GetKeyId(new PublicKey(Key)));
    }
}
