using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Monitor.State.History;

/// <summary>
/// The digests of past maps. Even at one epoch per second, it retains every digest for three days, and one per
/// <see cref="OsdMap.MilestoneInterval"/> epochs for half a year.
/// </summary>
public sealed class MapDigestHistory
{
    /// <summary>The number of blocks that retain the digest of every epoch.</summary>
    private const int MaxFullBlocks = 256;

    /// <summary>The maximum total number of blocks. Older blocks retain only their first digest.</summary>
    private const int MaxBlocks = 1 << 14;

    private MapDigestHistory(ImmutableSortedDictionary<uint, ImmutableArray<ulong>> blocks) => Blocks = blocks;

    public static MapDigestHistory None { get; } = new(ImmutableSortedDictionary<uint, ImmutableArray<ulong>>.Empty);

    /// <summary>The blocks, keyed by epoch / <see cref="OsdMap.MilestoneInterval"/>. An unknown digest is 0.</summary>
    internal ImmutableSortedDictionary<uint, ImmutableArray<ulong>> Blocks { get; }

    internal static MapDigestHistory Restore(IEnumerable<KeyValuePair<uint, ImmutableArray<ulong>>> blocks) =>
        new(blocks.ToImmutableSortedDictionary());

    /// <summary>Adds a map's digest, if the map is newer than all known ones.</summary>
    public MapDigestHistory WithMap(OsdMap map)
    {
        (uint number, uint offset) = GetBlockPosition(map.Epoch);
        ImmutableArray<ulong> block = Blocks.GetValueOrDefault(number, []);
        if (offset < block.Length)
        {
            return this;
        }

        IEnumerable<ulong> unknownDigests = Enumerable.Repeat(0UL, (int)offset - block.Length);
        block = [.. block, .. unknownDigests, map.Digest];

        var blocks = Blocks.SetItem(number, block);
        return new MapDigestHistory(Trim(blocks, number));
    }

    /// <summary>Returns the digest of an epoch's map, or 0 if it is unknown or has been trimmed.</summary>
    public ulong Find(Epoch epoch)
    {
        (uint number, uint offset) = GetBlockPosition(epoch);
        ImmutableArray<ulong> block = Blocks.GetValueOrDefault(number, []);
        return offset < block.Length ? block[(int)offset] : 0;
    }

    /// <summary>
    /// Returns the point against which a map of that epoch can be verified: its own digest, or that of the preceding
    /// milestone. Returns null if neither is known.
    /// </summary>
    public MapVersion? FindNearest(Epoch epoch)
    {
        ulong digest = Find(epoch);
        if (digest != 0)
        {
            return new MapVersion(epoch, digest);
        }

        Epoch milestone = new(epoch.Value / OsdMap.MilestoneInterval * OsdMap.MilestoneInterval);
        ulong milestoneDigest = Find(milestone);
        return milestoneDigest != 0 ? new MapVersion(milestone, milestoneDigest) : null;
    }

    private static (uint Number, uint Offset) GetBlockPosition(Epoch epoch) =>
        (epoch.Value / OsdMap.MilestoneInterval, epoch.Value % OsdMap.MilestoneInterval);

    /// <summary>
    /// Ages the blocks after a digest was added to the block with the number <paramref name="newest"/>. The block that
    /// is <see cref="MaxFullBlocks"/> older keeps only its first digest, and the block that is
    /// <see cref="MaxBlocks"/> older is removed.
    /// </summary>
    private static ImmutableSortedDictionary<uint, ImmutableArray<ulong>> Trim(
        ImmutableSortedDictionary<uint, ImmutableArray<ulong>> blocks,
        uint newest
    )
    {
        if (newest >= MaxFullBlocks)
        {
            uint number = newest - MaxFullBlocks;
            ImmutableArray<ulong> block = blocks.GetValueOrDefault(number, []);
            if (block.Length > 1)
            {
                blocks = blocks.SetItem(number, [block[0]]);
            }
        }

        if (newest >= MaxBlocks)
        {
            blocks = blocks.Remove(newest - MaxBlocks);
        }

        return blocks;
    }
}
