using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Client;

/// <summary>Scheduled snapshots, which the monitors create and remove automatically without any client running.</summary>
public sealed partial class PoolContext
{
    /// <summary>Returns the rules of this namespace's snapshot schedule, according to this client's latest map.</summary>
    /// <returns>The rules, or an empty list if the namespace has no schedule.</returns>
    public IReadOnlyList<SnapshotRule> GetSnapshotRules() => [.. Schedule?.Rules.Select(static r => new SnapshotRule(r)) ?? []];

    /// <summary>
    /// Sets the schedule by which the monitors create snapshots of this namespace and remove them when they expire. The first snapshot is
    /// created immediately.
    /// </summary>
    /// <param name="rules">The rules. An empty list disables the schedule and keeps the existing snapshots.</param>
    /// <param name="cancellationToken">Cancels the wait. The change may still be applied.</param>
    /// <returns>A task that completes when the monitors have stored the schedule.</returns>
    public Task SetSnapshotRulesAsync(IEnumerable<SnapshotRule> rules, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(rules);
        SnapshotScheduleSet set = new() { Namespace = WireName };
        set.Rules.AddRange(rules.Select(static r => SnapshotScheduleCodec.ToWire(r.Rule)));
        return Monitors.SubmitCommandAsync(new Command { SnapshotScheduleSet = set }, cancellationToken);
    }

    /// <summary>Exempts a scheduled snapshot from expiry, so that it is kept until it is removed explicitly.</summary>
    /// <param name="snapshot">The snapshot number.</param>
    /// <param name="cancellationToken">Cancels the wait. The change may still be applied.</param>
    /// <returns>A task that completes when the snapshot is guaranteed to be kept.</returns>
    /// <exception cref="CommandRefusedException">The snapshot does not exist (<see cref="CairnStatus.NotFound"/>).</exception>
    public Task AdoptSnapshotAsync(long snapshot, CancellationToken cancellationToken = default) => Monitors.SubmitCommandAsync(
        new Command { SnapshotDetach = new SnapshotDetach { Namespace = WireName, Snapshot = (ulong)snapshot } }, cancellationToken);

    private SnapshotSchedule? Schedule => MapWithPool?.SnapshotSchedules.GetValueOrDefault(new NamespaceId(PoolId, Namespace));
}
