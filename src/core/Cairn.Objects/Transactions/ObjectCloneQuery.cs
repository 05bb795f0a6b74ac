using Cairn.Maps;

namespace Cairn.Objects.Transactions;

/// <summary>Queries an object's head and its snapshot clones.</summary>
public static class ObjectCloneQuery
{
    /// <summary>Returns the object's head and clones, newest first, or nothing if the object does not exist.</summary>
    /// <param name="head">The id of the head.</param>
    public static IEnumerable<(ObjectId Id, ObjectStat Stat)> ListHeadAndClones(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId head
    )
    {
        for (ObjectId id = head; catalog.TryStat(pg, id, out ObjectStat stat); id = head.AtSnapshot(stat.OlderClone))
        {
            yield return (id, stat);
            if (stat.OlderClone == 0)
            {
                yield break;
            }
        }
    }

    /// <summary>Finds the clone or head that serves a snapshot.</summary>
    /// <param name="head">The id of the head.</param>
    /// <returns>Null if the object did not exist at that snapshot.</returns>
    public static (ObjectId Id, ObjectStat Stat)? FindAtSnapshot(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId head,
        ulong snapshot
    )
    {
        (ObjectId Id, ObjectStat Stat)? found = null;
        foreach ((ObjectId Id, ObjectStat Stat) state in ListHeadAndClones(catalog, pg, head))
        {
            if (state.Id.Snapshot < snapshot)
            {
                break;
            }

            found = state;
        }

        return found is { Stat: { IsWhiteout: false } stat } && stat.Since < snapshot ? found : null;
    }

    /// <summary>
    /// Lists the ranges where a head or clone may differ from the object at an older snapshot, in order and clipped to
    /// its size.
    /// </summary>
    /// <param name="since">The older snapshot; 0 means before the object existed.</param>
    public static IReadOnlyList<StoredRange> ListChangesSince(
        IObjectCatalog catalog,
        PgId pg,
        (ObjectId Id, ObjectStat Stat) state,
        ulong since
    )
    {
        List<StoredRange> found = [];
        (ObjectId Id, ObjectStat Stat) newer = state;
        while (since <= newer.Stat.Since)
        {
            ObjectId older = state.Id.AtSnapshot(newer.Stat.OlderClone);
            if (
                newer.Stat.OlderClone < since
                || newer.Stat.OlderClone == 0
                || !catalog.TryStat(pg, older, out ObjectStat stat)
            )
            {
                return [new StoredRange(0, state.Stat.Size)]; // The object did not exist in that snapshot.
            }

            found.AddRange(ListChangesSinceClone(catalog, pg, (older, stat), newer.Stat));
            newer = (older, stat);
        }

        List<StoredRange> joined = [];
        foreach (StoredRange range in found.OrderBy(static r => r.Offset))
        {
            ulong from = Math.Max(range.Offset, joined.Count > 0 ? joined[^1].End : 0);
            ulong to = Math.Min(range.End, state.Stat.Size);
            if (from < to)
            {
                StoredRange.Append(joined, from, to);
            }
        }

        return joined;
    }

    /// <summary>
    /// Lists the ranges where a head or clone may differ from the next older clone, in order and clipped to its size.
    /// </summary>
    public static IReadOnlyList<StoredRange> ListChangesSinceClone(
        IObjectCatalog catalog,
        PgId pg,
        (ObjectId Id, ObjectStat Stat) older,
        ObjectStat newer
    )
    {
        // Changes beyond the end of the shorter of the two were not recorded.
        ulong both = Math.Min(older.Stat.Size, newer.Size);
        List<StoredRange> found = [];
        foreach (StoredRange range in catalog.ListChangedRanges(pg, older.Id))
        {
            if (range.Offset < both)
            {
                StoredRange.Append(found, range.Offset, Math.Min(range.Offset + range.Length, both));
            }
        }

        if (both < newer.Size)
        {
            StoredRange.Append(found, both, newer.Size);
        }

        return found;
    }
}
