using System.Collections.Frozen;
using Cairn.Client;
using Cairn.S3.Limits;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.S3.Hosting;

/// <summary>
/// Answers the liveness and readiness checks of load balancers. They need no credentials, and are neither logged nor
/// counted as S3 requests. However many arrive, they cause at most one read of the catalog each second.
/// </summary>
/// <param name="readCatalog">Does what each S3 request must do first.</param>
/// <param name="domains">The domains whose subdomains are buckets.</param>
internal sealed class HealthProbes(
    Func<Task> readCatalog,
    string[] domains,
    TimeProvider time,
    CancellationToken stopping
)
{
    /// <summary>The time for which the result of a readiness check is reused.</summary>
    internal static readonly TimeSpan ResultLifetime = TimeSpan.FromSeconds(1);

    /// <summary>The gateway is not ready if the catalog takes longer than this to answer.</summary>
    internal static readonly TimeSpan CatalogTimeout = TimeSpan.FromSeconds(3);

    /// <summary>
    /// The name of a bucket cannot contain an underscore. The other paths are what existing setups use.
    /// </summary>
    private static readonly FrozenDictionary<string, Probe> Paths = new Dictionary<string, Probe>
    {
        ["/_health/live"] = Probe.Liveness,
        ["/_health/ready"] = Probe.Readiness,
        ["/livez"] = Probe.Liveness,
        ["/readyz"] = Probe.Readiness,
        ["/healthz"] = Probe.Readiness,
        ["/minio/health/live"] = Probe.Liveness,
        ["/minio/health/ready"] = Probe.Readiness,
        ["/minio/health/cluster"] = Probe.Readiness,
    }.ToFrozenDictionary();

    private readonly Lock _gate = new();
    private Task<bool>? _check;
    private long _checkStartedAt;

    private enum Probe
    {
        Liveness,
        Readiness,
    }

    /// <summary>Returns whether a bucket with this name would have a URL that is a probe.</summary>
    public static bool IsReservedName(string bucket) => Paths.Keys.Any(path => path.Split('/')[1] == bucket);

    /// <summary>Returns a handler that answers the probes, and passes on all other requests.</summary>
    public RequestDelegate Intercept(RequestDelegate next) =>
        http => FindProbe(http) is Probe probe ? AnswerAsync(http, probe) : next(http);

    private Probe? FindProbe(HttpContext http)
    {
        // The target includes the query, so a presigned URL is never a probe.
        string target = http.Features.GetRequiredFeature<IHttpRequestFeature>().RawTarget;
        if (!Paths.TryGetValue(target, out Probe probe))
        {
            return null;
        }

        // A bucket that got a reserved name in release 0.1 keeps serving signed requests.
        HttpRequest request = http.Request;
        bool isAnonymousRead = request.Method is ("GET" or "HEAD") && request.Headers.Authorization.Count == 0;
        bool isKeyOfBucket = S3Request.FindHostBucket(request.Headers.Host.ToString(), domains) is not null;
        return isAnonymousRead && !isKeyOfBucket ? probe : null;
    }

    private async Task AnswerAsync(HttpContext http, Probe probe)
    {
        // A probe needs no place and is never refused, but a flood of them is slowed down like any other.
        if (http.Features.Get<RequestMeter>() is RequestMeter meter)
        {
            meter.Charge(new Work(WorkPrices.Request));
            await meter.WaitForTurnAsync();
        }

        bool isHealthy = probe == Probe.Liveness || await IsReadyAsync();
        http.Response.StatusCode = isHealthy ? StatusCodes.Status200OK : StatusCodes.Status503ServiceUnavailable;
        http.Response.Headers.CacheControl = "no-store";
        http.Response.ContentType = "text/plain";
        http.Response.ContentLength = 0;
    }

    private Task<bool> IsReadyAsync()
    {
        if (stopping.IsCancellationRequested)
        {
            return Task.FromResult(false);
        }

        lock (_gate)
        {
            if (_check is null || (_check.IsCompleted && time.GetElapsedTime(_checkStartedAt) >= ResultLifetime))
            {
                _checkStartedAt = time.GetTimestamp();
                _check = CanReadCatalogAsync();
            }

            return _check;
        }
    }

    private async Task<bool> CanReadCatalogAsync()
    {
        try
        {
            await readCatalog().WaitAsync(CatalogTimeout, time, stopping);
            return true;
        }
        catch (Exception e) when (e is CairnException or S3Exception or TimeoutException or OperationCanceledException)
        {
            return false;
        }
    }
}
