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
    /// Adds a client that can use only the volumes that are published to it, unless it exists, and certifies its key.
    /// Its earlier certificates are revoked. This needs no more than <c>profile volume-host-issuer</c>.
    /// </summary>
    /// <returns>
    /// The certificate and the trusted CAs as PEM, for <see cref="SaveIdentity"/> on the host that has the private key.
    /// </returns>
    public async Task<string> IssueAsync(string client, PublicKey key, CancellationToken cancellationToken = default)
    {
        AuthAdd add = new()
        {
            Entity = client,
            Caps = new() { Mon = ClientCaps.VolumeHost.Mon, Osd = ClientCaps.VolumeHost.Osd },
        };
        await _monitors.ExecuteCommandAsync(new Command { AuthAdd = add }, cancellationToken);

        // The monitors sign a key in exchange for a join token, so a short-lived token is created and redeemed at once.
        IssuanceRequest request = new(EntityName.Parse(client), Hosts: [], Confirm: true);
        Token token = await JoinTokenFactory.CreateAsync(
            _monitors,
            request,
            TokenLifetime,
            cancellationToken,
            isIssue: true
        );

        try
        {
            (X509Certificate2 certificate, TrustedCas trusted) = await CertificateClient.RedeemJoinTokenAsync(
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
