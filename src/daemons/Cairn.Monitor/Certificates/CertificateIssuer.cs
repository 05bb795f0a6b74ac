using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Monitor.Certificates;

/// <summary>
/// Issues certificates, if this monitor can read the CA's key. The key is a local file and is not part of the
/// replicated state, so it is never included in monitor backups or sent over the network. The file is read for each
/// certificate, so it can be added or removed at any time.
/// </summary>
internal sealed class CertificateIssuer(
    CairnConfig config,
    MonitorSettings settings,
    EntityIdentity identity,
    StateFeed feed,
    MonitorMembership members,
    TimeProvider time
) : CertificateService.CertificateServiceBase
{
    private const string P256CurveOid = "1.2.840.10045.3.1.7";
    private const int CommandIdBytes = 16;

    /// <summary>If a monitor needs longer than this to catch up, it leaves the token to another monitor.</summary>
    private static readonly TimeSpan MapTimeout = TimeSpan.FromSeconds(2);

    private static readonly TimeSpan KeyCheckInterval = TimeSpan.FromSeconds(5);

    /// <summary>Most renewals do not need a quorum, so they wait only this long to be recorded.</summary>
    private static readonly TimeSpan RecordTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Whether the key of the current CA was unreadable when it was last checked.</summary>
    public bool LacksCaKey { get; private set; }

    /// <summary>Keeps <see cref="LacksCaKey"/> up to date, so that its readers never wait for the disk.</summary>
    public async Task WatchCaKeyAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(KeyCheckInterval, time);
        do
        {
            try
            {
                ClusterCa.Open(config.TlsDirectory, identity.TrustedCas.Current).Dispose();
                LacksCaKey = false;
            }
            catch (IdentityException)
            {
                LacksCaKey = true;
            }
        } while (await timer.WaitForNextTickAsync(stop));
    }

    /// <summary>Reissues a certificate that the cluster issued and has not revoked, even if it has expired.</summary>
    public override async Task<CertificateReply> Renew(RenewRequest request, ServerCallContext context)
    {
        using X509Certificate2 old = ParseRequestField("certificate", () =>
            X509CertificateLoader.LoadCertificate(request.Certificate.Span)
        );
        Credential holder = RequireRenewable(old);

        (ClusterCa ca, TrustedCas trustedCas) = OpenCaForRequest();
        using (ca)
        {
            X509Certificate2 renewed = ca.Reissue(old, time);
            CertificateReply reply = CreateReply(renewed, trustedCas);

            CertificateRecord record = Describe(ca, trustedCas, holder, context);
            bool isRecorded = await TryRecordRenewalAsync(record, context.CancellationToken);
            if (!isRecorded && RequiresRecord(holder, old, trustedCas))
            {
                throw CreateRpcException(
                    StatusCode.Unavailable,
                    $"mon.{settings.Name} cannot record the renewal for the CA rotation, "
                        + "because the monitors have no quorum or are overloaded; try again"
                );
            }

            return reply;
        }
    }

    /// <summary>
    /// The steps of a CA rotation rely on the records of clients, and a client that has been renewed does not ask
    /// again. Its old certificate works until a later attempt succeeds, unless that has expired.
    /// </summary>
    private bool RequiresRecord(Credential holder, X509Certificate2 old, TrustedCas trustedCas)
    {
        bool isInRotation = trustedCas.All.Count > 1;
        bool hasExpired = old.NotAfter <= time.GetUtcNow().LocalDateTime;
        return holder.Name.Type == EntityType.Client && isInRotation && !hasExpired;
    }

    /// <summary>Consumes a join token, and issues a certificate for the caller's key in exchange.</summary>
    public override async Task<CertificateReply> Redeem(RedeemRequest request, ServerCallContext context)
    {
        Claim claim = ParseRequestField("token", () => Claim.Parser.ParseFrom(request.Claim));
        PublicKey key = ParseRequestField("key", () => ParsePublicKey(request.PublicKey));

        // The CA is opened first, so that a monitor that cannot sign does not consume the token.
        (ClusterCa ca, TrustedCas trustedCas) = OpenCaForRequest();
        using (ca)
        {
            // Only the key is known so far. The name and the generation come from redeeming the token.
            Credential keyOnlyHolder = new(Name: default, KeyId: Credential.GetKeyId(key));
            CertificateRecord record = Describe(ca, trustedCas, keyOnlyHolder, context);
            CommandResult result = await RedeemTokenAsync(request, claim, record, context.CancellationToken);

            Credential holder = RequireRedeemed(result, claim, record.KeyId);

            // A retry gets the result of the first attempt, and the key may have been revoked since. QEMU ignores
            // revocations, so such a key must not be signed again.
            string? revocation = holder.GetRevocationReason(feed.State.Map);
            if (revocation is not null)
            {
                throw CreateDeniedException(ErrorCode.CertificateRejected, revocation);
            }

            X509Certificate2 certificate = ca.Sign(holder, key, claim.Hosts, time);
            CertificateReply reply = CreateReply(certificate, trustedCas);
            reply.Message = result.Message;
            return reply;
        }
    }

    /// <summary>Requires that the claim's token was redeemed, and returns the holder of the new certificate.</summary>
    private static Credential RequireRedeemed(CommandResult result, Claim claim, ulong keyId)
    {
        // Only the result of redeeming a token names an entity.
        bool isRedeemed = result.Status == CommandStatus.Ok && result.RedeemedEntity == claim.Entity;

        // The thief of a monitor's key could have redeemed the token for another key, which would leave this one unlisted.
        bool isListed = result.RedeemedKeyId == keyId;
        if (!isRedeemed || !isListed || !EntityName.TryParse(claim.Entity, out EntityName name))
        {
            throw CreateTokenRefusal(result);
        }

        return new Credential(name, result.Generation, keyId);
    }

    /// <summary>
    /// Renews this monitor's own certificate. It signs the certificate locally if it can, because no other monitor may
    /// be up.
    /// </summary>
    /// <exception cref="MonitorException">Neither this monitor nor another could renew it.</exception>
    public async Task RenewOwnCertificateAsync(CancellationToken cancellationToken)
    {
        try
        {
            (ClusterCa ca, TrustedCas trustedCas) = OpenCa();
            using (ca)
            {
                X509Certificate2 renewed = ca.Reissue(identity.Certificate, time);
                identity.Update(renewed, trustedCas);
            }
        }
        catch (IdentityException)
        {
            await CertificateClient.RenewAsync(
                identity,
                members.KnownPeers.Select(static m => m.Address),
                cancellationToken
            );
        }
    }

    /// <summary>Returns the reason why the cluster must not use these CAs, or null if they are acceptable.</summary>
    public static (ErrorCode Code, string Message)? ValidateTrustedCas(
        AuthSetTrustedCas command,
        OsdMap map,
        EntityIdentity own
    )
    {
        // The list may change between this validation and the commit. The state machine then rejects the command,
        // because it repeats this version check.
        Maps.Wire.TrustedCaList requested = command.TrustedCas;
        Maps.Wire.TrustedCaList? existing = map.Revocations.TrustedCas;
        bool isNextVersion = requested.Version == (existing?.Version ?? 0) + 1;
        if (!isNextVersion)
        {
            return (ErrorCode.ConcurrentChange, "the list of trusted CAs was changed concurrently by another client");
        }

        try
        {
            // Until the map has a list, the CAs in effect are those that this monitor trusts.
            TrustedCas before = existing is null ? own.TrustedCas : TrustedCas.From(existing);
            TrustedCas after = TrustedCas.From(requested);

            return ValidateCaChange(before, after, command, own);
        }
        catch (CryptographicException e)
        {
            return (ErrorCode.CertificateInvalid, $"invalid CA certificate: {e.Message}");
        }
    }

    /// <summary>
    /// Checks that a trusted CA has signed the change, that the current one has signed any new CA, and that this
    /// monitor stays trusted.
    /// </summary>
    /// <returns>The reason to refuse the change, or null if it is acceptable.</returns>
    private static (ErrorCode Code, string Message)? ValidateCaChange(
        TrustedCas before,
        TrustedCas after,
        AuthSetTrustedCas command,
        EntityIdentity own
    )
    {
        bool addsCa = after.Encode().Except(before.Encode()).Any();
        if (addsCa && !CaSignatures.IsSignedBy(before.Current, command.TrustedCas))
        {
            return (
                ErrorCode.CertificateUntrusted,
                "the new CA was not signed with the key of the current CA; "
                    + "run 'cairn auth rotate-ca' of this release on a host that has the CA key"
            );
        }

        // Any trusted key is sufficient, so that a rotation can be aborted if the new key has been lost.
        if (!before.All.Any(ca => CaSignatures.IsSignedBy(ca, command.TrustedCas)))
        {
            return (
                ErrorCode.CertificateUntrusted,
                "the step was not signed with the key of a trusted CA; "
                    + "run 'cairn auth rotate-ca' of this release on a host that has the CA key"
            );
        }

        bool trustsThisMonitor = after.IsIssuerOf(own.Certificate, ignoreValidityPeriod: false, out _);
        if (!trustsThisMonitor)
        {
            return (
                ErrorCode.CertificateInvalid,
                $"{own.Name} would no longer be trusted, "
                    + $"because its certificate was issued by '{own.Certificate.Issuer}'"
            );
        }

        return null;
    }

    /// <summary>
    /// Requires that the cluster issued a certificate and has not revoked it, and returns its holder. The certificate
    /// may have expired.
    /// </summary>
    private Credential RequireRenewable(X509Certificate2 certificate)
    {
        bool isTrusted = identity.TrustedCas.IsIssuerOf(certificate, ignoreValidityPeriod: true, out _);
        if (!isTrusted || !Credential.TryRead(certificate, out Credential holder))
        {
            throw CreateDeniedException(
                ErrorCode.CertificateUntrusted,
                "the monitors do not trust this host's certificate, because it was not issued by the cluster's "
                    + "current CA; if the CA has been rotated, rejoin with a token from 'cairn auth token'"
            );
        }

        string? revocation = holder.GetRevocationReason(feed.State.Map);
        if (revocation is not null)
        {
            throw CreateDeniedException(ErrorCode.CertificateRejected, revocation);
        }

        RequireKnownGeneration(holder);
        return holder;
    }

    /// <summary>
    /// Rejects a certificate whose generation is higher than any that this monitor knows to have been issued.
    /// Revocations cover generations up to a number, and a renewal keeps the generation. So renewing a revoked one is
    /// harmless, but a high one that was forged with an old CA's key would escape every revocation.
    /// </summary>
    private void RequireKnownGeneration(Credential holder)
    {
        // This is the generation of a certificate that is issued now, so existing ones may have it too.
        uint highestGeneration = feed.State.Map?.GetNextCertGeneration(holder.Name.ToString()) ?? 0;
        if (holder.Generation > highestGeneration)
        {
            // This monitor may only be behind the others, so the error is one that the caller can retry.
            throw CreateRpcException(
                StatusCode.Unavailable,
                $"mon.{settings.Name} has no record of certificate generation {holder.Generation} for {holder.Name}"
            );
        }
    }

    /// <summary>Submits the command that consumes a token, or returns its result if it was submitted before.</summary>
    private async Task<CommandResult> RedeemTokenAsync(
        RedeemRequest request,
        Claim claim,
        CertificateRecord certificate,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource mapWait = new(MapTimeout, time, cancellationToken);
        try
        {
            // This monitor may be behind, so it waits for the map that contains the token, or at least for the first
            // map.
            Epoch tokenEpoch = new(Math.Max(request.Epoch, 1));
            MonitorState state = await feed.WaitForEpochAsync(tokenEpoch, mapWait.Token);

            // The token is identified by the hash of its encoded claim. A caller that retries after a lost reply gets
            // the same command ID, and finds the result of its first attempt.
            ByteString tokenHash = JoinClaims.Hash(request.Claim);
            ByteString commandId = GetRedeemCommandId(tokenHash, request.PublicKey, certificate.IssuerKeyId);
            RedemptionLookup lookup = new(feed, commandId);
            CommandResult? earlier = lookup.Find();
            if (earlier is not null)
            {
                RequireEndorsement(request, claim);
                return earlier;
            }

            // The token is checked before the command is submitted, because unauthenticated peers must not be able to
            // fill the log.
            RequireTokenInMap(state.Map!, tokenHash, claim);
            RequireEndorsement(request, claim);
            RequirePossessionOfKey(state.Map!, request, claim);

            Command command = CreateRedeemCommand(commandId, tokenHash, claim, certificate);
            CommandResult reply = await SubmitAsync(command, settings.ClientTimeout, cancellationToken);

            using TimeoutSource resultWait = new(MapTimeout, time, cancellationToken);
            return await lookup.ConfirmAsync(reply, resultWait.Token)
                ?? throw CreateRpcException(
                    StatusCode.Unavailable,
                    $"mon.{settings.Name} has no record of the token's use, although a monitor has reported it; "
                        + "check the members in 'cairn mon stat'"
                );
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw CreateRpcException(
                StatusCode.Unavailable,
                $"mon.{settings.Name} has not yet received the map that contains the token, or its use"
            );
        }
        catch (MonitorException e)
        {
            throw CreateRpcException(StatusCode.Unavailable, e.Message);
        }
    }

    private static Command CreateRedeemCommand(
        ByteString commandId,
        ByteString tokenHash,
        Claim claim,
        CertificateRecord certificate
    )
    {
        AuthRedeemToken redeem = new()
        {
            TokenHash = tokenHash,
            Entity = claim.Entity,
            Hosts = { claim.Hosts },
            Certificate = certificate,
        };
        return new Command { Id = commandId, AuthRedeemToken = redeem };
    }

    private static void RequireEndorsement(RedeemRequest request, Claim claim)
    {
        if (JoinClaims.IsEndorsed(request, claim))
        {
            return;
        }

        throw CreateDeniedException(
            ErrorCode.TokenInvalid,
            "the request does not prove that the caller has the token; create and redeem it with the 'cairn' of this release"
        );
    }

    /// <summary>
    /// Requires that the caller has the private key. Otherwise a thief could register the keys of the daemons as its
    /// own, and have them revoked in its lockout.
    /// </summary>
    private static void RequirePossessionOfKey(OsdMap map, RedeemRequest request, Claim claim)
    {
        // The issuer of a volume host gets only the public key from that host.
        if (ClientCaps.Get(map, claim.Entity) == ClientCaps.VolumeHost)
        {
            return;
        }

        using ECDsa key = ECDsa.Create();
        key.ImportSubjectPublicKeyInfo(request.PublicKey.Span, out _);
        if (!key.VerifyData(request.Claim.Span, request.Signature.Span, HashAlgorithmName.SHA256))
        {
            throw CreateDeniedException(
                ErrorCode.TokenInvalid,
                "the request is not signed with the new key; redeem the token with the 'cairn' of this release"
            );
        }
    }

    /// <summary>Requires that the map lists an unused token for the claimed entity and hosts.</summary>
    private static void RequireTokenInMap(OsdMap map, ByteString tokenHash, Claim claim)
    {
        bool isTokenInMap = map.Revocations.JoinTokens.Any(token =>
            token.TokenHash == tokenHash && token.Entity == claim.Entity && token.Hosts.Equals(claim.Hosts)
        );
        if (!isTokenInMap)
        {
            throw CreateDeniedException(
                ErrorCode.TokenInvalid,
                "the token has already been used, has expired, or was revoked; "
                    + "create a new one with 'cairn auth token' of this release"
            );
        }
    }

    /// <summary>
    /// Creates the error for a command that was refused, or that succeeded without redeeming the token.
    /// </summary>
    private static RpcException CreateTokenRefusal(CommandResult result)
    {
        ErrorCode code = result.Code == ErrorCode.InUse ? ErrorCode.InUse : ErrorCode.TokenInvalid;
        string message = result.Status == CommandStatus.Ok ? "unknown token" : result.Message;
        return CreateDeniedException(code, message);
    }

    /// <summary>
    /// Derives the command ID from the token and the key, so that a caller whose reply was lost gets the same result
    /// again. The ID also depends on the CA, or a certificate that a rotation has locked out could be replaced that way.
    /// </summary>
    private static ByteString GetRedeemCommandId(ByteString tokenHash, ByteString publicKey, ulong issuerKeyId)
    {
        Span<byte> issuer = stackalloc byte[sizeof(ulong)];
        BinaryPrimitives.WriteUInt64LittleEndian(issuer, issuerKeyId);
        byte[] hash = SHA256.HashData([.. tokenHash.Span, .. publicKey.Span, .. issuer]);
        return ByteString.CopyFrom(hash, 0, CommandIdBytes);
    }

    /// <summary>
    /// Records a renewal in the cluster's list, at most once a day for each certificate unless the CAs have changed.
    /// Anyone who has seen a certificate can request its renewal, and must not be able to flood the log that way.
    /// </summary>
    /// <returns>True if nothing is left to record, or false if the monitors did not answer in time.</returns>
    private async Task<bool> TryRecordRenewalAsync(CertificateRecord renewed, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;

        // A certificate that is not listed yet is compared with an empty record, and therefore counts as changed.
        CertificateRecord known = state.Certificates.Find(renewed.Entity, renewed.KeyId) ?? new CertificateRecord();
        bool hasNewIssuer = renewed.IssuerKeyId != known.IssuerKeyId;
        bool hasNewerCas = renewed.TrustedCasVersion > known.TrustedCasVersion;
        bool isRecordOld = renewed.IssuedUnixMs > known.IssuedUnixMs + TimeSpan.MillisecondsPerDay;
        if (!hasNewIssuer && !hasNewerCas && !isRecordOld)
        {
            return true;
        }

        Command command = new() { AuthRenew = new AuthRenew { Certificate = renewed } };
        try
        {
            // A refusal is ignored. It means that the list is full and lacks this certificate, for which a CA rotation
            // therefore does not wait. Withholding the renewal would lock its holder out.
            await SubmitAsync(command, RecordTimeout, cancellationToken);
            return true;
        }
        catch (MonitorException)
        {
            return false;
        }
    }

    private async Task<CommandResult> SubmitAsync(
        Command command,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        HostPort[] monitors = [.. members.Members.Select(static m => m.Address)];
        await using MonitorSession session = new(monitors, identity, settings.Fsid, timeout, NullLogger.Instance);
        return await session.SubmitCommandAsync(command, cancellationToken);
    }

    private CertificateRecord Describe(
        ClusterCa ca,
        TrustedCas trustedCas,
        Credential holder,
        ServerCallContext context
    ) => new(ca.Describe(holder, time)) { Address = context.GetPeerAddress(), TrustedCasVersion = trustedCas.Version };

    /// <exception cref="IdentityException">This monitor does not have the key of the current CA.</exception>
    private (ClusterCa Ca, TrustedCas TrustedCas) OpenCa()
    {
        // 'cairn auth renew-ca' may have updated the file with a certificate that expires later.
        TrustedCas trustedCas = identity.TrustedCas.Merge(TrustedCas.Read(config.TlsDirectory));
        ClusterCa ca = ClusterCa.Open(config.TlsDirectory, trustedCas.Current);
        return (ca, trustedCas);
    }

    private (ClusterCa Ca, TrustedCas TrustedCas) OpenCaForRequest()
    {
        try
        {
            return OpenCa();
        }
        catch (IdentityException)
        {
            // The original error is replaced, so that unauthenticated peers do not learn any paths.
            throw CreateRpcException(
                StatusCode.Unavailable,
                $"mon.{settings.Name} cannot read the current CA key; "
                    + "copy the latest ca.key to the TLS directory of its host and "
                    + $"run 'cairn-bootstrap-mon --id {settings.Name}' there"
            );
        }
    }

    private static PublicKey ParsePublicKey(ByteString encoded)
    {
        using ECDsa key = ECDsa.Create();
        key.ImportSubjectPublicKeyInfo(encoded.Span, out _);

        ECCurve curve = key.ExportParameters(includePrivateParameters: false).Curve;
        if (!curve.IsNamed || curve.Oid?.Value != P256CurveOid)
        {
            throw new CryptographicException("not an ECDSA P-256 key");
        }

        return new PublicKey(key);
    }

    private static T ParseRequestField<T>(string what, Func<T> parse)
    {
        try
        {
            return parse();
        }
        catch (Exception e)
            when (e is CryptographicException or InvalidProtocolBufferException or PlatformNotSupportedException)
        {
            throw CreateRpcException(StatusCode.InvalidArgument, $"cannot parse the {what}: {e.Message}");
        }
    }

    /// <summary>Encodes a certificate in a reply, and disposes of the certificate.</summary>
    private CertificateReply CreateReply(X509Certificate2 certificate, TrustedCas trustedCas)
    {
        using (certificate)
        {
            return new CertificateReply
            {
                Certificate = ByteString.CopyFrom(certificate.RawData),
                TrustedCasVersion = trustedCas.Version,
                TrustedCas = { trustedCas.Encode() },
                SignedCas = feed.State.Map?.Revocations.TrustedCas,
            };
        }
    }

    private static RpcException CreateRpcException(StatusCode code, string message) => new(new Status(code, message));

    private static RpcException CreateDeniedException(ErrorCode code, string message) =>
        new(new Status(StatusCode.PermissionDenied, message), code.ToTrailers());
}
