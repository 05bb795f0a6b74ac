using Cairn.Backups.Format;
using Cairn.Common;

namespace Cairn.Backups;

/// <summary>A changed segment whose new packs are being written, possibly at the same time. Thread-safe.</summary>
internal sealed class SegmentDraft
{
    private readonly Lock _lock = new();
    private readonly SegmentMap _map;
    private int _storedPacks;

    /// <param name="inherited">The segment's index in the parent backup, or an empty one.</param>
    /// <param name="changes">The ranges that have changed, with offsets from the start of the segment.</param>
    public SegmentDraft(long number, SegmentIndex inherited, IReadOnlyList<VolumeExtent> changes)
    {
        Number = number;
        _map = new SegmentMap(inherited);
        Packs = [.. _map.Apply(changes).Chunk(SegmentMap.PackBlocks)];
    }

    public long Number { get; }

    /// <summary>The offset of the segment in the volume.</summary>
    public long Offset => Number * SegmentMap.Bytes;

    /// <summary>For each new pack, the blocks that it stores unless they are zero, in ascending order.</summary>
    public int[][] Packs { get; }

    /// <summary>Returns the ranges of the volume that consist of these blocks of the segment.</summary>
    public VolumeExtent[] GetExtents(int[] blocks)
    {
        List<VolumeExtent> extents = [];
        foreach ((int at, int count) in SegmentMap.FindRuns(blocks))
        {
            extents.Add(new VolumeExtent(GetOffset(blocks[at]), count * SegmentMap.BlockBytes, IsData: true));
        }

        return [.. extents];
    }

    /// <summary>Returns the number of the pack whose first block is at an offset of the volume.</summary>
    public int FindPack(long offset) => Array.FindIndex(Packs, blocks => GetOffset(blocks[0]) == offset);

    /// <summary>Records that a pack is in the target, or that it needs no file because it is all zeros.</summary>
    /// <param name="blocks">The blocks that it stores, in order.</param>
    /// <returns>True if that was the last of the segment's packs.</returns>
    public bool AddStoredPack(SegmentIndex.Types.Pack pack, IReadOnlyList<int> blocks)
    {
        lock (_lock)
        {
            _map.Add(pack, blocks);
            _storedPacks++;
            return _storedPacks == Packs.Length;
        }
    }

    /// <summary>Returns the segment's new index. All packs must have been stored.</summary>
    public SegmentIndex ToIndex()
    {
        lock (_lock)
        {
            Invariant.Require(
                _storedPacks == Packs.Length,
                $"the index of segment {Number} would lack {Packs.Length - _storedPacks} packs"
            );
            return _map.ToIndex();
        }
    }

    private long GetOffset(int block) => Offset + (block * SegmentMap.BlockBytes);
}
