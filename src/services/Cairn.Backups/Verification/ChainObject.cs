using Cairn.Backups.Format;

namespace Cairn.Backups.Verification;

/// <summary>Identifies a pack or an index among the backups of one volume.</summary>
/// <param name="Owner">The backup that wrote it.</param>
/// <param name="Number">The number of the pack, or <see cref="Index"/>.</param>
internal readonly record struct ChainObject(string Owner, long Segment, int Number)
{
    public const int Index = -1;

    /// <summary>Lists the index, and then the packs, that a backup needs for a segment.</summary>
    public static IEnumerable<ChainObject> List(SegmentObjects segment)
    {
        yield return new ChainObject(segment.Owner, segment.Number, Index);
        foreach (SegmentObjects.PackId pack in segment.Packs)
        {
            yield return new ChainObject(pack.Owner, segment.Number, pack.Number);
        }
    }

    public static ChainObject Of(long segment, SegmentIndex.Types.Pack pack) => new(pack.Owner, segment, pack.Number);
}
