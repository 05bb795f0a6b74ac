using System.Collections.Concurrent;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>
/// A pool of cleared indexes for stores that are opened later with the same options. A new FasterKV zeroes 12 MiB regardless of its size,
/// mostly for overflow buckets, which matters when thousands of small stores are opened, as in the power-loss tests. Thread-safe.
/// </summary>
internal sealed class IndexPool
{
    private readonly ConcurrentBag<IndexTable> _spare = [];

    public IndexTable Rent(IBlockStorage storage, long memoryBytes, long recordsExpected)
    {
        if (!_spare.TryTake(out IndexTable? spare))
        {
            return new IndexTable(storage, memoryBytes, recordsExpected);
        }

        spare.SetStorage(storage);
        return spare;
    }

    public void Return(IndexTable records)
    {
        if (records.TryClear())
        {
            _spare.Add(records);
        }
        else
        {
            records.Dispose();
        }
    }
}
