using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>A map, together with the PGs whose up or acting set includes a given OSD.</summary>
public sealed record LocalPgMapping(OsdMap Map, IReadOnlyList<(PgId Pg, PgMapping Mapping)> LocalPgs)
{
    private ClusterMapping? All { get; init; }

    public IEnumerable<OsdId> PgPeers =>
        LocalPgs.SelectMany(static m => m.Mapping.Up.Concat(m.Mapping.Acting)).Where(static o => o.IsValid).Distinct();

    /// <param name="previous">The view of an older map, if there is one. Only the mappings that may have changed are recomputed.</param>
    public static LocalPgMapping Create(OsdMap map, OsdId whoami, LocalPgMapping? previous)
    {
        var all = ClusterMapping.Compute(map, previous?.All);
        var localPgs = new List<(PgId, PgMapping)>();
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

                PgMapping mapping = poolMapping[seed];
                if (mapping.Acting.Contains(whoami) || mapping.Up.Contains(whoami))
                {
                    localPgs.Add((pg, mapping));
                }
            }
        }

        return new LocalPgMapping(map, localPgs) { All = all };
    }
}
