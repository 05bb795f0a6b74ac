using System.Collections.Concurrent;
using System.Net.Http.Headers;
using Cairn.S3.Hosting;

namespace Cairn.S3.Events;

/// <summary>An endpoint that is in effect.</summary>
/// <param name="BearerToken">Empty if it has none.</param>
internal readonly record struct Webhook(EndpointRecord Endpoint, string BearerToken);

/// <summary>
/// Posts messages to endpoints. It follows no redirect and uses no proxy, so it contacts no other host.
/// </summary>
internal sealed class WebhookClient(TimeProvider time) : IDisposable
{
    /// <summary>The limit for all buckets together. Each endpoint has its own, so a slow one delays no other.</summary>
    private const int MaxRequestsPerEndpoint = 64;

    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(10);

    /// <summary>The connection pools, by the CAs that they trust.</summary>
    private readonly ConcurrentDictionary<string, Lazy<HttpMessageInvoker>> _pools = new();

    private readonly ConcurrentDictionary<string, SemaphoreSlim> _slots = new();

    /// <returns>Null if the endpoint has accepted the message, or else the reason for the failure.</returns>
    public async Task<string?> PostAsync(Webhook webhook, ReadOnlyMemory<byte> message, CancellationToken token)
    {
        SemaphoreSlim slots = _slots.GetOrAdd(webhook.Endpoint.Name, static _ => new(MaxRequestsPerEndpoint));
        await slots.WaitAsync(token);
        try
        {
            return await SendAsync(webhook, message, token);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return $"it did not respond within {RequestTimeout.TotalSeconds} seconds";
        }
        catch (HttpRequestException e)
        {
            return e.GetBaseException().Message;
        }
        finally
        {
            slots.Release();
        }
    }

    public void Dispose()
    {
        foreach (Lazy<HttpMessageInvoker> pool in _pools.Values.Where(static pool => pool.IsValueCreated))
        {
            pool.Value.Dispose();
        }
    }

    /// <param name="trustedCas">In PEM format, or empty for those of the host.</param>
    private static HttpMessageInvoker CreatePool(string trustedCas)
    {
        SocketsHttpHandler handler = new()
        {
            AllowAutoRedirect = false,
            UseProxy = false,
            UseCookies = false,
            ConnectTimeout = RequestTimeout,

            // New connections resolve the host's name again.
            PooledConnectionLifetime = TimeSpan.FromMinutes(5),
            SslOptions = { CertificateChainPolicy = OutgoingTls.CreateTrustPolicy(trustedCas) },
        };
        return new HttpMessageInvoker(handler);
    }

    private async Task<string?> SendAsync(Webhook webhook, ReadOnlyMemory<byte> message, CancellationToken token)
    {
        using HttpRequestMessage request = new(HttpMethod.Post, webhook.Endpoint.Url);
        request.Content = new ReadOnlyMemoryContent(message);
        request.Content.Headers.ContentType = new MediaTypeHeaderValue("application/json");
        request.Headers.UserAgent.ParseAdd("cairn-s3");
        if (webhook.BearerToken.Length > 0)
        {
            request.Headers.TryAddWithoutValidation("Authorization", $"Bearer {webhook.BearerToken}");
        }

        Lazy<HttpMessageInvoker> pool = _pools.GetOrAdd(webhook.Endpoint.TrustedCas, static cas =>
            new(() => CreatePool(cas))
        );
        using CancellationTokenSource timeout = new(RequestTimeout, time);
        using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(token, timeout.Token);

        // The body of the response is not read, so its size does not matter.
        using HttpResponseMessage response = await pool.Value.SendAsync(request, either.Token);
        return response.IsSuccessStatusCode ? null : $"it responded with status {(int)response.StatusCode}";
    }
}
