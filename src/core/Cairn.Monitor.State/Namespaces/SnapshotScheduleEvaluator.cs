using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Finds the schedules for which a snapshot is due.</summary>
public static class SnapshotScheduleEvaluator
{
    /// <param name="unixMs">The time on the leader's wall clock.</param>
    public static IEnumerable<SnapshotSchedule> FindDueSchedules(OsdMap map, VolumeCatalog catalog, long unixMs) =>
        map.SnapshotSchedules.Values.Where(s =>
            s.IsDue(unixMs)
            && map.Namespaces.GetValueOrDefault(s.Id) is not { Removal: not null }
            && !IsSuspended(catalog, s)
        );

    /// <summary>
    /// A snapshot in the middle of a restore or an import would be a mixture, and would displace a good one.
    /// </summary>
    private static bool IsSuspended(VolumeCatalog catalog, SnapshotSchedule schedule) =>
        VolumeKey.FromNamespace(schedule.Id) is { } key
        && catalog.Pools.TryGetValue(key.Pool, out PoolCatalog? pool)
        && (
            !pool.IsLoaded
            || catalog.Find(key) is not { Record: { IsInconsistent: false, Trash: null, Damage.Length: 0 } }
        );
}
