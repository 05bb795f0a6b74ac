using Cairn.Client.Objecter;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Snapshots;
using Cairn.Objects.Operations;

namespace Cairn.Client.Snapshots;

/// <summary>
/// Creates, lists, removes and restores snapshots, which preserve all objects of a namespace at a point in time.
/// </summary>
internal static class SnapshotClient
{
    /// <summary>The maximum number of snapshots that one command to the monitors removes.</summary>
    private const int RemovalBatchSize = 10_000;

    /// <summary>Takes one snapshot of several namespaces. A namespace that is named twice counts once.</summary>
    /// <param name="commands">The caller's own commands to the monitors, or null to use the standard ones.</param>
    public static async Task<SnapshotInfo> CreateAsync(
        IMonitorCommandClient monitors,
        OsdObjecter objecter,
        IReadOnlyList<PoolContext> namespaces,
        CustomSnapshotCommands? commands,
        CancellationToken cancellationToken
    )
    {
        PoolContext[] distinct = [.. namespaces.DistinctBy(static n => (n.PoolId, n.Handle.Identity, n.Namespace))];
        ArgumentOutOfRangeException.ThrowIfZero(distinct.Length, nameof(namespaces));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(distinct.Length, PauseOp.MaxNamespaces, nameof(namespaces));

        SnapshotCoordinator coordinator = new(monitors, objecter, distinct) { Commands = commands };
        Snapshot snapshot = await coordinator.CreateSnapshotAsync(cancellationToken).NoContext();
        return ToSnapshotInfo(snapshot);
    }

    /// <summary>
    /// Returns the namespace's snapshots in the client's latest map, or none if the pool has been removed.
    /// </summary>
    public static IReadOnlyList<SnapshotInfo> List(PoolContext pool)
    {
        OsdMap? map = pool.MapWithPool;
        if (map is null)
        {
            return [];
        }

        return [.. map.GetSnapshots(pool.PoolId, pool.Namespace).All.Select(ToSnapshotInfo)];
    }

    /// <summary>Removes snapshots in batches. After a failure, the earlier batches stay removed.</summary>
    public static async Task RemoveAsync(
        PoolContext pool,
        IEnumerable<long> snapshots,
        CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(snapshots);
        foreach (long[] batch in snapshots.Chunk(RemovalBatchSize))
        {
            SnapshotRemove remove = new() { Namespace = pool.WireName };
            remove.Snapshots.AddRange(batch.Select(static snapshot => (ulong)snapshot));

            Command command = new() { SnapshotRemove = remove };
            await pool.Monitors.SubmitCommandAsync(command, cancellationToken).NoContext();
        }
    }

    /// <summary>Rolls one object back to a snapshot.</summary>
    public static Task<ObjectVersion> RestoreAsync(
        PoolContext pool,
        string name,
        long snapshot,
        CancellationToken cancellationToken
    )
    {
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(snapshot);
        return pool.ModifyAsync(name, new RollbackOp((ulong)snapshot), cancellationToken);
    }

    private static SnapshotInfo ToSnapshotInfo(Snapshot snapshot) =>
        new((long)snapshot.Id, Timestamp.FromUnixMs(snapshot.CreatedUnixMs));
}
