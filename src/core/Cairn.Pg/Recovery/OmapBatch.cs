using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg.Messages;
using Cairn.Pg.Ops;
using Cairn.Pg.Storage;
using Entry = System.Collections.Generic.KeyValuePair<string, byte[]>;

namespace Cairn.Pg.Recovery;

/// <summary>The part of an omap that one push carries.</summary>
/// <param name="RemovedKeys">See <see cref="Push.RemovedOmapKeys"/>.</param>
/// <param name="Next">The cursor after this batch, or null if it is the last.</param>
internal sealed record OmapBatch(IReadOnlyList<Entry> Entries, IReadOnlyList<string>? RemovedKeys, TransferCursor? Next)
{
    /// <summary>Stands for the value of a removed key. It is compared by reference.</summary>
    private static readonly byte[] Absent = [0];

    /// <summary>
    /// Reads the next batch of an object's omap (key-value entries) for a replica that is being recovered. If possible,
    /// the batch is a delta, which has only the entries that differ from the receiver's.
    /// </summary>
    /// <param name="changedKeys">The only keys that differ, in order; null if they are unknown.</param>
    /// <param name="xattrs">The xattrs in the same push, which count toward the size limit of the batch.</param>
    /// <param name="start">Where the batch starts.</param>
    /// <param name="basis">An older clone whose omap the receiver already has, if there is one.</param>
    public static OmapBatch Read(
        PgContext pg,
        ObjectId id,
        IReadOnlyList<string>? changedKeys,
        IReadOnlyList<Entry>? xattrs,
        TransferCursor start,
        ObjectId? basis = null
    )
    {
        xattrs ??= [];

        // There are three ways to read: look up the changed keys, scan for differences from the basis, or scan all
        // entries. A scan that has begun must continue, even if the changed keys are known by now.
        bool isScanInProgress = start.OmapAfter is not null;
        if (changedKeys is not null && !isScanInProgress)
        {
            return IsDeltaSafe(pg, id)
                ? ReadChangedKeys(pg, id, changedKeys, xattrs, start)
                : ReadAllEntries(pg, id, xattrs, start);
        }

        if (basis is not null && IsDeltaSafe(pg, id))
        {
            return ReadDifferences(pg, id, basis, xattrs, start);
        }

        return ReadAllEntries(pg, id, xattrs, start);
    }

    /// <summary>An omap may be sent as a delta only if it would take several batches to send it whole.</summary>
    /// <remarks>
    /// If the log is trimmed during a transfer, the changed keys become unknown, and the batch is rebuilt from the
    /// beginning of the omap. A late reply to the earlier batch could be taken for a reply to the rebuilt one. That
    /// must not end the transfer, so the rebuilt batch must not be the last.
    /// </remarks>
    private static bool IsDeltaSafe(PgContext pg, ObjectId id) => !FitsInOneBatch(pg, id);

    private static bool FitsInOneBatch(PgContext pg, ObjectId id)
    {
        IEnumerable<Entry> omap = OmapReader.Read(pg, id, after: null);
        return TakeBatch(pg, omap, xattrs: [], taken: []);
    }

    /// <summary>Reads the next batch of an omap that replaces the receiver's.</summary>
    private static OmapBatch ReadAllEntries(
        PgContext pg,
        ObjectId id,
        IReadOnlyList<Entry> xattrs,
        TransferCursor start
    )
    {
        IEnumerable<Entry> omap = OmapReader.Read(pg, id, start.OmapAfter);
        List<Entry> taken = [];
        bool isLast = TakeBatch(pg, omap, xattrs, taken);

        TransferCursor? next = isLast ? null : GetCursorAfter(taken, start);
        return new OmapBatch(taken, RemovedKeys: null, next);
    }

    /// <summary>Reads the next batch of the entries in which an omap differs from that of an older clone.</summary>
    private static OmapBatch ReadDifferences(
        PgContext pg,
        ObjectId id,
        ObjectId basis,
        IReadOnlyList<Entry> xattrs,
        TransferCursor start
    )
    {
        IEnumerable<Entry> newer = OmapReader.Read(pg, id, start.OmapAfter);
        IEnumerable<Entry> older = OmapReader.Read(pg, basis, start.OmapAfter);

        // Unchanged entries count toward the size of the batch, so that the work of one step is bounded.
        HashSet<string> unchanged = [];
        List<Entry> taken = [];
        bool isLast = TakeBatch(pg, Merge(newer, older, unchanged), xattrs, taken);

        TransferCursor? next = isLast ? null : GetCursorAfter(taken, start);
        return CreateDelta(taken.Where(entry => !unchanged.Contains(entry.Key)), next);
    }

    /// <summary>Reads the next batch of the entries that the log records as changed.</summary>
    private static OmapBatch ReadChangedKeys(
        PgContext pg,
        ObjectId id,
        IReadOnlyList<string> changedKeys,
        IReadOnlyList<Entry> xattrs,
        TransferCursor start
    )
    {
        IEnumerable<Entry> changed = changedKeys
            .Skip(start.OmapKeysDone)
            .Select(key => new Entry(key, pg.Catalog.GetOmap(pg.Id, id, key) ?? Absent));
        List<Entry> taken = [];
        bool isLast = TakeBatch(pg, changed, xattrs, taken);

        TransferCursor? next = isLast ? null : start with { OmapKeysDone = start.OmapKeysDone + taken.Count };
        return CreateDelta(taken, next);
    }

    /// <summary>Returns the position at which a scan of the omap continues after a batch.</summary>
    private static TransferCursor GetCursorAfter(List<Entry> taken, TransferCursor start)
    {
        string? lastKey = taken.Count > 0 ? taken[^1].Key : start.OmapAfter;
        return start with { OmapAfter = lastKey, OmapKeysDone = 0 };
    }

    private static OmapBatch CreateDelta(IEnumerable<Entry> changes, TransferCursor? next)
    {
        IReadOnlyList<Entry> updated = [.. changes.Where(static e => e.Value != Absent)];
        IReadOnlyList<string> removedKeys = [.. changes.Where(static e => e.Value == Absent).Select(static e => e.Key)];
        return new OmapBatch(updated, removedKeys, next);
    }

    /// <summary>
    /// Lists the keys of both omaps in order, with their values in the newer one, or <see cref="Absent"/> if only the
    /// older one has the key.
    /// </summary>
    /// <param name="unchanged">Receives the listed keys that have the same value in both.</param>
    private static IEnumerable<Entry> Merge(
        IEnumerable<Entry> newer,
        IEnumerable<Entry> older,
        HashSet<string> unchanged
    )
    {
        using IEnumerator<Entry> newerEntries = newer.GetEnumerator();
        using IEnumerator<Entry> olderEntries = older.GetEnumerator();
        bool hasNewer = newerEntries.MoveNext();
        bool hasOlder = olderEntries.MoveNext();

        // Both omaps are sorted, so each step takes the smaller of the two current keys.
        while (hasNewer || hasOlder)
        {
            bool isOnlyInNewer = !hasOlder || (hasNewer && IsBefore(newerEntries.Current, olderEntries.Current));
            if (isOnlyInNewer)
            {
                yield return newerEntries.Current;
                hasNewer = newerEntries.MoveNext();
                continue;
            }

            bool isOnlyInOlder = !hasNewer || IsBefore(olderEntries.Current, newerEntries.Current);
            if (isOnlyInOlder)
            {
                yield return new Entry(olderEntries.Current.Key, Absent);
                hasOlder = olderEntries.MoveNext();
                continue;
            }

            // Both omaps have this key. If it is unchanged, the set has it by the time the caller receives the entry.
            Entry common = newerEntries.Current;
            if (HaveSameValue(common, olderEntries.Current))
            {
                unchanged.Add(common.Key);
            }

            yield return common;
            hasNewer = newerEntries.MoveNext();
            hasOlder = olderEntries.MoveNext();
        }
    }

    private static bool IsBefore(Entry left, Entry right) => Utf8Order.Instance.Compare(left.Key, right.Key) < 0;

    private static bool HaveSameValue(Entry left, Entry right) => left.Value.AsSpan().SequenceEqual(right.Value);

    /// <summary>
    /// Takes as many entries as fit in one store transaction together with the xattrs (extended attributes). A push
    /// must carry something to make progress, so if it has no xattrs, the first entry is taken even if it is too large.
    /// </summary>
    /// <returns>False if the size or count limit ended the batch, even if no entries remain.</returns>
    private static bool TakeBatch(PgContext pg, IEnumerable<Entry> omap, IReadOnlyList<Entry> xattrs, List<Entry> taken)
    {
        long bytes = xattrs.Sum(GetBytes);
        foreach (Entry entry in omap)
        {
            bytes += GetBytes(entry);
            bool mustTake = taken.Count == 0 && xattrs.Count == 0;
            if (bytes > ObjectLimits.MaxAttributeBytes && !mustTake)
            {
                return false;
            }

            taken.Add(entry);
            if (taken.Count == pg.Options.RecoveryOmapEntries)
            {
                return false;
            }
        }

        return true;
    }

    private static long GetBytes(Entry entry) => StepValidator.GetAttributeBytes(entry.Key, entry.Value.Length);
}
