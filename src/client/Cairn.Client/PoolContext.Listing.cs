using Cairn.Client.Objecter;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Object listing. It proceeds PG by PG, because a pool has no central index of its objects.</summary>
public sealed partial class PoolContext
{
    private const int ListPageObjects = 1000;

    private PoolScanner Scanner => new(_objecter, _pool, Namespace, _snapshot);

    /// <summary>
    /// Lists the objects of this namespace in no particular order. Concurrent changes may or may not be seen; at a snapshot, the listing is
    /// exact. While PGs are splitting, an object may be returned twice.
    /// </summary>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(CancellationToken cancellationToken = default) =>
        Scanner.ListAsync(after => new ListObjectsOp(after, ListPageObjects, Namespace) { Snapshot = _snapshot }, cancellationToken)
            .Select(static found => new ListedObject(found.Name, found.Namespace));

    /// <summary>
    /// Like <see cref="ListObjectsAsync"/>, for all namespaces. Not supported at a snapshot, because each namespace has its own snapshots.
    /// </summary>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(CancellationToken cancellationToken = default) => Snapshot is null
        ? Scanner.ListAsync(static after => new ListObjectsOp(after, ListPageObjects, null), cancellationToken)
            .Select(static found => new ListedObject(found.Name, found.Namespace))
        : throw new InvalidOperationException("cannot list all namespaces at a snapshot: a snapshot belongs to a single namespace");
}
