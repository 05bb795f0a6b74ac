namespace Cairn.Backups.Tests;

public sealed class SegmentMapTests
{
    private const int Blocks = SegmentMap.Blocks;

    [Theory]
    [InlineData(1, 1)]
    [InlineData(16, 1)]
    [InlineData(16, 10)]
    [InlineData(1, 300)]
    [InlineData(1500, 3)]
    public void An_endless_chain_has_the_right_data_and_bounded_space_requests_and_transfers(int runBlocks, int runs)
    {
        Random random = new(runBlocks + runs);
        Segment segment = new();
        segment.BackUp([(0, Blocks, true)]);
        for (int i = 0; i < 400; i++)
        {
            (int, int, bool)[] changes =
            [
                .. Enumerable
                    .Range(0, runs)
                    .Select(_ => random.Next(Blocks / runBlocks))
                    .Distinct()
                    .Select(run => (run * runBlocks, runBlocks, random.Next(20) > 0)),
            ];
            int changed = changes.Length * runBlocks;

            Assert.InRange(segment.BackUp(changes), 0, changed + Math.Max(changed * 2 / 3, Blocks / 120));
            Assert.True(SegmentMap.IsValid(segment.Index, Blocks));
            Assert.True(segment.Content.AsSpan().SequenceEqual(segment.Restore()));
            Assert.InRange(segment.Index.Packs.Sum(static pack => pack.Blocks), 0, 2 * Blocks);
        }
    }

    [Theory]
    [InlineData(0, 2, 0, 1)]
    [InlineData(9, 2, 0, 0)]
    [InlineData(0, 1, 1, 0)]
    [InlineData(-1, 1, 0, 0)]
    [InlineData(int.MaxValue, 1, 0, 0)]
    [InlineData(0, 1, 0, int.MaxValue)]
    public void An_extent_outside_its_pack_or_the_volume_is_invalid(int block, int count, int pack, int packBlock)
    {
        SegmentIndex index = new() { Packs = { new SegmentIndex.Types.Pack { Blocks = 2 } } };
        Assert.True(SegmentMap.IsValid(index, blocks: 10));
        index.Extents.Add(
            new SegmentIndex.Types.Extent
            {
                Block = block,
                Count = count,
                Pack = pack,
                PackBlock = packBlock,
            }
        );
        Assert.False(SegmentMap.IsValid(index, blocks: 10));
    }

    /// <summary>A number stands for the data of a block.</summary>
    private sealed class Segment
    {
        private readonly Dictionary<(string, int), int[]> _packs = [];
        private int _last;

        public int[] Content { get; } = new int[Blocks];

        public SegmentIndex Index { get; private set; } = new();

        /// <returns>The number of blocks that were read.</returns>
        public int BackUp((int Block, int Count, bool IsData)[] changes)
        {
            foreach ((int first, int count, bool isData) in changes)
            {
                for (int block = first; block < first + count; block++)
                {
                    Content[block] = isData ? ++_last : 0;
                }
            }

            SegmentMap map = new(Index);
            _last++;
            string owner = $"{_last}";
            int[] pending = map.Apply([
                .. changes.Select(static c => new VolumeExtent(c.Block * 4096L, c.Count * 4096L, c.IsData)),
            ]);
            foreach ((int number, int[] blocks) in pending.Chunk(SegmentMap.PackBlocks).Index())
            {
                _packs[(owner, number)] = [.. blocks.Select(block => Content[block])];
                map.Add(
                    new()
                    {
                        Owner = owner,
                        Number = number,
                        Blocks = blocks.Length,
                    },
                    blocks
                );
            }

            Index = map.ToIndex();
            return pending.Length;
        }

        public int[] Restore()
        {
            int[] restored = new int[Blocks];
            int[][] packs = [.. Index.Packs.Select(pack => _packs[(pack.Owner, pack.Number)])];
            foreach (SegmentIndex.Types.Extent e in Index.Extents)
            {
                Array.Copy(packs[e.Pack], e.PackBlock, restored, e.Block, e.Count);
            }

            return restored;
        }
    }
}
