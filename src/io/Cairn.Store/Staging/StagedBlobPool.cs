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
    private const int SmallestLog = 6;
    private readonly Lock _lock = new();
    private readonly Stack<StagedBlob>[] _free =
    [
        .. Enumerable.Range(0, 31).Select(static _ => new Stack<StagedBlob>()),
    ];
    private long _bytes;

    /// <summary>Rents a blob that contains a copy of the data. The caller owns one reference.</summary>
    public StagedBlob Rent(StagedWriteId id, ReadOnlySpan<byte> data)
    {
        int log = GetSizeClass(data.Length);
        StagedBlob? blob;
        lock (_lock)
        {
            if (!_free[log].TryPop(out blob))
            {
                _bytes += 1 << log;
            }
        }

        blob ??= new StagedBlob(this, 1 << log);
        blob.Initialize(id, data);
        return blob;
    }

    public void Return(StagedBlob blob)
    {
        lock (_lock)
        {
            int log = GetSizeClass(blob.Capacity);
            _free[log].Push(blob);
            while (_bytes > maxBytes && EvictIdle(log) is { } dropped)
            {
                _bytes -= dropped.Capacity;
            }
        }
    }

    // Evict other sizes first, so that unused sizes do not crowd out those in use.
    private StagedBlob? EvictIdle(int preferredSizeLog)
    {
        for (int log = SmallestLog; log < _free.Length; log++)
        {
            if (log != preferredSizeLog && _free[log].TryPop(out StagedBlob? other))
            {
                return other;
            }
        }

        return _free[preferredSizeLog].TryPop(out StagedBlob? own) ? own : null;
    }

    private static int GetSizeClass(int length) =>
        Math.Max(SmallestLog, BitOperations.Log2(BitOperations.RoundUpToPowerOf2((uint)length)));
}
