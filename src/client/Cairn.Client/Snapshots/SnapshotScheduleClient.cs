using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Client.Snapshots;

/// <summary>
/// Reads and changes a namespace's snapshot schedule. The monitors create and remove the scheduled snapshots, so no
/// client needs to be running.
/// </summary>
internal static class SnapshotScheduleClient
{
    /// <summary>Returns the rules in the client's latest map, or none if the namespace has no schedule.</summary>
    public static IReadOnlyList<SnapshotRule> GetRules(PoolContext pool)
    {
        NamespaceId id = new(pool.PoolId, pool.Namespace);
        SnapshotSchedule? schedule = pool.MapWithPool?.SnapshotSchedules.GetValueOrDefault(id);
        if (schedule is null)
        {
            return [];
        }

        return [.. schedule.Rules.Select(static rule => new SnapshotRule(rule))];
    }

    public static Task SetRulesAsync(
        PoolContext pool,
        IEnumerable<SnapshotRule> rules,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(rules);
        SnapshotScheduleSet set = new() { Namespace = pool.WireName };
        set.Rules.AddRange(rules.Select(static rule => SnapshotScheduleCodec.ToWire(rule.Rule)));
        return pool.Monitors.SubmitCommandAsync(new Command { SnapshotScheduleSet = set }, cancellationToken);
    }

    /// <summary>Detaches a snapshot from the schedule, so that it no longer expires.</summary>
    public static Task AdoptAsync(PoolContext pool, long snapshot, CancellationToken cancellationToken)
    {
        SnapshotDetach detach = new() { Namespace = pool.WireName, Snapshot = (ulong)snapshot };
        return pool.Monitors.SubmitCommandAsync(new Command { SnapshotDetach = detach }, cancellationToken);
    }
}
