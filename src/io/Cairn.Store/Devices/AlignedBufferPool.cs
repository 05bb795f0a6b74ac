using System.Numerics;
using Cairn.Common;

namespace Cairn.Store.Devices;

/// <summary>
/// Pools aligned buffers in power-of-two sizes, because faulting in fresh memory costs more than copying into it.
/// </summary>
internal sealed class AlignedBufferPool(long maxBytes) : IDisposable
{
    private readonly Stack<AlignedBuffer>[] _free =
    [
        .. Enumerable.Range(0, 32).Select(_ => new Stack<AlignedBuffer>()),
    ];
    private long _pooledBytes;

    public AlignedBuffer Rent(int length)
    {
        int capacity = (int)BitOperations.RoundUpToPowerOf2((uint)Math.Max(length, IBlockFile.BlockSize));
        lock (_free)
        {
            if (_free[BitOperations.Log2((uint)capacity)].TryPop(out AlignedBuffer? buffer))
            {
                _pooledBytes -= capacity;
                return buffer;
            }
        }

        return new AlignedBuffer(capacity);
    }

    public void Return(AlignedBuffer buffer)
    {
        BufferRelease.OnReleased(buffer.Span);
        lock (_free)
        {
            if (_pooledBytes + buffer.Capacity <= maxBytes)
            {
                _pooledBytes += buffer.Capacity;
                _free[BitOperations.Log2((uint)buffer.Capacity)].Push(buffer);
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
}
