using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Configuration;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Requests certificates from the monitors. It tries each monitor in turn, because some may not have the CA key.
/// </summary>
public static class CertificateClient
{
    private static readonly TimeSpan RenewalTimeout = TimeSpan.FromSeconds(3);

    /// <summary>Redeeming a token changes the map, which may have to wait for an election.</summary>
    private static readonly TimeSpan RedeemTimeout = TimeSpan.FromSeconds(15);

    /// <summary>Renews the identity's certificate, whether or not renewal is due.</summary>
    /// <exception cref="MonitorException">
    /// The monitors rejected the request, or none of them could process it.
    /// </exception>
    public static async Task RenewAsync(
        EntityIdentity identity,
        IEnumerable<HostPort> monitors,
        CancellationToken cancellationToken
    )
    {
        RenewRequest request = new() { Certificate = ByteString.CopyFrom(identity.Certificate.RawData) };
        Task<(X509Certificate2, TrustedCas)> renewal = RequestCertificateAsync(
            monitors,
            identity.TrustedCas,
            connect: monitor => GrpcChannelFactory.CreateAnonymous(monitor, identity.TrustedCas, identity),
            RenewalTimeout,
            identity.Time,
            call: (client, options) => client.RenewAsync(request, options),
            report: null,
            cancellationToken
        );
        (X509Certificate2 renewed, TrustedCas trustedCas) = await renewal.ConfigureAwait(false);

        try
        {
            identity.Update(renewed, trustedCas);
        }
        catch (IdentityException e)
        {
            throw new MonitorException(StatusCode.Unavailable, e.Message, e);
        }
    }

    /// <summary>Exchanges a join token for a certificate. The private key never leaves this process.</summary>
    /// <param name="report">Receives the monitors' description of what the token has revoked.</param>
    /// <exception cref="MonitorException">
    /// The monitors rejected the request, or none of them could process it.
    /// </exception>
    public static Task<(X509Certificate2 Certificate, TrustedCas TrustedCas)> RedeemJoinTokenAsync(
        Token token,
        ECDsa key,
        TimeProvider time,
        CancellationToken cancellationToken,
        Action<string>? report = null
    )
    {
        ByteString claim = JoinClaims.RemoveSecret(token.Claim);
        ByteString signature = ByteString.CopyFrom(key.SignData(claim.Span, HashAlgorithmName.SHA256));
        return RedeemAsync(token, new PublicKey(key), signature, time, report, cancellationToken);
    }

    /// <summary>Exchanges the join token of a volume host for a certificate for a key that only that host has.</summary>
    /// <inheritdoc cref="RedeemJoinTokenAsync"/>
    public static Task<(X509Certificate2 Certificate, TrustedCas TrustedCas)> RedeemForVolumeHostAsync(
        Token token,
        PublicKey key,
        TimeProvider time,
        CancellationToken cancellationToken
    ) => RedeemAsync(token, key, signature: ByteString.Empty, time, report: null, cancellationToken);

    private static Task<(X509Certificate2 Certificate, TrustedCas TrustedCas)> RedeemAsync(
        Token token,
        PublicKey key,
        ByteString signature,
        TimeProvider time,
        Action<string>? report,
        CancellationToken cancellationToken
    )
    {
        ByteString publicKey = ByteString.CopyFrom(key.ExportSubjectPublicKeyInfo());
        RedeemRequest request = new()
        {
            Claim = JoinClaims.RemoveSecret(token.Claim),
            Epoch = token.Epoch,
            PublicKey = publicKey,
            Signature = signature,
            Endorsement = JoinClaims.Endorse(token.Claim, publicKey),
        };
        TrustedCas known = TrustedCas.From(token.TrustedCasVersion, token.TrustedCas);
        return RequestCertificateAsync(
            token.Monitors.Select(HostPort.Parse),
            known,
            connect: monitor => GrpcChannelFactory.CreateAnonymous(monitor, known),
            RedeemTimeout,
            time,
            call: (client, options) => client.RedeemAsync(request, options),
            report,
            cancellationToken
        );
    }

    /// <summary>Returns the CAs to trust after a reply. It takes nothing from the reply that a known CA has not signed.</summary>
    internal static TrustedCas ReadTrustedCas(CertificateReply reply, TrustedCas known)
    {
        TrustedCas offered = TrustedCas.From(reply.TrustedCasVersion, reply.TrustedCas);
        TrustedCas verified = known.AdoptIfSigned(reply.SignedCas).AdoptRenewals(offered.All);

        // A lower version shows the caller that the monitor has missed a step of the CA rotation.
        return verified with
        {
            Version = Math.Min(verified.Version, offered.Version),
        };
    }

    /// <summary>Calls the monitors in random order, until one issues a certificate or rejects the request.</summary>
    private static async Task<(X509Certificate2, TrustedCas)> RequestCertificateAsync(
        IEnumerable<HostPort> monitors,
        TrustedCas known,
        Func<HostPort, GrpcChannel> connect,
        TimeSpan timeout,
        TimeProvider time,
        Func<CertificateService.CertificateServiceClient, CallOptions, AsyncUnaryCall<CertificateReply>> call,
        Action<string>? report,
        CancellationToken cancellationToken
    )
    {
        // The random order spreads the load, because all daemons renew at the same time after a CA rotation.
        HostPort[] order = [.. monitors];
        Random.Shared.Shuffle(order);

        RpcException? errorToReport = null;
        foreach (HostPort monitor in order)
        {
            using GrpcChannel channel = connect(monitor);
            try
            {
                CertificateService.CertificateServiceClient client = new(channel);
                CallOptions options = new(deadline: time.GetDeadline(timeout), cancellationToken: cancellationToken);
                CertificateReply reply = await call(client, options).ConfigureAwait(false);
                report?.Invoke(reply.Message);

                X509Certificate2 certificate = X509CertificateLoader.LoadCertificate(reply.Certificate.Span);
                return (certificate, ReadTrustedCas(reply, known));
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.PermissionDenied or StatusCode.InvalidArgument)
            {
                // The request itself was rejected, so no other monitor is tried.
                throw new MonitorException(e.StatusCode, e.Status.Detail, e);
            }
            catch (RpcException e)
            {
                // This monitor may be down or lack the CA key, so the next one is tried.
                cancellationToken.ThrowIfCancellationRequested();
                errorToReport = RpcFailureClassifier.SelectErrorToReport(errorToReport, e);
            }
        }

        string reason = errorToReport is null
            ? "no monitor addresses are known"
            : RpcFailureClassifier.GetReason(errorToReport);
        throw new MonitorException(
            StatusCode.Unavailable,
            $"no monitor could issue a certificate: {reason}",
            errorToReport
        );
    }
}
