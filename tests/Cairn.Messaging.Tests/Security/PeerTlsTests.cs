using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Messaging.Tests.ControlPlane;

namespace Cairn.Messaging.Tests.Security;

public sealed class PeerTlsTests : IDisposable
{
    private readonly TestCluster _cluster = new();

    public void Dispose() => _cluster.Dispose();

    [Fact]
    public async Task A_daemon_does_not_fetch_the_issuer_that_a_certificate_names()
    {
        using TcpListener issuerSite = new(IPAddress.Loopback, 0);
        issuerSite.Start();
        using X509Certificate2 foreign = CreateCertificate(issuerUrl: $"http://{issuerSite.LocalEndpoint}/ca.crt");
        await using FakeMonitor monitor = new(_cluster.IssueIdentity(EntityName.Monitor("a")));

        await ConnectUntilRefusedAsync(monitor.Address, foreign);

        Assert.False(issuerSite.Pending());
    }

    private static async Task ConnectUntilRefusedAsync(HostPort address, X509Certificate2 certificate)
    {
        using TcpClient client = new();
        await client.ConnectAsync(address.Host, address.Port);
        await using SslStream tls = new(client.GetStream());
        SslClientAuthenticationOptions options = new()
        {
            ApplicationProtocols = [SslApplicationProtocol.Http2],
            ClientCertificateContext = SslStreamCertificateContext.Create(certificate, null, offline: true),
            RemoteCertificateValidationCallback = static (_, presented, _, _) => presented is not null,
        };

        try
        {
            // With TLS 1.3, a client finishes its handshake before the server has checked the certificate.
            await tls.AuthenticateAsClientAsync(options);
            await tls.CopyToAsync(Stream.Null);
        }
        catch (IOException)
        {
            // The server has reset the connection instead of closing it.
        }
    }

    private static X509Certificate2 CreateCertificate(string issuerUrl)
    {
        using var key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        CertificateRequest request = new("CN=client.unknown", key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(new X509AuthorityInformationAccessExtension(ocspUris: null, [issuerUrl]));
        using X509Certificate2 certificate = request.Create(
            new X500DistinguishedName("CN=unknown CA"),
            X509SignatureGenerator.CreateForECDsa(key),
            DateTimeOffset.UtcNow.AddDays(-1),
            DateTimeOffset.UtcNow.AddDays(1),
            serialNumber: [1]
        );
        return certificate.CopyWithPrivateKey(key);
    }
}
