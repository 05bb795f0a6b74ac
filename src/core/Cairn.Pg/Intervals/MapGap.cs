using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Intervals;

/// <summary>
/// A copy stored before the oldest map there is: nobody can tell it who served the PG meanwhile, except copies that were there. Until one
/// does, anyone may have (<see cref="PastInterval.IsUnknown"/>).
/// </summary>
internal static class MapGap
{
    /// <returns>
    /// The copy as of the epoch before <paramref name="oldest"/>, and a map of that epoch whose pool has not split yet: so a split is done
    /// as any other.
    /// </returns>
    public static (StoredPg Stored, OsdMap Map) Cross(StoredPg stored, OsdMap oldest)
    {
        Epoch last = new(oldest.Epoch.Value - 1);
        PgHistory history = stored.Info.History;
        PastIntervals past = stored.Past.Add(PastInterval.Unknown(history.SameIntervalSince, last));
        history = history with { SameIntervalSince = last, SameUpSince = last, SamePrimarySince = last };
        Pool pool = oldest.Pools.GetValueOrDefault(stored.Info.Pg.Pool) ?? Removed(stored);
        pool = pool with { PgNum = stored.PgNum > 0 ? stored.PgNum : pool.PgNum };
        return (
            stored with { Info = stored.Info with { History = history }, Epoch = last, Past = past },
            oldest with { Epoch = last, Pools = oldest.Pools.SetItem(pool.Id, pool) });
    }

    /// <summary>A stand-in for a removed pool. It is only needed until the copy is fed the oldest map and removes itself.</summary>
    private static Pool Removed(StoredPg stored) => new()
    {
        Id = stored.Info.Pg.Pool,
        Name = "",
        Size = 1,
        MinSize = 1,
        PgNum = stored.Info.Pg.Seed + 1,
        PgpNum = 1,
        CrushRule = -1,
    };
}
