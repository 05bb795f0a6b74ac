using Cairn.Maps;

namespace Cairn.Objects.Transactions;

/// <summary>An object with the older states of it that are kept for snapshots.</summary>
public static class ObjectStates
{
    /// <summary>Returns the object's states, newest first. There are none if the object does not exist.</summary>
    /// <param name="head">The object.</param>
    public static IEnumerable<(ObjectId Id, ObjectStat Stat)> List(IObjectCatalog catalog, PgId pg, ObjectId head)
    {
        for (ObjectId id = head; catalog.TryStat(pg, id, out ObjectStat stat); id = head.At(stat.Older))
        {
            yield return (id, stat);
            if (stat.Older == 0)
            {
                yield break;
            }
        }
    }

    /// <summary>Finds the state that a snapshot shows.</summary>
    /// <param name="head">The object.</param>
    /// <returns>Null if the object did not exist at that snapshot.</returns>
    public static (ObjectId Id, ObjectStat Stat)? Find(IObjectCatalog catalog, PgId pg, ObjectId head, ulong snapshot)
    {
        (ObjectId Id, ObjectStat Stat)? found = null;
        foreach ((ObjectId Id, ObjectStat Stat) state in List(catalog, pg, head))
        {
            if (state.Id.Snapshot < snapshot)
            {
                break;
            }

            found = state;
        }

        return found is { Stat: { IsGone: false } stat } && stat.Since < snapshot ? found : null;
    }

    /// <summary>
    /// The ranges where a state may differ from the object at an older snapshot, in order and clipped to the state's size.
    /// </summary>
    /// <param name="since">The older snapshot; 0 means before the object existed.</param>
    public static IReadOnlyList<StoredRange> ListChanges(
        IObjectCatalog catalog, PgId pg, (ObjectId Id, ObjectStat Stat) state, ulong since)
    {
        List<StoredRange> found = [];
        (ObjectId Id, ObjectStat Stat) newer = state;
        while (since <= newer.Stat.Since)
        {
            ObjectId older = state.Id.At(newer.Stat.Older);
            if (newer.Stat.Older < since || newer.Stat.Older == 0 || !catalog.TryStat(pg, older, out ObjectStat stat))
            {
                return [new StoredRange(0, state.Stat.Size)]; // There was no object at that snapshot.
            }

            found.AddRange(ListDifferences(catalog, pg, (older, stat), newer.Stat));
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

    /// <summary>The ranges where a state may differ from the previous one, in order and clipped to its size.</summary>
    public static IReadOnlyList<StoredRange> ListDifferences(
        IObjectCatalog catalog, PgId pg, (ObjectId Id, ObjectStat Stat) older, ObjectStat newer)
    {
        // Changes past the end of the shorter state were not recorded.
        ulong both = Math.Min(older.Stat.Size, newer.Size);
        List<StoredRange> found = [];
        foreach (StoredRange range in catalog.ListChanges(pg, older.Id))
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
