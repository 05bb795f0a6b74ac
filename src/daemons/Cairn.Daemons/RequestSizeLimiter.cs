using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.Globalization;
using System.IO.Pipelines;
using System.Threading.RateLimiting;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.DataPlane;
using Cairn.Security;
using Grpc.Core;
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
    public const int MaxLargeBytes = GrpcChannelFactory.MaxMessageBytes + FramingBytes;

    private const int FramingBytes = 64;

    /// <summary>The maximum total size of one client's large requests.</summary>
    private const int MaxBytesPerClient = 2 * GrpcChannelFactory.MaxMessageBytes;

    /// <summary>
    /// A measured request counts twice, so one client's take 64 MiB. The leader also holds those that the other
    /// monitors forward.
    /// </summary>
    private const int MeasuredWeight = 2;

    private const int MaxMeasuredBytes = MaxBytesPerClient / MeasuredWeight;

    /// <summary>A request is in memory as received, as UTF-16 strings, and again as a log entry.</summary>
    private const int CopiesOfRequest = 6;

    /// <summary>A gRPC message begins with a flag byte and a big-endian length.</summary>
    private const int PrefixBytes = 5;

    private const string Resource = "memory for gRPC requests";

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
    public async Task ServeLargeAsync(Credential client, HttpContext call, RequestDelegate serve)
    {
        SetRequestSizeLimit(call, MaxLargeBytes);

        // Small requests do not count toward the client's limit, and are never rejected.
        long announcedBytes = await PeekLengthAsync(call.Request.BodyReader);
        if (announcedBytes <= MaxSmallBytes)
        {
            await serve(call);
            return;
        }

        using RateLimitLease? lease = TryReserve(client, Math.Min(announcedBytes, GrpcChannelFactory.MaxMessageBytes));
        if (lease is null)
        {
            GrpcClientLimiter.Reject(call);
            return;
        }

        await serve(call);
    }

    /// <summary>
    /// Serves a call if the memory that its request will take once it is parsed is within its client's limit.
    /// </summary>
    /// <param name="maxBytes">The size of the largest message that the client may send.</param>
    /// <inheritdoc cref="ServeLargeAsync" path="/remarks"/>
    public async Task ServeMeasuredAsync(Credential client, HttpContext call, RequestDelegate serve, int maxBytes)
    {
        SetRequestSizeLimit(call, maxBytes + FramingBytes);
        long length = await PeekLengthAsync(call.Request.BodyReader);
        if (length > maxBytes)
        {
            Refuse(client, call, $"the request has {length} bytes, but {client.Name} may send at most {maxBytes}");
            return;
        }

        long copyBytes = CopiesOfRequest * length;
        using RateLimitLease? copies = TryReserve(client, GetMeasuredCharge(copyBytes));
        ArraySegment<byte>? request = copies is null ? null : await TryReadAsync(call.Request.Body, (int)length);
        if (request is not ArraySegment<byte> body)
        {
            GrpcClientLimiter.Reject(call);
            return;
        }

        ReadOnlySpan<byte> message = body.AsSpan(Math.Min(PrefixBytes, body.Count));
        long objectBytes = MessageCostEstimator.Estimate(message, MaxMeasuredBytes);
        if (copyBytes + objectBytes > MaxMeasuredBytes)
        {
            Refuse(client, call, $"the request has too many fields to be parsed in {MaxMeasuredBytes >> 20} MiB");
            return;
        }

        using RateLimitLease? objects = TryReserve(client, GetMeasuredCharge(objectBytes));
        if (objects is null)
        {
            GrpcClientLimiter.Reject(call);
            return;
        }

        call.Request.Body = new MemoryStream(body.Array!, body.Offset, body.Count);
        await serve(call);
    }

    /// <summary>Small amounts do not count toward the client's limit, so that its heartbeats always pass.</summary>
    private static long GetMeasuredCharge(long bytes) => bytes <= MaxSmallBytes ? 0 : MeasuredWeight * bytes;

    /// <summary>
    /// Reads a request up to one byte beyond its announced end, so that gRPC can detect if it has another length.
    /// </summary>
    /// <returns>Null if the caller has disconnected.</returns>
    private static async Task<ArraySegment<byte>?> TryReadAsync(Stream body, int announcedBytes)
    {
        try
        {
            byte[] buffer = new byte[PrefixBytes + announcedBytes + 1];
            int count = await body.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false);
            return new ArraySegment<byte>(buffer, 0, count);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            return null;
        }
    }

    /// <returns>Null if the client has reached its limit.</returns>
    private RateLimitLease? TryReserve(Credential client, long bytes)
    {
        if (bytes == 0)
        {
            return FreeLease.Instance;
        }

        ConcurrencyLimiter limiter = _limiters.GetOrAdd(client, static _ => CreateLimiter());
        RateLimitLease lease = limiter.AttemptAcquire((int)bytes);
        if (lease.IsAcquired)
        {
            return lease;
        }

        lease.Dispose();
        rejectionLog.Record($"{client.Name} has reached the limit on the memory of its gRPC requests in flight");
        rejectionLog.RecordExcess(client.Name, Resource);
        return null;
    }

    /// <summary>Answers a call with an error that a retry would get too.</summary>
    private void Refuse(Credential client, HttpContext call, string reason)
    {
        rejectionLog.RecordExcess(client.Name, Resource);
        call.Response.ContentType = "application/grpc";
        call.Response.Headers.GrpcStatus = ((int)StatusCode.ResourceExhausted).ToString(CultureInfo.InvariantCulture);
        call.Response.Headers.GrpcMessage = reason;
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

    private sealed class FreeLease : RateLimitLease
    {
        public static FreeLease Instance { get; } = new();

        public override bool IsAcquired => true;

        public override IEnumerable<string> MetadataNames => [];

        public override bool TryGetMetadata(string metadataName, out object? metadata)
        {
            metadata = null;
            return false;
        }
    }
}
