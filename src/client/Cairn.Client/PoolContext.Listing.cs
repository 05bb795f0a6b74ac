using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Object listing. It proceeds PG by PG, because a pool has no central index of its objects.</summary>
public sealed partial class PoolContext
{
    private const int ListPageObjects = 1000;

    private PoolScanner Scanner => new(_objecter, _pool, Namespace, _snapshot, StartEpoch);

    /// <summary>
    /// Lists the objects of this namespace in no particular order. Concurrent changes may or may not be seen; at a snapshot, the listing is
    /// exact. While PGs are splitting, an object may be returned twice.
    /// </summary>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(CancellationToken cancellationToken = default) =>
        ListAsync(Namespace, cancellationToken);

    /// <summary>
    /// Like <see cref="ListObjectsAsync"/>, for all namespaces. Not supported at a snapshot, because each namespace has its own snapshots.
    /// </summary>
    /// <param name="cancellationToken">Cancels the listing.</param>
    /// <returns>The objects, read page by page.</returns>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(CancellationToken cancellationToken = default) => Snapshot is null
        ? ListAsync(nspace: null, cancellationToken)
        : throw new InvalidOperationException("cannot list all namespaces at a snapshot: a snapshot belongs to a single namespace");

    // The LINQ operators on asynchronous sequences cannot be used, because they resume on the caller's synchronization context.
    private async IAsyncEnumerable<ListedObject> ListAsync(string? nspace, [EnumeratorCancellation] CancellationToken cancellationToken)
    {
        await foreach (ObjectId found in Scanner.ListAsync(
            after => new ListObjectsOp(after, ListPageObjects, nspace) { Snapshot = _snapshot }, cancellationToken).NoContext())
        {
            yield return new ListedObject(found.Name, found.Namespace);
        }
    }
}
