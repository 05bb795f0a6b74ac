using Cairn.Client.Snapshots;
using Cairn.Maps.Namespaces;
using Cairn.Objects.Operations;

namespace Cairn.Client;

public sealed partial class CairnClient
{
    /// <summary>Keeps several namespaces as they are at one instant, of one pool or of several.</summary>
    /// <param name="namespaces">Which: at most 1,000.</param>
    /// <param name="cancellationToken">Ends the wait; the snapshot may be made all the same.</param>
    /// <returns>
    /// The snapshot. All that was answered before the call is in it, and nothing that this client sends from now on. If a write is in it,
    /// so is every write that was answered before that one was sent, whichever clients made the two.
    /// </returns>
    /// <remarks>
    /// Operations on the namespaces wait for some milliseconds, and the call waits until every PG of their pools serves. Volumes that
    /// one process writes need neither.
    /// </remarks>
    /// <exception cref="CommandRefusedException">The monitors refused it, as they do while a daemon runs an older program.</exception>
    public Task<SnapshotInfo> CreateSnapshotAsync(IEnumerable<PoolContext> namespaces, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(namespaces);
        return CreateSnapshotAsync(this, _objecter, [.. namespaces], cancellationToken);
    }

    internal static async Task<SnapshotInfo> CreateSnapshotAsync(
        IMonitorCommands monitors,
        Objecter.OsdObjecter objecter,
        IReadOnlyList<PoolContext> namespaces,
        CancellationToken cancellationToken)
    {
        NamespaceId[] ids = [.. namespaces.Select(static n => new NamespaceId(n.PoolId, n.Namespace)).Distinct()];
        ArgumentOutOfRangeException.ThrowIfZero(ids.Length, nameof(namespaces));
        ArgumentOutOfRangeException.ThrowIfGreaterThan(ids.Length, PauseOp.NamespacesMax, nameof(namespaces));
        return PoolContext.InfoOf(await new SnapshotMaker(monitors, objecter, ids).MakeAsync(cancellationToken).ConfigureAwait(false));
    }
}
