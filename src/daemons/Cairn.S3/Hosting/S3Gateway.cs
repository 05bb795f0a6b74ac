using System.Security.Cryptography;
using Cairn.Client;
using Cairn.Hosting.Listening;
using Cairn.S3.Api;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Serves requests. Its only state is caches, so any number of gateways can serve the same buckets.</summary>
/// <param name="domains">The domains whose subdomains are buckets.</param>
internal sealed class S3Gateway(
    BucketStore store,
    MasterKeys masterKeys,
    S3Metrics metrics,
    ProblemReporter problems,
    string[] domains,
    bool logsAccess,
    TimeProvider time,
    ILogger logger
) : IDisposable
{
    private readonly LogRateLimiter _failures = new();
    private readonly string _instance = RandomNumberGenerator.GetHexString(8);
    private long _requests;

    public BucketStore Store => store;

    public MasterKeys MasterKeys => masterKeys;

    public TimeProvider Time => time;

    public LargeRequestLimiter LargeRequests { get; } = new();

    public static string? GetClientAddress(HttpContext http) =>
        (
            http.Connection.RemoteIpAddress is { IsIPv4MappedToIPv6: true } mapped
                ? mapped.MapToIPv4()
                : http.Connection.RemoteIpAddress
        )?.ToString();

    public async Task ServeAsync(HttpContext http)
    {
        long started = time.GetTimestamp();
        string id = $"{_instance}{Interlocked.Increment(ref _requests):X8}";
        string target = http.Features.GetRequiredFeature<IHttpRequestFeature>().RawTarget;
        (S3Call? call, S3Exception? failure, string name) = (null, null, "-");
        metrics.Start();
        http.Response.Headers["x-amz-request-id"] = id;
        http.Response.OnStarting(() =>
        {
            // A client that was never asked to continue may or may not send its body, so the connection cannot be used
            // again.
            http.Response.Headers.Connection =
                http.Request.Headers.Expect.Count > 0 && call?.HasReadBody != true ? "close" : default;
            return Task.CompletedTask;
        });
        try
        {
            S3Request request = new(
                http.Request.Method,
                target,
                http.Request.Headers.ToDictionary(
                    static h => h.Key.ToLowerInvariant(),
                    static h => string.Join(',', (IEnumerable<string?>)h.Value)
                ),
                domains
            );
            RequestSignature? signature =
                request.Method == "OPTIONS" ? null : RequestSignature.Parse(request, store.NowMs);
            call = new(http, request, this, await store.Catalog.GetViewAsync().WaitAsync(http.RequestAborted));
            await call.AuthenticateAsync(signature);
            request.HoistQuery();
            S3Operation operation = S3Router.Route(request);
            name = operation.Name;
            await (request.Bucket == "" || name == "CreateBucket" ? Task.CompletedTask : call.OpenAsync());
            BucketApi.ApplyCors(call);
            http.Response.StatusCode = request.Method == "DELETE" ? 204 : 200;
            await call.RunAsync(operation);
        }
        catch (Exception e)
        {
            failure = Translate(e, id);
            await WriteErrorAsync(http, failure, id, isXmlStarted: name != "GetObject" && call?.BytesSent == 0);
        }
        finally
        {
            call?.Dispose();
            TimeSpan elapsed = time.GetElapsedTime(started);
            metrics.Finish(
                name,
                failure?.HttpStatus >= 500 || http.RequestAborted.IsCancellationRequested,
                call?.BytesReceived + call?.BytesSent ?? 0,
                elapsed
            );
            if (logsAccess)
            {
                // The query is omitted, because that of a presigned URL is a credential.
                logger.Access(
                    GetClientAddress(http),
                    call?.User ?? "-",
                    name,
                    call is null ? "-" : EscapePath($"/{call.Request.Bucket}/{call.Key}"),
                    failure?.HttpStatus ?? http.Response.StatusCode,
                    failure?.Error.ToString() ?? "-",
                    call?.BytesReceived ?? 0,
                    call?.BytesSent ?? 0,
                    elapsed.TotalMilliseconds,
                    id
                );
            }
        }
    }

    public void Dispose() => LargeRequests.Dispose();

    /// <param name="isXmlStarted">Whether a response that has started consists only of white space so far.</param>
    private static async Task WriteErrorAsync(HttpContext http, S3Exception failure, string id, bool isXmlStarted)
    {
        if (http.Response.HasStarted && (!isXmlStarted || http.Response.ContentLength is not null))
        {
            // Only a broken connection shows the client that the data is incomplete.
            http.Abort();
            return;
        }

        if (!http.Response.HasStarted)
        {
            http.Response.StatusCode = failure.HttpStatus;
            http.Response.Headers.Keys.Where(name =>
                    name is "ETag" or "Last-Modified" || (name == "Content-Range" && failure.Error != InvalidRange)
                )
                .ToList()
                .ForEach(name => http.Response.Headers.Remove(name));
        }

        XElement error = Element(
            "Error",
            Element("Code", $"{failure.Error}"),
            Element("Message", failure.Message),
            Element("RequestId", id)
        );
        await S3Call.WriteAsync(http.Response, FormatXml(error), "application/xml", Declaration);
    }

    private S3Exception Translate(Exception e, string id)
    {
        S3Exception failure = e switch
        {
            S3Exception refused => refused,
            BadHttpRequestException { StatusCode: 408 } => new(RequestTimeout, "The body was not received in time."),
            NoSpaceException => new(InsufficientCapacity, "The cluster or its pool is full."),
            CairnException { IsTransient: true } or CairnException { MayBeApplied: true } => new(
                ServiceUnavailable,
                "The cluster did not respond in time. A write may still take effect."
            ),
            not (CairnException or Google.Protobuf.InvalidProtocolBufferException)
            and (IOException or OperationCanceledException) => new(
                IncompleteBody,
                "The request ended before its body did."
            ),
            _ => new(InternalError, "The request failed. The gateway's log has the reason."),
        };
        if (failure != e && failure.HttpStatus >= 500 && _failures.TryAcquire(time))
        {
            logger.RequestFailed(id, e is CairnException ? e.Message : e.ToString());
            problems.Add("serve a request", e);
        }

        return failure;
    }
}
