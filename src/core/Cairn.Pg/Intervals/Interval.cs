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
                if (osd.IsValid)
                {
                    count++;
                }
            }

            return count;
        }
    }

    /// <summary>
    /// The number of extra shards on the acting OSD that has the most. If that OSD fails, the acting set loses this
    /// many shards in addition to the usual one. It is normally 0.
    /// </summary>
    public int ColocatedShards { get; } = Primary.Shard.IsValid ? CountColocatedShards(Acting) : 0;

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
        $"{Since} up [{FormatOsds(Up)}] acting [{FormatOsds(Acting)}] primary {Primary}";

    private static string FormatOsds(ImmutableArray<PeerId> peers) =>
        string.Join(',', peers.Select(static p => p.Osd.Value));

    private static int CountColocatedShards(ImmutableArray<PeerId> acting)
    {
        var shardsPerOsd = acting.Where(static p => p.IsValid).CountBy(static p => p.Osd);
        return shardsPerOsd.Max(static count => count.Value) - 1;
    }

    /// <summary>
    /// Whether the peers are on these OSDs, in this order. It allocates nothing, because it runs for every PG in every
    /// epoch.
    /// </summary>
    private static bool HasOsds(ImmutableArray<PeerId> peers, ImmutableArray<OsdId> osds)
    {
        if (peers.Length != osds.Length)
        {
            return false;
        }

        for (int i = 0; i < peers.Length; i++)
        {
            if (peers[i].Osd != osds[i])
            {
                return false;
            }
        }

        return true;
    }
}
