using System.Numerics;
using Cairn.Common;

namespace Cairn.Store.Devices;

/// <summary>
/// Pools aligned buffers in power-of-two sizes, because faulting in fresh memory costs more than copying into it.
/// </summary>
internal sealed class AlignedBufferPool(long maxBytes) : IDisposable
{
    private const int SizeClasses = 32;

    /// <summary>The free buffers, indexed by the base-2 logarithm of their capacity.</summary>
    private readonly Stack<AlignedBuffer>[] _free =
    [
        .. Enumerable.Range(0, SizeClasses).Select(_ => new Stack<AlignedBuffer>()),
    ];
    private long _pooledBytes;

    /// <summary>Returns a buffer of at least this length. It is not zeroed.</summary>
    public AlignedBuffer Rent(int length)
    {
        int minCapacity = Math.Max(length, IBlockFile.BlockSize);
        int capacity = (int)BitOperations.RoundUpToPowerOf2((uint)minCapacity);
        lock (_free)
        {
            if (GetFreeList(capacity).TryPop(out AlignedBuffer? buffer))
            {
                _pooledBytes -= capacity;
                return buffer;
            }
        }

        return new AlignedBuffer(capacity);
    }

    /// <summary>Keeps the buffer for reuse, or frees it if the pool is full.</summary>
    public void Return(AlignedBuffer buffer)
    {
        BufferRelease.OnReleased(buffer.Span);
        lock (_free)
        {
            if (_pooledBytes + buffer.Capacity <= maxBytes)
            {
                _pooledBytes += buffer.Capacity;
                GetFreeList(buffer.Capacity).Push(buffer);
                return;
            }
        }

        buffer.Dispose();
    }

    public void Dispose()
    {
        foreach (Stack<AlignedBuffer> stack in _free)
        {
            while (stack.TryPop(out AlignedBuffer? buffer))
            {
                buffer.Dispose();
            }
        }
    }

    private Stack<AlignedBuffer> GetFreeList(int capacity) => _free[BitOperations.Log2((uint)capacity)];
}
