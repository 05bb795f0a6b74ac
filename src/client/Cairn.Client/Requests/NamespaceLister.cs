using System.Collections;
using System.Runtime.CompilerServices;
using Cairn.Client.Objecter;
using Cairn.Objects;
using Cairn.Objects.Operations;

namespace Cairn.Client.Requests;

/// <summary>
/// Lists and finds objects. A pool has no central index of its objects, so <see cref="PoolScanner"/> asks each PG.
/// </summary>
/// <remarks>
/// The LINQ operators on asynchronous sequences cannot be used here, because they resume on the caller's
/// synchronization context.
/// </remarks>
internal static class NamespaceLister
{
    private const int PageObjects = 1000;

    /// <summary>Lists the objects of the context's namespace.</summary>
    public static IAsyncEnumerable<ListedObject> ListAsync(
        PoolContext pool,
        ListCursor cursor,
        CancellationToken cancellationToken
    ) => ScanAsync(pool, pool.Namespace, cursor, cancellationToken);

    /// <summary>Lists the objects of every namespace in the context's pool.</summary>
    public static IAsyncEnumerable<ListedObject> ListAllNamespacesAsync(
        PoolContext pool,
        ListCursor cursor,
        CancellationToken cancellationToken
    )
    {
        if (pool.Snapshot is not null)
        {
            throw new InvalidOperationException(
                "cannot list all namespaces at a snapshot: a snapshot belongs to a single namespace"
            );
        }

        return ScanAsync(pool, nspace: null, cursor, cancellationToken);
    }

    /// <summary>Lists the names of the objects that may differ between a snapshot and the context's view.</summary>
    /// <param name="since">The number of the snapshot, or null to compare with an empty namespace.</param>
    public static async IAsyncEnumerable<string> ListChangesAsync(
        PoolContext pool,
        long? since,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        ulong fromSnapshot = (ulong)(since ?? 0);
        IAsyncEnumerable<ObjectId> changed = pool.Scanner.ListAsync(
            ListPosition.Start,
            after => new ListChangedObjectsOp(after, PageObjects, pool.Namespace, fromSnapshot, pool.SnapshotId),
            cancellationToken
        );
        await foreach (ObjectId found in changed.NoContext())
        {
            yield return found.Name;
        }
    }

    /// <summary>Returns one bit for each name, which is set if the object exists. It waits for every PG.</summary>
    public static async Task<BitArray> FindAsync(
        PoolContext pool,
        IReadOnlyList<string> names,
        CancellationToken cancellationToken
    )
    {
        PoolScanner scanner = pool.Scanner;
        (BitArray exists, _) = await scanner
            .FindObjectsAsync(names, Timeout.InfiniteTimeSpan, cancellationToken)
            .NoContext();
        return exists;
    }

    /// <param name="nspace">The namespace to list, or null for all.</param>
    private static async IAsyncEnumerable<ListedObject> ScanAsync(
        PoolContext pool,
        string? nspace,
        ListCursor cursor,
        [EnumeratorCancellation] CancellationToken cancellationToken
    )
    {
        ArgumentNullException.ThrowIfNull(cursor);
        IAsyncEnumerable<ObjectId> objects = pool.Scanner.ListAsync(
            cursor.Position,
            after => new ListObjectsOp(after, PageObjects, nspace) { Snapshot = pool.SnapshotId },
            cancellationToken
        );
        await foreach (ObjectId found in objects.NoContext())
        {
            yield return new ListedObject(found.Name, found.Namespace);
        }
    }
}
