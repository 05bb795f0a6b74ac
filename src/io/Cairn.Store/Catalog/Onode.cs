using Cairn.Objects;
using Cairn.Store.Extents;
using Cairn.Store.Reading;

namespace Cairn.Store.Catalog;

/// <summary>The decoded metadata of one object. It excludes the data, the omap, and all chunks but the first.</summary>
internal sealed class Onode(ulong uid, Collection collection, ObjectId id)
{
    // Few small objects have any of these, and the cache holds ten thousand onodes.
    private List<KeyValuePair<string, byte[]>>? _xattrs;
    private ChunkNumbers? _further;
    private Chunk? _first;
    private ObjectId? _olderId;

    /// <summary>The object's number in the index, for as long as it exists.</summary>
    public ulong Uid { get; } = uid;

    public Collection Collection { get; set; } = collection;

    public ObjectId Id { get; } = id;

    public ulong Size { get; set; }

    public Eversion Version { get; set; }

    public long ModifiedUnixMs { get; set; }

    /// <inheritdoc cref="ObjectStat.Since"/>
    public ulong Since { get; set; }

    /// <inheritdoc cref="ObjectStat.IsGone"/>
    public bool IsGone { get; set; }

    /// <inheritdoc cref="ObjectStat.Older"/>
    public ulong Older { get; set; }

    /// <summary>
    /// For an older state, the next newer one, which supplies the data that this one does not own. If 0, such ranges are holes.
    /// </summary>
    public ulong Newer { get; set; }

    /// <summary>The object id of the state <see cref="Older"/>.</summary>
    public ObjectId OlderId => _olderId is { } known && known.Snapshot == Older ? known : _olderId = Id.At(Older);

    /// <summary>The first chunk. It is part of the onode's record, so a small object needs only one record.</summary>
    public Chunk First
    {
        get => _first ??= new Chunk(Uid, 0);
        set => _first = value;
    }

    /// <summary>The numbers, from 1 on, of the further chunks that have a record. The caller must not change the set.</summary>
    public ChunkNumbers Further => _further ?? ChunkNumbers.None;

    /// <summary>Further chunks in memory, by number; null if there never were any.</summary>
    public Dictionary<uint, Chunk>? Loaded { get; private set; }

    /// <summary>The xattrs, sorted by name in <see cref="Utf8Order"/>.</summary>
    public IReadOnlyList<KeyValuePair<string, byte[]>> Xattrs => _xattrs ?? [];

    /// <summary>The encoded size of the xattrs.</summary>
    public long XattrBytes { get; private set; }

    /// <summary>Whether the onode's own record differs from the index, or is not in it yet.</summary>
    public bool RecordDirty { get; set; }

    public bool IsInIndex { get; set; }

    /// <summary>The dirty list that the onode is in while its record, or a chunk's, differs from the index.</summary>
    public DirtyOnodes? DirtyList { get; set; }

    public Onode? DirtyBefore { get; set; }

    public Onode? DirtyAfter { get; set; }

    /// <summary>For the cache: how many extra onodes the xattrs count as.</summary>
    public int XattrWeight { get; set; }

    /// <summary>Whether the onode is in the cache, so that a lookup of the object returns this instance.</summary>
    public bool IsCached { get; set; }

    /// <summary>For the cache: the next onode in the same hash chain.</summary>
    public Onode? NextInChain { get; set; }

    /// <summary>Whether the onode was used since the cache's clock hand last passed it.</summary>
    public bool Touched { get; set; }

    /// <summary>Where the last read ended. A read that begins there counts as sequential.</summary>
    public ulong ReadTo { get; set; } = ulong.MaxValue;

    /// <summary>The readahead state while reads are sequential; otherwise null.</summary>
    public ReadStream? Stream { get; set; }

    /// <summary>
    /// Whether the last read found the data in the kernel's page cache, or left it there. This is a hint, set without the lock.
    /// </summary>
    public bool IsInPageCache { get; set; }

    public ObjectStat Stat => new(Size, Version, ModifiedUnixMs) { Since = Since, Older = Older, IsGone = IsGone };

    public override string ToString() => $"{Id} in pg {Collection.Pg}";

    public void AddLoaded(Chunk chunk) => (Loaded ??= []).Add(chunk.Number, chunk);

    public void AddFurther(uint number) => (_further ??= new ChunkNumbers()).Add(number);

    /// <summary>For decoders: appends chunk numbers after all others, without loading the chunks.</summary>
    public void AppendFurther(uint from, uint count) => (_further ??= new ChunkNumbers()).Append(from, count);

    /// <summary>Removes a further chunk that is in memory and has become empty.</summary>
    public void RemoveFurther(uint number)
    {
        Loaded!.Remove(number);
        _further!.Remove(number);
    }

    public byte[]? GetXattr(string name)
    {
        int at = Find(name);
        return at >= 0 ? _xattrs![at].Value : null;
    }

    public void SetXattr(string name, byte[] value)
    {
        RemoveXattr(name);
        (_xattrs ??= []).Insert(~Find(name), new(name, value));
        XattrBytes += OnodeCodec.XattrBytes(name, value.Length);
    }

    public void RemoveXattr(string name)
    {
        int at = Find(name);
        if (at >= 0)
        {
            XattrBytes -= OnodeCodec.XattrBytes(name, _xattrs![at].Value.Length);
            _xattrs.RemoveAt(at);
        }
    }

    public void ClearXattrs()
    {
        _xattrs = null;
        XattrBytes = 0;
    }

    private int Find(string name)
    {
        int low = 0;
        int high = (_xattrs?.Count ?? 0) - 1;
        while (low <= high)
        {
            int middle = (low + high) / 2;
            int order = Utf8Order.Instance.Compare(_xattrs![middle].Key, name);
            if (order == 0)
            {
                return middle;
            }

            if (order < 0)
            {
                low = middle + 1;
            }
            else
            {
                high = middle - 1;
            }
        }

        return ~low;
    }
}
