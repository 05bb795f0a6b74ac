using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps.Snapshots;

/// <summary>Decides which snapshots of a namespace the monitors make and remove by themselves. It is pure: the time is passed in.</summary>
/// <remarks>
/// No snapshot is removed because of its age. Each rule keeps a number of the newest periods that have a snapshot. So a jump of the wall
/// clock, or a long outage of the monitors, costs a few snapshots at most.
/// </remarks>
public sealed record SnapshotSchedule(NamespaceId Id, ImmutableArray<KeepRule> Rules)
{
    /// <summary>The ids of the snapshots that this schedule made and manages, ascending. Some may have been removed by hand.</summary>
    public ImmutableArray<ulong> Made { get; init; } = [];

    /// <summary>When the last snapshot was made, on the monitors' wall clock; 0 if none has been.</summary>
    public long LastUnixMs { get; init; }

    /// <summary>Whether a new period of any rule has begun since the last snapshot.</summary>
    public bool IsDue(long unixMs) => LastUnixMs == 0 || Rules.Any(rule =>
    {
        // Monitors' clocks differ a little, and one that is behind must not make a second snapshot for the previous period. If it is far
        // behind, assume that the earlier clock was wrong.
        long passed = rule.PeriodOf(unixMs) - rule.PeriodOf(LastUnixMs);
        return passed is > 0 or < -1;
    });

    /// <summary>The snapshots in <see cref="Made"/> that no rule keeps any more.</summary>
    /// <param name="live">The namespace's live snapshots.</param>
    public ImmutableArray<ulong> FindSpare(SnapshotSet live)
    {
        Snapshot[] made = [.. live.All.Where(s => Made.BinarySearch(s.Id) >= 0)];
        HashSet<ulong> wanted = [];
        foreach (KeepRule rule in Rules)
        {
            // Keep the first snapshot of each period, so that the choice for a day does not change as the day goes on.
            Dictionary<long, ulong> kept = [];
            for (int i = made.Length - 1; i >= 0; i--)
            {
                long period = rule.PeriodOf(made[i].CreatedUnixMs);
                if (kept.Count < rule.Count || kept.ContainsKey(period))
                {
                    kept[period] = made[i].Id;
                }
            }

            wanted.UnionWith(kept.Values);
        }

        return [.. made.Select(static s => s.Id).Where(id => !wanted.Contains(id))];
    }
}
