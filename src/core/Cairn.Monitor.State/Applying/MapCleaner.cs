using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Balancing;

namespace Cairn.Monitor.State.Applying;

/// <summary>Removes stale placement overrides from a map.</summary>
/// <remarks>
/// Source: Ceph, <c>OSDMap::clean_temps</c> and <c>maybe_remove_pg_upmaps</c>. A stale override would pin data to the
/// wrong OSDs.
/// </remarks>
internal static class MapCleaner
{
    /// <param name="temps">The pg_temp cache of an earlier map, which is replaced with that of this map.</param>
    public static OsdMap RemoveStaleEntries(OsdMap before, OsdMap map, ref RedundantPgTempFinder temps)
    {
        map = map with
        {
            PgTemp = Filter(map.PgTemp, pg => PgExists(map, pg)),
            PrimaryTemp = Filter(map.PrimaryTemp, pg => PgExists(map, pg)),
            PgUpmap = Filter(map.PgUpmap, pg => PgExists(map, pg)),
            PgUpmapItems = Filter(map.PgUpmapItems, pg => PgExists(map, pg)),
            Namespaces = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.Namespaces
                : map.Namespaces.RemoveRange(map.Namespaces.Keys.Where(n => map.RemovedPools.Contains(n.Pool))),
            Snapshots = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.Snapshots
                : map.Snapshots.RemoveRange(map.Snapshots.Keys.Where(n => map.RemovedPools.Contains(n.Pool))),
            SnapshotSchedules = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.SnapshotSchedules
                : map.SnapshotSchedules.RemoveRange(
                    map.SnapshotSchedules.Keys.Where(n => map.RemovedPools.Contains(n.Pool))
                ),
            SnapshotTrims = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.SnapshotTrims
                : map.SnapshotTrims.RemoveRange(map.SnapshotTrims.Keys.Where(map.RemovedPools.Contains)),
        };
        Func<OsdId, bool> isUp = map.IsUp;
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in map.PgTemp)
        {
            // A pg_temp below min_size serves no clients, but its OSDs may be the only source for backfilling the up
            // set.
            if (!acting.Any(isUp))
            {
                map = map with { PgTemp = map.PgTemp.Remove(pg) };
            }
        }

        temps = temps.Update(map);
        map = map with { PgTemp = map.PgTemp.RemoveRange(temps.Redundant) };

        foreach ((PgId pg, OsdId primary) in map.PrimaryTemp)
        {
            if (!map.IsUp(primary))
            {
                map = map with { PrimaryTemp = map.PrimaryTemp.Remove(pg) };
            }
        }

        foreach ((PgId pg, ImmutableArray<OsdId> osds) in map.PgUpmap)
        {
            bool fits = osds.Length == map.Pools[pg.Pool].Size;
            if (!fits || osds.Any(o => map.GetOsd(o) is not { In: true }))
            {
                map = map with { PgUpmap = map.PgUpmap.Remove(pg) };
            }
        }

        foreach ((PgId pg, ImmutableArray<(OsdId From, OsdId To)> items) in map.PgUpmapItems)
        {
            var kept = items.RemoveAll(i => map.GetOsd(i.From) is null || map.GetOsd(i.To) is not { In: true });
            if (kept.Length != items.Length)
            {
                map = map with
                {
                    PgUpmapItems = kept.IsEmpty ? map.PgUpmapItems.Remove(pg) : map.PgUpmapItems.SetItem(pg, kept),
                };
            }
        }

        return map with
        {
            PgUpmapItems = map.PgUpmapItems.RemoveRange(UpmapValidator.FindInvalid(before, map)),
        };
    }

    private static bool PgExists(OsdMap map, PgId pg) =>
        map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum;

    private static ImmutableSortedDictionary<PgId, T> Filter<T>(
        ImmutableSortedDictionary<PgId, T> all,
        Func<PgId, bool> predicate
    ) => all.RemoveRange(all.Keys.Where(pg => !predicate(pg)));
}
