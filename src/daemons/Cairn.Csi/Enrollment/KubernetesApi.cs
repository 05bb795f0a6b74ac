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
    private const string CollectionPath = "/apis/certificates.k8s.io/v1/certificatesigningrequests";

    private readonly HttpClient _http;

    /// <exception cref="IOException">This process does not run in a pod.</exception>
    public KubernetesApi()
    {
        string? host = Environment.GetEnvironmentVariable("KUBERNETES_SERVICE_HOST");
        string? portText = Environment.GetEnvironmentVariable("KUBERNETES_SERVICE_PORT");
        if (string.IsNullOrEmpty(host) || !int.TryParse(portText, out int port))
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

        SocketsHttpHandler handler = new() { UseProxy = false, SslOptions = { CertificateChainPolicy = trust } };
        _http = new HttpClient(handler)
        {
            BaseAddress = new UriBuilder("https", host, port).Uri,
            Timeout = TimeSpan.FromSeconds(15),
        };
    }

    /// <summary>Sends a request, and returns the body of its response.</summary>
    /// <param name="path">What follows the path of the collection.</param>
    /// <exception cref="IOException">The request failed.</exception>
    public async Task<JsonNode> SendAsync(HttpMethod method, string path, JsonNode? body, CancellationToken token)
    {
        using HttpRequestMessage request = new(method, CollectionPath + path);
        if (body is not null)
        {
            request.Content = new StringContent(body.ToJsonString(), new MediaTypeHeaderValue("application/json"));
        }

        // The bearer token is read for each request, because the kubelet replaces it before it expires.
        string bearerToken = await File.ReadAllTextAsync(Path.Combine(AccountDirectory, "token"), token);
        request.Headers.Authorization = new("Bearer", bearerToken.Trim());

        try
        {
            using HttpResponseMessage response = await _http.SendAsync(request, token);
            string text = await response.Content.ReadAsStringAsync(token);
            if (!response.IsSuccessStatusCode)
            {
                throw new IOException($"the Kubernetes API returned status {(int)response.StatusCode}: {text.Trim()}");
            }

            return JsonNode.Parse(text)!;
        }
        catch (Exception e) when (IsTransportFailure(e) && !token.IsCancellationRequested)
        {
            throw new IOException($"cannot reach the Kubernetes API: {e.Message}", e);
        }
    }

    public void Dispose() => _http.Dispose();

    /// <summary>HttpClient reports its timeout as a <see cref="TaskCanceledException"/>.</summary>
    private static bool IsTransportFailure(Exception e) => e is HttpRequestException or TaskCanceledException;
}
