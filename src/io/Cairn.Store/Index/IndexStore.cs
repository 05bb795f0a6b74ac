using Cairn.Common;
using Cairn.Store.Devices;

namespace Cairn.Store.Index;

/// <summary>
/// The index records and the set of keys changed since the last checkpoint. A checkpoint freezes that set and writes the values as of that
/// instant while updates continue: a frozen value is copied before it changes. Not thread-safe.
/// </summary>
/// <param name="pool">The pool for the records' memory. With null, the store uses its own.</param>
internal sealed class IndexStore(IBlockStorage storage, long memoryBytes, long recordsExpected, IndexPool? pool) : IDisposable
{
    /// <summary>
    /// Key sets up to this size are reused. Regrowing them for every checkpoint would leave twice their size as gen 2 garbage.
    /// </summary>
    private const int MaxRetainedKeys = 256 << 10;

    private readonly IndexTable _records =
        pool?.Rent(storage, memoryBytes, recordsExpected) ?? new IndexTable(storage, memoryBytes, recordsExpected);
    private readonly Dictionary<IndexKey, byte[]?> _frozenValues = [];

    /// <summary>
    /// The changed keys, each with whether it was created since the last checkpoint began. If such a key is deleted before the next
    /// checkpoint, it is never written to a run.
    /// </summary>
    private Dictionary<IndexKey, bool> _changedKeys = [];
    private Dictionary<IndexKey, bool>? _frozen;
    private Dictionary<IndexKey, bool> _spare = [];
    private long _tailAtFreeze;
    private IndexKey[] _frozenSorted = [];
    private int _frozenCount;
    private int _written;

    public long Count => _records.Count;

    /// <summary>
    /// Whether a checkpoint is needed because the changed records are about to be spilled, and would have to be read back one by one to
    /// write the run.
    /// </summary>
    public bool ChangesExceedMemory => _records.IsSpilled && _records.TailAddress - _tailAtFreeze > _records.MaxGrowthBytes;

    /// <summary>Whether a compaction is needed or in progress. It handles one part of the log at a time.</summary>
    public bool NeedsCompaction => _records.NeedsCompaction;

    public bool TryGet(IndexKey key, out ReadOnlySpan<byte> value) => _records.TryGet(key, out value);

    public void Put(IndexKey key, ReadOnlySpan<byte> value, bool isNew)
    {
        CopyOnWriteIfFrozen(key);
        _changedKeys.TryAdd(key, isNew);
        _records.Put(key, value, isNew);
    }

    public void Delete(IndexKey key)
    {
        CopyOnWriteIfFrozen(key);
        if (_changedKeys.TryGetValue(key, out bool isNewSinceCheckpoint) && isNewSinceCheckpoint)
        {
            _changedKeys.Remove(key);
        }
        else
        {
            _changedKeys[key] = false;
        }

        _records.Delete(key);
    }

    /// <summary>Inserts a record that is already in the latest checkpoint.</summary>
    public void Load(IndexKey key, ReadOnlySpan<byte> value) => _records.Load(key, value);

    public void Compact(object storeLock, DeletedRecordPredicate isDeleted) => _records.Compact(storeLock, isDeleted);

    public void GrowIfNeeded() => _records.GrowIfNeeded();

    /// <summary>Puts a record with its value as of the checkpoint, after the freeze. Call it before <see cref="SortFrozenKeys"/>.</summary>
    public void PutFrozenRecord(IndexKey key, ReadOnlySpan<byte> value, bool isNew)
    {
        _frozen!.TryAdd(key, isNew);
        _records.Put(key, value, isNew);
    }

    /// <summary>Freezes the set of changed keys at the start of a checkpoint.</summary>
    public void Freeze()
    {
        Invariant.Require(_frozen is null);
        (_frozen, _changedKeys) = (_changedKeys, _spare);
        _tailAtFreeze = _records.TailAddress;
        _written = 0;
    }

    /// <summary>
    /// Sorts the frozen keys once no more can be added. It may run alongside other calls, since they only read the frozen set.
    /// </summary>
    public void SortFrozenKeys()
    {
        int count = _frozen!.Count;
        IndexKey[] sorted = _frozenSorted.Length >= count ? _frozenSorted : new IndexKey[count + count / 8];
        _frozen.Keys.CopyTo(sorted, 0);
        Array.Sort(sorted, 0, count);
        _frozenSorted = sorted;
        _frozenCount = count;
    }

    /// <summary>Adds up to <paramref name="max"/> frozen records to the run. Returns false if none remain.</summary>
    public bool WriteFrozenRecords(IndexRunWriter run, int max)
    {
        int end = Math.Min(_written + max, _frozenCount);
        for (; _written < end; _written++)
        {
            IndexKey key = _frozenSorted[_written];
            if (_frozenValues.Remove(key, out byte[]? old))
            {
                run.Add(key, old, isTombstone: old is null);
            }
            else
            {
                bool found = _records.TryGet(key, out ReadOnlySpan<byte> value);
                run.Add(key, value, isTombstone: !found);
            }
        }

        return _written < _frozenCount;
    }

    /// <summary>Ends the freeze, once the checkpoint is durable.</summary>
    public void Unfreeze()
    {
        Invariant.Require(_frozenValues.Count == 0 && _written == _frozenCount);
        bool reuseSets = _frozenCount <= MaxRetainedKeys;
        _spare = reuseSets ? _frozen! : [];
        _spare.Clear();
        _frozen = null;
        _frozenSorted = reuseSets ? _frozenSorted : [];
        _frozenCount = 0;
    }

    public void Dispose()
    {
        if (pool is null)
        {
            _records.Dispose();
        }
        else
        {
            pool.Return(_records);
        }
    }

    private void CopyOnWriteIfFrozen(IndexKey key)
    {
        if (_frozen is not null && _frozen.ContainsKey(key) && !_frozenValues.ContainsKey(key)
            && (_written == 0 || key.CompareTo(_frozenSorted[_written - 1]) > 0))
        {
            _frozenValues.Add(key, _records.TryGet(key, out ReadOnlySpan<byte> value) ? value.ToArray() : null);
        }
    }
}
