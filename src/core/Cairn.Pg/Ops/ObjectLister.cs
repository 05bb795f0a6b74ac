using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>Lists a PG's objects as clients see them, in order, one page at a time.</summary>
public static class ObjectLister
{
    private const int Batch = 256;

    /// <summary>
    /// The maximum number of objects scanned in one call. Listing a sparse namespace may scan the entire PG, and must
    /// not starve other PGs.
    /// </summary>
    internal const int MaxScanned = 2048;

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
        ListChangedObjectsOp? changed = step as ListChangedObjectsOp;
        ListObjectsOp op =
            step as ListObjectsOp
            ?? new ListObjectsOp(changed!.After, changed.Max, changed.Namespace) { Snapshot = changed.Snapshot };
        int max = Math.Min(op.Max, limits.MaxListEntries);
        var found = new List<ObjectId>(Math.Min(max, Batch));
        uint lastHash = 0;
        int scanned = 0;
        bool IsMatch((ObjectId Id, ObjectStat Stat) o) =>
            op.Namespace is not null && o.Id.Namespace != op.Namespace ? false
            : changed is not null ? IsChanged(catalog, pg, o, changed)
            : op.Snapshot != ObjectId.Head ? ObjectCloneQuery.FindAtSnapshot(catalog, pg, o.Id, op.Snapshot) is not null
            : !o.Stat.IsWhiteout;
        foreach (
            (ObjectId id, bool isMatch) in Merge(
                EnumerateStoredObjects(catalog, pg, op.After, IsMatch),
                EnumerateAfter(missing, op.After)
            )
        )
        {
            if (scanned++ >= MaxScanned && id.Hash != lastHash)
            {
                // The cursor holds only the hash, because the client may not be allowed to see this object's name.
                return new StepResult(OpStatus.Ok)
                {
                    Objects = found,
                    More = true,
                    ListedTo = ObjectId.CreateCursorBefore(id.Pool, id.Hash),
                };
            }

            lastHash = id.Hash;
            if (!isMatch || (op.Namespace is not null && id.Namespace != op.Namespace) || isRemoved?.Invoke(id) == true)
            {
                continue;
            }

            if (found.Count == max)
            {
                return new StepResult(OpStatus.Ok) { Objects = found, More = true };
            }

            found.Add(id);
        }

        return new StepResult(OpStatus.Ok) { Objects = found };
    }

    public static StepResult ListIntents(IObjectCatalog catalog, PgId pg, ListIntentsOp op)
    {
        static bool IsIntent(ObjectId id) =>
            id.Snapshot == ObjectId.Head && StripeNamespace.FindIntentParent(id.Namespace) is not null;
        IReadOnlyList<ObjectId> page = catalog.ListByNamespace(pg, op.After, Batch, static id => !IsIntent(id));
        return new StepResult(OpStatus.Ok)
        {
            Objects = [.. page.Where(IsIntent)],
            More = page.Count == Batch,
            ListedTo = page.Count == Batch ? page[^1] : null,
        };
    }

    /// <param name="isMissing">Whether an object is missing on the primary. Such an object still exists.</param>
    public static StepResult GetExistenceBitmap(
        IObjectCatalog catalog,
        PgId pg,
        FindObjectsOp op,
        Func<ObjectId, bool> isMissing
    )
    {
        byte[] found = new byte[(op.ObjectNames.Count + 7) / 8];
        for (int i = 0; i < op.ObjectNames.Count; i++)
        {
            var id = new ObjectId(pg.Pool, op.Namespace, op.ObjectNames[i]);
            bool exists =
                op.Snapshot == ObjectId.Head
                    ? catalog.TryStat(pg, id, out ObjectStat stat) && !stat.IsWhiteout
                    : ObjectCloneQuery.FindAtSnapshot(catalog, pg, id, op.Snapshot) is not null;
            if (exists || isMissing(id))
            {
                found[i / 8] |= (byte)(1 << (i % 8));
            }
        }

        return new StepResult(OpStatus.Ok) { Data = found };
    }

    private static bool IsChanged(
        IObjectCatalog catalog,
        PgId pg,
        (ObjectId Id, ObjectStat Stat) o,
        ListChangedObjectsOp op
    )
    {
        (ObjectId Id, ObjectStat Stat)? now =
            op.Snapshot != ObjectId.Head ? ObjectCloneQuery.FindAtSnapshot(catalog, pg, o.Id, op.Snapshot)
            : o.Stat.IsWhiteout ? null
            : o;
        (ObjectId Id, ObjectStat Stat)? then =
            op.Since == 0 ? null : ObjectCloneQuery.FindAtSnapshot(catalog, pg, o.Id, op.Since);
        return !Equals(now?.Id, then?.Id);
    }

    private static IEnumerable<(ObjectId Id, bool IsMatch)> EnumerateStoredObjects(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId? after,
        Func<(ObjectId Id, ObjectStat Stat), bool> isMatch
    )
    {
        while (true)
        {
            IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch = catalog.ListObjects(pg, after, Batch);
            foreach (var o in batch)
            {
                yield return (o.Id, isMatch(o));
            }

            if (batch.Count < Batch)
            {
                yield break;
            }

            after = batch[^1].Id;
        }
    }

    private static IEnumerable<(ObjectId Id, bool IsMatch)> EnumerateAfter(
        IEnumerable<ObjectId>? ids,
        ObjectId? after
    ) => (ids ?? []).Where(id => after is null || id.CompareTo(after) > 0).Select(static id => (id, true));

    private static IEnumerable<(ObjectId Id, bool IsMatch)> Merge(
        IEnumerable<(ObjectId Id, bool IsMatch)> left,
        IEnumerable<(ObjectId Id, bool IsMatch)> right
    )
    {
        using var a = left.GetEnumerator();
        using var b = right.GetEnumerator();
        bool hasA = a.MoveNext(),
            hasB = b.MoveNext();
        while (hasA || hasB)
        {
            int order =
                !hasA ? 1
                : !hasB ? -1
                : a.Current.Id.CompareTo(b.Current.Id);
            yield return order < 0 ? a.Current : b.Current;
            hasA = order <= 0 ? a.MoveNext() : hasA;
            hasB = order >= 0 ? b.MoveNext() : hasB;
        }
    }
}
