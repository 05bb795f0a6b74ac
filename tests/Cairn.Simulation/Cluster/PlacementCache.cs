using Cairn.Maps;
using Cairn.Pg;
using Cairn.Pg.Hosting;

namespace Cairn.Simulation.Cluster;

/// <summary>Caches the CRUSH mapping of PGs to OSDs per epoch for an entire simulation.</summary>
public sealed class PlacementCache
{
    private readonly Dictionary<(Epoch Epoch, PgId Pg), PgMapping> _cache = [];

    /// <summary>Lists every PG of every pool in a map.</summary>
    public static IEnumerable<PgId> ListPgs(OsdMap map)
    {
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                yield return new PgId(pool.Id, seed);
            }
        }
    }

    public PgMapping Map(OsdMap map, PgId pg)
    {
        pg = pg.WithoutShard;
        if (!_cache.TryGetValue((map.Epoch, pg), out PgMapping? mapping))
        {
            mapping = map.MapPg(pg);
            _cache[(map.Epoch, pg)] = mapping;
        }

        return mapping;
    }

    /// <summary>Lists the members of a PG's acting set, with the collections that they store it in.</summary>
    public IEnumerable<(OsdId Osd, PgId Pg)> GetActing(OsdMap map, PgId pg)
    {
        PgMapping mapping = Map(map, pg);
        bool isSharded = map.Pools[pg.Pool].Type == PoolType.Erasure;
        IEnumerable<PeerId> members = PeerId.FromSet(mapping.Acting, isSharded).Where(static member => member.IsValid);
        return members.Select(member => (member.Osd, pg with { Shard = member.Shard }));
    }

    /// <summary>Returns the map along with the PGs that it maps to an OSD.</summary>
    public LocalPgMapping GetView(OsdMap map, OsdId osd)
    {
        var localPgs = new List<(PgId, PgMapping)>();
        foreach (Pool pool in map.Pools.Values)
        {
            for (uint seed = 0; seed < pool.PgNum; seed++)
            {
                var pg = new PgId(pool.Id, seed);
                localPgs.AddRange(LocalPgMapping.ListCopies(pool, pg, Map(map, pg), osd));
            }
        }

        return new LocalPgMapping(map, localPgs);
    }
}
