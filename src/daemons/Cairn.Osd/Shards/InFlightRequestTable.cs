using System.Diagnostics.CodeAnalysis;
using Cairn.Maps;
using Cairn.Messaging.DataPlane;
using Cairn.Objects;

namespace Cairn.Osd.Shards;

/// <summary>
/// The client requests that a shard's PGs are processing. Each has a token, which the PG uses to identify it in the reply.
/// </summary>
internal sealed class InFlightRequestTable(BufferRegistry buffers)
{
    /// <summary>Smaller arrays are cheap for the garbage collector.</summary>
    private const int MinPooledBytes = 16 << 10;

    private readonly Dictionary<long, ClientRequest> _requests = [];
    private long _lastToken;

    public IEnumerable<ClientRequest> All => _requests.Values;

    /// <returns>The token.</returns>
    public long Add(ClientRequest request)
    {
        request.Buffer = request.Payload.Length > 0 ? buffers.Register(request.Payload.Memory, request.Payload) : null;
        _requests.Add(++_lastToken, request);
        return _lastToken;
    }

    public bool TryRemove(long token, [NotNullWhen(true)] out ClientRequest? request) => _requests.Remove(token, out request);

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

    /// <summary>Whether any client has a pending write to the object, which may be waiting for the object to be recovered.</summary>
    public bool HasPendingWrite(PgId pg, ObjectId id) => _requests.Values.Any(r => r.Op.IsWrite && r.Op.Pg == pg && id.Equals(r.Op.Object));
}
