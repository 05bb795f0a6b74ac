using Cairn.Common;

namespace Cairn.Store.Catalog;

/// <summary>
/// The sort keys of a collection's objects, in order. A disk may hold ten million objects, so the keys are packed per block: hashes are
/// relative to the block's first key, and IDs take only as many bytes as the largest. This needs 7 or 8 bytes per object, plus 10% for
/// growth.
/// </summary>
internal sealed class SortKeyList
{
    private readonly List<SortKeyBlock> _blocks = [];

    public int Count { get; private set; }

    public long MemoryBytes => _blocks.Sum(static block => (long)block.MemoryBytes);

    /// <summary>Adds a key, which must not be present.</summary>
    public void Add(ObjectSortKey key)
    {
        if (_blocks.Count == 0)
        {
            _blocks.Add(new SortKeyBlock([key]));
        }
        else
        {
            int index = FindBlock(key);
            SortKeyBlock block = _blocks[index];
            if (block.Count == SortKeyBlock.MaxCount)
            {
                SortKeyBlock right = block.Split();
                _blocks.Insert(index + 1, right);
                block = key.CompareTo(right[0]) < 0 ? block : right;
            }

            block.Add(key);
        }

        Count++;
    }

    /// <summary>Removes a key, which must be present.</summary>
    public void Remove(ObjectSortKey key)
    {
        int index = FindBlock(key);
        _blocks[index].Remove(key);
        if (_blocks[index].Count == 0)
        {
            _blocks.RemoveAt(index);
        }

        Count--;
    }

    /// <summary>Gets the first key at or after the given one.</summary>
    public bool TryGetLowerBound(ObjectSortKey from, out ObjectSortKey first)
    {
        if (_blocks.Count > 0)
        {
            int index = FindBlock(from);
            int at = _blocks[index].FindLowerBound(from);
            if (at == _blocks[index].Count)
            {
                index++;
                at = 0;
            }

            if (index < _blocks.Count)
            {
                first = _blocks[index][at];
                return true;
            }
        }

        first = default;
        return false;
    }

    /// <summary>Enumerates the keys, starting at the given one. The list must not change during the enumeration.</summary>
    public IEnumerable<ObjectSortKey> EnumerateFrom(ObjectSortKey from)
    {
        for (int index = _blocks.Count > 0 ? FindBlock(from) : 0; index < _blocks.Count; index++)
        {
            SortKeyBlock block = _blocks[index];
            for (int at = block.FindLowerBound(from); at < block.Count; at++)
            {
                yield return block[at];
            }
        }
    }

    public IEnumerable<ObjectSortKey> EnumerateAll() => EnumerateFrom(ObjectSortKey.First);

    /// <summary>Fills an empty list.</summary>
    /// <param name="keys">The keys, sorted.</param>
    public void BulkLoad(ReadOnlySpan<ObjectSortKey> keys)
    {
        const int Filled = SortKeyBlock.MaxCount * 3 / 4;
        Invariant.Require(Count == 0);
        _blocks.EnsureCapacity(keys.Length / Filled + 1);
        Count = keys.Length;
        for (; keys.Length > 0; keys = keys[Math.Min(Filled, keys.Length)..])
        {
            _blocks.Add(new SortKeyBlock(keys[..Math.Min(Filled, keys.Length)]));
        }
    }

    /// <summary>Returns the index of the last block that starts at or before the key, or 0 if there is none.</summary>
    private int FindBlock(ObjectSortKey key)
    {
        int low = 0;
        int high = _blocks.Count - 1;
        while (low < high)
        {
            int middle = (low + high + 1) / 2;
            if (_blocks[middle].Start.CompareTo(key) <= 0)
            {
                low = middle;
            }
            else
            {
                high = middle - 1;
            }
        }

        return low;
    }
}
