using System.Diagnostics.CodeAnalysis;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;

namespace Cairn.Osd.Shards;

/// <summary>
/// The client requests that a shard's PGs are processing. Each has a token, which the PG uses to identify it in the
/// reply.
/// </summary>
internal sealed class InFlightRequestTable(BufferRegistry buffers, Func<long> getNowMs)
{
    /// <summary>Smaller arrays are cheap for the garbage collector.</summary>
    private const int MinPooledBytes = 16 << 10;

    /// <summary>
    /// The budget for requests limits payloads, and thus buffers up to this factor and this many more bytes.
    /// </summary>
    private const long UnreservedFactor = 4,
        UnreservedBytes = 256 << 10;

    /// <summary>
    /// The limit for all other buffers. The request that has reserved first may exceed it, so that it can finish.
    /// </summary>
    private const long MaxReservedBytes = 16 << 20;

    /// <summary>
    /// A request that takes longer is probably stuck in an inactive PG, and must no longer hold up those of other PGs.
    /// </summary>
    private const long ReservationTimeoutMs = 5000;

    private readonly Dictionary<long, ClientRequest> _requests = [];
    private readonly List<ClientRequest> _reserving = [];
    private long _lastToken;
    private long _reservedBytes;

    public IEnumerable<ClientRequest> All => _requests.Values;

    /// <returns>The token.</returns>
    public long Add(ClientRequest request)
    {
        request.Buffer = request.Payload.Length > 0 ? buffers.Register(request.Payload.Memory, request.Payload) : null;
        _requests.Add(++_lastToken, request);
        return _lastToken;
    }

    public bool TryRemove(long token, [NotNullWhen(true)] out ClientRequest? request) =>
        _requests.Remove(token, out request);

    /// <inheritdoc cref="Pg.PgEnvironment.TryReserve"/>
    public bool TryReserve(long token, long bytes)
    {
        long more = !_requests.TryGetValue(token, out ClientRequest? request)
            ? 0
            : bytes - (UnreservedFactor * request.Payload.Length) - UnreservedBytes - request.ReservedBytes;
        if (more <= 0)
        {
            return true;
        }

        while (
            _reserving is [var oldest, ..]
            && oldest != request
            && getNowMs() - oldest.ReservedAtMs >= ReservationTimeoutMs
        )
        {
            EndReservation(oldest);
        }

        if (_reservedBytes + more > MaxReservedBytes && _reserving.Count > 0 && _reserving[0] != request)
        {
            return false;
        }

        if (request!.ReservedBytes == 0)
        {
            request.ReservedAtMs = getNowMs();
            _reserving.Add(request);
        }

        (_reservedBytes, request.ReservedBytes) = (_reservedBytes + more, request.ReservedBytes + more);
        return true;
    }

    /// <inheritdoc cref="Pg.PgEnvironment.Allocate"/>
    public Memory<byte> Allocate(long token, int length)
    {
        if (length < MinPooledBytes || !_requests.TryGetValue(token, out ClientRequest? request))
        {
            return GC.AllocateUninitializedArray<byte>(length);
        }

        PooledBuffer buffer = PooledBuffer.Rent(length, out Memory<byte> memory);
        (request.Allocated ??= []).Add(buffers.Register(memory, buffer));
        return memory;
    }

    /// <summary>Releases the data of a request whose reply has been sent.</summary>
    public void Release(ClientRequest request)
    {
        EndReservation(request);
        request.Allocated?.ForEach(buffers.Unregister);
        if (request.Buffer is { } buffer)
        {
            buffers.Unregister(buffer);
        }
        else
        {
            request.Payload.Dispose();
        }
    }

    /// <summary>
    /// Whether any client has a pending write to the object, which may be waiting for the object to be recovered.
    /// </summary>
    public bool HasPendingWrite(PgId pg, ObjectId id) =>
        _requests.Values.Any(r => r.Op.IsWrite && r.Op.Pg == pg && id.Equals(r.Op.Object));

    private void EndReservation(ClientRequest request)
    {
        if (request.ReservedBytes > 0)
        {
            _reserving.Remove(request);
            (_reservedBytes, request.ReservedBytes) = (_reservedBytes - request.ReservedBytes, 0);
        }
    }
}
