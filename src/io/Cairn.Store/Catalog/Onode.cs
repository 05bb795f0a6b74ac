using Cairn.Objects;
using Cairn.Store.Extents;
using Cairn.Store.Reading;

namespace Cairn.Store.Catalog;

/// <summary>The decoded metadata of one object. It excludes the data, the omap, and all chunks but the first.</summary>
internal sealed class Onode(ulong uid, Collection collection, ObjectId id)
{
    // Allocated lazily: few small objects need these, and the cache holds ten thousand onodes.
    private List<KeyValuePair<string, byte[]>>? _xattrs;
    private ChunkNumberSet? _extraChunks;
    private Chunk? _firstChunk;
    private ObjectId? _olderId;

    /// <summary>The object's ID in the index. It does not change while the object exists.</summary>
    public ulong Uid { get; } = uid;

    public Collection Collection { get; set; } = collection;

    public ObjectId Id { get; } = id;

    public bool IsClone => Id.Snapshot != ObjectId.Head;

    public ulong Size { get; set; }

    public Eversion Version { get; set; }

    public long ModifiedUnixMs { get; set; }

    /// <inheritdoc cref="ObjectStat.Since"/>
    public ulong Since { get; set; }

    /// <inheritdoc cref="ObjectStat.IsWhiteout"/>
    public bool IsWhiteout { get; set; }

    /// <inheritdoc cref="ObjectStat.OlderClone"/>
    public ulong OlderSnapshot { get; set; }

    /// <summary>
    /// For a clone, the snapshot ID of the next newer clone or the head, which supplies the data that this one does not own. If 0, such
    /// ranges are holes.
    /// </summary>
    public ulong NewerSnapshot { get; set; }

    /// <summary>The object ID of the clone that <see cref="OlderSnapshot"/> refers to.</summary>
    public ObjectId OlderId => _olderId is { } known && known.Snapshot == OlderSnapshot ? known : _olderId = Id.AtSnapshot(OlderSnapshot);

    /// <summary>The first chunk. It is part of the onode's record, so a small object needs only one record.</summary>
    public Chunk FirstChunk
    {
        get => _firstChunk ??= new Chunk(Uid, 0);
        set => _firstChunk = value;
    }

    /// <summary>The numbers of the chunks after the first that have a record. The caller must not modify the set.</summary>
    public ChunkNumberSet ExtraChunks => _extraChunks ?? ChunkNumberSet.Empty;

    /// <summary>The extra chunks in memory, by number, or null if none has been loaded.</summary>
    public Dictionary<uint, Chunk>? LoadedChunks { get; private set; }

    /// <summary>The xattrs, sorted by name in <see cref="Utf8Order"/>.</summary>
    public IReadOnlyList<KeyValuePair<string, byte[]>> Xattrs => _xattrs ?? [];

    /// <summary>The encoded size of the xattrs.</summary>
    public long XattrBytes { get; private set; }

    /// <summary>Whether the onode's own record differs from the index, or is not in it yet.</summary>
    public bool IsRecordDirty { get; set; }

    public bool IsInIndex { get; set; }

    /// <summary>The dirty list that contains the onode while its record or one of its chunks differs from the index.</summary>
    public DirtyOnodeList? DirtyList { get; set; }

    public Onode? PreviousDirty { get; set; }

    public Onode? NextDirty { get; set; }

    /// <summary>The cache weight of the xattrs, in onodes.</summary>
    public int XattrWeight { get; set; }

    /// <summary>Whether the onode is in the cache, so that a lookup of the object returns this instance.</summary>
    public bool IsCached { get; set; }

    /// <summary>The next onode in the same hash chain of the cache.</summary>
    public Onode? NextInChain { get; set; }

    /// <summary>Whether the onode was used since the cache's clock hand last passed it.</summary>
    public bool IsReferenced { get; set; }

    /// <summary>The offset at which the last read ended. A read that starts there is considered sequential.</summary>
    public ulong LastReadEnd { get; set; } = ulong.MaxValue;

    /// <summary>The readahead state while reads are sequential; otherwise null.</summary>
    public ReadaheadState? Readahead { get; set; }

    /// <summary>
    /// Whether the last read found the data in the kernel's page cache, or left it there. This is a hint, set without the lock.
    /// </summary>
    public bool IsInPageCache { get; set; }

    public ObjectStat Stat => new(Size, Version, ModifiedUnixMs) { Since = Since, OlderClone = OlderSnapshot, IsWhiteout = IsWhiteout };

    public override string ToString() => $"{Id} in pg {Collection.Pg}";

    public void AddLoadedChunk(Chunk chunk) => (LoadedChunks ??= []).Add(chunk.Number, chunk);

    public void AddExtraChunk(uint number) => (_extraChunks ??= new ChunkNumberSet()).Add(number);

    /// <summary>Appends chunk numbers after the existing ones, without loading the chunks. Used when decoding.</summary>
    public void AppendExtraChunks(uint from, uint count) => (_extraChunks ??= new ChunkNumberSet()).Append(from, count);

    /// <summary>Removes an extra chunk that is in memory and has become empty.</summary>
    public void RemoveExtraChunk(uint number)
    {
        LoadedChunks!.Remove(number);
        _extraChunks!.Remove(number);
    }

    public byte[]? GetXattr(string name)
    {
        int at = FindXattrIndex(name);
        return at >= 0 ? _xattrs![at].Value : null;
    }

    public void SetXattr(string name, byte[] value)
    {
        RemoveXattr(name);
        (_xattrs ??= []).Insert(~FindXattrIndex(name), new(name, value));
        XattrBytes += OnodeCodec.GetXattrSize(name, value.Length);
    }

    public void RemoveXattr(string name)
    {
        int at = FindXattrIndex(name);
        if (at >= 0)
        {
            XattrBytes -= OnodeCodec.GetXattrSize(name, _xattrs![at].Value.Length);
            _xattrs.RemoveAt(at);
        }
    }

    public void ClearXattrs()
    {
        _xattrs = null;
        XattrBytes = 0;
    }

    private int FindXattrIndex(string name)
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
