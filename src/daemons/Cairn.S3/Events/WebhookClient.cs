using System.Collections.Concurrent;
using System.Net;
using System.Net.Http.Headers;
using Cairn.S3.Hosting;

namespace Cairn.S3.Events;

/// <summary>An endpoint that is in effect.</summary>
/// <param name="BearerToken">Empty if it has none.</param>
internal readonly record struct Webhook(EndpointRecord Endpoint, string BearerToken);

/// <summary>Why an event has not been delivered.</summary>
/// <param name="IsRejection">Whether the endpoint works, and has refused only this event.</param>
internal sealed record DeliveryFailure(string Reason, bool IsRejection = false);

/// <summary>
/// Posts messages to endpoints. It follows no redirect and uses no proxy, so it contacts no other host.
/// </summary>
internal sealed class WebhookClient(TimeProvider time) : IDisposable
{
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(10);

    /// <summary>The connection pools, by the CAs that they trust.</summary>
    private readonly ConcurrentDictionary<string, Lazy<HttpMessageInvoker>> _pools = new();

    /// <returns>Null if the endpoint has accepted the message.</returns>
    public async Task<DeliveryFailure?> PostAsync(
        Webhook webhook,
        ReadOnlyMemory<byte> message,
        CancellationToken token
    )
    {
        try
        {
            return await SendAsync(webhook, message, token);
        }
        catch (OperationCanceledException) when (!token.IsCancellationRequested)
        {
            return new DeliveryFailure($"it did not respond within {RequestTimeout.TotalSeconds} seconds");
        }
        catch (HttpRequestException e)
        {
            return new DeliveryFailure(e.GetBaseException().Message);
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

    /// <summary>Whether a status says that the endpoint accepts nothing from this gateway at present.</summary>
    private static bool IsUnavailable(HttpStatusCode status) =>
        status
            is HttpStatusCode.Unauthorized
                or HttpStatusCode.Forbidden
                or HttpStatusCode.TooManyRequests
                or HttpStatusCode.BadGateway
                or HttpStatusCode.ServiceUnavailable
                or HttpStatusCode.GatewayTimeout;

    private async Task<DeliveryFailure?> SendAsync(
        Webhook webhook,
        ReadOnlyMemory<byte> message,
        CancellationToken token
    )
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
        if (response.IsSuccessStatusCode)
        {
            return null;
        }

        HttpStatusCode status = response.StatusCode;
        return new DeliveryFailure($"it responded with status {(int)status}", IsRejection: !IsUnavailable(status));
    }
}
