using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>
/// Decides which snapshots of a namespace the monitors create and remove automatically. The logic is pure: the time is
/// passed in. Backup policies apply the same rules to their backups.
/// </summary>
/// <remarks>
/// No snapshot is removed because of its age. Each rule keeps a number of the most recent periods that have a snapshot,
/// so a wall clock jump or a long monitor outage costs at most a few snapshots.
/// </remarks>
public sealed record SnapshotSchedule(NamespaceId Id, ImmutableArray<RetentionRule> Rules)
{
    /// <summary>
    /// The IDs of the snapshots that this schedule created and manages, in ascending order. Some may have been removed
    /// manually.
    /// </summary>
    public ImmutableArray<ulong> SnapshotIds { get; init; } = [];

    /// <summary>When the last snapshot was created, by the monitors' wall clock, or 0 if there is none.</summary>
    public long LastUnixMs { get; init; }

    /// <summary>Whether a new period of any rule has begun since the last snapshot.</summary>
    public bool IsDue(long unixMs) => LastUnixMs == 0 || Rules.Any(rule => HasNewPeriodBegun(rule, unixMs));

    /// <summary>Returns the snapshots in <see cref="SnapshotIds"/> that no rule retains any longer.</summary>
    /// <param name="live">The namespace's live snapshots.</param>
    public ImmutableArray<ulong> FindExpired(SnapshotSet live)
    {
        Snapshot[] managed = [.. live.All.Where(s => SnapshotIds.BinarySearch(s.Id) >= 0)];
        HashSet<ulong> retained = [];
        foreach (RetentionRule rule in Rules)
        {
            retained.UnionWith(FindRetained(rule, managed));
        }

        return [.. managed.Select(static s => s.Id).Where(id => !retained.Contains(id))];
    }

    private bool HasNewPeriodBegun(RetentionRule rule, long unixMs)
    {
        // The monitors' clocks differ slightly, and one that lags must not create a second snapshot for the previous
        // period. If it lags by more than a period, assume that the earlier clock was wrong.
        long elapsedPeriods = rule.GetPeriodIndex(unixMs) - rule.GetPeriodIndex(LastUnixMs);
        return elapsedPeriods is > 0 or < -1;
    }

    /// <summary>
    /// Returns the IDs of the snapshots that one rule retains. It retains the first snapshot of each recent period, so
    /// that the choice for a day does not change during that day.
    /// </summary>
    private static IEnumerable<ulong> FindRetained(RetentionRule rule, Snapshot[] oldestFirst)
    {
        Dictionary<long, ulong> firstByPeriod = [];
        for (int i = oldestFirst.Length - 1; i >= 0; i--)
        {
            Snapshot snapshot = oldestFirst[i];
            long period = rule.GetPeriodIndex(snapshot.CreatedUnixMs);
            if (firstByPeriod.Count < rule.Count || firstByPeriod.ContainsKey(period))
            {
                firstByPeriod[period] = snapshot.Id;
            }
        }

        return firstByPeriod.Values;
    }
}
