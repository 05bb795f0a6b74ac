using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>
/// A map, together with the PGs whose up or acting set includes a given OSD, once for each of its shards.
/// </summary>
public sealed record LocalPgMapping(OsdMap Map, IReadOnlyList<(PgId Pg, PgMapping Mapping)> LocalPgs)
{
    private ClusterMapping? All { get; init; }

    private Dictionary<PgId, PgId> PrimaryShards { get; } =
        LocalPgs
            .Where(static m =>
                m.Pg.Shard.IsValid
                && PeerId.FromPrimary(m.Mapping.ActingPrimary, m.Mapping.Acting, isSharded: true).Shard == m.Pg.Shard
            )
            .ToDictionary(static m => m.Pg.WithoutShard, static m => m.Pg);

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
                if (!poolMapping.GetUpSet(seed).Contains(whoami.Value) && !map.PgTemp.ContainsKey(pg))
                {
                    continue;
                }

                localPgs.AddRange(ListCopies(pool, pg, poolMapping[seed], whoami));
            }
        }

        return new LocalPgMapping(map, localPgs) { All = all };
    }

    /// <summary>Lists the copies of a PG that its mapping puts on an OSD.</summary>
    public static IEnumerable<(PgId Pg, PgMapping Mapping)> ListCopies(
        Pool pool,
        PgId pg,
        PgMapping mapping,
        OsdId osd
    ) =>
        PeerId
            .FromSet(mapping.Acting, pool.Type == PoolType.Erasure)
            .Union(PeerId.FromSet(mapping.Up, pool.Type == PoolType.Erasure))
            .Where(member => member.Osd == osd)
            .Select(member => (pg with { Shard = member.Shard }, mapping));

    /// <summary>Whether this copy on this OSD is the acting primary.</summary>
    public static bool IsPrimary((PgId Pg, PgMapping Mapping) local, OsdId whoami) =>
        PeerId.FromPrimary(local.Mapping.ActingPrimary, local.Mapping.Acting, local.Pg.Shard.IsValid)
        == new PeerId(whoami, local.Pg.Shard);

    /// <summary>
    /// Adds the shard to the ID of an erasure-coded PG whose primary is on this OSD, and returns any other ID as it is.
    /// </summary>
    public PgId FindPrimaryShard(PgId pg) => PrimaryShards.Count == 0 ? pg : PrimaryShards.GetValueOrDefault(pg, pg);
}
