using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Copies;

/// <summary>
/// What is true of replicated pools alone, since all copies of their PGs are equal: what each gets of a write, where an object may be
/// taken from, how changes are undone that others don't have, how copies are compared. Erasure coding will have a file like this one.
/// </summary>
internal static class ReplicatedCopies
{
    /// <summary>
    /// A copy that does not have the object yet only logs the change. If backfill has still to come by, that is all; if the object is
    /// missing there, the copy lacks this change too from now on, and is sent it with the rest.
    /// </summary>
    public static RepOp ShareOf(Peer copy, RepOp write)
    {
        LogEntry entry = write.Entry;
        if (!copy.BackfillStarted.Covers(entry.Object))
        {
            return write with { Transaction = new StoreTransaction(), LogOnly = true };
        }

        return entry.Kind == LogEntryKind.Modify && copy.Missing!.TryGet(entry.Object, out MissingItem item)
            ? write with { Transaction = new StoreTransaction(), LogOnly = true, Have = item.Have }
            : write;
    }

    /// <summary>
    /// Whether an object may change while some copies lack it. As many acting ones must have it whole as the PG needs to serve, and two at
    /// least: otherwise the write waits until the object was recovered. So it does beside an older program: should that lead next, it may
    /// go by the log of a copy that has no more of the write than its entry.
    /// </summary>
    public static bool CanChange(PgContext pg, ObjectId id)
    {
        int whole = pg.Interval.ActingCount;
        bool isMissed = false, isAnyOlder = false;
        foreach (OsdId osd in pg.Replicas)
        {
            Peer copy = pg.Peers[osd];
            isAnyOlder |= copy.Knows < PgProtocol.Changes;
            if (!copy.Missing!.Contains(id))
            {
                continue;
            }

            if (copy.Info.IsIncomplete)
            {
                return false;
            }

            isMissed = true;
            whole -= pg.BackfillTargets.Contains(osd) ? 0 : 1;
        }

        return !isMissed || (!isAnyOlder && whole >= Math.Max(2, pg.Pool.MinSize));
    }

    /// <summary>
    /// A copy to take an object from, for a read or to recover others: any one that has it, as far as its log and its answers tell. Of
    /// the acting set if possible.
    /// </summary>
    public static OsdId? FindSource(PgContext pg, ObjectId id, Eversion need)
    {
        foreach (OsdId osd in pg.Replicas)
        {
            if (pg.Peers.TryGet(osd, out Peer? replica) && replica.Has(id, need))
            {
                return osd;
            }
        }

        foreach (Peer peer in pg.Peers.All)
        {
            if (peer.Has(id, need))
            {
                return peer.Osd;
            }
        }

        return null;
    }

    /// <summary>
    /// Goes back on changes of an object that this copy made, and the authoritative log does not have: what is here can't be changed
    /// back, so it goes, and the version before is missing until it is recovered.
    /// </summary>
    /// <param name="first">The oldest of the divergent changes.</param>
    public static void Undo(ObjectId id, LogEntry first, MissingSet missing, LogMergeOutcome outcome)
    {
        if (outcome.Touched.Contains(id))
        {
            outcome.Cases |= LogMergeCases.UndoneByNewer;
            // A newer change replaces it anyway, but what is here is not what the newer change was made on.
            missing.ReviseHave(id, Eversion.Zero);
            return;
        }

        outcome.Touched.Add(id);
        if (first.PriorVersion == Eversion.Zero)
        {
            outcome.Cases |= LogMergeCases.UndoneCreation;
            missing.Remove(id);
            outcome.Removed.Add(id);
        }
        else if (missing.TryGet(id, out MissingItem item))
        {
            if (item.Have == first.PriorVersion)
            {
                outcome.Cases |= LogMergeCases.UndoneMissing;
                missing.Remove(id);
            }
            else
            {
                outcome.Cases |= LogMergeCases.UndoneToOlderMissing;
                missing.Set(new MissingItem(id, first.PriorVersion, item.Have));
            }
        }
        else
        {
            outcome.Cases |= LogMergeCases.UndoneChange;
            missing.Set(new MissingItem(id, first.PriorVersion, Eversion.Zero));
            outcome.Removed.Add(id);
        }
    }

    /// <summary>Compares the scrub results of all copies of an object, which must be identical.</summary>
    /// <returns>The inconsistency, or null if there is none.</returns>
    public static InconsistentObject? Compare(
        ObjectId id, OsdId primary, SortedDictionary<OsdId, ScrubEntry> copies, IEnumerable<OsdId> all)
    {
        ScrubEntry? good = FindGood(primary, copies);
        var bad = ImmutableSortedDictionary.CreateBuilder<OsdId, ScrubErrors>();
        OsdId? source = null;
        foreach (OsdId osd in all)
        {
            ScrubErrors errors = !copies.TryGetValue(osd, out ScrubEntry copy) ? ScrubErrors.Missing
                : copy.ReadFailed ? ScrubErrors.ReadError
                : good is { } reference ? Difference(copy, reference) : ScrubErrors.None;
            if (errors != ScrubErrors.None)
            {
                bad[osd] = errors;
            }
            else if (source is null || osd == primary)
            {
                source = osd;
            }
        }

        return bad.Count == 0 ? null : new InconsistentObject(id, source, good?.Version ?? Eversion.Zero, bad.ToImmutable());
    }

    /// <summary>Picks the entry that most readable copies agree on. Ties go to the newest version, then to the primary.</summary>
    private static ScrubEntry? FindGood(OsdId primary, SortedDictionary<OsdId, ScrubEntry> copies)
    {
        var readable = copies.Where(static c => !c.Value.ReadFailed).ToList();
        return readable.Count == 0
            ? null
            : readable.GroupBy(static c => c.Value)
                .OrderByDescending(static g => g.Count())
                .ThenByDescending(static g => g.Key.Version)
                .ThenByDescending(g => g.Any(c => c.Key == primary))
                .First().Key;
    }

    private static ScrubErrors Difference(ScrubEntry copy, ScrubEntry good)
    {
        ScrubErrors errors = ScrubErrors.None;
        errors |= copy.Version != good.Version ? ScrubErrors.VersionMismatch : 0;
        errors |= copy.Size != good.Size ? ScrubErrors.SizeMismatch : 0;
        errors |= copy.XattrDigest != good.XattrDigest ? ScrubErrors.XattrMismatch : 0;
        errors |= copy.OmapDigest != good.OmapDigest ? ScrubErrors.OmapMismatch : 0;
        errors |= copy.DataDigest != good.DataDigest ? ScrubErrors.DataMismatch : 0;
        return errors;
    }
}
