using Cairn.Common;
using Extent = Cairn.Backups.Records.SegmentIndex.Types.Extent;
using Pack = Cairn.Backups.Records.SegmentIndex.Types.Pack;

namespace Cairn.Backups.Format;

/// <summary>
/// Maps the blocks of a segment to the packs that store them, and decides what the next backup stores, without I/O.
/// </summary>
/// <remarks>
/// A pack can be deleted only when no backup needs any of its blocks. Each increment therefore also stores some
/// unchanged blocks again, those of the emptiest packs, like the cleaner of a log-structured store. It reads them from
/// the snapshot, so nothing in the target is ever rewritten, and a chain never needs another full backup.
/// </remarks>
internal sealed class SegmentMap
{
    public const int BlockBytes = VolumePool.BlockBytes;

    /// <summary>The number of blocks in a full pack.</summary>
    public const int PackBlocks = 1024;

    /// <summary>The most packs that one backup writes for a segment.</summary>
    public const int PacksPerBackup = 16;

    // These are the size of a segment.
    public const int Blocks = PackBlocks * PacksPerBackup;
    public const int Bytes = Blocks * BlockBytes;

    /// <summary>
    /// The most packs that an index refers to, which bounds the requests of a restore. The limit costs an increment at
    /// most about 1/128 of the segment for each new pack.
    /// </summary>
    public const int MaxPacks = 128;

    /// <summary>The place of a block that is in no pack, and so reads as zeros.</summary>
    private const int Unmapped = -1;

    private readonly List<Pack> _packs = [];

    /// <summary>
    /// For each block, <see cref="PackBlocks"/> times the position of its pack, plus its position in that pack.
    /// </summary>
    private readonly int[] _places = new int[Blocks];

    /// <param name="index">Must be valid.</param>
    public SegmentMap(SegmentIndex index)
    {
        Array.Fill(_places, Unmapped);
        _packs.AddRange(index.Packs);
        foreach (Extent extent in index.Extents)
        {
            for (int i = 0; i < extent.Count; i++)
            {
                _places[extent.Block + i] = (extent.Pack * PackBlocks) + extent.PackBlock + i;
            }
        }
    }

    /// <summary>
    /// Returns whether a segment's index, which may have been read from untrusted backup storage, is within all limits,
    /// and its extents ascend without overlap.
    /// </summary>
    /// <param name="blocks">The number of the volume's blocks from the start of the segment.</param>
    public static bool IsValid(SegmentIndex index, long blocks)
    {
        if (index.Packs.Count > MaxPacks || !index.Packs.All(IsValidPack))
        {
            return false;
        }

        // Blocks is the size of a full segment. The last segment is shorter if the volume ends within it.
        long segmentBlocks = Math.Min(blocks, Blocks);
        int previousEnd = 0;
        foreach (Extent extent in index.Extents)
        {
            if (extent.Block < previousEnd || !IsValidExtent(extent, index, segmentBlocks))
            {
                return false;
            }

            previousEnd = extent.Block + extent.Count;
        }

        return true;
    }

    /// <summary>Groups ascending block numbers into runs of consecutive ones.</summary>
    /// <returns>For each run, its position in the list and its length.</returns>
    public static IEnumerable<(int At, int Count)> FindRuns(int[] blocks)
    {
        int start = 0;
        for (int end = 1; end <= blocks.Length; end++)
        {
            bool isEndOfRun = end == blocks.Length || blocks[end] != blocks[end - 1] + 1;
            if (isEndOfRun)
            {
                yield return (start, end - start);
                start = end;
            }
        }
    }

    /// <summary>
    /// Decides which blocks the next backup stores, and unmaps them. This map records in which pack (a file of an
    /// earlier backup) each block is stored.
    /// </summary>
    /// <param name="changes">Disjoint ranges, in bytes from the start of the segment.</param>
    /// <returns>The blocks that must be stored unless they are zero, in ascending order.</returns>
    public int[] Apply(IReadOnlyList<VolumeExtent> changes)
    {
        // A changed block is unmapped because its stored copy is obsolete. It needs a new copy unless it is now a hole.
        List<int> writtenBlocks = [];
        int changedCount = 0;
        foreach (VolumeExtent change in changes)
        {
            (int first, int count) = ToBlockRange(change);
            Array.Fill(_places, Unmapped, first, count);
            changedCount += count;

            if (change.IsData)
            {
                writtenBlocks.AddRange(Enumerable.Range(first, count));
            }
        }

        // Some unchanged blocks are stored again too, so that their mostly obsolete packs can be deleted. The budget
        // for that grows with the changes, and the written count shows how many new packs the index needs in any case.
        List<int> movedBlocks = ChooseBlocksToMove(writtenBlocks.Count, GetMoveBudget(changedCount));
        foreach (int block in movedBlocks)
        {
            _places[block] = Unmapped;
        }

        return [.. writtenBlocks.Concat(movedBlocks).Order()];
    }

    /// <summary>Records a new pack.</summary>
    /// <param name="blocks">The blocks that it stores, in order.</param>
    public void Add(Pack pack, IReadOnlyList<int> blocks)
    {
        Invariant.Require(
            pack.Blocks == blocks.Count && blocks.Count <= PackBlocks,
            $"pack {pack.Number} of backup {pack.Owner} cannot store {blocks.Count} blocks"
        );

        for (int i = 0; i < blocks.Count; i++)
        {
            Invariant.Require(
                _places[blocks[i]] == Unmapped,
                $"backup {pack.Owner} stores block {blocks[i]} of a segment, which is already in a pack"
            );
            _places[blocks[i]] = (_packs.Count * PackBlocks) + i;
        }

        _packs.Add(pack);
    }

    /// <summary>
    /// Converts the map to its stored form: a list of the packs in use, and extents that refer to them by position.
    /// </summary>
    public SegmentIndex ToIndex()
    {
        SegmentIndex index = new();

        // The index lists only the packs still in use. This maps a position in _packs to the one in index.Packs.
        Dictionary<int, int> newPositions = [];
        int block = FindNextMappedBlock(0);
        while (block < Blocks)
        {
            // A place is the pack's position in _packs times PackBlocks, plus the block's position within that pack.
            // Each run of consecutive blocks in one pack becomes an extent.
            (int pack, int packBlock) = Math.DivRem(_places[block], PackBlocks);
            if (!newPositions.TryGetValue(pack, out int position))
            {
                position = index.Packs.Count;
                newPositions.Add(pack, position);
                index.Packs.Add(_packs[pack]);
            }

            Extent extent = new()
            {
                Block = block,
                Count = CountConsecutiveInPack(block),
                Pack = position,
                PackBlock = packBlock,
            };
            index.Extents.Add(extent);
            block = FindNextMappedBlock(block + extent.Count);
        }

        Invariant.Require(IsValid(index, Blocks), "a restore would reject the new index of a segment");
        return index;
    }

    private static bool IsValidPack(Pack pack) =>
        pack is { Blocks: > 0 and <= PackBlocks, Number: >= 0 and < PacksPerBackup };

    /// <summary>Returns whether an extent is not empty, and is within both the segment and an existing pack.</summary>
    private static bool IsValidExtent(Extent extent, SegmentIndex index, long segmentBlocks)
    {
        if (extent.Block < 0 || extent.PackBlock < 0 || extent.Count <= 0)
        {
            return false;
        }

        if (extent.Pack < 0 || extent.Pack >= index.Packs.Count)
        {
            return false;
        }

        long restOfSegment = segmentBlocks - extent.Block;
        int restOfPack = index.Packs[extent.Pack].Blocks - extent.PackBlock;
        return extent.Count <= restOfSegment && extent.Count <= restOfPack;
    }

    /// <summary>Returns the number of packs that a backup writes for some blocks.</summary>
    private static int CountNewPacks(int blocks) => Math.Min(PacksPerBackup, (blocks + PackBlocks - 1) / PackBlocks);

    /// <summary>
    /// Returns how many unchanged blocks a backup may store again. A larger share would save space but slow backups
    /// down. With this one, random overwrites settle at about 1.6 times the live data.
    /// </summary>
    private static int GetMoveBudget(int changedBlocks) => changedBlocks * 2 / 3;

    /// <summary>
    /// Adds up to a budget of blocks from the packs that are less than half live, the emptiest first.
    /// </summary>
    private static void AddBlocksOfSparsePacks(List<int> moved, List<LivePack> packs, int budget)
    {
        IEnumerable<LivePack> sparse = packs.Where(static pack => pack.IsMostlyDead);
        foreach (LivePack pack in sparse.OrderBy(static pack => pack.LiveFraction))
        {
            int count = Math.Min(budget, pack.LiveBlocks.Length);
            moved.AddRange(pack.LiveBlocks.AsSpan(0, count));
            budget -= count;
        }
    }

    /// <summary>Converts a range of bytes, which must consist of whole blocks, to a range of blocks.</summary>
    private static (int First, int Count) ToBlockRange(VolumeExtent change)
    {
        Invariant.Require(
            change.Offset % BlockBytes == 0 && change.Length % BlockBytes == 0,
            $"the change of {change.Length} bytes at offset {change.Offset} covers only part of a block"
        );

        int first = (int)(change.Offset / BlockBytes);
        int count = (int)(change.Length / BlockBytes);
        return (first, count);
    }

    /// <summary>Chooses unchanged blocks to store again, so that their old packs are no longer needed.</summary>
    /// <param name="writtenCount">The number of changed blocks that will be stored in any case.</param>
    /// <param name="budget">The number of blocks to move. More are moved if <see cref="MaxPacks"/> requires it.</param>
    private List<int> ChooseBlocksToMove(int writtenCount, int budget)
    {
        // A live block is one that the segment still reads from its pack. While the index could get too many packs, the
        // last pack, which has the fewest live blocks, is moved entirely.
        List<LivePack> packs = ListLivePacks();
        List<int> moved = [];
        while (packs.Count + CountNewPacks(writtenCount + moved.Count + budget) > MaxPacks)
        {
            int[] live = packs[^1].LiveBlocks;
            packs.RemoveAt(packs.Count - 1);
            moved.AddRange(live);
            budget = Math.Max(budget - live.Length, 0);
        }

        AddBlocksOfSparsePacks(moved, packs, budget);
        return moved;
    }

    /// <summary>
    /// Lists the packs that are in use, with the blocks that they store. Those with the most blocks come first.
    /// </summary>
    private List<LivePack> ListLivePacks()
    {
        OrderedDictionary<int, List<int>> blocksByPack = [];
        int block = FindNextMappedBlock(0);
        while (block < Blocks)
        {
            // Dividing a place by PackBlocks, the capacity of a pack, gives the position of the block's pack in _packs.
            int pack = _places[block] / PackBlocks;
            if (!blocksByPack.TryGetValue(pack, out List<int>? blocks))
            {
                blocks = [];
                blocksByPack.Add(pack, blocks);
            }

            int count = CountConsecutiveInPack(block);
            blocks.AddRange(Enumerable.Range(block, count));
            block = FindNextMappedBlock(block + count);
        }

        // Each result pairs the number of blocks that the pack was written with and the blocks still read from it.
        var packs = blocksByPack.Select(entry => new LivePack(_packs[entry.Key].Blocks, [.. entry.Value]));
        return [.. packs.OrderByDescending(static pack => pack.LiveBlocks.Length)];
    }

    /// <summary>Returns the first block from this one on that is not zero, or the end of the segment.</summary>
    private int FindNextMappedBlock(int block)
    {
        int distance = _places.AsSpan(block).IndexOfAnyExcept(Unmapped);
        return distance < 0 ? Blocks : block + distance;
    }

    /// <summary>Counts the blocks from this one on that follow each other in one pack.</summary>
    private int CountConsecutiveInPack(int block)
    {
        int place = _places[block];
        int limit = Math.Min(Blocks - block, PackBlocks - (place % PackBlocks));
        int count = 1;
        while (count < limit && _places[block + count] == place + count)
        {
            count++;
        }

        return count;
    }

    /// <summary>A pack that the segment still uses.</summary>
    /// <param name="Size">The number of blocks that were written to it.</param>
    /// <param name="LiveBlocks">The blocks of the segment that are still mapped to it.</param>
    private readonly record struct LivePack(int Size, int[] LiveBlocks)
    {
        public bool IsMostlyDead => 2 * LiveBlocks.Length < Size;

        public double LiveFraction => (double)LiveBlocks.Length / Size;
    }
}
