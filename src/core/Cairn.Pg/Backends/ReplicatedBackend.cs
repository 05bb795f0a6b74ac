using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Objects.Transactions;
using Cairn.Pg.Log;
using Cairn.Pg.Messages;
using Cairn.Pg.Missing;
using Cairn.Pg.Peering;
using Cairn.Pg.Scrub;

namespace Cairn.Pg.Backends;

/// <summary>
/// The logic that is specific to replicated pools, where all replicas of a PG are identical: what each replica receives of a write, which
/// can be a recovery source, how divergent changes are rolled back, and how replicas are compared. Erasure coding will have a counterpart
/// to this class.
/// </summary>
internal static class ReplicatedBackend
{
    /// <summary>
    /// Returns the part of a write that a replica receives. A replica that does not have the object yet only logs the change. If backfill
    /// has not reached the object, nothing else is needed. If the object is missing on the replica, the change is added to what it is
    /// missing and is pushed during recovery.
    /// </summary>
    public static RepOp GetRepOpForPeer(Peer peer, RepOp write)
    {
        LogEntry entry = write.Entry;
        if (!peer.LastBackfillStarted.Covers(entry.Object))
        {
            return write with { Transaction = new StoreTransaction(), LogOnly = true };
        }

        return entry.Kind == LogEntryKind.Modify && peer.Missing!.TryGet(entry.Object, out MissingItem item)
            ? write with { Transaction = new StoreTransaction(), LogOnly = true, Have = item.Have }
            : write;
    }

    /// <summary>
    /// Whether an object may be written while some replicas are missing it. At least min_size acting OSDs, and no fewer than two, must have
    /// a complete copy; otherwise the write waits for recovery. It also waits if any peer runs an older release, which as the next primary
    /// might choose the log of a replica that has the write's log entry but not its data.
    /// </summary>
    public static bool CanWriteDegraded(PgContext pg, ObjectId id)
    {
        int completeCopies = pg.Interval.ActingCount;
        bool isDegraded = false, isAnyOlder = false;
        foreach (OsdId osd in pg.Replicas)
        {
            Peer peer = pg.Peers[osd];
            isAnyOlder |= peer.ProtocolVersion < PgProtocol.DeltaRecovery;
            if (!peer.Missing!.Contains(id))
            {
                continue;
            }

            if (peer.Info.IsIncomplete)
            {
                return false;
            }

            isDegraded = true;
            completeCopies -= pg.BackfillTargets.Contains(osd) ? 0 : 1;
        }

        return !isDegraded || (!isAnyOlder && completeCopies >= Math.Max(2, pg.Pool.MinSize));
    }

    /// <summary>
    /// Finds a source for reading or recovering an object: any peer that has it, according to its log and its replies. Prefers the acting
    /// set.
    /// </summary>
    public static OsdId? FindRecoverySource(PgContext pg, ObjectId id, Eversion need)
    {
        foreach (OsdId osd in pg.Replicas)
        {
            if (pg.Peers.TryGet(osd, out Peer? replica) && replica.HasObject(id, need))
            {
                return osd;
            }
        }

        foreach (Peer peer in pg.Peers.All)
        {
            if (peer.HasObject(id, need))
            {
                return peer.Osd;
            }
        }

        return null;
    }

    /// <summary>
    /// Rolls back an object's local changes that are not in the authoritative log. The local copy cannot be reverted, so it is removed, and
    /// the prior version is marked missing until it is recovered.
    /// </summary>
    /// <param name="first">The oldest of the divergent changes.</param>
    public static void RollBackDivergent(ObjectId id, LogEntry first, MissingSet missing, LogMergeResult result)
    {
        if (result.AffectedObjects.Contains(id))
        {
            result.Cases |= LogMergeCases.UndoneByNewer;
            // A newer change replaces the object anyway, but it was not based on the local copy.
            missing.ReviseHave(id, Eversion.Zero);
            return;
        }

        result.AffectedObjects.Add(id);
        if (first.PriorVersion == Eversion.Zero)
        {
            result.Cases |= LogMergeCases.UndoneCreation;
            missing.Remove(id);
            result.Removed.Add(id);
        }
        else if (missing.TryGet(id, out MissingItem item))
        {
            if (item.Have == first.PriorVersion)
            {
                result.Cases |= LogMergeCases.UndoneMissing;
                missing.Remove(id);
            }
            else
            {
                result.Cases |= LogMergeCases.UndoneToOlderMissing;
                missing.Set(new MissingItem(id, first.PriorVersion, item.Have));
            }
        }
        else
        {
            result.Cases |= LogMergeCases.UndoneChange;
            missing.Set(new MissingItem(id, first.PriorVersion, Eversion.Zero));
            result.Removed.Add(id);
        }
    }

    /// <summary>Compares the scrub results of all replicas of an object, which must be identical.</summary>
    /// <returns>The inconsistency, or null if there is none.</returns>
    public static InconsistentObject? FindInconsistency(
        ObjectId id, OsdId primary, SortedDictionary<OsdId, ScrubEntry> copies, IEnumerable<OsdId> all)
    {
        ScrubEntry? good = SelectAuthoritative(primary, copies);
        var bad = ImmutableSortedDictionary.CreateBuilder<OsdId, ScrubErrors>();
        OsdId? source = null;
        foreach (OsdId osd in all)
        {
            ScrubErrors errors = !copies.TryGetValue(osd, out ScrubEntry copy) ? ScrubErrors.Missing
                : copy.ReadFailed ? ScrubErrors.ReadError
                : good is { } reference ? CompareEntries(copy, reference) : ScrubErrors.None;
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

    /// <summary>Selects the entry that most readable replicas agree on. Ties go to the newest version, then to the primary.</summary>
    private static ScrubEntry? SelectAuthoritative(OsdId primary, SortedDictionary<OsdId, ScrubEntry> copies)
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

    private static ScrubErrors CompareEntries(ScrubEntry copy, ScrubEntry good)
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
