using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Token = Cairn.Messaging.Wire.Token;

namespace Cairn.Control;

/// <summary>Issues the identities of hosts that may use only published volumes, such as Kubernetes nodes.</summary>
public sealed class VolumeHostIssuer
{
    private static readonly TimeSpan TokenLifetime = TimeSpan.FromMinutes(2);

    private readonly MonitorConnection _monitors;

    internal VolumeHostIssuer(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Issues a certificate for a client that can use only the volumes that are published to it. This registers the
    /// client with the monitors, creates a short-lived join token (a one-time permit to have a key signed), and redeems
    /// it for the certificate. The caller needs no more than <c>profile volume-host-issuer</c>.
    /// </summary>
    /// <remarks>The client's earlier certificates are revoked.</remarks>
    /// <returns>
    /// The certificate and the trusted CAs as PEM, for <see cref="SaveIdentity"/> on the host that has the private key.
    /// </returns>
    public async Task<string> IssueAsync(string client, PublicKey key, CancellationToken cancellationToken = default)
    {
        // The monitors accept this command without a change if the client already exists with these capabilities.
        AuthAdd addIfMissing = new()
        {
            Entity = client,
            Caps = new() { Mon = ClientCaps.VolumeHost.Mon, Osd = ClientCaps.VolumeHost.Osd },
        };
        await _monitors.ExecuteCommandAsync(new Command { AuthAdd = addIfMissing }, cancellationToken);

        // Confirm allows the earlier certificates to be revoked even if the client has volumes open.
        IssuanceRequest request = new(EntityName.Parse(client), Hosts: [], Confirm: true);

        // isIssue only makes the cluster log show the command as "auth issue" instead of "auth token".
        Token token = await JoinTokenFactory.CreateAsync(
            _monitors,
            request,
            TokenLifetime,
            cancellationToken,
            isIssue: true
        );

        try
        {
            // When the token is redeemed, the monitors sign the key and revoke the earlier certificates.
            (X509Certificate2 certificate, TrustedCas trusted) = await CertificateClient.RedeemForVolumeHostAsync(
                token,
                key,
                _monitors.Time,
                cancellationToken
            );
            return $"{certificate.ExportCertificatePem()}\n{trusted.ToPem()}";
        }
        catch (MonitorException e)
        {
            throw AdminException.From(e);
        }
    }

    /// <summary>Writes a private key and the result of <see cref="IssueAsync"/> to a directory.</summary>
    public static void SaveIdentity(string tlsDirectory, string client, ECDsa key, string certificates)
    {
        Directory.CreateDirectory(tlsDirectory);

        // The first PEM block is the client's certificate. The trusted CAs follow it.
        Index endOfCertificate = PemEncoding.Find(certificates).Location.End;
        string trustedCas = certificates[endOfCertificate..].TrimStart();
        PemFile.Replace(Path.Combine(tlsDirectory, TrustedCas.FileName), trustedCas, isSecret: false);

        using X509Certificate2 certificate = X509Certificate2.CreateFromPem(certificates);
        PemFile.WriteIdentity(tlsDirectory, EntityName.Parse(client), key, certificate);
    }
}
