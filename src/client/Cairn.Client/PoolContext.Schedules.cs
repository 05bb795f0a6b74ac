using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Client;

/// <summary>
/// Scheduled snapshots, which the monitors create and remove automatically without any client running.
/// </summary>
public sealed partial class PoolContext
{
    /// <inheritdoc/>
    public IReadOnlyList<SnapshotRule> GetSnapshotRules() =>
        [.. Schedule?.Rules.Select(static r => new SnapshotRule(r)) ?? []];

    /// <inheritdoc/>
    public Task SetSnapshotRulesAsync(IEnumerable<SnapshotRule> rules, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(rules);
        SnapshotScheduleSet set = new() { Namespace = WireName };
        set.Rules.AddRange(rules.Select(static r => SnapshotScheduleCodec.ToWire(r.Rule)));
        return Monitors.SubmitCommandAsync(new Command { SnapshotScheduleSet = set }, cancellationToken);
    }

    /// <inheritdoc/>
    public Task AdoptSnapshotAsync(long snapshot, CancellationToken cancellationToken = default) =>
        Monitors.SubmitCommandAsync(
            new Command
            {
                SnapshotDetach = new SnapshotDetach { Namespace = WireName, Snapshot = (ulong)snapshot },
            },
            cancellationToken
        );

    private SnapshotSchedule? Schedule =>
        MapWithPool?.SnapshotSchedules.GetValueOrDefault(new NamespaceId(PoolId, Namespace));
}
