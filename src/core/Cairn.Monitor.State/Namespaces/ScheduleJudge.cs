using Cairn.Maps;
using Cairn.Maps.Snapshots;

namespace Cairn.Monitor.State.Namespaces;

/// <summary>Finds the schedules for which a snapshot is due.</summary>
public static class ScheduleJudge
{
    /// <param name="unixMs">By the leader's wall clock.</param>
    public static IEnumerable<SnapshotSchedule> FindDue(OsdMap map, long unixMs) => map.SnapshotSchedules.Values.Where(
        s => s.IsDue(unixMs) && map.Namespaces.GetValueOrDefault(s.Id) is not { Removal: not null });
}
