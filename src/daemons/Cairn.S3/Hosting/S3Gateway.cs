using System.Net;
using System.Security.Cryptography;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.Control;
using Cairn.Hosting.Listening;
using Cairn.S3.Api;
using Cairn.S3.Config;
using Cairn.S3.Iam;
using Cairn.S3.Limits;
using Cairn.S3.Sessions;
using Google.Protobuf;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Logging;
using Microsoft.Extensions.Primitives;

namespace Cairn.S3.Hosting;

/// <summary>Serves requests. Its only state is caches, so any number of gateways can serve the same buckets.</summary>
/// <param name="domains">The domains whose subdomains are buckets.</param>
internal sealed class S3Gateway(
    BucketStore store,
    MasterKeys masterKeys,
    ServiceKeyring keyring,
    S3Metrics metrics,
    ProblemReporter problems,
    string[] domains,
    bool logsAccess,
    TimeProvider time,
    ILogger logger
) : IDisposable
{
    private readonly LogRateLimiter _failures = new();

    /// <summary>The random prefix of this gateway's request IDs.</summary>
    private readonly string _instance = RandomNumberGenerator.GetHexString(8);

    private long _requests;

    public BucketStore Store => store;

    public MasterKeys MasterKeys => masterKeys;

    public ServiceKeyring Keyring => keyring;

    public TimeProvider Time => time;

    public required SessionTokens Sessions { get; init; }

    public required ProviderKeyCache ProviderKeys { get; init; }

    /// <summary>Whether new buckets have ACLs enabled, and an Allow that can never apply is accepted.</summary>
    public bool HasLegacyDefaults { get; init; }

    public LargeRequestLimiter LargeRequests { get; } = new();

    public static string? GetClientAddress(HttpContext http)
    {
        IPAddress? address = http.Connection.RemoteIpAddress;
        if (address is { IsIPv4MappedToIPv6: true })
        {
            address = address.MapToIPv4();
        }

        return address?.ToString();
    }

    /// <summary>
    /// Serves one request: authenticates it, selects its operation, opens its bucket, and runs the operation, which
    /// asks <see cref="S3Authorizer"/> whether it is allowed. Every failure becomes an S3 error.
    /// </summary>
    public async Task ServeAsync(HttpContext http)
    {
        long started = time.GetTimestamp();
        long number = Interlocked.Increment(ref _requests);
        string requestId = $"{_instance}{number:X8}";
        string target = http.Features.GetRequiredFeature<IHttpRequestFeature>().RawTarget;

        // The error response and the access log use whatever is known by the time that the request ends or fails.
        S3Call? call = null;
        S3Exception? failure = null;
        string operationName = "-";
        bool isQuery = false;

        // The OnStarting callback runs just before the headers are sent, and sees the value that call has by then.
        metrics.Start();
        http.Response.Headers["x-amz-request-id"] = requestId;
        http.Response.OnStarting(() => SetConnectionHeader(http, call));
        try
        {
            S3Request request = ParseRequest(http.Request, target);
            isQuery = QueryRequest.Matches(request);
            bool startsAnonymously = isQuery || request.Method == "OPTIONS";
            RequestSignature? signature = startsAnonymously ? null : RequestSignature.Parse(request, store.NowMs);

            call = new S3Call(http, request, this);
            await call.RefreshViewAsync();
            await call.Authenticator.AuthenticateAsync(signature);
            bool hasCredentialsInBody = isQuery || (signature is null && FormApi.Matches(request));
            if (hasCredentialsInBody)
            {
                await call.ReceiveCredentialsAsync();
            }
            else
            {
                await call.AdmitAsync();
            }

            // A presigned URL has its x-amz-* headers in the query.
            request.HoistQuery();
            S3Operation operation = isQuery ? await QueryApi.RouteAsync(call) : S3Router.Route(request);
            operationName = operation.Name;
            await OpenBucketAndRunAsync(call, operation);
        }
        catch (Exception e)
        {
            failure = Translate(e);
            ReportFailure(e, failure, requestId);
            failure = await RequestMeter.Of(http).ChargeFailureAsync(failure);

            if (isQuery && !http.Response.HasStarted)
            {
                await QueryApi.WriteErrorAsync(http.Response, failure, requestId);
                return;
            }

            // A slow operation sends white space to keep the connection alive, and an error document can still follow
            // that.
            await WriteErrorAsync(http, failure, requestId, HasSentOnlyWhiteSpace(call, operationName));
        }
        finally
        {
            call?.Dispose();
            RecordOutcome(http, call, operationName, failure, requestId, time.GetElapsedTime(started));
        }
    }

    /// <summary>Makes health show the stored documents of a bucket that this gateway cannot parse.</summary>
    public void ReportInvalidDocuments(BucketConfig config)
    {
        foreach ((string name, S3Exception problem) in config.Problems)
        {
            string remedy =
                "The bucket's owner must replace that document, or you can run "
                + $"'cairn s3 bucket rm-document {config.Record.Name} {name}'.";
            S3Exception failure = new(InvalidBucketState, $"{problem.Message} {remedy}");
            problems.Add($"apply the {name} document of the bucket '{config.Record.Name}'", failure);
        }
    }

    public void Dispose() => LargeRequests.Dispose();

    /// <summary>
    /// Whether an error document can follow what has been sent. A slow operation keeps the connection alive with white
    /// space, which permits that, but GetObject sends object data instead.
    /// </summary>
    private static bool HasSentOnlyWhiteSpace(S3Call? call, string operationName) =>
        operationName != "GetObject" && call?.Response.BytesSent == 0;

    /// <summary>Opens the bucket if the operation needs one, prepares the response, and runs the operation.</summary>
    private static async Task OpenBucketAndRunAsync(S3Call call, S3Operation operation)
    {
        bool needsExistingBucket = call.Request.Bucket != "" && operation.Name != "CreateBucket";
        if (needsExistingBucket)
        {
            await call.OpenAsync();
            NotificationApi.EnableEvents(call, operation.Name);
        }

        BucketApi.ApplyCors(call);

        // This status is the default, which the operation can replace.
        bool isDeletion = call.Request.Method == "DELETE";
        call.Http.Response.StatusCode = isDeletion ? StatusCodes.Status204NoContent : StatusCodes.Status200OK;
        await call.RunAsync(operation);
    }

    private static Task SetConnectionHeader(HttpContext http, S3Call? call)
    {
        // A client that was never asked to continue may or may not send its body, so the connection cannot be used
        // again.
        bool mayStillSendBody = http.Request.Headers.Expect.Count > 0 && call?.Body.IsRead != true;
        bool mustClose = mayStillSendBody || RequestMeter.Of(http).HasLargeHead;
        http.Response.Headers.Connection = mustClose ? "close" : default;
        return Task.CompletedTask;
    }

    private static bool IsServerError(S3Exception? failure) =>
        failure?.HttpStatus >= StatusCodes.Status500InternalServerError;

    /// <summary>Converts any exception to the error that the client gets.</summary>
    private static S3Exception Translate(Exception e)
    {
        if (e is S3Exception refusal)
        {
            return refusal;
        }

        if (e is BadHttpRequestException { StatusCode: StatusCodes.Status408RequestTimeout })
        {
            return new S3Exception(RequestTimeout, "The body was not received in time.");
        }

        if (e is NoSpaceException)
        {
            return new S3Exception(InsufficientCapacity, "The cluster or its pool is full.");
        }

        if (e is CairnException cause && (cause.IsTransient || cause.MayBeApplied))
        {
            return new S3Exception(
                ServiceUnavailable,
                "The cluster did not respond in time. A write may still take effect."
            );
        }

        // Any I/O error or cancellation that does not come from the cluster is attributed to the client's connection.
        bool isFromCluster = e is CairnException or InvalidProtocolBufferException;
        if (!isFromCluster && e is (IOException or OperationCanceledException))
        {
            return new S3Exception(IncompleteBody, "The request ended before its body did.");
        }

        return new S3Exception(InternalError, "The request failed. The gateway's log has the reason.");
    }

    /// <summary>Sends an error document, or breaks the connection if the response is too far along for that.</summary>
    /// <param name="hasSentOnlyWhiteSpace">
    /// Whether a response that has started has only been kept alive so far, so that a document can still follow.
    /// </param>
    private static async Task WriteErrorAsync(
        HttpContext http,
        S3Exception failure,
        string requestId,
        bool hasSentOnlyWhiteSpace
    )
    {
        // A slow operation sends white space to keep the connection alive. The error can follow that under the status
        // that was already sent, unless the response has announced a fixed length.
        bool canAppendDocument = hasSentOnlyWhiteSpace && http.Response.ContentLength is null;
        if (!http.Response.HasStarted)
        {
            http.Response.StatusCode = failure.HttpStatus;
            RemoveObjectHeaders(http.Response.Headers, failure);
        }
        else if (!canAppendDocument)
        {
            // Only a broken connection shows the client that the data is incomplete.
            http.Abort();
            return;
        }

        XElement error = Element(
            "Error",
            Element("Code", $"{failure.Error}"),
            Element("Message", failure.Message),
            Element("RequestId", requestId)
        );
        await S3Response.WriteAsync(http.Response, FormatXml(error), "application/xml", Declaration);
    }

    /// <summary>Removes the headers that describe an object, because an error is sent in its place.</summary>
    private static void RemoveObjectHeaders(IHeaderDictionary headers, S3Exception failure)
    {
        headers.Remove("ETag");
        headers.Remove("Last-Modified");
        if (failure.Error != InvalidRange)
        {
            headers.Remove("Content-Range");
        }
    }

    private S3Request ParseRequest(HttpRequest request, string target)
    {
        Dictionary<string, string> headers = new(request.Headers.Count);
        foreach ((string name, StringValues values) in request.Headers)
        {
            string value = values is [string single] ? single : string.Join(',', values.ToArray());
            headers.Add(name.ToLowerInvariant(), value);
        }

        return new S3Request(request.Method, target, headers, domains);
    }

    /// <summary>
    /// Logs an exception that has caused a server error, and reports it to the cluster, at a limited rate.
    /// </summary>
    private void ReportFailure(Exception cause, S3Exception failure, string requestId)
    {
        // The quota of one pool must not shorten the garbage delay for the users of all others.
        if (cause is NoSpaceException { Status: CairnStatus.NoSpace })
        {
            store.Shortage.Report();
        }

        if (cause is S3Exception || !IsServerError(failure))
        {
            return;
        }

        if (_failures.TryAcquire(time))
        {
            string reason = cause is CairnException ? cause.Message : cause.ToString();
            logger.RequestFailed(requestId, reason);
            problems.Add("serve a request", cause);
        }
    }

    /// <summary>Adds a finished request to the metrics and to the access log.</summary>
    private void RecordOutcome(
        HttpContext http,
        S3Call? call,
        string operationName,
        S3Exception? failure,
        string requestId,
        TimeSpan elapsed
    )
    {
        long received = call?.Body.BytesReceived ?? 0;
        long sent = call?.Response.BytesSent ?? 0;
        bool hasFailed = IsServerError(failure) || http.RequestAborted.IsCancellationRequested;
        metrics.Finish(operationName, hasFailed, received + sent, elapsed);
        if (!logsAccess)
        {
            return;
        }

        // The query is omitted, because that of a presigned URL is a credential.
        string path = call is null ? "-" : EscapePath($"/{call.Request.Bucket}/{call.Key}");
        string user = call?.User ?? "-";
        int status = http.Response.StatusCode;
        if (failure is not null && status < StatusCodes.Status400BadRequest)
        {
            // The request has failed after its status was sent.
            status = failure.HttpStatus;
        }

        string error = failure?.Error.ToString() ?? "-";
        if (failure?.Error == IncompleteBody && http.RequestAborted.IsCancellationRequested)
        {
            status = StatusCodes.Status499ClientClosedRequest;
            error = "ClientDisconnected";
        }

        logger.Access(
            GetClientAddress(http),
            user,
            operationName,
            path,
            status,
            error,
            received,
            sent,
            elapsed.TotalMilliseconds,
            requestId
        );
    }
}
