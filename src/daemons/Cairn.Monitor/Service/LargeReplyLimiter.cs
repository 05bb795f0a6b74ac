using Cairn.Common;
using Grpc.Core;
using Microsoft.AspNetCore.Http;

namespace Cairn.Monitor.Service;

/// <summary>
/// Bounds the memory of the large replies that are being sent to each entity. A small request can cause one of 32 MiB.
/// </summary>
/// <remarks>
/// The framework's concurrency limiter cannot be overdrawn, so it would never admit a reply that exceeds the limit.
/// </remarks>
internal sealed class LargeReplyLimiter
{
    /// <summary>Replies up to this size, such as a page of a listing, are not counted.</summary>
    private const int SmallReplyBytes = 512 << 10;

    private const long MaxBytesPerEntity = 16 << 20;

    private readonly Lock _lock = new();
    private readonly Dictionary<EntityName, long> _reservedBytes = [];

    /// <summary>
    /// The middleware that keeps a call's reservation until its reply has been sent. gRPC only buffers a unary reply.
    /// </summary>
    public static async Task ServeAsync(HttpContext call, RequestDelegate serve)
    {
        try
        {
            await serve(call);
            if (call.Features.Get<Reservation>() is not null && !call.RequestAborted.IsCancellationRequested)
            {
                await call.Response.BodyWriter.FlushAsync();
            }
        }
        finally
        {
            call.Features.Get<Reservation>()?.Release();
        }
    }

    /// <summary>
    /// Counts a large reply toward its receiver's limit, until <see cref="ServeAsync"/> has sent it. Call this before
    /// the reply is serialized.
    /// </summary>
    /// <exception cref="RpcException">Unavailable, so that the client retries.</exception>
    public void Reserve(HttpContext call, EntityName entity, int bytes)
    {
        if (bytes <= SmallReplyBytes)
        {
            return;
        }

        lock (_lock)
        {
            long reserved = _reservedBytes.GetValueOrDefault(entity);
            if (reserved >= MaxBytesPerEntity)
            {
                throw new RpcException(
                    new Status(StatusCode.Unavailable, $"{entity} has too many large replies in flight; try again")
                );
            }

            _reservedBytes[entity] = reserved + bytes;
        }

        Reservation reservation = new(() => Release(entity, bytes));
        call.Features.Set(reservation);
    }

    private void Release(EntityName entity, int bytes)
    {
        lock (_lock)
        {
            _reservedBytes[entity] -= bytes;
            if (_reservedBytes[entity] == 0)
            {
                _reservedBytes.Remove(entity);
            }
        }
    }

    private sealed record Reservation(Action Release);
}
