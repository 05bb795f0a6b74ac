using Cairn.Maps;
using Cairn.Pg.Hosting;

namespace Cairn.Simulation.Cluster;

/// <summary>Caches the CRUSH mapping of PGs to OSDs per epoch for an entire simulation.</summary>
public sealed class PlacementCache
{
    private readonly Dictionary<(Epoch, PgId), PgMapping> _cache = [];

    public PgMapping Map(OsdMap map, PgId pg)
    {
        if (!_cache.TryGetValue((map.Epoch, pg), out PgMapping? mapping))
        {
            _cache[(map.Epoch, pg)] = mapping = map.MapPg(pg);
        }

        return mapping;
    }

    /// <summary>Returns the map along with the PGs that it maps to an OSD.</summary>
    public LocalPgMapping GetView(OsdMap map, OsdId osd)
    {
        var mine = new List<(PgId, PgMapping)>();
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                PgMapping mapping = Map(map, pg);
                if (mapping.Acting.Contains(osd) || mapping.Up.Contains(osd))
                {
                    mine.Add((pg, mapping));
                }
            }
        }

        return new LocalPgMapping(map, mine);
    }
}
