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
        (X509Certificate2 renewed, TrustedCas trustedCas) = await RequestCertificateAsync(
                monitors,
                monitor => GrpcChannelFactory.CreateAnonymous(monitor, identity.TrustedCas, identity),
                RenewalTimeout,
                identity.Time,
                (client, options) => client.RenewAsync(request, options),
                cancellationToken
            )
            .ConfigureAwait(false);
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
    /// <exception cref="MonitorException">
    /// The monitors rejected the request, or none of them could process it.
    /// </exception>
    public static Task<(X509Certificate2 Certificate, TrustedCas TrustedCas)> RedeemJoinTokenAsync(
        Token token,
        PublicKey key,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        RedeemRequest request = new()
        {
            Claim = token.Claim,
            Epoch = token.Epoch,
            PublicKey = ByteString.CopyFrom(key.ExportSubjectPublicKeyInfo()),
        };
        return RequestCertificateAsync(
            token.Monitors.Select(HostPort.Parse),
            monitor => GrpcChannelFactory.CreateAnonymous(monitor, TrustedCas.From(0, token.TrustedCas)),
            RedeemTimeout,
            time,
            (client, options) => client.RedeemAsync(request, options),
            cancellationToken
        );
    }

    private static async Task<(X509Certificate2, TrustedCas)> RequestCertificateAsync(
        IEnumerable<HostPort> monitors,
        Func<HostPort, GrpcChannel> connect,
        TimeSpan timeout,
        TimeProvider time,
        Func<CertificateService.CertificateServiceClient, CallOptions, AsyncUnaryCall<CertificateReply>> call,
        CancellationToken cancellationToken
    )
    {
        RpcException? last = null;
        HostPort[] order = [.. monitors];
        Random.Shared.Shuffle(order); // Spread the load: after a CA rotation, all daemons renew at the same time.
        foreach (HostPort monitor in order)
        {
            using GrpcChannel channel = connect(monitor);
            try
            {
                CertificateReply reply = await call(
                        new CertificateService.CertificateServiceClient(channel),
                        new CallOptions(deadline: time.GetDeadline(timeout), cancellationToken: cancellationToken)
                    )
                    .ConfigureAwait(false);
                return (
                    X509CertificateLoader.LoadCertificate(reply.Certificate.Span),
                    TrustedCas.From(reply.TrustedCasVersion, reply.TrustedCas)
                );
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.PermissionDenied or StatusCode.InvalidArgument)
            {
                throw new MonitorException(e.StatusCode, e.Status.Detail, e);
            }
            catch (RpcException e)
            {
                cancellationToken.ThrowIfCancellationRequested();
                last = RpcFailureClassifier.SelectErrorToReport(last, e);
            }
        }

        string reason = last is null ? "no monitor addresses are known" : RpcFailureClassifier.GetReason(last);
        throw new MonitorException(StatusCode.Unavailable, $"no monitor could issue a certificate: {reason}", last);
    }
}
