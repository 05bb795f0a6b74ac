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
/// Issues certificates, if this monitor can read the CA's key. The key is a file of its host, and is no part of what the monitors share:
/// so it is in no backup of theirs, and never crosses the network. The file is read for each certificate, so it may come and go.
/// </summary>
internal sealed class CertificateIssuer(
    CairnConfig config, MonitorSettings settings, EntityIdentity identity, StateFeed feed, MemberDirectory members, TimeProvider time)
    : CertificateService.CertificateServiceBase
{
    private const string CurveOid = "1.2.840.10045.3.1.7";

    /// <summary>If a monitor needs longer than this to catch up, it leaves the token to another one.</summary>
    private static readonly TimeSpan MapPatience = TimeSpan.FromSeconds(2);

    public override Task<CertificateReply> Renew(RenewRequest request, ServerCallContext context)
    {
        using X509Certificate2 old = Parse("certificate", () => X509CertificateLoader.LoadCertificate(request.Certificate.Span));
        if (!identity.Authorities.HaveIssued(old, atAnyTime: true, out _) || !Credential.TryRead(old, out Credential holder))
        {
            throw Denied(ErrorCode.CertificateUntrusted, "the certificate is not one of this cluster's CA");
        }

        if (holder.RevocationIn(feed.State.Map) is { } revocation)
        {
            throw Denied(ErrorCode.CertificateRejected, revocation);
        }

        // The new certificate has the same generation, so it does no harm if this monitor has not heard of a revocation yet. But a
        // generation that was never issued was forged with an old CA's key, and no revocation would cover it.
        if (holder.Generation > (feed.State.Map?.GenerationFor(holder.Name.ToString()) ?? 0))
        {
            throw Failure(StatusCode.Unavailable, $"mon.{settings.Name} knows nothing of generation {holder.Generation} of {holder.Name}");
        }

        (ClusterCa ca, Authorities authorities) = OpenForCall();
        using (ca)
        {
            return Task.FromResult(Reply(ca.SignAgain(old, time), authorities));
        }
    }

    public override async Task<CertificateReply> Redeem(RedeemRequest request, ServerCallContext context)
    {
        Claim claim = Parse("token", () => Claim.Parser.ParseFrom(request.Claim));
        PublicKey key = Parse("key", () => ReadKey(request.PublicKey));
        // Before the token is used up.
        (ClusterCa ca, Authorities authorities) = OpenForCall();
        using (ca)
        {
            CommandResult result = await UseUpAsync(request, claim, context.CancellationToken);
            // A client may have used this id for another command. Only the answer to a token names an entity.
            if (result.Status != CommandStatus.Ok || result.Redeemed != claim.Entity
                || !EntityName.TryParse(claim.Entity, out EntityName name))
            {
                throw Denied(ErrorCode.TokenInvalid, result.Status == CommandStatus.Ok ? "the token is not known" : result.Message);
            }

            return Reply(ca.Sign(new Credential(name, result.Generation), key, claim.Hosts, time), authorities);
        }
    }

    /// <summary>Renews this monitor's own certificate. It signs it itself if it can, since no other monitor may be up.</summary>
    /// <exception cref="MonitorException">Neither this monitor nor another could renew it.</exception>
    public async Task RenewOwnAsync(CancellationToken cancellationToken)
    {
        try
        {
            (ClusterCa ca, Authorities authorities) = Open();
            using (ca)
            {
                identity.Take(ca.SignAgain(identity.Certificate, time), authorities);
            }
        }
        catch (IdentityException)
        {
            await CertificateDesk.RenewAsync(identity, members.Advisers.Select(static m => m.Address), cancellationToken);
        }
    }

    /// <summary>Returns the reason why the cluster must not use these CAs, or null if it may.</summary>
    public static string? ObjectionTo(Maps.Wire.AuthorityList wanted, EntityIdentity own)
    {
        try
        {
            return Authorities.Of(wanted).HaveIssued(own.Certificate, atAnyTime: false, out _)
                ? null
                : $"nobody would trust {own.Name} any more, whose certificate is of '{own.Certificate.Issuer}'";
        }
        catch (CryptographicException e)
        {
            return $"that is no CA's certificate: {e.Message}";
        }
    }

    private async Task<CommandResult> UseUpAsync(RedeemRequest request, Claim claim, CancellationToken cancellationToken)
    {
        using TimeoutSource patience = new(MapPatience, time, cancellationToken);
        try
        {
            MonitorState state = await feed.WaitForAsync(new Epoch(Math.Max(request.Epoch, 1)), patience.Token);
            ByteString hash = ByteString.CopyFrom(SHA256.HashData(request.Claim.Span));
            // The same token with the same key is the same command, so a caller whose answer was lost gets it again.
            ByteString id = ByteString.CopyFrom(SHA256.HashData([.. hash.Span, .. request.PublicKey.Span]), 0, 16);
            if (state.Commands.Find(WireGuid.Read(id)) is { } known)
            {
                return known;
            }

            // Strangers must not be able to fill the log.
            if (!state.Map!.Keys.Invitations.Any(i => i.TokenHash == hash && i.Entity == claim.Entity && i.Hosts.Equals(claim.Hosts)))
            {
                throw Denied(
                    ErrorCode.TokenInvalid,
                    "the token was used already, has ended, or was taken back: 'cairn auth token' makes another");
            }

            await using MonitorSession session = new(
                [.. members.Members.Select(static m => m.Address)], identity, settings.Fsid, settings.ClientTimeout, NullLogger.Instance);
            AuthRedeem redeem = new() { TokenHash = hash, Entity = claim.Entity, Hosts = { claim.Hosts } };
            return await session.SubmitAsync(new Command { Id = id, AuthRedeem = redeem }, cancellationToken);
        }
        catch (OperationCanceledException) when (!cancellationToken.IsCancellationRequested)
        {
            throw Failure(StatusCode.Unavailable, $"mon.{settings.Name} does not have the map yet that knows the token");
        }
        catch (MonitorException e)
        {
            throw Failure(StatusCode.Unavailable, e.Message);
        }
    }

    /// <exception cref="IdentityException">This monitor does not have the key of the CA that issues certificates now.</exception>
    private (ClusterCa Ca, Authorities Authorities) Open()
    {
        // 'cairn auth renew-ca' may have given the file a certificate that lasts longer.
        Authorities authorities = identity.Authorities.Merge(Authorities.Read(config.TlsDirectory));
        return (ClusterCa.Open(config.TlsDirectory, authorities.Current), authorities);
    }

    private (ClusterCa Ca, Authorities Authorities) OpenForCall()
    {
        try
        {
            return Open();
        }
        catch (IdentityException)
        {
            // Strangers are told no paths.
            throw Failure(
                StatusCode.Unavailable,
                $"mon.{settings.Name} can't read the key of the CA that issues now: put the newest ca.key into its host's tls, "
                + $"and run 'cairn-bootstrap-mon --id {settings.Name}' there");
        }
    }

    private static PublicKey ReadKey(ByteString encoded)
    {
        using ECDsa key = ECDsa.Create();
        key.ImportSubjectPublicKeyInfo(encoded.Span, out _);
        return key.ExportParameters(includePrivateParameters: false).Curve is { IsNamed: true, Oid.Value: CurveOid }
            ? new PublicKey(key)
            : throw new CryptographicException("it is no ECDSA P-256 key");
    }

    private static T Parse<T>(string what, Func<T> parse)
    {
        try
        {
            return parse();
        }
        catch (Exception e) when (e is CryptographicException or InvalidProtocolBufferException or PlatformNotSupportedException)
        {
            throw Failure(StatusCode.InvalidArgument, $"the {what} can't be read: {e.Message}");
        }
    }

    private static CertificateReply Reply(X509Certificate2 certificate, Authorities authorities)
    {
        using (certificate)
        {
            return new CertificateReply
            {
                Certificate = ByteString.CopyFrom(certificate.RawData),
                AuthoritiesVersion = authorities.Version,
                Authorities = { authorities.Encode() },
            };
        }
    }

    private static RpcException Failure(StatusCode code, string message) => new(new Status(code, message));

    private static RpcException Denied(ErrorCode code, string message) =>
        new(new Status(StatusCode.PermissionDenied, message), code.ToTrailers());
}
