using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Balancing;

namespace Cairn.Monitor.State.Applying;

/// <summary>Takes overrides out of a map that no longer mean anything.</summary>
/// <remarks>
/// Source: Ceph, <c>OSDMap::clean_temps</c> and <c>maybe_remove_pg_upmaps</c>. A stale override would pin data to the wrong OSDs.
/// </remarks>
internal static class MapTidier
{
    /// <param name="temps">The audit of an earlier map, which is replaced by that of this one.</param>
    public static OsdMap Tidy(OsdMap before, OsdMap map, uint rules, ref PgTempAudit temps)
    {
        map = map with
        {
            PgTemp = Keep(map.PgTemp, pg => Exists(map, pg)),
            PrimaryTemp = Keep(map.PrimaryTemp, pg => Exists(map, pg)),
            PgUpmap = Keep(map.PgUpmap, pg => Exists(map, pg)),
            PgUpmapItems = Keep(map.PgUpmapItems, pg => Exists(map, pg)),
            Namespaces = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.Namespaces
                : map.Namespaces.RemoveRange(map.Namespaces.Keys.Where(n => map.RemovedPools.Contains(n.Pool))),
            Snapshots = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.Snapshots
                : map.Snapshots.RemoveRange(map.Snapshots.Keys.Where(n => map.RemovedPools.Contains(n.Pool))),
            SnapshotSchedules = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.SnapshotSchedules
                : map.SnapshotSchedules.RemoveRange(map.SnapshotSchedules.Keys.Where(n => map.RemovedPools.Contains(n.Pool))),
            SnapshotTrims = ReferenceEquals(before.RemovedPools, map.RemovedPools)
                ? map.SnapshotTrims
                : map.SnapshotTrims.RemoveRange(map.SnapshotTrims.Keys.Where(map.RemovedPools.Contains)),
        };
        Func<OsdId, bool> isUp = map.IsUp;
        foreach ((PgId pg, ImmutableArray<OsdId> acting) in map.PgTemp)
        {
            // A pg_temp below min_size serves no clients, but its OSDs may be the only source for backfilling the up set.
            int needed = rules >= Rules.SoundPlaces ? 1 : Math.Max(1, map.Pools[pg.Pool].MinSize);
            if (acting.Count(isUp) < needed)
            {
                map = map with { PgTemp = map.PgTemp.Remove(pg) };
            }
        }

        temps = temps.Next(map);
        map = map with { PgTemp = map.PgTemp.RemoveRange(temps.Idle) };

        foreach ((PgId pg, OsdId primary) in map.PrimaryTemp)
        {
            if (!map.IsUp(primary))
            {
                map = map with { PrimaryTemp = map.PrimaryTemp.Remove(pg) };
            }
        }

        foreach ((PgId pg, ImmutableArray<OsdId> osds) in map.PgUpmap)
        {
            bool fits = rules < Rules.CheckedEdits || osds.Length == map.Pools[pg.Pool].Size;
            if (!fits || osds.Any(o => map.Osd(o) is not { In: true }))
            {
                map = map with { PgUpmap = map.PgUpmap.Remove(pg) };
            }
        }

        foreach ((PgId pg, ImmutableArray<(OsdId From, OsdId To)> items) in map.PgUpmapItems)
        {
            var kept = items.RemoveAll(i => map.Osd(i.From) is null || map.Osd(i.To) is not { In: true });
            if (kept.Length != items.Length)
            {
                map = map with { PgUpmapItems = kept.IsEmpty ? map.PgUpmapItems.Remove(pg) : map.PgUpmapItems.SetItem(pg, kept) };
            }
        }

        return rules >= Rules.SoundPlaces
            ? map with { PgUpmapItems = map.PgUpmapItems.RemoveRange(UpmapAudit.FindBroken(before, map)) }
            : map;
    }

    private static bool Exists(OsdMap map, PgId pg) => map.Pools.TryGetValue(pg.Pool, out Pool? pool) && pg.Seed < pool.PgNum;

    private static ImmutableSortedDictionary<PgId, T> Keep<T>(ImmutableSortedDictionary<PgId, T> all, Func<PgId, bool> keep) =>
        all.RemoveRange(all.Keys.Where(pg => !keep(pg)));
}
