using Cairn.Objects;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Ops;

/// <summary>
/// The xattrs or omap entries that an operation has set or removed so far, layered over those in the store.
/// </summary>
[Borrows(Until.InputEnds)]
internal sealed class KeyValueOverlay
{
    // A null value marks a removed entry. The keys are in Utf8Order, which is the order in which the store lists them.
    private SortedDictionary<string, ReadOnlyMemory<byte>?>? _changes;

    /// <summary>Whether all stored entries were removed before these changes.</summary>
    public bool Cleared { get; private set; }

    public void Reset()
    {
        Cleared = false;
        _changes = null;
    }

    public void Clear()
    {
        Cleared = true;
        _changes = null;
    }

    public void Set(string key, ReadOnlyMemory<byte> value) => Changes[key] = value;

    public void Remove(string key) => Changes[key] = null;

    /// <returns>Whether the overlay determines the value. If not, the stored value applies.</returns>
    public bool TryGet(string key, out ReadOnlyMemory<byte>? value)
    {
        if (_changes is not null && _changes.TryGetValue(key, out value))
        {
            return true;
        }

        value = null;
        return Cleared;
    }

    /// <summary>Returns the first entries of a range: the stored entries with the changes applied.</summary>
    /// <param name="readStored">Reads up to a number of the range's entries from the store.</param>
    public List<KeyValuePair<string, ReadOnlyMemory<byte>>> GetRange(
        OmapRange range,
        int max,
        Func<int, IReadOnlyList<KeyValuePair<string, byte[]>>> readStored
    )
    {
        var merged = new SortedDictionary<string, ReadOnlyMemory<byte>>(Utf8Order.Instance);

        // If the operation has cleared all entries, the stored ones no longer count.
        if (!Cleared)
        {
            // Each removed entry may hide one stored entry, so read that many more.
            int maxHidden = _changes?.Count ?? 0;
            int readCount = (int)Math.Min(int.MaxValue, (long)max + maxHidden);
            foreach (var (key, value) in readStored(readCount))
            {
                merged[key] = value;
            }
        }

        ApplyChanges(range, merged);

        var ordered = range.IsReverse ? merged.Reverse() : merged;
        return ordered.Take(max).ToList();
    }

    /// <summary>Sets and removes the entries that the operation has changed within a range.</summary>
    private void ApplyChanges(OmapRange range, SortedDictionary<string, ReadOnlyMemory<byte>> entries)
    {
        foreach (var (key, value) in _changes ?? [])
        {
            if (!range.Contains(key))
            {
                continue;
            }

            if (value is null)
            {
                entries.Remove(key);
            }
            else
            {
                entries[key] = value.Value;
            }
        }
    }

    private SortedDictionary<string, ReadOnlyMemory<byte>?> Changes => _changes ??= new(Utf8Order.Instance);
}
