using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Configuration;
using Cairn.Messaging.Wire;
using Cairn.Security;
using Google.Protobuf;
using Grpc.Core;
using Grpc.Net.Client;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Asks the monitors for certificates. It tries one after the other, since some may lack the CA's key.</summary>
public static class CertificateDesk
{
    private static readonly TimeSpan RenewalPatience = TimeSpan.FromSeconds(3);

    /// <summary>Redeeming a token changes the map, which may have to wait for an election.</summary>
    private static readonly TimeSpan TokenPatience = TimeSpan.FromSeconds(15);

    /// <summary>Asks for the identity's certificate to be renewed, whether that is due or not.</summary>
    /// <exception cref="MonitorException">The monitors refuse, or none could do it.</exception>
    public static async Task RenewAsync(EntityIdentity identity, IEnumerable<HostPort> monitors, CancellationToken cancellationToken)
    {
        RenewRequest request = new() { Certificate = ByteString.CopyFrom(identity.Certificate.RawData) };
        (X509Certificate2 renewed, Authorities authorities) = await AskAsync(
            monitors,
            monitor => GrpcChannels.CreateAnonymous(monitor, identity.Authorities, identity),
            RenewalPatience,
            identity.Time,
            (desk, options) => desk.RenewAsync(request, options),
            cancellationToken).ConfigureAwait(false);
        try
        {
            identity.Take(renewed, authorities);
        }
        catch (IdentityException e)
        {
            throw new MonitorException(StatusCode.Unavailable, e.Message, e);
        }
    }

    /// <summary>Gets the certificate that a token stands for. The private key does not leave this process.</summary>
    /// <exception cref="MonitorException">The monitors refuse, or none could do it.</exception>
    public static Task<(X509Certificate2 Certificate, Authorities Authorities)> RedeemAsync(
        Token token, ECDsa key, TimeProvider time, CancellationToken cancellationToken)
    {
        RedeemRequest request = new()
        {
            Claim = token.Claim, Epoch = token.Epoch, PublicKey = ByteString.CopyFrom(key.ExportSubjectPublicKeyInfo()),
        };
        return AskAsync(
            token.Monitors.Select(HostPort.Parse),
            monitor => GrpcChannels.CreateAnonymous(monitor, Authorities.Of(0, token.Authorities)),
            TokenPatience,
            time,
            (desk, options) => desk.RedeemAsync(request, options),
            cancellationToken);
    }

    private static async Task<(X509Certificate2, Authorities)> AskAsync(
        IEnumerable<HostPort> monitors,
        Func<HostPort, GrpcChannel> connect,
        TimeSpan patience,
        TimeProvider time,
        Func<CertificateService.CertificateServiceClient, CallOptions, AsyncUnaryCall<CertificateReply>> call,
        CancellationToken cancellationToken)
    {
        RpcException? last = null;
        HostPort[] order = [.. monitors];
        Random.Shared.Shuffle(order); // When the CA changes, all daemons come at once.
        foreach (HostPort monitor in order)
        {
            using GrpcChannel channel = connect(monitor);
            try
            {
                CertificateReply reply = await call(
                    new CertificateService.CertificateServiceClient(channel),
                    new CallOptions(deadline: time.GetDeadline(patience), cancellationToken: cancellationToken)).ConfigureAwait(false);
                return (
                    X509CertificateLoader.LoadCertificate(reply.Certificate.Span),
                    Authorities.Of(reply.AuthoritiesVersion, reply.Authorities));
            }
            catch (RpcException e) when (e.StatusCode is StatusCode.PermissionDenied or StatusCode.InvalidArgument)
            {
                throw new MonitorException(e.StatusCode, e.Status.Detail, e);
            }
            catch (RpcException e)
            {
                cancellationToken.ThrowIfCancellationRequested();
                last = RpcFailures.MoreTelling(last, e);
            }
        }

        string why = last is null ? "there is none to ask" : RpcFailures.ReasonOf(last);
        throw new MonitorException(StatusCode.Unavailable, $"no monitor could issue a certificate: {why}", last);
    }
}
