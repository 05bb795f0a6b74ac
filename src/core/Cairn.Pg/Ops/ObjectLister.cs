using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Objects.Transactions;

namespace Cairn.Pg.Ops;

/// <summary>Lists a PG's objects in their order, a page at a time, as clients see them.</summary>
public static class ObjectLister
{
    private const int Batch = 256;

    /// <summary>
    /// This bounds one call. Listing a sparse namespace may scan the whole PG, and other PGs must get their turn meanwhile.
    /// </summary>
    internal const int LookedAtMax = 2048;

    /// <param name="missing">The objects that are missing on the primary, in order. They exist, so they are listed too.</param>
    /// <param name="isGone">Whether the log says that an object is removed although the store still holds it.</param>
    /// <param name="step">A <see cref="ListObjectsOp"/> or <see cref="ListChangedOp"/>.</param>
    public static StepResult List(
        IObjectCatalog catalog,
        PgId pg,
        ObjectOp step,
        OpLimits limits,
        IEnumerable<ObjectId>? missing = null,
        Func<ObjectId, bool>? isGone = null)
    {
        ListChangedOp? changed = step as ListChangedOp;
        ListObjectsOp op = step as ListObjectsOp
            ?? new ListObjectsOp(changed!.After, changed.Max, changed.Namespace) { Snapshot = changed.Snapshot };
        int max = Math.Min(op.Max, limits.ListEntriesMax);
        var found = new List<ObjectId>(Math.Min(max, Batch));
        uint lastHash = 0;
        int lookedAt = 0;
        bool IsSought((ObjectId Id, ObjectStat Stat) o) =>
            op.Namespace is not null && o.Id.Namespace != op.Namespace ? false
            : changed is not null ? IsChanged(catalog, pg, o, changed)
            : op.Snapshot != ObjectId.Head ? ObjectStates.Find(catalog, pg, o.Id, op.Snapshot) is not null
            : !o.Stat.IsGone;
        foreach ((ObjectId id, bool isSought) in Merged(Stored(catalog, pg, op.After, IsSought), Behind(missing, op.After)))
        {
            if (lookedAt++ >= LookedAtMax && id.Hash != lastHash)
            {
                // The cursor holds only the hash, because the client may not be allowed to see this object's name.
                return new StepResult(OpStatus.Ok) { Objects = found, More = true, ListedTo = ObjectId.Before(id.Pool, id.Hash) };
            }

            lastHash = id.Hash;
            if (!isSought || (op.Namespace is not null && id.Namespace != op.Namespace) || isGone?.Invoke(id) == true)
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

    /// <param name="isMissing">Whether an object is missing on the primary. Such an object still exists.</param>
    public static StepResult Find(IObjectCatalog catalog, PgId pg, FindObjectsOp op, Func<ObjectId, bool> isMissing)
    {
        byte[] found = new byte[(op.Sought.Count + 7) / 8];
        for (int i = 0; i < op.Sought.Count; i++)
        {
            var id = new ObjectId(pg.Pool, op.Namespace, op.Sought[i]);
            bool isThere = op.Snapshot == ObjectId.Head
                ? catalog.TryStat(pg, id, out ObjectStat stat) && !stat.IsGone
                : ObjectStates.Find(catalog, pg, id, op.Snapshot) is not null;
            if (isThere || isMissing(id))
            {
                found[i / 8] |= (byte)(1 << (i % 8));
            }
        }

        return new StepResult(OpStatus.Ok) { Data = found };
    }

    private static bool IsChanged(IObjectCatalog catalog, PgId pg, (ObjectId Id, ObjectStat Stat) o, ListChangedOp op)
    {
        (ObjectId Id, ObjectStat Stat)? now = op.Snapshot != ObjectId.Head ? ObjectStates.Find(catalog, pg, o.Id, op.Snapshot)
            : o.Stat.IsGone ? null : o;
        (ObjectId Id, ObjectStat Stat)? then = op.Since == 0 ? null : ObjectStates.Find(catalog, pg, o.Id, op.Since);
        return !Equals(now?.Id, then?.Id);
    }

    private static IEnumerable<(ObjectId Id, bool IsSought)> Stored(
        IObjectCatalog catalog, PgId pg, ObjectId? after, Func<(ObjectId Id, ObjectStat Stat), bool> isSought)
    {
        while (true)
        {
            IReadOnlyList<(ObjectId Id, ObjectStat Stat)> batch = catalog.ListObjects(pg, after, Batch);
            foreach (var o in batch)
            {
                yield return (o.Id, isSought(o));
            }

            if (batch.Count < Batch)
            {
                yield break;
            }

            after = batch[^1].Id;
        }
    }

    private static IEnumerable<(ObjectId Id, bool IsSought)> Behind(IEnumerable<ObjectId>? ids, ObjectId? after) =>
        (ids ?? []).Where(id => after is null || id.CompareTo(after) > 0).Select(static id => (id, true));

    private static IEnumerable<(ObjectId Id, bool IsSought)> Merged(
        IEnumerable<(ObjectId Id, bool IsSought)> left, IEnumerable<(ObjectId Id, bool IsSought)> right)
    {
        using var a = left.GetEnumerator();
        using var b = right.GetEnumerator();
        bool hasA = a.MoveNext(), hasB = b.MoveNext();
        while (hasA || hasB)
        {
            int order = !hasA ? 1 : !hasB ? -1 : a.Current.Id.CompareTo(b.Current.Id);
            yield return order < 0 ? a.Current : b.Current;
            hasA = order <= 0 ? a.MoveNext() : hasA;
            hasB = order >= 0 ? b.MoveNext() : hasB;
        }
    }
}
