using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Intervals;

/// <summary>A range of epochs in which the same OSDs served the PG in the same roles.</summary>
public sealed record Interval(
    Epoch Since,
    ImmutableArray<PeerId> Up,
    PeerId UpPrimary,
    ImmutableArray<PeerId> Acting,
    PeerId Primary
)
{
    /// <summary>The number of acting OSDs, not counting empty positions in <see cref="Acting"/>.</summary>
    public int ActingCount
    {
        get
        {
            int count = 0;
            foreach (PeerId osd in Acting)
            {
                count += osd.IsValid ? 1 : 0;
            }

            return count;
        }
    }

    /// <summary>
    /// How many more shards than one the acting set loses if the OSD with the most of them fails. It is normally 0.
    /// </summary>
    public int ColocatedShards { get; } =
        Primary.Shard.IsValid
            ? Acting.Where(static p => p.IsValid).CountBy(static p => p.Osd).Max(static c => c.Value) - 1
            : 0;

    public ImmutableArray<OsdId> UpOsds => [.. Up.Select(static p => p.Osd)];

    public ImmutableArray<OsdId> ActingOsds => [.. Acting.Select(static p => p.Osd)];

    public static Interval From(Epoch since, PgMapping mapping, bool isSharded) =>
        new(
            since,
            PeerId.FromSet(mapping.Up, isSharded),
            PeerId.FromPrimary(mapping.UpPrimary, mapping.Up, isSharded),
            PeerId.FromSet(mapping.Acting, isSharded),
            PeerId.FromPrimary(mapping.ActingPrimary, mapping.Acting, isSharded)
        );

    public bool HasSameMembers(PgMapping mapping) =>
        Primary.Osd == mapping.ActingPrimary
        && UpPrimary.Osd == mapping.UpPrimary
        && HasOsds(Up, mapping.Up)
        && HasOsds(Acting, mapping.Acting);

    public bool IsMember(PeerId osd) => Acting.Contains(osd) || Up.Contains(osd);

    public override string ToString() =>
        $"{Since} up [{string.Join(',', Up.Select(o => o.Osd.Value))}] acting [{string.Join(',', Acting.Select(o => o.Osd.Value))}] "
        + $"primary {Primary}";

    /// <summary>This allocates nothing, because it runs for every PG in every epoch.</summary>
    private static bool HasOsds(ImmutableArray<PeerId> peers, ImmutableArray<OsdId> osds)
    {
        bool isSame = peers.Length == osds.Length;
        for (int i = 0; isSame && i < peers.Length; i++)
        {
            isSame = peers[i].Osd == osds[i];
        }

        return isSame;
    }
}
