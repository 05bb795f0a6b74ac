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

    private const int SizeClasses = 31;

    private readonly Lock _lock = new();

    /// <summary>The idle arrays, indexed by the base-2 logarithm of their usable size.</summary>
    private readonly Stack<byte[]>[] _free =
    [
        .. Enumerable.Range(0, SizeClasses).Select(static _ => new Stack<byte[]>()),
    ];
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

        // The extra block leaves room to move the start to a block boundary.
        int arrayBytes = (1 << log) + IBlockFile.BlockSize;
        byte[]? array;
        lock (_lock)
        {
            if (!_free[log].TryPop(out array))
            {
                _bytes += arrayBytes;
            }
        }

        array ??= GC.AllocateUninitializedArray<byte>(arrayBytes, pinned: true);
        return (array, GetAlignedStart(array));
    }

    public void Return(byte[] array)
    {
        BufferRelease.OnReleased(array);
        lock (_lock)
        {
            int log = BitOperations.Log2((uint)(array.Length - IBlockFile.BlockSize));
            _free[log].Push(array);
            while (_bytes > maxBytes)
            {
                byte[]? dropped = EvictIdle(log);
                if (dropped is null)
                {
                    break;
                }

                _bytes -= dropped.Length;
            }
        }
    }

    /// <summary>
    /// Removes an idle array, or returns null if there is none. Sizes other than the preferred one are evicted first,
    /// so that unused sizes do not crowd out those in use.
    /// </summary>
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

    /// <summary>Returns the offset of the first block boundary in a pinned array.</summary>
    private static unsafe int GetAlignedStart(byte[] array)
    {
        nuint address = (nuint)Unsafe.AsPointer(ref MemoryMarshal.GetArrayDataReference(array));
        return (int)(-(nint)address & (IBlockFile.BlockSize - 1));
    }
}
