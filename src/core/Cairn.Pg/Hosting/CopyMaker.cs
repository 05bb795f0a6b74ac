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
    /// <param name="map">Of the epoch that the store has it at, or the oldest since.</param>
    public NewCopy Stored(PgId pg, OsdMap map) => (now, effects) => PlacementGroup.Load(pg, map, environment, now, effects);

    /// <param name="map">The one that created the pool.</param>
    public NewCopy OfNewPool(PgId pg, OsdMap map)
    {
        var history = new PgHistory { EpochCreated = map.Epoch };
        return (now, effects) => PlacementGroup.Create(pg, map, history, PastIntervals.None, environment, now, effects);
    }

    /// <summary>What another copy told of the PG makes a copy here: at the map that it told it at.</summary>
    /// <returns>Null: the message makes none.</returns>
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

    /// <summary>Nobody told of the PG: its past is read from the maps.</summary>
    /// <param name="fetched">From the pool's creation, or the oldest map that there is, to one that is kept here.</param>
    /// <returns>Null: the maps between those fetched and the newest are gone by now.</returns>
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
