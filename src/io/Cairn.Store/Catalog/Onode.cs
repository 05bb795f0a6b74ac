using Cairn.Objects;
using Cairn.Objects.Binary;
using Cairn.Objects.Transactions;
using Cairn.Store.Extents;
using Cairn.Store.Reading;

namespace Cairn.Store.Catalog;

/// <summary>The decoded metadata of one object. It excludes the omap and the chunks.</summary>
internal sealed class Onode(ulong uid, ulong keyspace, Collection collection, ObjectId id) : CachedRecord
{
    /// <summary>Most onodes have few xattrs, but 50,000 onodes with the maximum would take 11 GiB.</summary>
    private const int XattrBytesPerWeight = 2 << 10;

    // The collections are allocated lazily: few small objects need them, and the cache holds ten thousand onodes.
    private List<KeyValuePair<string, byte[]>>? _xattrs;
    private ChunkNumberSet? _extraChunks;
    private bool _hasFirstChunk;
    private ObjectId? _olderId;
    private Onode? _nextInChain;

    /// <summary>
    /// The ID under which the object's chunks are stored. It does not change while the object exists.
    /// </summary>
    public ulong Uid { get; } = uid;

    public ulong Keyspace { get; } = keyspace;

    /// <summary>The collection in which it was last looked up.</summary>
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
    /// For a clone, the snapshot ID of the next newer clone or the head, which supplies the data that this one does not
    /// own. If 0, such ranges are holes.
    /// </summary>
    public ulong NewerSnapshot { get; set; }

    /// <summary>The object ID of the clone that <see cref="OlderSnapshot"/> refers to.</summary>
    public ObjectId OlderId
    {
        get
        {
            if (_olderId is null || _olderId.Snapshot != OlderSnapshot)
            {
                _olderId = Id.AtSnapshot(OlderSnapshot);
            }

            return _olderId;
        }
    }

    /// <summary>For a clone, the size of the data that it owns.</summary>
    public long OwnedBytes { get; set; }

    /// <summary>The ID of its omap, or 0 if it has none.</summary>
    public ulong OmapId { get; set; }

    /// <summary>
    /// For a clone that shares an omap, which version it sees; otherwise 0. See <see cref="OmapTable"/>.
    /// </summary>
    public ulong OmapGeneration { get; set; }

    /// <summary>Whether it is a head with an additional record of <see cref="RecordKind.Namespace"/>.</summary>
    public bool HasNamespaceRecord => !IsClone && Id.Namespace.Length > 0;

    /// <summary>
    /// The numbers of the chunks after the first that have a record. The caller must not modify the set.
    /// </summary>
    public ChunkNumberSet ExtraChunks => _extraChunks ?? ChunkNumberSet.Empty;

    /// <summary>The xattrs, sorted by name in <see cref="Utf8Order"/>.</summary>
    public IReadOnlyList<KeyValuePair<string, byte[]>> Xattrs => _xattrs ?? [];

    /// <summary>The encoded size of the xattrs.</summary>
    public long XattrBytes { get; private set; }

    /// <summary>What the onode counts for in its collection's usage. The omap is counted separately.</summary>
    public long MetadataBytes => MetadataSize.GetObjectBytes(Id) + XattrBytes;

    /// <summary>The next onode in the same hash chain of the cache.</summary>
    public ref Onode? NextInChain => ref _nextInChain;

    /// <summary>
    /// Chunk 0 as last looked up, which saves a small object a second hash lookup. It is valid only while it is cached.
    /// </summary>
    public Chunk? FirstChunk { get; set; }

    public override int ExtraWeight => (int)(XattrBytes / XattrBytesPerWeight);

    /// <summary>The offset at which the last read ended. A read that starts there is considered sequential.</summary>
    public ulong LastReadEnd { get; set; } = ulong.MaxValue;

    /// <summary>The readahead state while reads are sequential; otherwise null.</summary>
    public ReadaheadState? Readahead { get; set; }

    /// <summary>
    /// Whether the last read found the data in the kernel's page cache, or left it there. This is a hint, set without
    /// the lock.
    /// </summary>
    public bool IsInPageCache { get; set; }

    /// <summary>
    /// The highest offset that has been read from the disk since the onode was loaded. Data beyond it is being read for
    /// the first time, as in a scan.
    /// </summary>
    public ulong DiskReadEnd { get; set; }

    public ObjectStat Stat =>
        new(Size, Version, ModifiedUnixMs)
        {
            Since = Since,
            OlderClone = OlderSnapshot,
            IsWhiteout = IsWhiteout,
        };

    public override string ToString() => $"{Id} in pg {Collection.Pg}";

    public override RecordKey GetKey(RecordKey key) => key.Onode(Keyspace, Id);

    public override void Encode(ByteWriter writer) => OnodeCodec.Encode(this, writer);

    /// <summary>Takes over the content of the same object under another name or in another collection.</summary>
    public void CopyFrom(Onode other)
    {
        Size = other.Size;
        Version = other.Version;
        ModifiedUnixMs = other.ModifiedUnixMs;
        Since = other.Since;
        IsWhiteout = other.IsWhiteout;

        OlderSnapshot = other.OlderSnapshot;
        NewerSnapshot = other.NewerSnapshot;
        OwnedBytes = other.OwnedBytes;

        OmapId = other.OmapId;
        OmapGeneration = other.OmapGeneration;
        _xattrs = other._xattrs;
        XattrBytes = other.XattrBytes;

        _hasFirstChunk = other._hasFirstChunk;
        _extraChunks = other._extraChunks;
    }

    /// <summary>Returns the number of bytes from an offset to the end of the object, or 0 if it is beyond it.</summary>
    public ulong GetBytesAfter(ulong offset) => Size - Math.Min(offset, Size);

    public bool HasChunk(uint number) => number == 0 ? _hasFirstChunk : ExtraChunks.Contains(number);

    /// <summary>
    /// Enumerates the numbers of its chunks within the inclusive bounds. They must not change during the enumeration.
    /// </summary>
    public IEnumerable<uint> EnumerateChunks(uint first = 0, uint last = uint.MaxValue) =>
        first == 0 && _hasFirstChunk
            ? ExtraChunks.EnumerateRange(1, last).Prepend(0u)
            : ExtraChunks.EnumerateRange(first, last);

    public void AddChunk(uint number)
    {
        if (number == 0)
        {
            _hasFirstChunk = true;
            return;
        }

        _extraChunks ??= new ChunkNumberSet();
        _extraChunks.Add(number);
    }

    /// <summary>Appends chunk numbers after the existing ones, while the onode is being decoded.</summary>
    public void AppendExtraChunks(uint from, uint count)
    {
        _extraChunks ??= new ChunkNumberSet();
        _extraChunks.Append(from, count);
    }

    public void RemoveChunk(uint number)
    {
        if (number == 0)
        {
            _hasFirstChunk = false;
            return;
        }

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

        _xattrs ??= [];
        int insertAt = ~FindXattrIndex(name);
        _xattrs.Insert(insertAt, KeyValuePair.Create(name, value));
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

    /// <summary>Finds an xattr by binary search.</summary>
    /// <returns>The index of the xattr, or the bitwise complement of its insertion point.</returns>
    private int FindXattrIndex(string name)
    {
        if (_xattrs is null)
        {
            return ~0;
        }

        int low = 0;
        int high = _xattrs.Count - 1;
        while (low <= high)
        {
            int middle = (low + high) / 2;
            int order = Utf8Order.Instance.Compare(_xattrs[middle].Key, name);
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
