using System.Numerics;
using System.Runtime.CompilerServices;
using System.Runtime.InteropServices;
using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Reading;

/// <summary>
/// A pool of arrays for large reads, in power-of-two sizes. They are pinned and used from a block boundary, so the disk
/// fills them without an intermediate copy. Idle arrays are released while the total exceeds the limit; the shared pool
/// would keep dozens of each size. Thread-safe.
/// </summary>
internal sealed class ReadBufferPool(long maxBytes) : IReadBufferPool
{
    /// <summary>The minimum read size for this pool. Smaller reads are copied out of full blocks.</summary>
    public const int MinBytes = 16 << 10;

    private readonly Lock _lock = new();
    private readonly Stack<byte[]>[] _free = [.. Enumerable.Range(0, 31).Select(static _ => new Stack<byte[]>())];
    private long _bytes;

    /// <summary>The total size of the rented and idle arrays.</summary>
    public long Bytes
    {
        get
        {
            lock (_lock)
            {
                return _bytes;
            }
        }
    }

    /// <returns>The array and the offset at which the data starts.</returns>
    public (byte[] Array, int Start) Rent(int length)
    {
        int log = BitOperations.Log2(BitOperations.RoundUpToPowerOf2((uint)length));
        byte[]? array;
        lock (_lock)
        {
            if (!_free[log].TryPop(out array))
            {
                _bytes += (1 << log) + IBlockFile.BlockSize;
            }
        }

        array ??= GC.AllocateUninitializedArray<byte>((1 << log) + IBlockFile.BlockSize, pinned: true);
        return (array, GetAlignedStart(array));
    }

    public void Return(byte[] array)
    {
        BufferRelease.OnReleased(array);
        lock (_lock)
        {
            int log = BitOperations.Log2((uint)(array.Length - IBlockFile.BlockSize));
            _free[log].Push(array);
            while (_bytes > maxBytes && EvictIdle(log) is { } dropped)
            {
                _bytes -= dropped.Length;
            }
        }
    }

    // Evict other sizes first, so that unused sizes do not crowd out those in use.
    private byte[]? EvictIdle(int preferredSizeLog)
    {
        for (int log = _free.Length - 1; log >= 0; log--)
        {
            if (log != preferredSizeLog && _free[log].TryPop(out byte[]? other))
            {
                return other;
            }
        }

        return _free[preferredSizeLog].TryPop(out byte[]? own) ? own : null;
    }

    private static unsafe int GetAlignedStart(byte[] array)
    {
        nuint address = (nuint)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(array));
        return (int)(-(nint)address & (IBlockFile.BlockSize - 1));
    }
}
