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

    /// <param name="changedKeys">
    /// The only keys in which the receiver's omap differs, in order; null if any may differ.
    /// </param>
    /// <param name="xattrs">The xattrs in the same push.</param>
    /// <param name="start">The position, whose data is done.</param>
    /// <param name="basis">
    /// A clone whose omap the receiver had when this one began. It is compared if the changed keys are unknown.
    /// </param>
    /// <remarks>
    /// The changed keys become unknown if the log is trimmed during a transfer. The omap is then sent from its
    /// beginning, because <see cref="TransferCursor.OmapAfter"/> is still null. An omap that fits in one batch is
    /// always sent whole, so that a batch that is rebuilt in that way is never the last, and a late reply to the
    /// earlier one cannot end the transfer.
    /// </remarks>
    public static OmapBatch Read(
        PgContext pg,
        ObjectId id,
        IReadOnlyList<string>? changedKeys,
        IReadOnlyList<Entry>? xattrs,
        TransferCursor start,
        ObjectId? basis = null
    )
    {
        List<Entry> taken = [];
        TransferCursor? Scan(IEnumerable<Entry> omap) =>
            Fill(pg, omap, xattrs ?? [], taken)
                ? null
                : start with
                {
                    OmapAfter = taken.Count > 0 ? taken[^1].Key : start.OmapAfter,
                    OmapKeysDone = 0,
                };
        OmapBatch CreateDelta(IEnumerable<Entry> changes, TransferCursor? next) =>
            new(
                [.. changes.Where(static e => e.Value != Absent)],
                [.. changes.Where(static e => e.Value == Absent).Select(e => e.Key)],
                next
            );

        bool mustScan = changedKeys is null || start.OmapAfter is not null;
        if ((mustScan && basis is null) || Fill(pg, OmapReader.Read(pg, id, after: null), [], []))
        {
            return new(taken, null, Scan(OmapReader.Read(pg, id, start.OmapAfter)));
        }

        if (mustScan)
        {
            // Unchanged entries count toward the size of the batch, so that the work of one step is bounded.
            HashSet<string> unchanged = [];
            TransferCursor? next = Scan(
                Merge(OmapReader.Read(pg, id, start.OmapAfter), OmapReader.Read(pg, basis!, start.OmapAfter), unchanged)
            );
            return CreateDelta(taken.Where(e => !unchanged.Contains(e.Key)), next);
        }

        IEnumerable<Entry> changed = changedKeys!
            .Skip(start.OmapKeysDone)
            .Select(key => new Entry(key, pg.Catalog.GetOmap(pg.Id, id, key) ?? Absent));
        bool isLast = Fill(pg, changed, xattrs ?? [], taken);
        return CreateDelta(taken, isLast ? null : start with { OmapKeysDone = start.OmapKeysDone + taken.Count });
    }

    /// <summary>Lists the keys of both omaps in order, with their values in the newer one.</summary>
    /// <param name="unchanged">Receives the listed keys that have the same value in both.</param>
    private static IEnumerable<Entry> Merge(
        IEnumerable<Entry> newer,
        IEnumerable<Entry> older,
        HashSet<string> unchanged
    )
    {
        using IEnumerator<Entry> now = newer.GetEnumerator(),
            before = older.GetEnumerator();
        for ((bool hasNow, bool hasBefore) = (now.MoveNext(), before.MoveNext()); hasNow || hasBefore; )
        {
            int order =
                !hasBefore ? -1
                : !hasNow ? 1
                : Utf8Order.Instance.Compare(now.Current.Key, before.Current.Key);
            if (order == 0 && now.Current.Value.AsSpan().SequenceEqual(before.Current.Value))
            {
                unchanged.Add(now.Current.Key);
            }

            yield return order <= 0 ? now.Current : new Entry(before.Current.Key, Absent);
            (hasNow, hasBefore) = (order <= 0 ? now.MoveNext() : hasNow, order >= 0 ? before.MoveNext() : hasBefore);
        }
    }

    /// <summary>
    /// Takes as many entries as fit in one store transaction together with the xattrs. Without xattrs it takes at least
    /// one, to guarantee progress.
    /// </summary>
    /// <returns>Whether all entries were taken.</returns>
    private static bool Fill(PgContext pg, IEnumerable<Entry> omap, IReadOnlyList<Entry> xattrs, List<Entry> taken)
    {
        long bytes = xattrs.Sum(GetBytes);
        foreach (Entry entry in omap)
        {
            bytes += GetBytes(entry);
            bool isFirst = taken.Count == 0 && xattrs.Count == 0;
            if (bytes > ObjectLimits.MaxAttributeBytes && !isFirst)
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
