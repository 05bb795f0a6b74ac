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
    /// <summary>Moves a PG past the epochs whose maps were trimmed, so that it can continue with the oldest.</summary>
    /// <returns>The PG as of the epoch before <paramref name="oldest"/>, and a substitute for its map.</returns>
    public static (StoredPg Stored, OsdMap Map) SkipGap(StoredPg stored, OsdMap oldest)
    {
        Epoch lastTrimmed = new(oldest.Epoch.Value - 1);
        StoredPg advanced = AddUnknownInterval(stored, lastTrimmed);
        OsdMap map = CreateSubstituteMap(stored, oldest, lastTrimmed);
        return (advanced, map);
    }

    /// <summary>Records the epochs from the start of the PG's last known interval as an unknown interval.</summary>
    private static StoredPg AddUnknownInterval(StoredPg stored, Epoch lastTrimmed)
    {
        PastInterval gap = PastInterval.CreateUnknown(stored.Info.History.SameIntervalSince, lastTrimmed);

        // The PG's OSDs and its primary may have changed at any time during the gap.
        PgHistory history = stored.Info.History with
        {
            SameIntervalSince = lastTrimmed,
            SameUpSince = lastTrimmed,
            SamePrimarySince = lastTrimmed,
        };
        return stored with
        {
            Info = stored.Info with { History = history },
            Epoch = lastTrimmed,
            Past = stored.Past.Add(gap),
        };
    }

    /// <summary>
    /// Derives a map for the last trimmed epoch from the oldest map. Its pool has as many PGs as when this PG was
    /// stored, so that a split during the gap is processed in the usual way when the PG receives the oldest map.
    /// </summary>
    private static OsdMap CreateSubstituteMap(StoredPg stored, OsdMap oldest, Epoch lastTrimmed)
    {
        Pool pool = oldest.Pools.GetValueOrDefault(stored.Info.Pg.Pool) ?? CreatePlaceholderPool(stored);
        Pool unsplitPool = pool with { PgNum = stored.PgNum };
        return oldest with { Epoch = lastTrimmed, Pools = oldest.Pools.SetItem(pool.Id, unsplitPool) };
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
