using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Split;

namespace Cairn.Pg.Hosting;

/// <summary>Creates the local instance of a PG, at the point when its first effects can be executed.</summary>
internal delegate PlacementGroup PgConstructor(PgTime now, EffectList effects);

/// <summary>
/// Determines how a PG is instantiated on this OSD: at which map, and with which history and past intervals.
/// </summary>
/// <param name="findMap">Returns the cached map of an epoch, or null if the OSD does not have it.</param>
internal sealed class PgFactory(PgEnvironment environment, Func<Epoch, OsdMap?> findMap)
{
    /// <param name="map">The map of the epoch at which the PG was stored, or else the oldest later one.</param>
    public PgConstructor FromStore(PgId pg, OsdMap map) =>
        (now, effects) => PlacementGroup.Load(pg, map, environment, now, effects);

    /// <param name="map">The map that created the pool.</param>
    public PgConstructor FromNewPool(PgId pg, OsdMap map)
    {
        var history = new PgHistory { EpochCreated = map.Epoch };
        return (now, effects) => PlacementGroup.Create(pg, map, history, PastIntervals.None, environment, now, effects);
    }

    /// <summary>
    /// Returns a function that creates a PG in response to a peer's message, at the epoch of that message.
    /// </summary>
    /// <returns>Null if the message does not create a PG.</returns>
    public PgConstructor? FromMessage(PgMessage message, OsdMap newest)
    {
        if (!message.CreatesPg)
        {
            return null;
        }

        PgId pg = message.Pg;

        // The PG must exist both in the newest map and in the map of the message's epoch.
        Pool? poolNow = FindPoolWithPg(newest, pg);
        if (poolNow is null)
        {
            return null;
        }

        OsdMap? map = findMap(message.Epoch);
        if (map is null)
        {
            return null;
        }

        Pool? poolAtEpoch = FindPoolWithPg(map, pg);
        if (poolAtEpoch is null)
        {
            return null;
        }

        // A PG splits into child PGs when its pool's PG count grows. If that has happened since, the message is
        // outdated: a PG created at its epoch would repeat the split, into children that may already exist here.
        if (PgSplit.IsAffected(pg, poolAtEpoch.PgNum, poolNow.PgNum))
        {
            return null;
        }

        return (now, effects) => PlacementGroup.CreateForMessage(message, map, environment, now, effects);
    }

    /// <summary>Creates a PG that no OSD has reported. Its past intervals are rebuilt from the maps.</summary>
    /// <param name="fetched">
    /// The maps from the pool's creation (or the oldest retained map) up to one that this OSD has cached.
    /// </param>
    /// <returns>Null if the maps between the fetched ones and the newest are no longer cached.</returns>
    public PgConstructor? FromMaps(PgId pg, IReadOnlyList<OsdMap> fetched, OsdMap newest)
    {
        List<OsdMap> maps = [.. fetched.TakeWhile(m => m.Epoch <= newest.Epoch)];
        if (maps.Count == 0)
        {
            return null;
        }

        // Newer maps may have arrived since the fetch, so the history is completed from the cache.
        while (maps[^1].Epoch < newest.Epoch)
        {
            OsdMap? next = findMap(maps[^1].Epoch.Next);
            if (next is null)
            {
                return null;
            }

            maps.Add(next);
        }

        (PastIntervals past, PgHistory history) = PastIntervals.Build(pg, maps, environment.Mapper);
        return (now, effects) => PlacementGroup.Create(pg, newest, history, past, environment, now, effects);
    }

    /// <summary>Returns the PG's pool, or null if the pool or the PG does not exist in this map.</summary>
    private static Pool? FindPoolWithPg(OsdMap map, PgId pg)
    {
        Pool? pool = map.Pools.GetValueOrDefault(pg.Pool);
        return pool is not null && pg.Seed < pool.PgNum ? pool : null;
    }
}
