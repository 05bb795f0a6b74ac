using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>Lists a PG's objects as clients see them, in order, one page at a time.</summary>
public static class ObjectLister
{
    private const int BatchSize = 256;

    /// <summary>
    /// The maximum number of objects scanned in one call. Listing a sparse namespace may scan the entire PG, and must
    /// not starve other PGs.
    /// </summary>
    internal const int MaxScanned = 2048;

    /// <summary>Lists the next page of objects.</summary>
    /// <param name="missing">
    /// The objects that are missing on the primary, in order. They exist, so they are listed too.
    /// </param>
    /// <param name="isRemoved">
    /// Returns whether an object is removed according to the log although it is still in the store.
    /// </param>
    /// <param name="step">A <see cref="ListObjectsOp"/> or <see cref="ListChangedObjectsOp"/>.</param>
    public static StepResult List(
        IObjectCatalog catalog,
        PgId pg,
        ObjectOp step,
        OpLimits limits,
        IEnumerable<ObjectId>? missing = null,
        Func<ObjectId, bool>? isRemoved = null
    )
    {
        // A listing of changed objects is an ordinary listing with an additional filter.
        var changesOp = step as ListChangedObjectsOp;
        ListObjectsOp op = step as ListObjectsOp ?? ToListOp(changesOp!);
        int max = Math.Min(op.Max, limits.MaxListEntries);

        IEnumerable<Candidate> storedObjects = EnumerateStoredObjects(catalog, pg, op, changesOp);
        IEnumerable<Candidate> missingObjects = EnumerateMissingObjects(missing ?? [], op);
        return CollectPage(Merge(storedObjects, missingObjects), max, isRemoved);
    }

    /// <summary>
    /// Collects the matching candidates until the page is full or <see cref="MaxScanned"/> have been scanned. In either
    /// case, the result says that there are more.
    /// </summary>
    private static StepResult CollectPage(IEnumerable<Candidate> candidates, int max, Func<ObjectId, bool>? isRemoved)
    {
        var found = new List<ObjectId>(Math.Min(max, BatchSize));
        uint lastHash = 0;
        int scanned = 0;
        foreach ((ObjectId id, bool isMatch) in candidates)
        {
            // The scan stops here at an object that the client may not be allowed to see, so the cursor holds its hash
            // instead of its name. A hash cannot point between objects that share it, so the scan stops only where the
            // hash changes.
            if (scanned >= MaxScanned && id.Hash != lastHash)
            {
                return CreatePageEndingBefore(id, found);
            }

            scanned++;
            lastHash = id.Hash;
            bool isListed = isMatch && (isRemoved is null || !isRemoved(id));
            if (!isListed)
            {
                continue;
            }

            // A full page is returned only when a further match turns up, which proves that there are more.
            if (found.Count == max)
            {
                return new StepResult(OpStatus.Ok) { Objects = found, More = true };
            }

            found.Add(id);
        }

        return new StepResult(OpStatus.Ok) { Objects = found };
    }

    /// <summary>Creates a page whose scan the client resumes at the hash of the next object.</summary>
    private static StepResult CreatePageEndingBefore(ObjectId next, List<ObjectId> found) =>
        new(OpStatus.Ok)
        {
            Objects = found,
            More = true,
            ListedTo = ObjectId.CreateCursorBefore(next.Pool, next.Hash),
        };

    /// <summary>Lists the next page of the objects that record unfinished changes to striped objects.</summary>
    public static StepResult ListIntents(IObjectCatalog catalog, PgId pg, ListIntentsOp op)
    {
        IReadOnlyList<ObjectId> page = catalog.ListByNamespace(pg, op.After, BatchSize, static id => !IsIntent(id));
        bool hasMore = page.Count == BatchSize;
        return new StepResult(OpStatus.Ok)
        {
            Objects = [.. page.Where(IsIntent)],
            More = hasMore,
            ListedTo = hasMore ? page[^1] : null,
        };
    }

    /// <summary>Returns one bit for each of the step's object names, which is set if that object exists.</summary>
    /// <param name="isMissing">Whether an object is missing on the primary. Such an object still exists.</param>
    public static StepResult GetExistenceBitmap(
        IObjectCatalog catalog,
        PgId pg,
        FindObjectsOp op,
        Func<ObjectId, bool> isMissing
    )
    {
        byte[] bitmap = new byte[(op.ObjectNames.Count + 7) / 8];
        for (int i = 0; i < op.ObjectNames.Count; i++)
        {
            var id = new ObjectId(pg.Pool, op.Namespace, op.ObjectNames[i]);
            if (IsStored(catalog, pg, id, op.Snapshot) || isMissing(id))
            {
                bitmap[i / 8] |= (byte)(1 << (i % 8));
            }
        }

        return new StepResult(OpStatus.Ok) { Data = bitmap };
    }

    private static ListObjectsOp ToListOp(ListChangedObjectsOp op) =>
        new(op.After, op.Max, op.Namespace) { Snapshot = op.Snapshot };

    private static bool IsIntent(ObjectId id) =>
        id.Snapshot == ObjectId.Head && StripeNamespace.FindIntentParent(id.Namespace) is not null;

    private static bool IsStored(IObjectCatalog catalog, PgId pg, ObjectId head, ulong snapshot)
    {
        if (snapshot == ObjectId.Head)
        {
            return catalog.TryStat(pg, head, out ObjectStat stat) && !stat.IsWhiteout;
        }

        return ObjectCloneQuery.FindAtSnapshot(catalog, pg, head, snapshot) is not null;
    }

    private static bool IsInListedNamespace(ObjectId id, ListObjectsOp op) =>
        op.Namespace is null || id.Namespace == op.Namespace;

    /// <summary>Finds the head or clone that serves a snapshot, which may be <see cref="ObjectId.Head"/>.</summary>
    /// <returns>Null if the object does not exist in that snapshot.</returns>
    private static ObjectId? FindServingObject(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId head,
        bool isWhiteout,
        ulong snapshot
    )
    {
        if (snapshot == ObjectId.Head)
        {
            return isWhiteout ? null : head;
        }

        return ObjectCloneQuery.FindAtSnapshot(catalog, pg, head, snapshot)?.Id;
    }

    /// <summary>
    /// Whether a stored object belongs in the listing. If <paramref name="changesOp"/> is null, the object must exist
    /// in the listed snapshot. Otherwise it must have changed since the earlier snapshot of that step.
    /// </summary>
    private static bool IsMatch(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId head,
        bool isWhiteout,
        ListObjectsOp op,
        ListChangedObjectsOp? changesOp
    )
    {
        if (!IsInListedNamespace(head, op))
        {
            return false;
        }

        // A snapshot is served by a clone (a preserved older copy) or by the head (the current object). The helper is
        // FindAtSnapshot plus the case of listing the present, in which a whiteout (a deleted head) counts as absent.
        ObjectId? current = FindServingObject(catalog, pg, head, isWhiteout, op.Snapshot);
        if (changesOp is null)
        {
            return current is not null;
        }

        // An object is unchanged if the same head or clone serves both snapshots, or if it exists in neither.
        ObjectId? earlier = null;
        bool hasEarlierSnapshot = changesOp.Since != 0;
        if (hasEarlierSnapshot)
        {
            earlier = ObjectCloneQuery.FindAtSnapshot(catalog, pg, head, changesOp.Since)?.Id;
        }

        return !Equals(current, earlier);
    }

    /// <summary>
    /// Reads the objects after the listing's cursor from the catalog in batches, and marks those that belong in the
    /// listing.
    /// </summary>
    private static IEnumerable<Candidate> EnumerateStoredObjects(
        IObjectCatalog catalog,
        PgId pg,
        ListObjectsOp op,
        ListChangedObjectsOp? changesOp
    )
    {
        ObjectId? after = op.After;
        while (true)
        {
            IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch = catalog.ListObjects(pg, after, BatchSize);
            foreach ((ObjectId id, ObjectStat stat) in batch)
            {
                bool isMatch = IsMatch(catalog, pg, id, stat.IsWhiteout, op, changesOp);
                yield return new Candidate(id, isMatch);
            }

            if (batch.Count < BatchSize)
            {
                yield break;
            }

            after = batch[^1].Id;
        }
    }

    private static IEnumerable<Candidate> EnumerateMissingObjects(IEnumerable<ObjectId> missing, ListObjectsOp op)
    {
        foreach (ObjectId id in missing)
        {
            if (op.After is null || id.CompareTo(op.After) > 0)
            {
                yield return new Candidate(id, IsInListedNamespace(id, op));
            }
        }
    }

    /// <summary>Merges two ordered sequences. An object that is in both is taken from the missing objects.</summary>
    private static IEnumerable<Candidate> Merge(
        IEnumerable<Candidate> storedObjects,
        IEnumerable<Candidate> missingObjects
    )
    {
        using IEnumerator<Candidate> stored = storedObjects.GetEnumerator();
        using IEnumerator<Candidate> missing = missingObjects.GetEnumerator();
        bool hasStored = stored.MoveNext();
        bool hasMissing = missing.MoveNext();
        while (hasStored && hasMissing)
        {
            int order = stored.Current.Id.CompareTo(missing.Current.Id);
            yield return order < 0 ? stored.Current : missing.Current;

            // The sequence with the smaller object advances. If the objects are equal, both do.
            if (order <= 0)
            {
                hasStored = stored.MoveNext();
            }

            if (order >= 0)
            {
                hasMissing = missing.MoveNext();
            }
        }

        // At most one of the sequences has objects left.
        while (hasStored)
        {
            yield return stored.Current;
            hasStored = stored.MoveNext();
        }

        while (hasMissing)
        {
            yield return missing.Current;
            hasMissing = missing.MoveNext();
        }
    }

    /// <summary>
    /// An object that a listing scans. It counts toward <see cref="MaxScanned"/> even if it does not match.
    /// </summary>
    private readonly record struct Candidate(ObjectId Id, bool IsMatch);
}
