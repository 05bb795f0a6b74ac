namespace Cairn.Store.Index;

/// <summary>
/// A sorted map stored in array blocks. It provides the ordering and range scans that FASTER's hash table lacks, with
/// little memory overhead. An insert costs a binary search and moving half a block; appending at the end and removing
/// from the front are nearly free.
/// </summary>
/// <typeparam name="TOrder">The comparer. It is a struct, so that comparisons need no interface call.</typeparam>
internal sealed class SortedBlockMap<TKey, TValue, TOrder>
    where TOrder : struct, IComparer<TKey>
{
    private const int MaxBlockEntries = 256;
    private readonly List<Block> _blocks = [];

    public int Count { get; private set; }

    public bool TryGet(TKey key, out TValue value)
    {
        if (_blocks.Count > 0)
        {
            Block block = _blocks[FindBlock(key)];
            int at = block.Find(key);
            if (at >= 0)
            {
                value = block.GetValueRef(at);
                return true;
            }
        }

        value = default!;
        return false;
    }

    /// <summary>Adds the key or replaces its value.</summary>
    public void Set(TKey key, TValue value)
    {
        ref TValue slot = ref GetOrAddRef(key, out _);
        slot = value;
    }

    /// <summary>
    /// Returns a reference to the key's value, adding the key if needed. The reference is invalid once the map changes.
    /// </summary>
    public ref TValue GetOrAddRef(TKey key, out bool isNew)
    {
        if (_blocks.Count == 0)
        {
            _blocks.Add(new Block());
        }

        int blockIndex = FindBlock(key);
        Block block = _blocks[blockIndex];
        int found = block.Find(key);
        isNew = found < 0;
        if (!isNew)
        {
            return ref block.GetValueRef(found);
        }

        // For a missing key, the search returns the bitwise complement of its insertion point.
        int insertAt = ~found;
        if (block.Count == MaxBlockEntries)
        {
            (block, insertAt) = SplitForInsert(blockIndex, insertAt);
        }

        block.Insert(insertAt, key, default!);
        Count++;
        return ref block.GetValueRef(insertAt);
    }

    public bool Remove(TKey key, out TValue value)
    {
        if (_blocks.Count > 0)
        {
            int index = FindBlock(key);
            int at = _blocks[index].Find(key);
            if (at >= 0)
            {
                value = RemoveAt(index, at);
                return true;
            }
        }

        value = default!;
        return false;
    }

    /// <summary>
    /// Removes the first key at or after <paramref name="from"/>, if it is before <paramref name="to"/>.
    /// </summary>
    public bool TryRemoveFirstInRange(TKey from, TKey to, out TValue value)
    {
        bool isFound = TryFindLowerBoundIndex(from, out int index, out int at);
        if (isFound && default(TOrder).Compare(_blocks[index].GetKey(at), to) < 0)
        {
            value = RemoveAt(index, at);
            return true;
        }

        value = default!;
        return false;
    }

    /// <summary>Gets the first key at or after <paramref name="key"/>.</summary>
    public bool TryGetLowerBound(TKey key, out TKey first)
    {
        bool found = TryFindLowerBoundIndex(key, out int index, out int at);
        first = found ? _blocks[index].GetKey(at) : default!;
        return found;
    }

    /// <summary>
    /// Takes the last <paramref name="blocks"/> blocks that start before <paramref name="end"/>, and gets their lowest
    /// key. Returns false if fewer blocks start before it.
    /// </summary>
    public bool TryGetBlockStart(TKey end, int blocks, out TKey first)
    {
        first = default!;
        if (_blocks.Count == 0)
        {
            return false;
        }

        int lastBlock = FindLastBlockBefore(end);

        int firstBlock = lastBlock - blocks + 1;
        if (firstBlock < 0)
        {
            return false;
        }

        first = _blocks[firstBlock].GetKey(0);
        return true;
    }

    /// <summary>
    /// Enumerates the entries starting at <paramref name="key"/>. The map must not change during the enumeration.
    /// </summary>
    public IEnumerable<KeyValuePair<TKey, TValue>> EnumerateFrom(TKey key) =>
        TryFindLowerBoundIndex(key, out int index, out int at) ? EnumerateFrom(index, at) : [];

    public IEnumerable<KeyValuePair<TKey, TValue>> EnumerateAll() => EnumerateFrom(0, 0);

    private IEnumerable<KeyValuePair<TKey, TValue>> EnumerateFrom(int firstBlock, int firstEntry)
    {
        for (int index = firstBlock; index < _blocks.Count; index++)
        {
            Block block = _blocks[index];
            int start = index == firstBlock ? firstEntry : 0;
            for (int at = start; at < block.Count; at++)
            {
                yield return new(block.GetKey(at), block.GetValueRef(at));
            }
        }
    }

    /// <summary>Finds the block and the position in it of the first key at or after the given one.</summary>
    private bool TryFindLowerBoundIndex(TKey key, out int blockIndex, out int entryIndex)
    {
        blockIndex = 0;
        entryIndex = 0;
        if (_blocks.Count == 0)
        {
            return false;
        }

        blockIndex = FindBlock(key);

        // For a missing key, the search returns the bitwise complement of its insertion point.
        int found = _blocks[blockIndex].Find(key);
        entryIndex = found >= 0 ? found : ~found;

        // If all keys of the block are lower, the result is the first key of the next block.
        if (entryIndex == _blocks[blockIndex].Count)
        {
            blockIndex++;
            entryIndex = 0;
        }

        return blockIndex < _blocks.Count;
    }

    private TValue RemoveAt(int index, int at)
    {
        Block block = _blocks[index];
        TValue value = block.GetValueRef(at);
        block.RemoveAt(at);
        if (block.Count == 0)
        {
            _blocks.RemoveAt(index);
        }

        Count--;
        return value;
    }

    /// <summary>Splits a full block to make room for an entry at the given position.</summary>
    /// <returns>The block and the position at which the entry belongs after the split.</returns>
    private (Block Block, int InsertAt) SplitForInsert(int blockIndex, int insertAt)
    {
        // An insert at the end of the full last block means that keys arrive in order, so start a new block instead of
        // halving this one.
        bool isAppend = blockIndex == _blocks.Count - 1 && insertAt == MaxBlockEntries;
        int leftCount = isAppend ? MaxBlockEntries : MaxBlockEntries / 2;

        Block left = _blocks[blockIndex];
        Block right = left.SplitAt(leftCount);
        _blocks.Insert(blockIndex + 1, right);

        bool belongsInRight = isAppend || insertAt > leftCount;
        return belongsInRight ? (right, insertAt - leftCount) : (left, insertAt);
    }

    /// <summary>Returns the index of the last block that starts at or before the key, or 0 if there is none.</summary>
    private int FindBlock(TKey key)
    {
        int low = 0;
        int high = _blocks.Count - 1;
        if (high > 0 && StartsAtOrBefore(high, key))
        {
            return high; // Keys often arrive in order, so the last block is checked before the binary search.
        }

        while (low < high)
        {
            // The middle is rounded up, so that the range also shrinks when it becomes the lower bound.
            int middle = (low + high + 1) / 2;
            if (StartsAtOrBefore(middle, key))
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

    private bool StartsAtOrBefore(int blockIndex, TKey key) =>
        default(TOrder).Compare(_blocks[blockIndex].GetKey(0), key) <= 0;

    /// <summary>Returns the index of the last block that starts before the key, or -1 if there is none.</summary>
    private int FindLastBlockBefore(TKey key)
    {
        int blockIndex = FindBlock(key);
        bool startsBeforeKey = default(TOrder).Compare(_blocks[blockIndex].GetKey(0), key) < 0;
        return startsBeforeKey ? blockIndex : blockIndex - 1;
    }

    /// <summary>A sorted array of entries, starting at <see cref="_start"/>.</summary>
    private sealed class Block
    {
        private TKey[] _keys = new TKey[4];
        private TValue[] _values = new TValue[4];
        private int _start;

        public int Count { get; private set; }

        public TKey GetKey(int at) => _keys[_start + at];

        public ref TValue GetValueRef(int at) => ref _values[_start + at];

        /// <returns>The index of the key, or the bitwise complement of its insertion point.</returns>
        public int Find(TKey key)
        {
            ReadOnlySpan<TKey> keys = _keys.AsSpan(_start, Count);
            if (keys.Length > 0 && default(TOrder).Compare(keys[^1], key) < 0)
            {
                return ~keys.Length; // Appended keys need no search.
            }

            return keys.BinarySearch(key, default(TOrder));
        }

        public void Insert(int at, TKey key, TValue value)
        {
            if (_start + Count == _keys.Length)
            {
                // If removals have left enough room at the front, the entries only move there. Otherwise the arrays
                // grow.
                bool hasRoomAtFront = Count < _keys.Length * 3 / 4;
                int capacity = hasRoomAtFront ? _keys.Length : Math.Min(Count * 2, MaxBlockEntries);
                Reallocate(capacity);
            }

            at += _start;
            int tailCount = _start + Count - at;
            Array.Copy(_keys, at, _keys, at + 1, tailCount);
            Array.Copy(_values, at, _values, at + 1, tailCount);
            _keys[at] = key;
            _values[at] = value;
            Count++;
        }

        public void RemoveAt(int at)
        {
            Count--;
            int gap = _start;
            if (at == 0)
            {
                _start++;
            }
            else
            {
                Array.Copy(_keys, _start + at + 1, _keys, _start + at, Count - at);
                Array.Copy(_values, _start + at + 1, _values, _start + at, Count - at);
                gap = _start + Count;
            }

            _keys[gap] = default!;
            _values[gap] = default!;
        }

        /// <summary>Keeps this many entries, and moves the rest to a new block, which it returns.</summary>
        public Block SplitAt(int keep)
        {
            var right = new Block
            {
                _keys = new TKey[_keys.Length],
                _values = new TValue[_keys.Length],
                Count = Count - keep,
            };
            Array.Copy(_keys, _start + keep, right._keys, 0, right.Count);
            Array.Copy(_values, _start + keep, right._values, 0, right.Count);
            Array.Clear(_keys, _start + keep, right.Count);
            Array.Clear(_values, _start + keep, right.Count);
            Count = keep;
            return right;
        }

        /// <summary>
        /// Moves the entries to the start of new arrays of this size, which may be the same as the current size.
        /// </summary>
        private void Reallocate(int capacity)
        {
            TKey[] keys = new TKey[capacity];
            TValue[] values = new TValue[capacity];
            Array.Copy(_keys, _start, keys, 0, Count);
            Array.Copy(_values, _start, values, 0, Count);
            _keys = keys;
            _values = values;
            _start = 0;
        }
    }
}
