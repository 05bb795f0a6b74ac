using Cairn.Store.Index;

namespace Cairn.Store.Catalog;

/// <summary>Stores the omap of every object that has one. Guarded by the store's lock.</summary>
internal sealed class OmapTable(IndexStore index, CatalogIdAllocator ids)
{
    private readonly Dictionary<ulong, SortedBlockMap<string, ulong, NameComparer>> _namesByUid = [];
    private readonly NamedEntryStore _entries = new(index, ids, IndexRecordKind.Omap);

    public byte[]? Get(ulong uid, string key) =>
        _namesByUid.TryGetValue(uid, out SortedBlockMap<string, ulong, NameComparer>? names) ? _entries.Get(names, key) : null;

    /// <summary>Returns up to <paramref name="max"/> entries after <paramref name="after"/>, in order.</summary>
    public List<KeyValuePair<string, byte[]>> GetRange(ulong uid, string? after, int max)
    {
        var values = new List<KeyValuePair<string, byte[]>>();
        if (_namesByUid.TryGetValue(uid, out SortedBlockMap<string, ulong, NameComparer>? names))
        {
            foreach (KeyValuePair<string, ulong> entry in after is null ? names.EnumerateAll() : names.EnumerateFrom(after))
            {
                if (values.Count == max)
                {
                    break;
                }

                if (entry.Key != after)
                {
                    values.Add(_entries.Read(entry));
                }
            }
        }

        return values;
    }

    public void Set(ulong uid, string key, ReadOnlySpan<byte> value) => _entries.Set(GetOrCreateKeyIndex(uid), uid, key, value);

    public void Remove(ulong uid, string key)
    {
        if (_namesByUid.TryGetValue(uid, out SortedBlockMap<string, ulong, NameComparer>? names))
        {
            _entries.Remove(names, key);
            if (names.Count == 0)
            {
                _namesByUid.Remove(uid);
            }
        }
    }

    public void Clear(ulong uid)
    {
        if (_namesByUid.Remove(uid, out SortedBlockMap<string, ulong, NameComparer>? names))
        {
            _entries.RemoveAll(names);
        }
    }

    public void Copy(ulong from, ulong to)
    {
        if (_namesByUid.TryGetValue(from, out SortedBlockMap<string, ulong, NameComparer>? names))
        {
            foreach (KeyValuePair<string, ulong> entry in names.EnumerateAll())
            {
                Set(to, entry.Key, _entries.Read(entry).Value);
            }
        }
    }

    /// <summary>Adds a key that was read from the checkpoint.</summary>
    public void Load(ulong uid, string key, ulong entry) => GetOrCreateKeyIndex(uid).Set(key, entry);

    private SortedBlockMap<string, ulong, NameComparer> GetOrCreateKeyIndex(ulong uid)
    {
        if (!_namesByUid.TryGetValue(uid, out SortedBlockMap<string, ulong, NameComparer>? names))
        {
            _namesByUid.Add(uid, names = new SortedBlockMap<string, ulong, NameComparer>());
        }

        return names;
    }
}
