using Cairn.Client.Snapshots;

namespace Cairn.Client;

public sealed partial class CairnClient
{
    /// <summary>
    /// Takes a snapshot of several namespaces at the same instant. They may belong to different pools.
    /// </summary>
    /// <param name="namespaces">The namespaces, at most 1,000.</param>
    /// <param name="cancellationToken">Cancels the wait. The snapshot may still be created.</param>
    /// <returns>
    /// The snapshot. It contains every write that was acknowledged before the call, and nothing that this client sends
    /// from now on. If it contains a write, it also contains every write that was acknowledged before that one was
    /// sent, even by another client.
    /// </returns>
    /// <remarks>
    /// Operations on the namespaces pause for a few milliseconds, and the call waits until every PG of their pools is
    /// serving. Neither is needed for volumes that a single process writes.
    /// </remarks>
    /// <exception cref="CommandRefusedException">
    /// The monitors rejected the command.
    /// </exception>
    public Task<SnapshotInfo> CreateSnapshotAsync(
        IEnumerable<PoolContext> namespaces,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(namespaces);
        return SnapshotClient.CreateAsync(this, _objecter, [.. namespaces], commands: null, cancellationToken);
    }

    Task<SnapshotInfo> ICairnClient.CreateSnapshotAsync(
        IEnumerable<IPoolContext> namespaces,
        CancellationToken cancellationToken
    ) => CreateSnapshotAsync(namespaces.Cast<PoolContext>(), cancellationToken);

    /// <summary>
    /// Takes a snapshot of several namespaces at the same instant, with the caller's own commands to the monitors.
    /// </summary>
    /// <param name="namespaces">The namespaces, at most 1,000.</param>
    /// <param name="create">
    /// Has the monitors create the snapshot, and returns its number. It may be called several times.
    /// </param>
    /// <param name="discard">Removes a snapshot that turned out not to be consistent.</param>
    /// <param name="cancellationToken">Cancels the wait. The snapshot may still be created.</param>
    /// <returns>The snapshot from the last call of <paramref name="create"/>.</returns>
    public Task<SnapshotInfo> CoordinateSnapshotAsync(
        IEnumerable<PoolContext> namespaces,
        Func<CancellationToken, Task<long>> create,
        Func<long, CancellationToken, Task> discard,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentNullException.ThrowIfNull(namespaces);
        CustomSnapshotCommands commands = new(create, discard);
        return SnapshotClient.CreateAsync(this, _objecter, [.. namespaces], commands, cancellationToken);
    }
}
