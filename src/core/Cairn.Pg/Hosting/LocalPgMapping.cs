using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// A map, together with the PGs whose up or acting set includes a given OSD, once for each of its shards.
/// </summary>
public sealed record LocalPgMapping(OsdMap Map, IReadOnlyList<(PgId Pg, PgMapping Mapping)> LocalPgs)
{
    /// <summary>The mappings of all PGs in the cluster, from which those of the next map are computed.</summary>
    private ClusterMapping? All { get; init; }

    /// <summary>For each erasure-coded PG whose primary is on this OSD, the ID of the primary's shard.</summary>
    private Dictionary<PgId, PgId> PrimaryShards { get; } = FindPrimaryShards(LocalPgs);

    /// <summary>The OSDs in the up and acting sets of the local PGs.</summary>
    public IEnumerable<OsdId> PgPeers =>
        LocalPgs.SelectMany(static m => m.Mapping.Up.Concat(m.Mapping.Acting)).Where(static o => o.IsValid).Distinct();

    /// <param name="previous">
    /// The view of an older map, if there is one. Only the mappings that may have changed are recomputed.
    /// </param>
    public static LocalPgMapping Create(OsdMap map, OsdId whoami, LocalPgMapping? previous)
    {
        var all = ClusterMapping.Compute(map, previous?.All);
        var localPgs = new List<(PgId Pg, PgMapping Mapping)>();
        foreach (Pool pool in map.Pools.Values)
        {
            PoolMapping poolMapping = all[pool.Id];
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                bool isInUpSet = poolMapping.GetUpSet(seed).Contains(whoami.Value);
                if (isInUpSet || map.PgTemp.ContainsKey(pg))
                {
                    localPgs.AddRange(ListCopies(pool, pg, poolMapping[seed], whoami));
                }
            }
        }

        return new LocalPgMapping(map, localPgs) { All = all };
    }

    /// <summary>Lists the copies of a PG that its mapping puts on an OSD.</summary>
    public static IEnumerable<(PgId Pg, PgMapping Mapping)> ListCopies(Pool pool, PgId pg, PgMapping mapping, OsdId osd)
    {
        bool isSharded = pool.Type == PoolType.Erasure;
        ImmutableArray<PeerId> acting = PeerId.FromSet(mapping.Acting, isSharded);
        ImmutableArray<PeerId> up = PeerId.FromSet(mapping.Up, isSharded);
        IEnumerable<PeerId> onOsd = acting.Union(up).Where(member => member.Osd == osd);
        return onOsd.Select(member => (pg with { Shard = member.Shard }, mapping));
    }

    /// <summary>Whether this copy on this OSD is the acting primary.</summary>
    public static bool IsPrimary((PgId Pg, PgMapping Mapping) local, OsdId whoami)
    {
        (PgId pg, PgMapping mapping) = local;
        PeerId primary = PeerId.FromPrimary(mapping.ActingPrimary, mapping.Acting, isSharded: pg.Shard.IsValid);
        return primary == new PeerId(whoami, pg.Shard);
    }

    /// <summary>
    /// Adds the shard to the ID of an erasure-coded PG whose primary is on this OSD, and returns any other ID as it is.
    /// </summary>
    public PgId FindPrimaryShard(PgId pg) => PrimaryShards.Count == 0 ? pg : PrimaryShards.GetValueOrDefault(pg, pg);

    private static Dictionary<PgId, PgId> FindPrimaryShards(IReadOnlyList<(PgId Pg, PgMapping Mapping)> localPgs)
    {
        Dictionary<PgId, PgId> primaryShards = [];
        foreach ((PgId pg, PgMapping mapping) in localPgs)
        {
            if (!pg.Shard.IsValid)
            {
                continue;
            }

            PeerId primary = PeerId.FromPrimary(mapping.ActingPrimary, mapping.Acting, isSharded: true);
            if (primary.Shard == pg.Shard)
            {
                primaryShards.Add(pg.WithoutShard, pg);
            }
        }

        return primaryShards;
    }
}
