using Cairn.Objects;
using Cairn.Pg.Buffers;

namespace Cairn.Pg.Ops;

/// <summary>
/// The xattrs or omap entries that an operation has set or removed so far, layered over those in the store.
/// </summary>
[Borrows(Until.InputEnds)]
internal sealed class KeyValueOverlay
{
    // Null marks a removed entry. In Utf8Order, as the store lists them.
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
        value = null;
        return (_changes is not null && _changes.TryGetValue(key, out value)) || Cleared;
    }

    /// <summary>Returns the first entries of a range: the stored entries with the changes applied.</summary>
    /// <param name="stored">Reads up to a number of the range's entries from the store.</param>
    public List<KeyValuePair<string, ReadOnlyMemory<byte>>> GetRange(
        OmapRange range,
        int max,
        Func<int, IReadOnlyList<KeyValuePair<string, byte[]>>> stored
    )
    {
        // Each removed entry may hide one stored entry, so read that many more.
        int hidden = _changes?.Count ?? 0;
        var merged = new SortedDictionary<string, ReadOnlyMemory<byte>?>(Utf8Order.Instance);
        if (!Cleared)
        {
            foreach (var (key, value) in stored((int)Math.Min(int.MaxValue, (long)max + hidden)))
            {
                merged[key] = value;
            }
        }

        foreach (var (key, value) in _changes ?? [])
        {
            if (range.Contains(key))
            {
                merged[key] = value;
            }
        }

        return (range.IsReverse ? merged.Reverse() : merged)
            .Where(static e => e.Value is not null)
            .Take(max)
            .Select(static e => KeyValuePair.Create(e.Key, e.Value!.Value))
            .ToList();
    }

    private SortedDictionary<string, ReadOnlyMemory<byte>?> Changes => _changes ??= new(Utf8Order.Instance);
}
