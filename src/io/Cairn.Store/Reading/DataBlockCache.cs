using Cairn.Store.Extents;

namespace Cairn.Store.Reading;

/// <summary>
/// A cache of verified 4 KiB units, keyed by their location on disk, with an adjustable size limit and CLOCK eviction.
/// Guarded by the store's lock.
/// </summary>
internal sealed class DataBlockCache(long maxBytes) : IDisposable
{
    private const int UnitBytes = ExtentLayout.UnitBytes;
    private const int MaxUnitsInvalidated = 64;

    /// <summary>The number of entries examined to find one that a written unit may replace.</summary>
    private const int MaxProbes = 8;

    private const int SlabUnits = CacheSlab.Bytes / UnitBytes;
    private readonly Dictionary<DataBlockKey, int> _entryByKey = [];
    private readonly List<CacheSlab> _slabs = [];
    private readonly List<Entry> _entries = [];

    /// <summary>The entries that are free for reuse.</summary>
    private readonly List<int> _free = [];
    private int _maxEntries = (int)(maxBytes / UnitBytes);

    /// <summary>The clock hand, which is the next entry that is considered for eviction.</summary>
    private int _nextEvictionCandidate;

    /// <summary>The entry that was last examined for replacement by a written unit.</summary>
    private int _writeHand;

    public long Hits { get; private set; }

    /// <summary>The number of units evicted.</summary>
    public long Evictions { get; private set; }

    /// <summary>The memory in use.</summary>
    public long Bytes => (long)_slabs.Count * CacheSlab.Bytes;

    /// <summary>
    /// The cache grows up to this limit as units are added. Memory above it is freed by <see cref="ShrinkByOneSlab"/>.
    /// </summary>
    public long MaxBytes
    {
        get => (long)_maxEntries * UnitBytes;
        set => _maxEntries = (int)(value / UnitBytes);
    }

    /// <param name="markReferenced">
    /// False for a sequential reader, which will not read the unit again. The unit is then evicted when the clock hand
    /// reaches it.
    /// </param>
    public bool TryGet(DataBlockKey key, bool markReferenced, out ReadOnlySpan<byte> unit)
    {
        if (!_entryByKey.TryGetValue(key, out int at))
        {
            unit = default;
            return false;
        }

        Entry entry = _entries[at];
        if (markReferenced && !entry.IsReferenced)
        {
            _entries[at] = entry with { IsReferenced = true, IsUnread = false };
        }

        Hits++;
        unit = GetUnitSpan(at)[..entry.Length];
        return true;
    }

    public bool Contains(DataBlockKey key) => _entryByKey.ContainsKey(key);

    /// <summary>Adds a unit that was read.</summary>
    public void Add(DataBlockKey key, ReadOnlySpan<byte> unit)
    {
        if (_maxEntries <= 0 || _entryByKey.ContainsKey(key))
        {
            return;
        }

        int at = TryAllocateEntry() ?? Evict();
        SetEntry(at, key, unit, isUnread: false);
    }

    /// <summary>
    /// Invalidates the units of an extent that is no longer referenced. A clone that still uses them reads them from
    /// disk again. Most units of a large extent are not cached, so only the first are checked; the clock hand evicts
    /// the rest.
    /// </summary>
    public void Invalidate(in Extent extent, uint generation)
    {
        if (_entryByKey.Count == 0)
        {
            return;
        }

        int units = Math.Min(ExtentLayout.GetChecksumUnitCount(extent.StoredLength), MaxUnitsInvalidated);
        for (int unit = 0; unit < units; unit++)
        {
            Invalidate(new DataBlockKey(extent.Slot, generation, extent.Position + unit * UnitBytes));
        }
    }

    /// <summary>
    /// Caches a written extent in free entries, or in place of older written units that were never read.
    /// </summary>
    public void AddWrittenExtent(in Extent extent, uint generation, ReadOnlySpan<byte> stored)
    {
        for (int at = 0; at < stored.Length; at += UnitBytes)
        {
            var key = new DataBlockKey(extent.Slot, generation, extent.Position + at);
            if (_entryByKey.ContainsKey(key))
            {
                continue;
            }

            int? entry = TryAllocateEntry() ?? TryEvictUnread();
            if (entry is not null)
            {
                int end = Math.Min(at + UnitBytes, stored.Length);
                SetEntry(entry.Value, key, stored[at..end], isUnread: true);
            }
        }
    }

    /// <summary>
    /// If the cache is above its limit, returns one slab to the operating system and drops the units in it.
    /// </summary>
    /// <returns>Whether the cache is still above its limit.</returns>
    public bool ShrinkByOneSlab()
    {
        if (!IsOverLimit)
        {
            return false;
        }

        // The last slab holds the units of the last entries, so those entries are removed with it.
        int firstDropped = (_slabs.Count - 1) * SlabUnits;
        for (int at = firstDropped; at < _entries.Count; at++)
        {
            if (!_entries[at].IsFree)
            {
                _entryByKey.Remove(_entries[at].Key);
            }
        }

        _free.RemoveAll(at => at >= firstDropped);
        _entries.RemoveRange(firstDropped, _entries.Count - firstDropped);
        _slabs[^1].Dispose();
        _slabs.RemoveAt(_slabs.Count - 1);
        if (_nextEvictionCandidate >= _entries.Count)
        {
            _nextEvictionCandidate = 0;
        }

        return IsOverLimit;
    }

    public void Dispose()
    {
        _maxEntries = 0;
        while (IsOverLimit)
        {
            ShrinkByOneSlab();
        }
    }

    private bool IsOverLimit => _slabs.Count > (_maxEntries + SlabUnits - 1) / SlabUnits;

    private void Invalidate(DataBlockKey key)
    {
        if (_entryByKey.Remove(key, out int at))
        {
            _entries[at] = default;
            _free.Add(at);
        }
    }

    private void SetEntry(int at, DataBlockKey key, ReadOnlySpan<byte> unit, bool isUnread)
    {
        _entries[at] = new Entry(key, unit.Length, IsReferenced: false, isUnread);
        _entryByKey.Add(key, at);
        unit.CopyTo(GetUnitSpan(at));
    }

    /// <summary>Takes a free entry, or else adds one, along with a new slab if the existing slabs are full.</summary>
    /// <returns>Null if the cache is full, so that a new unit must replace another.</returns>
    private int? TryAllocateEntry()
    {
        if (_free.Count > 0)
        {
            int freeEntry = _free[^1];
            _free.RemoveAt(_free.Count - 1);
            return freeEntry;
        }

        if (_entries.Count < _maxEntries)
        {
            if (_entries.Count == _slabs.Count * SlabUnits)
            {
                _slabs.Add(new CacheSlab());
            }

            _entries.Add(default);
            return _entries.Count - 1;
        }

        return null;
    }

    /// <returns>The entry of a written unit that was never read, or null if the next few entries have none.</returns>
    private int? TryEvictUnread()
    {
        for (int probes = 0; probes < Math.Min(MaxProbes, _entries.Count); probes++)
        {
            _writeHand = (_writeHand + 1) % _entries.Count;
            int at = _writeHand;
            if (_entries[at].IsUnread)
            {
                _entryByKey.Remove(_entries[at].Key);
                return at;
            }
        }

        return null;
    }

    /// <summary>
    /// Advances the clock hand to an entry that has not been referenced, evicts its unit, and returns it.
    /// </summary>
    private int Evict()
    {
        while (true)
        {
            int at = _nextEvictionCandidate;
            _nextEvictionCandidate = (_nextEvictionCandidate + 1) % _entries.Count;
            Entry entry = _entries[at];
            if (!entry.IsReferenced)
            {
                _entryByKey.Remove(entry.Key);
                Evictions++;
                return at;
            }

            _entries[at] = entry with { IsReferenced = false };
        }
    }

    private Span<byte> GetUnitSpan(int at)
    {
        CacheSlab slab = _slabs[at / SlabUnits];
        int unitInSlab = at % SlabUnits;
        return slab.Span.Slice(unitInSlab * UnitBytes, UnitBytes);
    }

    /// <param name="IsReferenced">Whether the unit was read since the clock hand passed it.</param>
    /// <param name="IsUnread">Whether the unit was cached by a write and has not been read.</param>
    private readonly record struct Entry(DataBlockKey Key, int Length, bool IsReferenced, bool IsUnread)
    {
        public bool IsFree => Length == 0;
    }
}

/// <summary>Identifies one stored unit in one generation of a segment.</summary>
internal readonly record struct DataBlockKey(int Slot, uint Generation, int Position);
