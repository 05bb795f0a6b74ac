using System.Net;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;

namespace Cairn.S3.Tests.Gateway;

/// <summary>
/// The addresses, certificate and clients of a gateway that serves HTTP and HTTPS on consecutive ports.
/// </summary>
/// <remarks>Cairn.Cluster.Tests compiles this file too, for gateways that are processes.</remarks>
internal abstract class GatewayEndpoint(string address, int port, string directory)
{
    private readonly HttpClientFactory _http = new AnyCertificate();

    public string CertificatePath => Path.Combine(directory, $"s3-{port}.pem");

    protected int Port => port;

    protected string[] ListenOptions =>
        ["--http", $"{address}:{port}", "--https", $"{address}:{port + 1}", "--cert", CertificatePath];

    public string GetUrl(bool isHttps) => isHttps ? $"https://{address}:{port + 1}" : $"http://{address}:{port}";

    public AmazonS3Client Connect(AWSCredentials user, bool isHttps = false) =>
        new(
            user,
            new AmazonS3Config
            {
                ServiceURL = GetUrl(isHttps),
                ForcePathStyle = true,
                MaxErrorRetry = 0,
                HttpClientFactory = _http,
            }
        );

    public void WriteCertificate(string name, int? rsaBits = null)
    {
        using AsymmetricAlgorithm key = rsaBits is { } bits
            ? RSA.Create(bits)
            : ECDsa.Create(ECCurve.NamedCurves.nistP256);
        SubjectAlternativeNameBuilder names = new();
        names.AddIpAddress(IPAddress.Parse(address));
        CertificateRequest request = key is RSA rsa
            ? new($"CN={name}", rsa, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1)
            : new($"CN={name}", (ECDsa)key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(names.Build());
        using X509Certificate2 certificate = request.CreateSelfSigned(
            DateTimeOffset.UnixEpoch,
            DateTimeOffset.UnixEpoch.AddYears(100)
        );
        File.WriteAllLines(CertificatePath, [certificate.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem()]);
    }

    /// <param name="json">The output of <c>cairn s3 user create</c>.</param>
    public static AWSCredentials ParseCredentials(string json)
    {
        JsonNode key = JsonNode.Parse(json)!;
        return new BasicAWSCredentials((string)key["access_key"]!, (string)key["secret_key"]!);
    }

    private sealed class AnyCertificate : HttpClientFactory
    {
        public override HttpClient CreateHttpClient(IClientConfig clientConfig) =>
            new(
                new SocketsHttpHandler
                {
                    UseProxy = false,
                    SslOptions = { RemoteCertificateValidationCallback = (_, _, _, _) => true },
                }
            );
    }
}
