using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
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
    private const string CurveOid = "1.2.840.10045.3.1.7";

    /// <summary>If a monitor needs longer than this to catch up, it leaves the token to another monitor.</summary>
    private static readonly TimeSpan MapTimeout = TimeSpan.FromSeconds(2);

    private static readonly TimeSpan KeyCheckInterval = TimeSpan.FromSeconds(5);

    /// <summary>A renewal does not need a quorum, so it waits only this long to be recorded.</summary>
    private static readonly TimeSpan RecordTimeout = TimeSpan.FromSeconds(1);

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

    public override async Task<CertificateReply> Renew(RenewRequest request, ServerCallContext context)
    {
        using X509Certificate2 old = ParseRequestField("certificate", () =>
            X509CertificateLoader.LoadCertificate(request.Certificate.Span)
        );
        if (
            !identity.TrustedCas.IsIssuerOf(old, ignoreValidityPeriod: true, out _)
            || !Credential.TryRead(old, out Credential holder)
        )
        {
            throw CreateDeniedException(
                ErrorCode.CertificateUntrusted,
                "the monitors do not trust this host's certificate, because it was not issued by the cluster's current CA; if the CA has "
                    + "been rotated, rejoin with a token from 'cairn auth token'"
            );
        }

        if (holder.GetRevocationReason(feed.State.Map) is { } revocation)
        {
            throw CreateDeniedException(ErrorCode.CertificateRejected, revocation);
        }

        // The new certificate has the same generation, so it is harmless if this monitor has not seen a revocation yet.
        // However, a generation that was never issued must have been forged with an old CA's key, and no revocation
        // would cover it.
        if (holder.Generation > (feed.State.Map?.GetNextCertGeneration(holder.Name.ToString()) ?? 0))
        {
            throw CreateRpcException(
                StatusCode.Unavailable,
                $"mon.{settings.Name} has no record of certificate generation {holder.Generation} for {holder.Name}"
            );
        }

        (ClusterCa ca, TrustedCas trustedCas) = OpenCaForRequest();
        using (ca)
        {
            CertificateReply reply = CreateReply(ca.Reissue(old, time), trustedCas);
            await TryRecordRenewalAsync(Describe(ca, holder, context), context.CancellationToken);
            return reply;
        }
    }

    public override async Task<CertificateReply> Redeem(RedeemRequest request, ServerCallContext context)
    {
        Claim claim = ParseRequestField("token", () => Claim.Parser.ParseFrom(request.Claim));
        PublicKey key = ParseRequestField("key", () => ParsePublicKey(request.PublicKey));
        // Open the CA before the token is consumed.
        (ClusterCa ca, TrustedCas trustedCas) = OpenCaForRequest();
        using (ca)
        {
            CertificateRecord certificate = Describe(
                ca,
                new Credential(default, KeyId: Credential.GetKeyId(key)),
                context
            );
            CommandResult result = await RedeemTokenAsync(request, claim, certificate, context.CancellationToken);
            // A client may have used this ID for another command. Only the result of redeeming a token names an entity.
            if (
                result.Status != CommandStatus.Ok
                || result.RedeemedEntity != claim.Entity
                || !EntityName.TryParse(claim.Entity, out EntityName name)
            )
            {
                throw CreateDeniedException(
                    result.Code == ErrorCode.InUse ? ErrorCode.InUse : ErrorCode.TokenInvalid,
                    result.Status == CommandStatus.Ok ? "unknown token" : result.Message
                );
            }

            return CreateReply(ca.Sign(new Credential(name, result.Generation), key, claim.Hosts, time), trustedCas);
        }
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
                identity.Update(ca.Reissue(identity.Certificate, time), trustedCas);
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
        // The state machine checks the version again, so the list that is checked here is the one that will be
        // replaced.
        Maps.Wire.TrustedCaList requested = command.TrustedCas;
        Maps.Wire.TrustedCaList? existing = map.Revocations.TrustedCas;
        if (requested.Version != (existing?.Version ?? 0) + 1)
        {
            return (ErrorCode.ConcurrentChange, "the list of trusted CAs was changed concurrently by another client");
        }

        try
        {
            TrustedCas before = existing is null ? own.TrustedCas : TrustedCas.From(existing);
            TrustedCas after = TrustedCas.From(requested);
            return after.Encode().Except(before.Encode()).Any()
                && !ClusterCa.IsSignedBy(before.Current, requested, command.Signature)
                    ? (
                        ErrorCode.CertificateUntrusted,
                        "the new CA was not signed with the key of the current CA; run 'cairn auth rotate-ca' of this release on a host that "
                            + "has the CA key"
                    )
                : after.IsIssuerOf(own.Certificate, ignoreValidityPeriod: false, out _) ? null
                : (
                    ErrorCode.CertificateInvalid,
                    $"{own.Name} would no longer be trusted, because its certificate was issued by '{own.Certificate.Issuer}'"
                );
        }
        catch (CryptographicException e)
        {
            return (ErrorCode.CertificateInvalid, $"invalid CA certificate: {e.Message}");
        }
    }

    private async Task<CommandResult> RedeemTokenAsync(
        RedeemRequest request,
        Claim claim,
        CertificateRecord certificate,
        CancellationToken cancellationToken
    )
    {
        using TimeoutSource timeout = new(MapTimeout, time, cancellationToken);
        try
        {
            MonitorState state = await feed.WaitForEpochAsync(new Epoch(Math.Max(request.Epoch, 1)), timeout.Token);
            ByteString hash = ByteString.CopyFrom(SHA256.HashData(request.Claim.Span));
            // The same token with the same key is the same command, so a caller whose reply was lost gets the same
            // result again.
            ByteString id = ByteString.CopyFrom(SHA256.HashData([.. hash.Span, .. request.PublicKey.Span]), 0, 16);
            if (state.Commands.Find(WireGuid.Read(id)) is { } cachedResult)
            {
                return cachedResult;
            }

            // Unauthenticated peers must not be able to fill the log.
            if (
                !state.Map!.Revocations.JoinTokens.Any(i =>
                    i.TokenHash == hash && i.Entity == claim.Entity && i.Hosts.Equals(claim.Hosts)
                )
            )
            {
                throw CreateDeniedException(
                    ErrorCode.TokenInvalid,
                    "the token has already been used, has expired, or was revoked; create a new one with 'cairn auth token'"
                );
            }

            AuthRedeemToken redeem = new()
            {
                TokenHash = hash,
                Entity = claim.Entity,
                Hosts = { claim.Hosts },
                Certificate = certificate,
            };
            return await SubmitAsync(
                new Command { Id = id, AuthRedeemToken = redeem },
                settings.ClientTimeout,
                cancellationToken
            );
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw CreateRpcException(
                StatusCode.Unavailable,
                $"mon.{settings.Name} has not yet received the map that contains the token"
            );
        }
        catch (MonitorException e)
        {
            throw CreateRpcException(StatusCode.Unavailable, e.Message);
        }
    }

    /// <summary>
    /// Updates the list of certificates, at most once a day for each certificate and CA, because anyone who has seen
    /// one can renew it.
    /// </summary>
    private async Task TryRecordRenewalAsync(CertificateRecord renewed, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        CertificateRecord known = state.Certificates.Find(renewed.Entity, renewed.KeyId) ?? new CertificateRecord();
        if (
            renewed.IssuerKeyId != known.IssuerKeyId
            || renewed.IssuedUnixMs > known.IssuedUnixMs + TimeSpan.MillisecondsPerDay
        )
        {
            try
            {
                await SubmitAsync(
                    new Command { AuthRenew = new AuthRenew { Certificate = renewed } },
                    RecordTimeout,
                    cancellationToken
                );
            }
            catch (MonitorException)
            {
                // The list keeps the earlier dates. The certificate is valid regardless.
            }
        }
    }

    private async Task<CommandResult> SubmitAsync(
        Command command,
        TimeSpan timeout,
        CancellationToken cancellationToken
    )
    {
        await using MonitorSession session = new(
            [.. members.Members.Select(static m => m.Address)],
            identity,
            settings.Fsid,
            timeout,
            NullLogger.Instance
        );
        return await session.SubmitCommandAsync(command, cancellationToken);
    }

    private CertificateRecord Describe(ClusterCa ca, Credential holder, ServerCallContext context) =>
        new(ca.Describe(holder, time)) { Address = context.GetPeerAddress() };

    /// <exception cref="IdentityException">This monitor does not have the key of the current CA.</exception>
    private (ClusterCa Ca, TrustedCas TrustedCas) OpenCa()
    {
        // 'cairn auth renew-ca' may have updated the file with a certificate that expires later.
        TrustedCas trustedCas = identity.TrustedCas.Merge(TrustedCas.Read(config.TlsDirectory));
        return (ClusterCa.Open(config.TlsDirectory, trustedCas.Current), trustedCas);
    }

    private (ClusterCa Ca, TrustedCas TrustedCas) OpenCaForRequest()
    {
        try
        {
            return OpenCa();
        }
        catch (IdentityException)
        {
            // Do not reveal paths to unauthenticated peers.
            throw CreateRpcException(
                StatusCode.Unavailable,
                $"mon.{settings.Name} cannot read the current CA key; copy the latest ca.key to the TLS directory of its host and "
                    + $"run 'cairn-bootstrap-mon --id {settings.Name}' there"
            );
        }
    }

    private static PublicKey ParsePublicKey(ByteString encoded)
    {
        using ECDsa key = ECDsa.Create();
        key.ImportSubjectPublicKeyInfo(encoded.Span, out _);
        return key.ExportParameters(includePrivateParameters: false).Curve is { IsNamed: true, Oid.Value: CurveOid }
            ? new PublicKey(key)
            : throw new CryptographicException("not an ECDSA P-256 key");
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

    private static CertificateReply CreateReply(X509Certificate2 certificate, TrustedCas trustedCas)
    {
        using (certificate)
        {
            return new CertificateReply
            {
                Certificate = ByteString.CopyFrom(certificate.RawData),
                TrustedCasVersion = trustedCas.Version,
                TrustedCas = { trustedCas.Encode() },
            };
        }
    }

    private static RpcException CreateRpcException(StatusCode code, string message) => new(new Status(code, message));

    private static RpcException CreateDeniedException(ErrorCode code, string message) =>
        new(new Status(StatusCode.PermissionDenied, message), code.ToTrailers());
}
