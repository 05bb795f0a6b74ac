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
    public const int PackBlocks = 1024;
    public const int PacksPerBackup = 16;
    public const int Blocks = PackBlocks * PacksPerBackup;
    public const int Bytes = Blocks * BlockBytes;

    /// <summary>
    /// Bounds the requests of a restore. It costs an increment at most about 1/128 of the segment for each new pack.
    /// </summary>
    public const int MaxPacks = 128;

    private const int Zero = -1;

    private readonly List<Pack> _packs = [];

    /// <summary>
    /// For each block, <see cref="PackBlocks"/> times the position of its pack, plus its position in that pack.
    /// </summary>
    private readonly int[] _places = new int[Blocks];

    /// <param name="index">Must be valid.</param>
    public SegmentMap(SegmentIndex index)
    {
        Array.Fill(_places, Zero);
        _packs.AddRange(index.Packs);
        foreach (Extent extent in index.Extents)
        {
            for (int i = 0; i < extent.Count; i++)
            {
                _places[extent.Block + i] = (extent.Pack * PackBlocks) + extent.PackBlock + i;
            }
        }
    }

    /// <param name="blocks">The number of the volume's blocks from the start of the segment.</param>
    public static bool IsValid(SegmentIndex index, long blocks) =>
        index.Packs.Count <= MaxPacks
        && index.Packs.All(static p => p is { Blocks: > 0 and <= PackBlocks, Number: >= 0 and < PacksPerBackup })
        && index.Extents.All(e =>
            e is { Block: >= 0, Count: > 0, Pack: >= 0, PackBlock: >= 0 }
            && e.Pack < index.Packs.Count
            && e.Count <= Math.Min(Math.Min(blocks, Blocks) - e.Block, index.Packs[e.Pack].Blocks - e.PackBlock)
        )
        && index
            .Extents.Zip(index.Extents.Skip(1))
            .All(static pair => pair.First.Block + pair.First.Count <= pair.Second.Block);

    /// <summary>Groups ascending block numbers into runs of consecutive ones.</summary>
    /// <returns>For each run, its position in the list and its length.</returns>
    public static IEnumerable<(int At, int Count)> FindRuns(int[] blocks)
    {
        for (int start = 0, end = 1; start < blocks.Length; end++)
        {
            if (end == blocks.Length || blocks[end] != blocks[end - 1] + 1)
            {
                yield return (start, end - start);
                start = end;
            }
        }
    }

    /// <summary>Unmaps the blocks that have changed, and those that are worth moving.</summary>
    /// <param name="changes">Disjoint ranges, in bytes from the start of the segment.</param>
    /// <returns>The blocks that must be stored unless they are zero, in ascending order.</returns>
    public int[] Apply(IReadOnlyList<VolumeExtent> changes)
    {
        List<int> stored = [];
        int changed = 0;
        foreach (VolumeExtent change in changes)
        {
            (int first, int count) = ((int)(change.Offset / BlockBytes), (int)(change.Length / BlockBytes));
            Array.Fill(_places, Zero, first, count);
            stored.AddRange(Enumerable.Range(first, change.IsData ? count : 0));
            changed += count;
        }

        List<(int Size, int[] Live)> packs = ListLivePacks();

        // With this budget, random overwrites settle at about 1.6 times the live data.
        int budget = changed * 2 / 3;
        void Move(ReadOnlySpan<int> blocks)
        {
            stored.AddRange(blocks);
            budget -= blocks.Length;
        }

        while (
            packs.Count + Math.Min(PacksPerBackup, (stored.Count + Math.Max(budget, 0) + PackBlocks - 1) / PackBlocks)
            > MaxPacks
        )
        {
            Move(packs[^1].Live);
            packs.RemoveAt(packs.Count - 1);
        }

        foreach (
            (_, int[] live) in packs
                .Where(static p => 2 * p.Live.Length < p.Size)
                .OrderBy(static p => (double)p.Live.Length / p.Size)
        )
        {
            Move(live.AsSpan(0, Math.Clamp(budget, 0, live.Length)));
        }

        stored.ForEach(block => _places[block] = Zero);
        return [.. stored.Order()];
    }

    public void Add(Pack pack, IReadOnlyList<int> blocks)
    {
        for (int i = 0; i < blocks.Count; i++)
        {
            _places[blocks[i]] = (_packs.Count * PackBlocks) + i;
        }

        _packs.Add(pack);
    }

    /// <summary>Returns the index, without the packs that it no longer needs.</summary>
    public SegmentIndex ToIndex()
    {
        SegmentIndex index = new();
        Dictionary<int, int> positions = [];
        for (int block = FindStored(0); block < Blocks; )
        {
            int place = _places[block];
            int count = CountRun(block);
            if (positions.TryAdd(place / PackBlocks, positions.Count))
            {
                index.Packs.Add(_packs[place / PackBlocks]);
            }

            (int pack, int packBlock) = Math.DivRem(place, PackBlocks);
            index.Extents.Add(
                new Extent
                {
                    Block = block,
                    Count = count,
                    Pack = positions[pack],
                    PackBlock = packBlock,
                }
            );
            block = FindStored(block + count);
        }

        return index;
    }

    /// <summary>
    /// Lists the packs that are in use, with the blocks that they store. Those with the most blocks come first.
    /// </summary>
    private List<(int Size, int[] Live)> ListLivePacks()
    {
        OrderedDictionary<int, List<int>> live = [];
        for (int block = FindStored(0); block < Blocks; )
        {
            int pack = _places[block] / PackBlocks;
            if (!live.TryGetValue(pack, out List<int>? blocks))
            {
                blocks = [];
                live.Add(pack, blocks);
            }

            int count = CountRun(block);
            blocks.AddRange(Enumerable.Range(block, count));
            block = FindStored(block + count);
        }

        return
        [
            .. live.OrderByDescending(static pack => pack.Value.Count)
                .Select(pack => (_packs[pack.Key].Blocks, pack.Value.ToArray())),
        ];
    }

    /// <summary>Returns the first block from this one on that is not zero, or the end of the segment.</summary>
    private int FindStored(int block)
    {
        int distance = _places.AsSpan(block).IndexOfAnyExcept(Zero);
        return distance < 0 ? Blocks : block + distance;
    }

    /// <summary>Counts the blocks from this one on that follow each other in one pack.</summary>
    private int CountRun(int block)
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
}
