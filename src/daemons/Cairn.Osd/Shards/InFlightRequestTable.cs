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
    /// <summary>The size from which buffers are pooled. Smaller arrays are cheap for the garbage collector.</summary>
    private const int MinPooledBytes = 16 << 10;

    /// <summary>
    /// A request may use buffers of this many times its payload without a reservation. The budget for requests limits
    /// payloads, and thus limits these buffers too.
    /// </summary>
    private const long UnreservedFactor = 4;

    /// <summary>The bytes that a request may use without a reservation, in addition to that multiple.</summary>
    private const long UnreservedBytes = 256 << 10;

    /// <summary>
    /// The limit for all reservations together. The request that has reserved first may exceed it, so that it can
    /// finish.
    /// </summary>
    private const long MaxReservedBytes = 16 << 20;

    /// <summary>
    /// How long a reservation counts. A request that takes longer is probably stuck in an inactive PG, and must no
    /// longer hold up those of other PGs.
    /// </summary>
    private const long ReservationTimeoutMs = 5000;

    private readonly Dictionary<long, ClientRequest> _requests = [];

    /// <summary>The requests that have a reservation, oldest reservation first.</summary>
    private readonly List<ClientRequest> _reservingRequests = [];
    private long _lastToken;
    private long _reservedBytes;

    public IEnumerable<ClientRequest> All => _requests.Values;

    /// <summary>Adds a request, and registers its payload so that frames and transactions can retain it.</summary>
    /// <returns>The request's token.</returns>
    public long Add(ClientRequest request)
    {
        PooledBuffer payload = request.Payload;
        request.Buffer = payload.Length > 0 ? buffers.Register(payload.Memory, payload) : null;

        _lastToken++;
        _requests.Add(_lastToken, request);
        return _lastToken;
    }

    public bool TryRemove(long token, [NotNullWhen(true)] out ClientRequest? request) =>
        _requests.Remove(token, out request);

    /// <summary>Reserves memory for the buffers that a request's operation is about to allocate.</summary>
    /// <param name="token">The request's token. Nothing is reserved for a request that is not in the table.</param>
    /// <param name="bytes">The total that the operation will allocate.</param>
    /// <returns>False if other requests have reserved too much, so that the operation must wait.</returns>
    public bool TryReserve(long token, long bytes)
    {
        if (!_requests.TryGetValue(token, out ClientRequest? request))
        {
            return true;
        }

        // Each request has an allowance that grows with its payload. Only the excess needs a reservation.
        long allowance = (UnreservedFactor * request.Payload.Length) + UnreservedBytes;
        long additionalBytes = bytes - allowance - request.ReservedBytes;
        if (additionalBytes <= 0)
        {
            return true;
        }

        // Older reservations expire after a timeout, so that a stuck request cannot block this one indefinitely.
        EndTimedOutReservationsBefore(request);

        // The oldest reservation may exceed the limit, so that one request can always finish.
        bool isOldest = _reservingRequests.Count == 0 || _reservingRequests[0] == request;
        if (!isOldest && _reservedBytes + additionalBytes > MaxReservedBytes)
        {
            return false;
        }

        AddToReservation(request, additionalBytes);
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
        RefCountedBuffer? registered = buffers.Register(memory, buffer);
        request.Allocated ??= [];
        request.Allocated.Add(registered);
        return memory;
    }

    /// <summary>Releases the data of a request whose reply has been sent.</summary>
    public void Release(ClientRequest request)
    {
        EndReservation(request);
        if (request.Allocated is not null)
        {
            foreach (RefCountedBuffer? allocated in request.Allocated)
            {
                buffers.Unregister(allocated);
            }
        }

        if (request.Buffer is not null)
        {
            buffers.Unregister(request.Buffer);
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

    /// <summary>Ends the reservations that have timed out and are older than that of the given request.</summary>
    private void EndTimedOutReservationsBefore(ClientRequest request)
    {
        while (_reservingRequests.Count > 0)
        {
            ClientRequest oldest = _reservingRequests[0];
            if (oldest == request || getNowMs() - oldest.ReservedAtMs < ReservationTimeoutMs)
            {
                return;
            }

            EndReservation(oldest);
        }
    }

    private void AddToReservation(ClientRequest request, long additionalBytes)
    {
        bool isNewReservation = request.ReservedBytes == 0;
        if (isNewReservation)
        {
            request.ReservedAtMs = getNowMs();
            _reservingRequests.Add(request);
        }

        _reservedBytes += additionalBytes;
        request.ReservedBytes += additionalBytes;
    }

    private void EndReservation(ClientRequest request)
    {
        if (request.ReservedBytes > 0)
        {
            _reservingRequests.Remove(request);
            _reservedBytes -= request.ReservedBytes;
            request.ReservedBytes = 0;
        }
    }
}
