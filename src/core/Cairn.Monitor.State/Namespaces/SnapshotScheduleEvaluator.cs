using Cairn.Maps;
using Cairn.Maps.Snapshots;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Finds the schedules for which a snapshot is due.</summary>
public static class SnapshotScheduleEvaluator
{
    /// <param name="unixMs">The time on the leader's wall clock.</param>
    public static IEnumerable<SnapshotSchedule> FindDueSchedules(OsdMap map, long unixMs) => map.SnapshotSchedules.Values.Where(
        s => s.IsDue(unixMs) && map.Namespaces.GetValueOrDefault(s.Id) is not { Removal: not null });
}
