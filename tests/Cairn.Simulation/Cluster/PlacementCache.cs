using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Hosting;

namespace Cairn.Simulation.Cluster;

/// <summary>Caches the CRUSH mapping of PGs to OSDs per epoch for an entire simulation.</summary>
public sealed class PlacementCache
{
    private readonly Dictionary<(Epoch, PgId), PgMapping> _cache = [];

    public PgMapping Map(OsdMap map, PgId pg)
    {
        pg = pg.WithoutShard;
        if (!_cache.TryGetValue((map.Epoch, pg), out PgMapping? mapping))
        {
            _cache[(map.Epoch, pg)] = mapping = map.MapPg(pg);
        }

        return mapping;
    }

    /// <summary>Lists the members of a PG's acting set, with the collections that they store it in.</summary>
    public IEnumerable<(OsdId Osd, PgId Pg)> GetActing(OsdMap map, PgId pg) =>
        PeerId
            .FromSet(Map(map, pg).Acting, map.Pools[pg.Pool].Type == PoolType.Erasure)
            .Where(static member => member.IsValid)
            .Select(member => (member.Osd, pg with { Shard = member.Shard }));

    /// <summary>Returns the map along with the PGs that it maps to an OSD.</summary>
    public LocalPgMapping GetView(OsdMap map, OsdId osd)
    {
        var mine = new List<(PgId, PgMapping)>();
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                mine.AddRange(LocalPgMapping.ListCopies(pool, pg, Map(map, pg), osd));
            }
        }

        return new LocalPgMapping(map, mine);
    }
}
