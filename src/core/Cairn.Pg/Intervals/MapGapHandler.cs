using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Storage;

namespace Cairn.Pg.Intervals;

/// <summary>
/// Handles a PG that was stored before the oldest available map. Only peers that were up during the gap know which OSDs
/// served the PG then. Until one of them reports, any OSD may have (<see cref="PastInterval.IsUnknown"/>).
/// </summary>
internal static class MapGapHandler
{
    /// <summary>Records the trimmed epochs as an unknown interval.</summary>
    /// <returns>
    /// The PG as of the epoch before <paramref name="oldest"/>, and a map for that epoch in which the pool has not
    /// split yet, so that a split is processed in the usual way.
    /// </returns>
    public static (StoredPg Stored, OsdMap Map) SkipGap(StoredPg stored, OsdMap oldest)
    {
        Epoch lastTrimmed = new(oldest.Epoch.Value - 1);
        PastInterval gap = PastInterval.CreateUnknown(stored.Info.History.SameIntervalSince, lastTrimmed);
        PgHistory history = stored.Info.History with
        {
            SameIntervalSince = lastTrimmed,
            SameUpSince = lastTrimmed,
            SamePrimarySince = lastTrimmed,
        };
        StoredPg advanced = stored with
        {
            Info = stored.Info with { History = history },
            Epoch = lastTrimmed,
            Past = stored.Past.Add(gap),
        };

        // The map of that epoch no longer exists, so one is derived from the oldest map, with the stored pg_num.
        Pool pool = oldest.Pools.GetValueOrDefault(stored.Info.Pg.Pool) ?? CreatePlaceholderPool(stored);
        Pool unsplitPool = pool with { PgNum = stored.PgNum };
        OsdMap map = oldest with { Epoch = lastTrimmed, Pools = oldest.Pools.SetItem(pool.Id, unsplitPool) };
        return (advanced, map);
    }

    /// <summary>
    /// Creates a placeholder for a removed pool. It is only needed until the PG receives the oldest map and removes
    /// itself.
    /// </summary>
    private static Pool CreatePlaceholderPool(StoredPg stored) =>
        new()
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
