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
        ObjectId id = head;
        while (catalog.TryStat(pg, id, out ObjectStat stat))
        {
            yield return (id, stat);
            if (stat.OlderClone == 0)
            {
                yield break;
            }

            id = head.AtSnapshot(stat.OlderClone);
        }
    }

    /// <summary>
    /// Finds the object's contents as of a snapshot: in a clone (a preserved older state), or in the head (the current
    /// state). Each serves the snapshots after its Since, up to and including its own snapshot ID.
    /// </summary>
    /// <param name="head">The id of the head.</param>
    /// <returns>Null if the object did not exist at that snapshot.</returns>
    public static (ObjectId Id, ObjectStat Stat)? FindAtSnapshot(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId head,
        ulong snapshot
    )
    {
        (ObjectId Id, ObjectStat Stat)? found = FindOldestAtOrAfter(catalog, pg, head, snapshot);
        if (found is null)
        {
            return null;
        }

        // A whiteout marks a removed object.
        ObjectStat stat = found.Value.Stat;
        bool existedAtSnapshot = !stat.IsWhiteout && stat.Since < snapshot;
        return existedAtSnapshot ? found : null;
    }

    /// <summary>Finds the oldest of an object's clones and head whose snapshot ID is not below a snapshot.</summary>
    private static (ObjectId Id, ObjectStat Stat)? FindOldestAtOrAfter(
        IObjectCatalog catalog,
        PgId pg,
        ObjectId head,
        ulong snapshot
    )
    {
        // The head and clones are listed newest first.
        (ObjectId Id, ObjectStat Stat)? found = null;
        foreach ((ObjectId Id, ObjectStat Stat) state in ListHeadAndClones(catalog, pg, head))
        {
            if (state.Id.Snapshot < snapshot)
            {
                break;
            }

            found = state;
        }

        return found;
    }

    /// <summary>
    /// Lists the ranges where a state of an object may differ from the object at an older snapshot, in order and
    /// clipped to its size. The states form a chain from the head (the current one) to ever older clones (preserved
    /// ones). This walks back to the clone that the snapshot reads from, and collects the changes of each step.
    /// </summary>
    /// <param name="baseSnapshot">The ID of the older snapshot; 0 means before the object existed.</param>
    public static IReadOnlyList<StoredRange> ListChangesSince(
        IObjectCatalog catalog,
        PgId pg,
        (ObjectId Id, ObjectStat Stat) state,
        ulong baseSnapshot
    )
    {
        // The walk moves current back one clone at a time, until it is the content that the snapshot saw.
        List<StoredRange> changes = [];
        (ObjectId Id, ObjectStat Stat) current = state;
        while (WasWrittenAfter(current.Stat, baseSnapshot))
        {
            (ObjectId Id, ObjectStat Stat)? older = FindOlderClone(catalog, pg, current, notBefore: baseSnapshot);
            if (older is null)
            {
                // No clone preserves the object as of the snapshot, so it did not exist then, and all of it is new.
                return [new StoredRange(0, state.Stat.Size)];
            }

            changes.AddRange(ListChangesSinceClone(catalog, pg, older.Value, current.Stat));
            current = older.Value;
        }

        return JoinAndClip(changes, state.Stat.Size);
    }

    /// <summary>Whether a head or clone is newer than a snapshot. Since is the last snapshot before it.</summary>
    private static bool WasWrittenAfter(ObjectStat stat, ulong snapshot) => snapshot <= stat.Since;

    /// <summary>
    /// Finds the next older clone (a copy preserved for snapshots) of an object's current content or of another clone.
    /// </summary>
    /// <returns>Null if there is none, or if it serves only snapshots before <paramref name="notBefore"/>.</returns>
    private static (ObjectId Id, ObjectStat Stat)? FindOlderClone(
        IObjectCatalog catalog,
        PgId pg,
        (ObjectId Id, ObjectStat Stat) state,
        ulong notBefore
    )
    {
        // A clone is identified by the newest snapshot that reads from it, and 0 means that no older clone exists.
        ulong olderClone = state.Stat.OlderClone;
        if (olderClone == 0 || olderClone < notBefore)
        {
            return null;
        }

        ObjectId id = state.Id.AtSnapshot(olderClone);
        if (!catalog.TryStat(pg, id, out ObjectStat stat))
        {
            return null;
        }

        return (id, stat);
    }

    /// <summary>Sorts ranges, joins those that overlap or touch, and cuts them off at a size.</summary>
    private static List<StoredRange> JoinAndClip(List<StoredRange> ranges, ulong size)
    {
        List<StoredRange> joined = [];
        foreach (StoredRange range in ranges.OrderBy(static r => r.Offset))
        {
            ulong joinedEnd = joined.Count > 0 ? joined[^1].End : 0;
            ulong from = Math.Max(range.Offset, joinedEnd);
            ulong to = Math.Min(range.End, size);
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
        ulong commonSize = Math.Min(older.Stat.Size, newer.Size);
        List<StoredRange> changes = [];
        foreach (StoredRange range in catalog.ListChangedRanges(pg, older.Id))
        {
            if (range.Offset < commonSize)
            {
                StoredRange.Append(changes, range.Offset, Math.Min(range.Offset + range.Length, commonSize));
            }
        }

        // If the object has grown, all of the new part counts as changed.
        if (commonSize < newer.Size)
        {
            StoredRange.Append(changes, commonSize, newer.Size);
        }

        return changes;
    }
}
