using System.Diagnostics.CodeAnalysis;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;
using Cairn.Pg.Clients;

namespace Cairn.Osd.Shards;

/// <summary>
/// The client requests that a shard's PGs are processing. Each has a token, which the PG uses to identify it in the
/// reply.
/// </summary>
internal sealed class InFlightRequestTable(BufferRegistry buffers, ReceiveBudget replyBudget, Func<long> getNowMs)
{
    /// <summary>The size from which buffers are pooled. Smaller arrays are cheap for the garbage collector.</summary>
    private const int MinPooledBytes = 16 << 10;

    /// <summary>
    /// How long a reservation counts. A request that takes longer is probably stuck in an inactive PG, and must no
    /// longer hold up those of other PGs. If it has not been executed yet, its PG reserves the memory again.
    /// </summary>
    private const long ReservationTimeoutMs = 5000;

    private readonly Dictionary<long, ClientRequest> _requests = [];

    private long _lastToken;

    public IEnumerable<ClientRequest> All => _requests.Values;

    /// <summary>Whether a request's client has room for the memory that the request is expected to need.</summary>
    public bool HasRoomFor(ClientRequest request) =>
        !request.Memory.NeedsReservation || GetShare(request).HasRoom((int)request.Memory.TotalBytes);

    /// <summary>Adds a request, and registers its payload so that frames and transactions can retain it.</summary>
    /// <returns>The request's token.</returns>
    public long Add(ClientRequest request)
    {
        PooledBuffer payload = request.Payload;
        request.Buffer = payload.Length > 0 ? buffers.Register(payload.Memory, payload) : null;

        _lastToken++;
        _requests.Add(_lastToken, request);

        // An operation on an object may have to wait for it, so its PG reserves the memory just before it is executed.
        if (request.Op.Object is null)
        {
            TryReserve(request, request.Memory.TotalBytes);
        }

        return _lastToken;
    }

    public bool TryRemove(long token, [NotNullWhen(true)] out ClientRequest? request) =>
        _requests.Remove(token, out request);

    /// <summary>Reserves memory for the buffers that a request's operation is about to allocate.</summary>
    /// <param name="token">The request's token. Nothing is reserved for a request that is not in the table.</param>
    /// <param name="bytes">The total that the operation will allocate.</param>
    /// <returns>False if the client has used up its share of the budget, so that the operation must wait.</returns>
    public bool TryReserve(long token, long bytes) =>
        !_requests.TryGetValue(token, out ClientRequest? request) || TryReserve(request, bytes);

    /// <summary>Turns a request's reservation into one for its reply, which the caller must dispose.</summary>
    /// <returns>Null if the reply is too small to need one.</returns>
    public MemoryReservation? TakeReservationForReply(ClientRequest request, long replyBytes)
    {
        if (replyBytes <= OpMemory.MaxUnreservedBytes)
        {
            return null;
        }

        MemoryReservation reservation = request.Reservation ?? GetShare(request).Charge((int)replyBytes);
        request.Reservation = null;
        reservation.Resize(replyBytes);
        return reservation;
    }

    /// <summary>Ends the reservations of the requests that have been in their PGs for too long.</summary>
    public void EndTimedOutReservations()
    {
        long nowMs = getNowMs();
        foreach (ClientRequest request in _requests.Values)
        {
            if (nowMs - request.ReservedAtMs >= ReservationTimeoutMs)
            {
                EndReservation(request);
            }
        }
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
        request.WindowEntry?.Remove();
        request.IsReleased = true;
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

    private static void EndReservation(ClientRequest request)
    {
        request.Reservation?.Dispose();
        request.Reservation = null;
    }

    private bool TryReserve(ClientRequest request, long bytes)
    {
        long reservedBytes = request.Reservation?.Bytes ?? OpMemory.MaxUnreservedBytes;
        if (bytes <= reservedBytes)
        {
            return true;
        }

        // A waiting request holds no reservation, so requests that need more memory never wait for each other.
        EndReservation(request);
        request.Reservation = GetShare(request).TryReserve((int)Math.Min(bytes, int.MaxValue));
        request.ReservedAtMs = getNowMs();
        return request.Reservation is not null;
    }

    private ClientReceiveBudget GetShare(ClientRequest request) =>
        replyBudget.GetClientBudget(request.Connection.Credential);
}
