using Cairn.Store.Extents;

namespace Cairn.Store.Reading;

/// <summary>
/// Verified 4 KiB units by where they are stored, within a bound that may change; which go is decided by a clock hand. Under the store's
/// lock.
/// </summary>
internal sealed class UnitCache(long bytesMax) : IDisposable
{
    private const int UnitBytes = ExtentLayout.UnitBytes;
    private const int UnitsForgotten = 64;

    /// <summary>How many entries a written unit examines to find one that it may replace.</summary>
    private const int LookedThrough = 8;

    private const int SlabUnits = CacheSlab.Bytes / UnitBytes;
    private readonly Dictionary<UnitKey, int> _entryOf = [];
    private readonly List<CacheSlab> _slabs = [];
    private readonly List<Entry> _entries = [];

    /// <summary>The entries that are free for reuse.</summary>
    private readonly List<int> _free = [];
    private int _entriesMax = (int)(bytesMax / UnitBytes);
    private int _hand;
    private int _handOfWrites;

    public long Hits { get; private set; }

    /// <summary>How many units were evicted.</summary>
    public long Evictions { get; private set; }

    /// <summary>Memory taken.</summary>
    public long Bytes => (long)_slabs.Count * CacheSlab.Bytes;

    /// <summary>The cache grows up to this limit as units are added. Memory above it is freed by <see cref="DropSlab"/>.</summary>
    public long BytesMax
    {
        get => (long)_entriesMax * UnitBytes;
        set => _entriesMax = (int)(value / UnitBytes);
    }

    /// <param name="keep">
    /// False for a sequential reader, which will not come back. The unit is then evicted when the clock hand reaches it.
    /// </param>
    public bool TryGet(UnitKey key, bool keep, out ReadOnlySpan<byte> unit)
    {
        if (!_entryOf.TryGetValue(key, out int at))
        {
            unit = default;
            return false;
        }

        Entry entry = _entries[at];
        if (keep && !entry.Touched)
        {
            _entries[at] = entry with { Touched = true, IsUnread = false };
        }

        Hits++;
        unit = Memory(at)[..entry.Length];
        return true;
    }

    public bool Contains(UnitKey key) => _entryOf.ContainsKey(key);

    /// <summary>Adds a unit that was read.</summary>
    public void Add(UnitKey key, ReadOnlySpan<byte> unit)
    {
        if (_entriesMax > 0 && !_entryOf.ContainsKey(key))
        {
            Fill(TryTakeFree() ?? Evict(), key, unit, isUnread: false);
        }
    }

    /// <summary>
    /// The units of an extent that nothing reads any more, but for a clone: it reads the disk once more. Of a large one most are not there,
    /// and those that are will be found by the hand.
    /// </summary>
    public void Forget(in Extent extent, uint generation)
    {
        int units = _entryOf.Count == 0 ? 0 : Math.Min(ExtentLayout.UnitCount(extent.StoredLength), UnitsForgotten);
        for (int unit = 0; unit < units; unit++)
        {
            Forget(new UnitKey(extent.Slot, generation, extent.Position + unit * UnitBytes));
        }
    }

    /// <summary>Caches a written extent if there is room, or in place of an older written unit that was never read.</summary>
    public void Keep(in Extent extent, uint generation, ReadOnlySpan<byte> stored)
    {
        for (int at = 0; at < stored.Length; at += UnitBytes)
        {
            var key = new UnitKey(extent.Slot, generation, extent.Position + at);
            if (!_entryOf.ContainsKey(key) && (TryTakeFree() ?? TryTakeUnread()) is { } entry)
            {
                Fill(entry, key, stored[at..Math.Min(at + UnitBytes, stored.Length)], isUnread: true);
            }
        }
    }

    /// <summary>If the cache is above its limit, returns one slab to the operating system and drops the units in it.</summary>
    /// <returns>Whether the cache is still above its limit.</returns>
    public bool DropSlab()
    {
        if (!IsAboveBound)
        {
            return false;
        }

        int from = (_slabs.Count - 1) * SlabUnits;
        for (int at = from; at < _entries.Count; at++)
        {
            if (!_entries[at].IsFree)
            {
                _entryOf.Remove(_entries[at].Key);
            }
        }

        _free.RemoveAll(at => at >= from);
        _entries.RemoveRange(from, _entries.Count - from);
        _slabs[^1].Dispose();
        _slabs.RemoveAt(_slabs.Count - 1);
        _hand = _hand < _entries.Count ? _hand : 0;
        return IsAboveBound;
    }

    public void Dispose()
    {
        _entriesMax = 0;
        while (DropSlab())
        {
            // One after the other.
        }
    }

    private bool IsAboveBound => _slabs.Count > (_entriesMax + SlabUnits - 1) / SlabUnits;

    private void Forget(UnitKey key)
    {
        if (_entryOf.Remove(key, out int at))
        {
            _entries[at] = default;
            _free.Add(at);
        }
    }

    private void Fill(int at, UnitKey key, ReadOnlySpan<byte> unit, bool isUnread)
    {
        _entries[at] = new Entry(key, unit.Length, Touched: false, isUnread);
        _entryOf.Add(key, at);
        unit.CopyTo(Memory(at));
    }

    /// <returns>Null if the cache is full, so that a new unit has to replace another.</returns>
    private int? TryTakeFree()
    {
        if (_free.Count > 0)
        {
            int forgotten = _free[^1];
            _free.RemoveAt(_free.Count - 1);
            return forgotten;
        }

        if (_entries.Count < _entriesMax)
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

    private int? TryTakeUnread()
    {
        for (int looked = 0; looked < Math.Min(LookedThrough, _entries.Count); looked++)
        {
            int at = _handOfWrites = (_handOfWrites + 1) % _entries.Count;
            if (_entries[at].IsUnread)
            {
                _entryOf.Remove(_entries[at].Key);
                return at;
            }
        }

        return null;
    }

    private int Evict()
    {
        while (true)
        {
            int at = _hand;
            _hand = (_hand + 1) % _entries.Count;
            Entry entry = _entries[at];
            if (!entry.Touched)
            {
                _entryOf.Remove(entry.Key);
                Evictions++;
                return at;
            }

            _entries[at] = entry with { Touched = false };
        }
    }

    private Span<byte> Memory(int at) => _slabs[at / SlabUnits].Span.Slice(at % SlabUnits * UnitBytes, UnitBytes);

    /// <param name="Touched">Whether the unit was read since the clock hand passed it.</param>
    /// <param name="IsUnread">Whether the unit was cached by a write and has not been read.</param>
    private readonly record struct Entry(UnitKey Key, int Length, bool Touched, bool IsUnread)
    {
        public bool IsFree => Length == 0;
    }
}

/// <summary>Identifies one stored unit in one generation of a segment.</summary>
internal readonly record struct UnitKey(int Slot, uint Generation, int Position);
