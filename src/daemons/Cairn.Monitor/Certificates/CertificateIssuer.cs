using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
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
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Cairn.Monitor.Certificates;

/// <summary>
/// Issues certificates, if this monitor can read the CA's key. The key is a local file and is not part of the replicated state, so it is
/// never included in monitor backups or sent over the network. The file is read for each certificate, so it can be added or removed at any
/// time.
/// </summary>
internal sealed class CertificateIssuer(
    CairnConfig config, MonitorSettings settings, EntityIdentity identity, StateFeed feed, MonitorMembership members, TimeProvider time)
    : CertificateService.CertificateServiceBase
{
    private const string CurveOid = "1.2.840.10045.3.1.7";

    /// <summary>If a monitor needs longer than this to catch up, it leaves the token to another monitor.</summary>
    private static readonly TimeSpan MapTimeout = TimeSpan.FromSeconds(2);

    public override Task<CertificateReply> Renew(RenewRequest request, ServerCallContext context)
    {
        using X509Certificate2 old = ParseRequestField(
            "certificate", () => X509CertificateLoader.LoadCertificate(request.Certificate.Span));
        if (!identity.TrustedCas.IsIssuerOf(old, ignoreValidityPeriod: true, out _) || !Credential.TryRead(old, out Credential holder))
        {
            throw CreateDeniedException(ErrorCode.CertificateUntrusted, "the certificate was not issued by this cluster's CA");
        }

        if (holder.GetRevocationReason(feed.State.Map) is { } revocation)
        {
            throw CreateDeniedException(ErrorCode.CertificateRejected, revocation);
        }

        // The new certificate has the same generation, so it is harmless if this monitor has not seen a revocation yet. However, a
        // generation that was never issued must have been forged with an old CA's key, and no revocation would cover it.
        if (holder.Generation > (feed.State.Map?.GetNextCertGeneration(holder.Name.ToString()) ?? 0))
        {
            throw CreateRpcException(StatusCode.Unavailable,
                $"mon.{settings.Name} has no record of certificate generation {holder.Generation} for {holder.Name}");
        }

        (ClusterCa ca, TrustedCas trustedCas) = OpenCaForRequest();
        using (ca)
        {
            return Task.FromResult(CreateReply(ca.Reissue(old, time), trustedCas));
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
            CommandResult result = await RedeemTokenAsync(request, claim, context.CancellationToken);
            // A client may have used this ID for another command. Only the result of redeeming a token names an entity.
            if (result.Status != CommandStatus.Ok || result.RedeemedEntity != claim.Entity
                || !EntityName.TryParse(claim.Entity, out EntityName name))
            {
                throw CreateDeniedException(ErrorCode.TokenInvalid, result.Status == CommandStatus.Ok ? "unknown token" : result.Message);
            }

            return CreateReply(ca.Sign(new Credential(name, result.Generation), key, claim.Hosts, time), trustedCas);
        }
    }

    /// <summary>
    /// Renews this monitor's own certificate. It signs the certificate locally if it can, because no other monitor may be up.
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
            await CertificateClient.RenewAsync(identity, members.KnownPeers.Select(static m => m.Address), cancellationToken);
        }
    }

    /// <summary>Returns the reason why the cluster must not use these CAs, or null if they are acceptable.</summary>
    public static string? ValidateTrustedCas(Maps.Wire.TrustedCaList requested, EntityIdentity own)
    {
        try
        {
            return TrustedCas.From(requested).IsIssuerOf(own.Certificate, ignoreValidityPeriod: false, out _)
                ? null
                : $"{own.Name} would no longer be trusted, because its certificate was issued by '{own.Certificate.Issuer}'";
        }
        catch (CryptographicException e)
        {
            return $"invalid CA certificate: {e.Message}";
        }
    }

    private async Task<CommandResult> RedeemTokenAsync(RedeemRequest request, Claim claim, CancellationToken cancellationToken)
    {
        using TimeoutSource timeout = new(MapTimeout, time, cancellationToken);
        try
        {
            MonitorState state = await feed.WaitForEpochAsync(new Epoch(Math.Max(request.Epoch, 1)), timeout.Token);
            ByteString hash = ByteString.CopyFrom(SHA256.HashData(request.Claim.Span));
            // The same token with the same key is the same command, so a caller whose reply was lost gets the same result again.
            ByteString id = ByteString.CopyFrom(SHA256.HashData([.. hash.Span, .. request.PublicKey.Span]), 0, 16);
            if (state.Commands.Find(WireGuid.Read(id)) is { } cachedResult)
            {
                return cachedResult;
            }

            // Unauthenticated peers must not be able to fill the log.
            if (!state.Map!.Revocations.JoinTokens.Any(i => i.TokenHash == hash && i.Entity == claim.Entity && i.Hosts.Equals(claim.Hosts)))
            {
                throw CreateDeniedException(
                    ErrorCode.TokenInvalid,
                    "the token has already been used, has expired, or was revoked; create a new one with 'cairn auth token'");
            }

            await using MonitorSession session = new(
                [.. members.Members.Select(static m => m.Address)], identity, settings.Fsid, settings.ClientTimeout, NullLogger.Instance);
            AuthRedeemToken redeem = new() { TokenHash = hash, Entity = claim.Entity, Hosts = { claim.Hosts } };
            return await session.SubmitCommandAsync(new Command { Id = id, AuthRedeemToken = redeem }, cancellationToken);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw CreateRpcException(StatusCode.Unavailable, $"mon.{settings.Name} has not yet received the map that contains the token");
        }
        catch (MonitorException e)
        {
            throw CreateRpcException(StatusCode.Unavailable, e.Message);
        }
    }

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
                + $"run 'cairn-bootstrap-mon --id {settings.Name}' there");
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
        catch (Exception e) when (e is CryptographicException or InvalidProtocolBufferException or PlatformNotSupportedException)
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
