using System.Net.Http.Headers;
using System.Security.Cryptography.X509Certificates;
using System.Text.Json.Nodes;

namespace Cairn.Csi.Enrollment;

/// <summary>
/// Accesses the CertificateSigningRequests of the Kubernetes cluster in which this process runs, as its service
/// account.
/// </summary>
internal sealed class KubernetesApi : IDisposable
{
    private const string AccountDirectory = "/var/run/secrets/kubernetes.io/serviceaccount";

    private readonly HttpClient _http;

    /// <exception cref="IOException">This process does not run in a pod.</exception>
    public KubernetesApi()
    {
        if (
            Environment.GetEnvironmentVariable("KUBERNETES_SERVICE_HOST") is not { Length: > 0 } host
            || !int.TryParse(Environment.GetEnvironmentVariable("KUBERNETES_SERVICE_PORT"), out int port)
        )
        {
            throw new IOException(
                "nodes can be enrolled only from a pod: KUBERNETES_SERVICE_HOST or KUBERNETES_SERVICE_PORT is not set"
            );
        }

        X509ChainPolicy trust = new()
        {
            TrustMode = X509ChainTrustMode.CustomRootTrust,
            RevocationMode = X509RevocationMode.NoCheck,
        };
        trust.CustomTrustStore.ImportFromPemFile(Path.Combine(AccountDirectory, "ca.crt"));
        _http = new HttpClient(
            new SocketsHttpHandler { UseProxy = false, SslOptions = { CertificateChainPolicy = trust } }
        )
        {
            BaseAddress = new UriBuilder("https", host, port).Uri,
            Timeout = TimeSpan.FromSeconds(15),
        };
    }

    /// <param name="path">What follows the path of the collection.</param>
    /// <exception cref="IOException">The request failed.</exception>
    public async Task<JsonNode> SendAsync(HttpMethod method, string path, JsonNode? body, CancellationToken token)
    {
        using HttpRequestMessage request = new(
            method,
            $"/apis/certificates.k8s.io/v1/certificatesigningrequests{path}"
        );
        request.Content = body is null
            ? null
            : new StringContent(body.ToJsonString(), new MediaTypeHeaderValue("application/json"));

        // The kubelet replaces the token before it expires.
        request.Headers.Authorization = new(
            "Bearer",
            (await File.ReadAllTextAsync(Path.Combine(AccountDirectory, "token"), token)).Trim()
        );
        try
        {
            using HttpResponseMessage response = await _http.SendAsync(request, token);
            string text = await response.Content.ReadAsStringAsync(token);
            return response.IsSuccessStatusCode
                ? JsonNode.Parse(text)!
                : throw new IOException(
                    $"the Kubernetes API returned status {(int)response.StatusCode}: {text.Trim()}"
                );
        }
        catch (Exception e) when (e is HttpRequestException or TaskCanceledException && !token.IsCancellationRequested)
        {
            throw new IOException($"cannot reach the Kubernetes API: {e.Message}", e);
        }
    }

    public void Dispose() => _http.Dispose();
}
