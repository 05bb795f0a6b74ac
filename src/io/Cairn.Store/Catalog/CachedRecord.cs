using Cairn.Objects.Binary;

namespace Cairn.Store.Catalog;

/// <summary>A decoded index record in the <see cref="RecordCache"/>: an onode or a chunk.</summary>
internal abstract class CachedRecord
{
    /// <summary>Whether it is in the cache, so that a lookup returns this instance.</summary>
    public bool IsCached { get; set; }

    /// <summary>Whether it was used since the cache's clock hand last passed it.</summary>
    public bool IsReferenced { get; set; }

    /// <summary>Whether the index has a record for it, current or not.</summary>
    public bool IsInIndex { get; set; }

    /// <summary>The value of <see cref="ExtraWeight"/> that the cache has counted.</summary>
    public int CountedWeight { get; set; }

    /// <summary>The list that contains it while it differs from its record.</summary>
    public DirtyRecordList? DirtyList { get; set; }

    public CachedRecord? PreviousDirty { get; set; }

    public CachedRecord? NextDirty { get; set; }

    /// <summary>The memory that it uses beyond that of a small record, measured in small records.</summary>
    public abstract int ExtraWeight { get; }

    /// <summary>Builds its key in the given buffer, and returns that buffer.</summary>
    public abstract RecordKey GetKey(RecordKey key);

    public abstract void Encode(ByteWriter writer);
}
