using Cairn.Maps;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Volumes;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Finds the schedules for which a snapshot is due.</summary>
public static class SnapshotScheduleEvaluator
{
    /// <param name="unixMs">The time on the leader's wall clock.</param>
    public static IEnumerable<SnapshotSchedule> FindDueSchedules(OsdMap map, VolumeCatalog catalog, long unixMs) =>
        map.SnapshotSchedules.Values.Where(s => s.IsDue(unixMs) && !IsSuspended(map, catalog, s));

    /// <summary>Whether the schedule's namespace or volume is in a state in which no snapshot is taken.</summary>
    private static bool IsSuspended(OsdMap map, VolumeCatalog catalog, SnapshotSchedule schedule)
    {
        // A schedule has the ID of its namespace.
        bool isInTrash = map.Namespaces.GetValueOrDefault(schedule.Id)?.Removal is not null;
        if (isInTrash)
        {
            return true;
        }

        // The remaining conditions apply only to volumes in a pool that has a catalog.
        if (VolumeKey.FromNamespace(schedule.Id) is not { } key)
        {
            return false;
        }

        if (!catalog.Pools.TryGetValue(key.Pool, out PoolCatalog? pool))
        {
            return false;
        }

        // Unlike a pool without a catalog, this pool tracks the volume's state, so a snapshot waits until that is
        // known.
        VolumeRecord? record = catalog.Find(key)?.Record;
        if (!pool.IsLoaded || record is null)
        {
            return true;
        }

        // A snapshot in the middle of a restore or an import would mix old and new data, and would displace a good one.
        return record.IsInconsistent || record.Trash is not null || record.Damage.Length > 0;
    }
}
