using System.Numerics;
using Cairn.Store.Extents;

namespace Cairn.Store.Staging;

/// <summary>
/// A pool of staged blobs in power-of-two sizes. Staged data lives for seconds and is released thousands of blobs at a
/// time. Without a pool, they would all die in the old generation, which is expensive for the GC. Thread-safe.
/// </summary>
/// <param name="maxBytes">The total size above which idle blobs are not retained.</param>
internal sealed class StagedBlobPool(long maxBytes)
{
    // The blobs of size class N have a capacity of 2^N bytes.
    private const int SmallestSizeClass = 6;
    private const int SizeClassCount = 31;

    private readonly Lock _lock = new();

    /// <summary>The idle blobs, by size class.</summary>
    private readonly Stack<StagedBlob>[] _free =
    [
        .. Enumerable.Range(0, SizeClassCount).Select(static _ => new Stack<StagedBlob>()),
    ];

    /// <summary>The total capacity of the rented and idle blobs.</summary>
    private long _bytes;

    /// <summary>Rents a blob that contains a copy of the data. The caller owns one reference.</summary>
    public StagedBlob Rent(StagedWriteId id, ReadOnlySpan<byte> data)
    {
        int sizeClass = GetSizeClass(data.Length);
        int capacity = 1 << sizeClass;
        StagedBlob? blob;
        lock (_lock)
        {
            if (!_free[sizeClass].TryPop(out blob))
            {
                _bytes += capacity;
            }
        }

        blob ??= new StagedBlob(this, capacity);
        blob.Initialize(id, data);
        return blob;
    }

    public void Return(StagedBlob blob)
    {
        lock (_lock)
        {
            int sizeClass = GetSizeClass(blob.Capacity);
            _free[sizeClass].Push(blob);

            while (_bytes > maxBytes)
            {
                StagedBlob? evicted = EvictIdle(sizeClass);
                if (evicted is null)
                {
                    break;
                }

                _bytes -= evicted.Capacity;
            }
        }
    }

    /// <summary>
    /// Removes an idle blob from the pool. Other sizes are evicted first, so that unused sizes do not crowd out those
    /// in use. The caller holds the lock.
    /// </summary>
    /// <returns>Null if no blob is idle.</returns>
    private StagedBlob? EvictIdle(int sizeClassInUse)
    {
        for (int sizeClass = SmallestSizeClass; sizeClass < _free.Length; sizeClass++)
        {
            if (sizeClass != sizeClassInUse && _free[sizeClass].TryPop(out StagedBlob? other))
            {
                return other;
            }
        }

        return _free[sizeClassInUse].TryPop(out StagedBlob? sameSize) ? sameSize : null;
    }

    private static int GetSizeClass(int length)
    {
        uint capacity = BitOperations.RoundUpToPowerOf2((uint)length);
        return Math.Max(SmallestSizeClass, BitOperations.Log2(capacity));
    }
}
