using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.IO.Pipelines;
using System.Threading.RateLimiting;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;

namespace Cairn.Daemons;

/// <summary>
/// Limits the memory used by gRPC requests. A message is fully buffered before its method can inspect it.
/// </summary>
internal sealed class RequestSizeLimiter(RejectionLog rejectionLog)
{
    /// <summary>
    /// The size limit for requests, unless the caller is allowed larger ones. Nearly all requests are a few hundred
    /// bytes.
    /// </summary>
    public const int MaxSmallBytes = 256 << 10;

    /// <summary>The maximum message size, plus framing.</summary>
    public const int MaxLargeBytes = GrpcChannelFactory.MaxMessageBytes + 64;

    /// <summary>The maximum total size of one client's large requests.</summary>
    private const int MaxBytesPerClient = 2 * GrpcChannelFactory.MaxMessageBytes;

    /// <summary>A gRPC message begins with a flag byte and a big-endian length.</summary>
    private const int PrefixBytes = 5;

    /// <summary>
    /// The limiter of each client that has sent a large request, with one permit for each byte. A partitioned limiter
    /// would wake an idle daemon ten times a second.
    /// </summary>
    private readonly ConcurrentDictionary<Credential, ConcurrencyLimiter> _limiters = [];

    public static void SetRequestSizeLimit(HttpContext call, int bytes) =>
        call.Features.GetRequiredFeature<IHttpMaxRequestBodySizeFeature>().MaxRequestBodySize = bytes;

    /// <summary>Serves a call that may be large, if its client is within its limit.</summary>
    /// <remarks>
    /// A call that exceeds the limit is rejected. If it waited instead, its data would fill the connection's
    /// flow-control window, and the calls it is waiting for could not be read completely.
    /// </remarks>
    /// <param name="divisor">The factor by which the client's limits are lower than the highest ones.</param>
    public async Task ServeLargeAsync(Credential client, HttpContext call, RequestDelegate serve, int divisor = 1)
    {
        SetRequestSizeLimit(call, MaxLargeBytes / divisor);

        // Small requests do not count toward the client's limit, and are never rejected.
        long announcedBytes = await PeekLengthAsync(call.Request.BodyReader);
        if (announcedBytes <= MaxSmallBytes)
        {
            await serve(call);
            return;
        }

        int countedBytes = (int)Math.Min(announcedBytes * divisor, GrpcChannelFactory.MaxMessageBytes);
        ConcurrencyLimiter limiter = _limiters.GetOrAdd(client, static _ => CreateLimiter());
        using RateLimitLease lease = limiter.AttemptAcquire(countedBytes);
        if (!lease.IsAcquired)
        {
            int limitMiB = (MaxBytesPerClient / divisor) >> 20;
            rejectionLog.Record($"{client.Name} has reached the limit of {limitMiB} MiB of gRPC requests in flight");
            rejectionLog.RecordExcess(client.Name, "memory for gRPC requests");
            GrpcClientLimiter.Reject(call);
            return;
        }

        await serve(call);
    }

    private static ConcurrencyLimiter CreateLimiter() =>
        new(new ConcurrencyLimiterOptions { PermitLimit = MaxBytesPerClient });

    /// <summary>Reads the length from the prefix of the request's message, without consuming any data.</summary>
    /// <returns>
    /// The announced length, or 0 if the request ended or failed first. gRPC then detects the same condition and
    /// responds to it.
    /// </returns>
    private static async Task<long> PeekLengthAsync(PipeReader body)
    {
        try
        {
            ReadResult read = await body.ReadAtLeastAsync(PrefixBytes);
            long length = 0;
            if (read.Buffer.Length >= PrefixBytes)
            {
                byte[] lengthField = read.Buffer.Slice(1, sizeof(uint)).ToArray();
                length = BinaryPrimitives.ReadUInt32BigEndian(lengthField);
            }

            body.AdvanceTo(read.Buffer.Start);
            return length;
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            return 0;
        }
    }
}
