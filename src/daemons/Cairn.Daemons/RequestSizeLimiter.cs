using System.Buffers;
using System.Buffers.Binary;
using System.Collections.Concurrent;
using System.IO.Pipelines;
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
    private const long MaxBytesPerClient = 2L * GrpcChannelFactory.MaxMessageBytes;

    /// <summary>A gRPC message begins with a flag byte and a big-endian length.</summary>
    private const int PrefixBytes = 5;

    private readonly ConcurrentDictionary<Credential, long> _bytesInFlight = [];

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
        long announced = await PeekLengthAsync(call.Request.BodyReader);
        long bytes = announced > MaxSmallBytes ? Math.Min(announced, GrpcChannelFactory.MaxMessageBytes) : 0;
        try
        {
            if (AddBytesInFlight(client, bytes) <= MaxBytesPerClient || bytes == 0)
            {
                await serve(call);
                return;
            }

            rejectionLog.Record(
                $"{client.Name} has reached the limit of {MaxBytesPerClient >> 20} MiB of gRPC requests in flight"
            );
            GrpcClientLimiter.Reject(call);
        }
        finally
        {
            AddBytesInFlight(client, -bytes);
        }
    }

    /// <returns>
    /// The announced length, or 0 if the request ended or failed first. gRPC then detects the same condition and
    /// responds to it.
    /// </returns>
    private static async Task<long> PeekLengthAsync(PipeReader body)
    {
        try
        {
            ReadOnlySequence<byte> buffer = (await body.ReadAtLeastAsync(PrefixBytes)).Buffer;
            long length =
                buffer.Length < PrefixBytes
                    ? 0
                    : BinaryPrimitives.ReadUInt32BigEndian(buffer.Slice(1, sizeof(uint)).ToArray());
            body.AdvanceTo(buffer.Start);
            return length;
        }
        catch (Exception e) when (e is IOException or OperationCanceledException)
        {
            return 0;
        }
    }

    private long AddBytesInFlight(Credential client, long bytes) =>
        _bytesInFlight.AddOrUpdate(client, bytes, (_, before) => before + bytes);
}
