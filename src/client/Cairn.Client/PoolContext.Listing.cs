using Cairn.Client.Objecter;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Lists a pool's objects: PG by PG, since no table of them exists anywhere.</summary>
public sealed partial class PoolContext
{
    private const int ListPageObjects = 1000;

    private PoolSweep Sweep => new(_objecter, PoolId, PoolName, Namespace, _snapshot);

    /// <summary>
    /// Lists the objects of this namespace, in no order that means anything. Now it sees what changes meanwhile or not; at a snapshot it is
    /// exact. While PGs split, an object may come twice.
    /// </summary>
    /// <param name="cancellationToken">Ends the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(CancellationToken cancellationToken = default) =>
        Sweep.ListAsync(after => new ListObjectsOp(after, ListPageObjects, Namespace) { Snapshot = _snapshot }, cancellationToken)
            .Select(static found => new ListedObject(found.Name, found.Namespace));

    /// <summary>As <see cref="ListObjectsAsync"/>, of all namespaces. Not at a snapshot: each namespace has its own.</summary>
    /// <param name="cancellationToken">Ends the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(CancellationToken cancellationToken = default) => Snapshot is null
        ? Sweep.ListAsync(static after => new ListObjectsOp(after, ListPageObjects, null), cancellationToken)
            .Select(static found => new ListedObject(found.Name, found.Namespace))
        : throw new InvalidOperationException("a snapshot is of one namespace");
}
