using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client;

/// <summary>Object listing. It proceeds PG by PG, because a pool has no central index of its objects.</summary>
public sealed partial class PoolContext
{
    private const int ListPageObjects = 1000;

    internal PoolScanner Scanner => new(_objecter, _pool, Namespace, _snapshot, StartEpoch);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(CancellationToken cancellationToken = default) =>
        ListObjectsAsync(ListCursor.Start, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListObjectsAsync(
        ListCursor cursor,
        CancellationToken cancellationToken = default
    ) => ListAsync(Namespace, cursor, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(CancellationToken cancellationToken = default) =>
        ListAllObjectsAsync(ListCursor.Start, cancellationToken);

    /// <inheritdoc/>
    public IAsyncEnumerable<ListedObject> ListAllObjectsAsync(
        ListCursor cursor,
        CancellationToken cancellationToken = default
    ) =>
        Snapshot is null
            ? ListAsync(nspace: null, cursor, cancellationToken)
            : throw new InvalidOperationException(
                "cannot list all namespaces at a snapshot: a snapshot belongs to a single namespace"
            );

    // The LINQ operators on asynchronous sequences cannot be used, because they resume on the caller's synchronization
    // context.
    private async IAsyncEnumerable<ListedObject> ListAsync(
        string? nspace,
        ListCursor cursor,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(cursor);
        await foreach (
            ObjectId found in Scanner
                .ListAsync(
                    cursor.Position,
                    after => new ListObjectsOp(after, ListPageObjects, nspace) { Snapshot = _snapshot },
                    cancellationToken
                )
                .NoContext()
        )
        {
            yield return new ListedObject(found.Name, found.Namespace);
        }
    }
}
