using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.History;

namespace Cairn.Monitor.State.History;

/// <summary>
/// The digests of past maps: though epochs be made every second, of each for three days, and of every
/// <see cref="OsdMap.MilestoneEvery"/>th for half a year.
/// </summary>
public sealed class PastDigests
{
    /// <summary>Blocks that have the digest of each epoch.</summary>
    private const int WholeBlocksMax = 256;

    /// <summary>The most blocks kept in all. Older blocks have only their first digest.</summary>
    private const int MilestonesMax = 1 << 14;

    private PastDigests(ImmutableSortedDictionary<uint, ImmutableArray<ulong>> blocks) => Blocks = blocks;

    public static PastDigests None { get; } = new(ImmutableSortedDictionary<uint, ImmutableArray<ulong>>.Empty);

    /// <summary>The blocks, keyed by epoch / <see cref="OsdMap.MilestoneEvery"/>. An unknown digest is 0.</summary>
    internal ImmutableSortedDictionary<uint, ImmutableArray<ulong>> Blocks { get; }

    internal static PastDigests Restore(IEnumerable<KeyValuePair<uint, ImmutableArray<ulong>>> blocks) =>
        new(blocks.ToImmutableSortedDictionary());

    /// <summary>Adds a map's digest, if the map is newer than all known ones.</summary>
    public PastDigests With(OsdMap map)
    {
        (uint number, uint offset) = PlaceOf(map.Epoch);
        ImmutableArray<ulong> block = Blocks.GetValueOrDefault(number, []);
        if (offset < block.Length)
        {
            return this;
        }

        block = [.. block, .. Enumerable.Repeat(0UL, (int)offset - block.Length), map.Digest];
        return new PastDigests(Trim(Blocks.SetItem(number, block), number));
    }

    /// <summary>The digest of an epoch's map, or 0 if it is unknown or forgotten.</summary>
    public ulong Find(Epoch epoch)
    {
        (uint number, uint offset) = PlaceOf(epoch);
        ImmutableArray<ulong> block = Blocks.GetValueOrDefault(number, []);
        return offset < block.Length ? block[(int)offset] : 0;
    }

    /// <summary>
    /// By what a map of that epoch is recognised: the digest that it must have, or that of the milestone before it; null: by nothing.
    /// </summary>
    public MapPoint? Near(Epoch epoch)
    {
        Epoch milestone = new(epoch.Value / OsdMap.MilestoneEvery * OsdMap.MilestoneEvery);
        return Find(epoch) is not 0 and ulong exact ? new MapPoint(epoch, exact)
            : Find(milestone) is not 0 and ulong near ? new MapPoint(milestone, near)
            : null;
    }

    private static (uint Number, uint Offset) PlaceOf(Epoch epoch) =>
        (epoch.Value / OsdMap.MilestoneEvery, epoch.Value % OsdMap.MilestoneEvery);

    private static ImmutableSortedDictionary<uint, ImmutableArray<ulong>> Trim(
        ImmutableSortedDictionary<uint, ImmutableArray<ulong>> blocks, uint newest)
    {
        if (newest >= WholeBlocksMax && blocks.GetValueOrDefault(newest - WholeBlocksMax, []) is { Length: > 1 } old)
        {
            blocks = blocks.SetItem(newest - WholeBlocksMax, [old[0]]);
        }

        return newest >= MilestonesMax ? blocks.Remove(newest - MilestonesMax) : blocks;
    }
}
