using Cairn.Maps;

namespace Cairn.Pg.Hosting;

/// <summary>A map, with the PGs whose up or acting set includes one OSD.</summary>
public sealed record MapView(OsdMap Map, IReadOnlyList<(PgId Pg, PgMapping Mapping)> Mine)
{
    private ClusterMapping? All { get; init; }

    public IEnumerable<OsdId> PgPeers =>
        Mine.SelectMany(static m => m.Mapping.Up.Concat(m.Mapping.Acting)).Where(static o => o.IsReal).Distinct();

    /// <param name="before">Of an older map, if there is one: only what may differ is computed.</param>
    public static MapView Of(OsdMap map, OsdId whoami, MapView? before)
    {
        var all = ClusterMapping.Of(map, before?.All);
        var mine = new List<(PgId, PgMapping)>();
        foreach (Pool pool in map.Pools.Values)
        {
            PoolMapping places = all[pool.Id];
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                if (!places.UpOf(seed).Contains(whoami.Value) && !map.PgTemp.ContainsKey(pg))
                {
                    continue;
                }

                PgMapping mapping = places[seed];
                if (mapping.Acting.Contains(whoami) || mapping.Up.Contains(whoami))
                {
                    mine.Add((pg, mapping));
                }
            }
        }

        return new MapView(map, mine) { All = all };
    }
}
