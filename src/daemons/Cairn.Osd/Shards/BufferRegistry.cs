using System.Runtime.InteropServices;

namespace Cairn.Osd.Shards;

/// <summary>
/// Tracks the owner of each pooled array that a PG holds slices of. The PG core passes slices around without knowing
/// their owners. When a slice leaves the shard in a frame, its owner is looked up here, and the array is retained until
/// the frame is sent.
/// </summary>
internal sealed class BufferRegistry
{
    private readonly Dictionary<byte[], RefCountedBuffer> _byArray = [];

    // The newest buffer is not in the dictionary yet, because a read buffer is usually released before the next one is
    // registered.
    private RefCountedBuffer? _newest;

    public int Count => _byArray.Count + (_newest is null ? 0 : 1);

    /// <summary>
    /// Registers a buffer with one reference, which the caller owns. An empty buffer is disposed immediately.
    /// </summary>
    public RefCountedBuffer? Register(ReadOnlyMemory<byte> memory, IDisposable owner)
    {
        if (!MemoryMarshal.TryGetArray(memory, out ArraySegment<byte> segment) || segment.Count == 0)
        {
            owner.Dispose();
            return null;
        }

        if (_newest is not null)
        {
            _byArray[_newest.Array] = _newest;
        }

        _newest = new RefCountedBuffer(segment.Array!, owner);
        return _newest;
    }

    /// <summary>Adds a reference to the buffer that contains a slice. Returns null if no buffer does.</summary>
    public RefCountedBuffer? Retain(ReadOnlyMemory<byte> slice)
    {
        if (!MemoryMarshal.TryGetArray(slice, out ArraySegment<byte> segment) || segment.Array is null)
        {
            return null;
        }

        RefCountedBuffer? buffer = Find(segment.Array);
        if (buffer is null)
        {
            return null;
        }

        return buffer.TryRetain() ? buffer : null;
    }

    /// <summary>Retains the buffers that contain the slices until the returned object is disposed.</summary>
    /// <param name="slices">The slices. Those that belong to no buffer are ignored.</param>
    /// <returns>Null if no buffer was retained.</returns>
    public IDisposable? Retain(IReadOnlyList<ReadOnlyMemory<byte>> slices)
    {
        // A single buffer is returned as it is, so the group is allocated only for a second one.
        RefCountedBuffer? first = null;
        RefCountedBufferGroup? group = null;
        for (int i = 0; i < slices.Count; i++)
        {
            ReadOnlyMemory<byte> slice = slices[i];
            RefCountedBuffer? buffer = slice.IsEmpty ? null : Retain(slice);
            if (buffer is null)
            {
                continue;
            }

            if (first is null)
            {
                first = buffer;
            }
            else
            {
                group ??= new RefCountedBufferGroup(first);
                group.Add(buffer);
            }
        }

        return group is null ? first : group;
    }

    /// <summary>
    /// Drops the shard's own reference once the core no longer holds slices of this buffer. Frames being sent may still
    /// hold some.
    /// </summary>
    public void Unregister(RefCountedBuffer? buffer)
    {
        if (buffer is not null)
        {
            Remove(buffer);
            buffer.Dispose();
        }
    }

    private RefCountedBuffer? Find(byte[] array) =>
        _newest?.Array == array ? _newest : _byArray.GetValueOrDefault(array);

    private void Remove(RefCountedBuffer buffer)
    {
        if (_newest == buffer)
        {
            _newest = null;
        }
        else if (_byArray.TryGetValue(buffer.Array, out RefCountedBuffer? registered) && registered == buffer)
        {
            _byArray.Remove(buffer.Array);
        }
    }
}

/// <summary>
/// A reference-counted pooled array, which is returned to its pool when the last reference is released.
/// </summary>
internal sealed class RefCountedBuffer(byte[] array, IDisposable owner) : IDisposable
{
    private int _references = 1;

    public byte[] Array { get; } = array;

    /// <summary>Adds a reference, which the caller must release with <see cref="Dispose"/>.</summary>
    /// <returns>False if the last reference has already been released.</returns>
    public bool TryRetain()
    {
        while (true)
        {
            int seen = Volatile.Read(ref _references);
            if (seen <= 0)
            {
                return false;
            }

            if (Interlocked.CompareExchange(ref _references, seen + 1, seen) == seen)
            {
                return true;
            }
        }
    }

    public void Dispose()
    {
        int remaining = Interlocked.Decrement(ref _references);
        if (remaining == 0)
        {
            owner.Dispose();
        }
    }
}

/// <summary>References to several buffers, which are released together.</summary>
internal sealed class RefCountedBufferGroup(RefCountedBuffer first) : IDisposable
{
    private readonly List<RefCountedBuffer> _buffers = [first];

    public void Add(RefCountedBuffer buffer) => _buffers.Add(buffer);

    public void Dispose()
    {
        foreach (RefCountedBuffer buffer in _buffers)
        {
            buffer.Dispose();
        }
    }
}
