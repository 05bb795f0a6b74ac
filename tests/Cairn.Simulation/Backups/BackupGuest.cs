using System.Collections.Immutable;
using Cairn.Backups.Format;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;
using Cairn.Simulation.Volumes;
using Cairn.Volumes;

namespace Cairn.Simulation.Backups;

/// <summary>The model of a volume's content.</summary>
/// <param name="Tags">The tag of each block that is not zero, by its number. See <see cref="Blocks"/>.</param>
internal sealed record SparseImage(long SizeBlocks, ImmutableSortedDictionary<long, long> Tags);

/// <summary>
/// Changes a volume, and keeps its model. It uses only the blocks next to the boundaries of three segments, so that
/// backups share packs and still have little data.
/// </summary>
internal sealed class BackupGuest(SimCluster simCluster, SeededRandom random, VolumePool pool, VolumeInfo info)
{
    private const int Boundaries = 3;
    private const int BlocksBeforeBoundary = 3;
    private const int BlocksAfterBoundary = 6;
    private const int RangeBlocksMax = 4;
    private const int ChangesMax = 3;

    private Volume? _writer;
    private long _writes;

    public VolumeInfo Info => info;

    public SparseImage Image { get; private set; } =
        new(info.Size / Blocks.Bytes, ImmutableSortedDictionary<long, long>.Empty);

    /// <summary>Returns the number of a block next to the start of a segment.</summary>
    public static long PickBlock(SeededRandom random)
    {
        long boundary = random.NextBelow(Boundaries) * SegmentMap.Blocks;
        return Math.Max(0, boundary + random.NextInRange(-BlocksBeforeBoundary, BlocksAfterBoundary));
    }

    /// <summary>Writes and discards a few ranges. It must run in the <see cref="ClientProcess"/> of the pool.</summary>
    public async Task ChangeAsync()
    {
        _writer ??= await pool.OpenAsync(info);
        int changes = 1 + random.NextBelow(ChangesMax);
        for (int i = 0; i < changes; i++)
        {
            long first = Math.Min(PickBlock(random), Image.SizeBlocks - 1);
            int count = (int)Math.Min(1 + random.NextBelow(RangeBlocksMax), Image.SizeBlocks - first);
            if (random.NextBool(0.2))
            {
                await _writer.DiscardAsync(first * Blocks.Bytes, count * Blocks.Bytes);
                Record(first, new long[count]);
                continue;
            }

            long[] tags = [.. Enumerable.Range(0, count).Select(_ => CreateTag())];
            await _writer.WriteAsync(first * Blocks.Bytes, Blocks.Encode(tags));
            Record(first, tags);
        }
    }

    public Task<IReadOnlyList<VolumeSnapshot>> ListSnapshotsAsync() => pool.Snapshots.ListAsync(info);

    public async Task ResizeAsync()
    {
        if (_writer is not null)
        {
            await _writer.DisposeAsync();
            _writer = null;
        }

        long size = 1 + PickBlock(random);
        simCluster.Trace($"{info}: resize to {size} blocks");
        simCluster.Coverage.Count("done", size < Image.SizeBlocks ? "shrink" : "growth");
        await pool.ResizeAsync(info, size * Blocks.Bytes, allowShrink: true);
        Image = new SparseImage(size, Image.Tags.RemoveRange(Image.Tags.Keys.Where(block => block >= size)));
    }

    /// <summary>Returns the tag of a new block. Some are zeros, which a backup does not store.</summary>
    private long CreateTag()
    {
        _writes++;
        return random.NextBool(0.1) ? 0 : 1 + (_writes % byte.MaxValue);
    }

    private void Record(long first, long[] tags)
    {
        simCluster.Trace($"{info}: blocks from {first} are {string.Join(' ', tags)}");
        foreach ((int position, long tag) in tags.Index())
        {
            long block = first + position;
            Image = Image with { Tags = tag == 0 ? Image.Tags.Remove(block) : Image.Tags.SetItem(block, tag) };
        }
    }
}
