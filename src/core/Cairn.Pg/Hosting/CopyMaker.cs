using Cairn.Maps;
using Cairn.Pg.Effects;
using Cairn.Pg.Info;
using Cairn.Pg.Intervals;
using Cairn.Pg.Messages;
using Cairn.Pg.Split;

namespace Cairn.Pg.Hosting;

/// <summary>Makes a copy, at the time of its first effects.</summary>
internal delegate PlacementGroup NewCopy(PgTime now, EffectList effects);

/// <summary>How a copy of a PG begins that is new on this OSD: at which map, and with what it knows of the PG's past.</summary>
/// <param name="findMap">A map that the OSD keeps; null if it does not.</param>
internal sealed class CopyMaker(PgEnvironment environment, Func<Epoch, OsdMap?> findMap)
{
    /// <param name="map">The map of the epoch that the PG was stored at, or else the oldest later one.</param>
    public NewCopy Stored(PgId pg, OsdMap map) => (now, effects) => PlacementGroup.Load(pg, map, environment, now, effects);

    /// <param name="map">The map that created the pool.</param>
    public NewCopy OfNewPool(PgId pg, OsdMap map)
    {
        var history = new PgHistory { EpochCreated = map.Epoch };
        return (now, effects) => PlacementGroup.Create(pg, map, history, PastIntervals.None, environment, now, effects);
    }

    /// <summary>Creates a copy from another copy's message, at the epoch of that message.</summary>
    /// <returns>Null if the message does not create a copy.</returns>
    public NewCopy? For(PgMessage message, OsdMap newest)
    {
        PgId pg = message.Pg;
        if (!message.CreatesPg || newest.Pools.GetValueOrDefault(pg.Pool) is not { } pool || pg.Seed >= pool.PgNum
            || findMap(message.Epoch) is not { } map || map.Pools.GetValueOrDefault(pg.Pool) is not { } then || pg.Seed >= then.PgNum)
        {
            return null;
        }

        // Of an interval that is over: a copy made then would be split over children that are here by now.
        return PgSplit.Touches(pg, then.PgNum, pool.PgNum)
            ? null
            : (now, effects) => PlacementGroup.CreateFor(message, map, environment, now, effects);
    }

    /// <summary>Creates a copy of a PG that no OSD has reported. Its past intervals are rebuilt from the maps.</summary>
    /// <param name="fetched">The maps from the pool's creation (or the oldest map left) up to one that this OSD keeps.</param>
    /// <returns>Null if the maps between the fetched ones and the newest are no longer kept.</returns>
    public NewCopy? FromMaps(PgId pg, IReadOnlyList<OsdMap> fetched, OsdMap newest)
    {
        List<OsdMap> maps = [.. fetched.TakeWhile(m => m.Epoch <= newest.Epoch)];
        while (maps.Count > 0 && maps[^1].Epoch < newest.Epoch)
        {
            if (findMap(maps[^1].Epoch.Next) is not { } next)
            {
                return null;
            }

            maps.Add(next);
        }

        if (maps.Count == 0)
        {
            return null;
        }

        (PastIntervals past, PgHistory history) = PastIntervals.Build(pg, maps, environment.Mapper);
        return (now, effects) => PlacementGroup.Create(pg, newest, history, past, environment, now, effects);
    }
}
