using System.Diagnostics;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json.Nodes;
using Amazon.Runtime;
using Amazon.S3;
using Cairn.Cluster.Tests.Harness;

namespace Cairn.Cluster.Tests.S3;

/// <summary>A cairn-s3 process that serves HTTP, HTTPS and metrics on consecutive ports.</summary>
internal sealed class GatewayProcess(TestCluster cluster, int port, params string[] options) : IAsyncDisposable
{
    private readonly HttpClientFactory _http = new AnyCertificate();
    private Process? _process;

    public string CertificatePath => Path.Combine(cluster.DataDirectory, $"s3-{port}.pem");

    public static async Task<AWSCredentials> CreateUserAsync(TestCluster cluster, string name)
    {
        JsonNode key = JsonNode.Parse(await cluster.CairnAsync("s3", "user", "create", name, "--format", "json"))!;
        return new BasicAWSCredentials((string)key["access_key"]!, (string)key["secret_key"]!);
    }

    public string GetUrl(bool isHttps) => isHttps ? $"https://{cluster.Address}:{port + 1}" : $"http://{cluster.Address}:{port}";

    public AmazonS3Client Connect(AWSCredentials user, bool isHttps = false) => new(
        user, new AmazonS3Config { ServiceURL = GetUrl(isHttps), ForcePathStyle = true, MaxErrorRetry = 0, HttpClientFactory = _http });

    public void WriteCertificate(string name, int? rsaBits = null)
    {
        using AsymmetricAlgorithm key = rsaBits is { } bits ? RSA.Create(bits) : ECDsa.Create(ECCurve.NamedCurves.nistP256);
        SubjectAlternativeNameBuilder names = new();
        names.AddIpAddress(System.Net.IPAddress.Parse(cluster.Address));
        CertificateRequest request = key is RSA rsa
            ? new($"CN={name}", rsa, HashAlgorithmName.SHA256, RSASignaturePadding.Pkcs1)
            : new($"CN={name}", (ECDsa)key, HashAlgorithmName.SHA256);
        request.CertificateExtensions.Add(names.Build());
        using X509Certificate2 certificate = request.CreateSelfSigned(DateTimeOffset.UnixEpoch, DateTimeOffset.UnixEpoch.AddYears(100));
        File.WriteAllLines(CertificatePath, [certificate.ExportCertificatePem(), key.ExportPkcs8PrivateKeyPem()]);
    }

    public async Task StartAsync()
    {
        WriteCertificate("first");
        string log = Path.Combine(cluster.DataDirectory, "log", $"s3-{port}.log");
        await File.WriteAllTextAsync(log, "");
        _process = Process.Start(
            "/bin/sh",
            [
                "-c", "exec \"$@\" >>\"$0\" 2>&1", log, CairnExecutable.GetPath("cairn-s3"), "--conf", cluster.ConfPath, "--http",
                $"{cluster.Address}:{port}", "--https", $"{cluster.Address}:{port + 1}", "--cert", CertificatePath,
                "--metrics", $"{cluster.Address}:{port + 2}", "--domain", "s3.test", .. options,
            ]);
        await ClusterWaits.WaitForLogAsync(log, "serving S3 at https");
    }

    /// <summary>Stops it as systemd does, which releases the maintenance lock.</summary>
    public async Task StopAsync()
    {
        (await CairnExecutable.RunAsync("/bin/sh", ["-c", $"kill {_process!.Id}"], new Dictionary<string, string>())).EnsureSuccess();
        await _process.WaitForExitAsync().WaitAsync(Hang.Limit);
        Assert.Equal(0, _process.ExitCode);
    }

    /// <summary>Kills it.</summary>
    public async ValueTask DisposeAsync()
    {
        using Process? process = Interlocked.Exchange(ref _process, null);
        process?.Kill();
        await (process?.WaitForExitAsync() ?? Task.CompletedTask);
    }

    private sealed class AnyCertificate : HttpClientFactory
    {
        public override HttpClient CreateHttpClient(IClientConfig clientConfig) =>
            new(new SocketsHttpHandler { UseProxy = false, SslOptions = { RemoteCertificateValidationCallback = (_, _, _, _) => true } });
    }
}
