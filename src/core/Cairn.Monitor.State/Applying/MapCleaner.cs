using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Monitor.State.Balancing;

namespace Cairn.Monitor.State.Applying;

/// <summary>Removes stale placement overrides from a map.</summary>
/// <remarks>
/// Source: Ceph, <c>OSDMap::clean_temps</c> and <c>maybe_remove_pg_upmaps</c>. A stale override would pin data to the
/// wrong OSDs.
/// </remarks>
internal static class MapCleaner
{
    /// <param name="before">The map of the previous epoch.</param>
    /// <param name="map">The map to clean.</param>
    /// <param name="pgTempCache">The pg_temp cache of an earlier map, which is replaced with that of this map.</param>
    public static OsdMap RemoveStaleEntries(OsdMap before, OsdMap map, ref RedundantPgTempFinder pgTempCache)
    {
        map = RemoveOverridesOfMissingPgs(map);
        if (!ReferenceEquals(before.RemovedPools, map.RemovedPools))
        {
            map = RemoveStateOfRemovedPools(map);
        }

        map = RemovePgTempsWithAllOsdsDown(map);
        pgTempCache = pgTempCache.Update(map);
        map = map with { PgTemp = map.PgTemp.RemoveRange(pgTempCache.Redundant) };

        map = RemoveDownPrimaryTemps(map);
        map = RemoveUnusableUpmaps(map);
        map = RemoveUnusableUpmapItems(map);

        IEnumerable<PgId> invalid = UpmapValidator.FindInvalid(before, map);
        return map with { PgUpmapItems = map.PgUpmapItems.RemoveRange(invalid) };
    }

    private static OsdMap RemoveOverridesOfMissingPgs(OsdMap map) =>
        map with
        {
            PgTemp = KeepExistingPgs(map, map.PgTemp),
            PrimaryTemp = KeepExistingPgs(map, map.PrimaryTemp),
            PgUpmap = KeepExistingPgs(map, map.PgUpmap),
            PgUpmapItems = KeepExistingPgs(map, map.PgUpmapItems),
        };

    private static OsdMap RemoveStateOfRemovedPools(OsdMap map)
    {
        bool IsInRemovedPool(NamespaceId id) => map.RemovedPools.Contains(id.Pool);

        return map with
        {
            Namespaces = map.Namespaces.RemoveRange(map.Namespaces.Keys.Where(IsInRemovedPool)),
            Snapshots = map.Snapshots.RemoveRange(map.Snapshots.Keys.Where(IsInRemovedPool)),
            SnapshotSchedules = map.SnapshotSchedules.RemoveRange(map.SnapshotSchedules.Keys.Where(IsInRemovedPool)),
            SnapshotTrims = map.SnapshotTrims.RemoveRange(map.SnapshotTrims.Keys.Where(map.RemovedPools.Contains)),
            Losses = map.Losses.Without(record => map.RemovedPools.Contains(record.Pg.Pool)),
        };
    }

    private static OsdMap RemovePgTempsWithAllOsdsDown(OsdMap map)
    {
        Func<OsdId, bool> isUp = map.IsUp;
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in map.PgTemp)
        {
            // One OSD that is up is enough to keep the entry. A pg_temp below min_size serves no clients, but its OSDs
            // may be the only source for backfilling the up set.
            if (!acting.Any(isUp))
            {
                map = map with { PgTemp = map.PgTemp.Remove(pg) };
            }
        }

        return map;
    }

    private static OsdMap RemoveDownPrimaryTemps(OsdMap map)
    {
        foreach ((PgId pg, OsdId primary) in map.PrimaryTemp)
        {
            if (!map.IsUp(primary))
            {
                map = map with { PrimaryTemp = map.PrimaryTemp.Remove(pg) };
            }
        }

        return map;
    }

    /// <summary>
    /// Removes each pg_upmap that does not match its pool's size, or that lists an OSD that is not in.
    /// </summary>
    private static OsdMap RemoveUnusableUpmaps(OsdMap map)
    {
        foreach ((PgId pg, ImmutableArray<OsdId> osds) in map.PgUpmap)
        {
            bool hasPoolSize = osds.Length == map.Pools[pg.Pool].Size;
            if (!hasPoolSize || osds.Any(osd => !IsOsdIn(map, osd)))
            {
                map = map with { PgUpmap = map.PgUpmap.Remove(pg) };
            }
        }

        return map;
    }

    /// <summary>Removes each upmap item whose source OSD does not exist, or whose target OSD is not in.</summary>
    private static OsdMap RemoveUnusableUpmapItems(OsdMap map)
    {
        foreach ((PgId pg, ImmutableArray<(OsdId From, OsdId To)> items) in map.PgUpmapItems)
        {
            var kept = items.RemoveAll(item => map.GetOsd(item.From) is null || !IsOsdIn(map, item.To));
            if (kept.Length == items.Length)
            {
                continue;
            }

            var upmapItems = kept.IsEmpty ? map.PgUpmapItems.Remove(pg) : map.PgUpmapItems.SetItem(pg, kept);
            map = map with { PgUpmapItems = upmapItems };
        }

        return map;
    }

    private static ImmutableSortedDictionary<PgId, T> KeepExistingPgs<T>(
        OsdMap map,
        ImmutableSortedDictionary<PgId, T> overrides
    ) => overrides.RemoveRange(overrides.Keys.Where(pg => !PgExists(map, pg)));

    private static bool PgExists(OsdMap map, PgId pg) =>
        map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum;

    private static bool IsOsdIn(OsdMap map, OsdId osd) => map.GetOsd(osd) is { In: true };
}
