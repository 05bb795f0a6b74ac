using Cairn.Store.Devices;
using Cairn.Store.Extents;

namespace Cairn.Store.Segments;

/// <summary>
/// One slot of the data area: a fixed-length file that is appended to until it is full. When most of its data is dead,
/// the cleaner relocates the rest and the slot is reused. Guarded by the store's lock.
/// </summary>
internal sealed class Segment(int slot)
{
    public int Slot { get; } = slot;

    public SegmentState State { get; set; }

    /// <summary>The number of bytes that objects still reference.</summary>
    public long LiveBytes { get; set; }

    /// <summary>The number of its owner records in the index. See <see cref="SegmentRecords"/>.</summary>
    public int OwnerRecords { get; set; }

    /// <summary>The owners that are not in a record yet, or null.</summary>
    public List<ChunkId>? NewOwners { get; set; }

    /// <summary>Whether <see cref="LiveBytes"/> or <see cref="OwnerRecords"/> differs from the index.</summary>
    public bool IsUsageDirty { get; set; }

    /// <summary>The offset of the next append.</summary>
    public int WriteOffset { get; set; }

    /// <summary>
    /// A counter that is incremented each time the slot is reused, so that cached blocks of its old content are not
    /// mistaken for the new content.
    /// </summary>
    public uint Generation { get; set; }

    /// <summary>The number of reads in flight. The slot is not reused until they complete.</summary>
    public int Pins { get; set; }

    /// <summary>The first checkpoint that refers to nothing in this segment.</summary>
    public ulong DeadSinceCheckpoint { get; set; }

    /// <summary>
    /// Whether the entire file has been written before, so that further writes need no file system metadata updates.
    /// </summary>
    public bool IsPrewritten { get; set; }

    /// <summary>The file, or null until it is first used.</summary>
    public IBlockFile? File { get; set; }

    /// <summary>The appends that are not on disk yet. Reads are served from their memory.</summary>
    public List<PendingAppend> Pending { get; } = [];
}
