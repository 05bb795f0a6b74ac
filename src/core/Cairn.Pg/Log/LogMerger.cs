using Cairn.Common;
using Cairn.Objects;
using Cairn.Pg.Info;
using Cairn.Pg.Missing;

namespace Cairn.Pg.Log;

/// <summary>
/// Merges the authoritative log into a log and determines the effect on the objects. A primary does this with its own
/// log, a replica with the log that it is sent, and a primary also with a copy of each replica's log, to compute the
/// replica's missing set.
/// </summary>
/// <remarks>
/// Source: Ceph documentation, "PG log", and <c>PGLog::merge_log</c>. Local entries that are not in the authoritative
/// log are divergent; they were never acknowledged to a client. Their objects are rolled back to the prior version,
/// which makes them missing until they are recovered.
/// </remarks>
internal static class LogMerger
{
    /// <summary>
    /// Makes a log match the authoritative one, and adds the objects that thereby become out of date to the missing
    /// set. This happens in memory, and the caller must persist the returned changes.
    /// </summary>
    /// <param name="lastBackfill">
    /// The replica's backfill position. Objects beyond it were never stored here, so they cannot be missing.
    /// </param>
    /// <param name="pending">
    /// The writes that the copy has stored but not applied. Rewinding one does not affect its object, and appending one
    /// needs no recovery.
    /// </param>
    public static LogMergeResult Merge(
        PgLog log,
        MissingSet missing,
        BackfillCursor lastBackfill,
        LogSegment authoritative,
        IReadOnlyCollection<Eversion>? pending = null
    )
    {
        HashSet<Eversion> unapplied = [.. pending ?? []];
        Invariant.Require(
            authoritative.Tail <= log.Head && log.Tail <= authoritative.Head,
            "the local and authoritative PG logs must overlap"
        );

        LogMergeResult result = AdoptEntries(log, authoritative);
        RecordEffectsOnObjects(result, missing, lastBackfill, unapplied);
        return result;
    }

    /// <summary>
    /// Rewinds a log to the last version that it shares with the authoritative one, and appends the authoritative
    /// entries after that. The entries that are rewound are called divergent.
    /// </summary>
    private static LogMergeResult AdoptEntries(PgLog log, LogSegment authoritative)
    {
        LogMergeResult result = AddOlderHistory(log, authoritative);

        Eversion common = FindCommonVersion(log, authoritative);
        result.CommonVersion = common;
        result.Divergent = log.RewindTo(common);
        foreach (LogEntry entry in authoritative.Entries.Where(e => e.Version > common))
        {
            log.Append(entry);
            result.Added.Add(entry);
        }

        log.SetHead(authoritative.Head);

        // A summary of the requests that are too old for the log keeps resent ones from being executed twice.
        log.Floors.Merge(authoritative.Dropped);
        return result;
    }

    /// <summary>
    /// Updates <c>missing</c> (the objects that this OSD must recover) and <c>result</c> after a merge with the
    /// authoritative log: first for the added entries, and then for the divergent ones (local entries which that log
    /// does not have).
    /// </summary>
    /// <param name="lastBackfill">The objects beyond this position are not stored here, and are not affected.</param>
    /// <param name="unapplied">The writes that this OSD has stored but not applied.</param>
    private static void RecordEffectsOnObjects(
        LogMergeResult result,
        MissingSet missing,
        BackfillCursor lastBackfill,
        HashSet<Eversion> unapplied
    )
    {
        // A divergent write that was never applied has not changed its object, so it needs no rollback.
        LogEntry[] appliedDivergent = SelectAppliedChanges(result.Divergent, unapplied);
        foreach (LogEntry entry in result.Added)
        {
            if (lastBackfill.Covers(entry.Object))
            {
                RecordAddedEntry(entry, unapplied, appliedDivergent, missing, result);
            }
            else
            {
                // The cases are recorded only for diagnostics and tests.
                result.Cases |= LogMergeCases.BeyondBackfill;
            }
        }

        // This comes last, because an object that an added entry replaces is not rolled back to its prior version.
        RollBackDivergentObjects(appliedDivergent, lastBackfill, missing, result);
    }

    /// <summary>Records what an appended authoritative entry means for the local copy of its object.</summary>
    /// <param name="unapplied">The writes that this OSD has stored but not applied.</param>
    private static void RecordAddedEntry(
        LogEntry entry,
        HashSet<Eversion> unapplied,
        LogEntry[] appliedDivergent,
        MissingSet missing,
        LogMergeResult result
    )
    {
        if (unapplied.Contains(entry.Version) && IsCopyIntact(entry.Object, missing, appliedDivergent, result))
        {
            // This copy has stored the write and can still apply it, so the object needs no recovery.
            result.Restored.Add(entry.Version);
        }
        else if (entry.ChangesObject)
        {
            ApplyToMissing(entry, missing, result);
        }
    }

    /// <summary>Returns the entries that have changed the local copy of their object.</summary>
    private static LogEntry[] SelectAppliedChanges(IEnumerable<LogEntry> entries, HashSet<Eversion> unapplied) =>
        [.. entries.Where(e => e.ChangesObject && !unapplied.Contains(e.Version))];

    /// <summary>Rolls back each object that a divergent entry has changed, if backfill has reached it.</summary>
    private static void RollBackDivergentObjects(
        LogEntry[] appliedDivergent,
        BackfillCursor lastBackfill,
        MissingSet missing,
        LogMergeResult result
    )
    {
        var divergentByObject = appliedDivergent.GroupBy(static e => e.Object).OrderBy(static g => g.Key);
        foreach (IGrouping<ObjectId, LogEntry> entries in divergentByObject)
        {
            if (lastBackfill.Covers(entries.Key))
            {
                RollBackDivergent(entries.Key, entries.First(), missing, result);
            }
        }
    }

    /// <summary>
    /// Adds the entries and dups of the authoritative log that are older than those of the local log.
    /// </summary>
    private static LogMergeResult AddOlderHistory(PgLog log, LogSegment authoritative)
    {
        List<LogEntry> olderEntries = log.ExtendTail(authoritative);
        List<DupEntry> newDups = log.MergeDups(authoritative.Dups);
        var result = new LogMergeResult { Extended = olderEntries, Dups = newDups };
        if (olderEntries.Count > 0)
        {
            result.Cases |= LogMergeCases.OlderEntries;
        }

        if (newDups.Count > 0)
        {
            result.Cases |= LogMergeCases.Dups;
        }

        return result;
    }

    /// <summary>
    /// Whether a stored but unapplied write can still be applied to the local copy of an object. That copy must not be
    /// missing or about to be removed, and must not contain a divergent change.
    /// </summary>
    private static bool IsCopyIntact(
        ObjectId id,
        MissingSet missing,
        LogEntry[] appliedDivergent,
        LogMergeResult result
    )
    {
        if (missing.Contains(id) || result.Removed.Contains(id))
        {
            return false;
        }

        return !Array.Exists(appliedDivergent, e => e.Object.Equals(id));
    }

    /// <summary>Finds the newest version that both logs agree on.</summary>
    private static Eversion FindCommonVersion(PgLog log, LogSegment authoritative)
    {
        for (int i = authoritative.Entries.Count - 1; i >= 0; i--)
        {
            Eversion version = authoritative.Entries[i].Version;
            if (version > log.Head)
            {
                continue;
            }

            if (version <= log.Tail || log.Contains(version))
            {
                return version;
            }
        }

        return authoritative.Tail;
    }

    /// <summary>Updates the missing set for a new entry whose change this replica has not applied yet.</summary>
    private static void ApplyToMissing(LogEntry entry, MissingSet missing, LogMergeResult result)
    {
        if (entry.IsDelete)
        {
            result.Cases |= LogMergeCases.FollowedDelete;
            missing.Remove(entry.Object);
            result.Removed.Add(entry.Object);
        }
        else
        {
            result.Cases |= LogMergeCases.FollowedChange;
            missing.AddNextEvent(entry);
            result.Removed.Remove(entry.Object);
        }

        result.AffectedObjects.Add(entry.Object);
    }

    /// <summary>
    /// Rolls back an object's local changes that are not in the authoritative log. The local copy cannot be reverted,
    /// so it is removed, and the prior version is marked missing until it is recovered.
    /// </summary>
    /// <param name="first">The oldest of the divergent changes.</param>
    private static void RollBackDivergent(ObjectId id, LogEntry first, MissingSet missing, LogMergeResult result)
    {
        bool hasNewerAuthoritativeChange = result.AffectedObjects.Contains(id);
        if (hasNewerAuthoritativeChange)
        {
            // A newer change replaces the object anyway, but it was not based on the local copy.
            result.Cases |= LogMergeCases.UndoneByNewer;
            missing.ReviseHave(id, Eversion.Zero);
            return;
        }

        result.AffectedObjects.Add(id);

        // The version before the first divergent change is the last one on which both logs agree.
        RollBackTo(id, agreed: first.PriorVersion, missing, result);
    }

    /// <summary>Returns an object to the last version on which both logs agree, by removal or by recovery.</summary>
    /// <param name="agreed">That version, or zero if the object did not exist.</param>
    private static void RollBackTo(ObjectId id, Eversion agreed, MissingSet missing, LogMergeResult result)
    {
        if (agreed == Eversion.Zero)
        {
            // A divergent change created the object, so it must not exist.
            result.Cases |= LogMergeCases.UndoneCreation;
            missing.Remove(id);
            result.Removed.Add(id);
            return;
        }

        if (!missing.TryGet(id, out MissingItem item))
        {
            // The local copy contains the change that is being undone, so it is deleted. Recovery then fetches the
            // agreed version (Need) with no local version to build on (Have).
            result.Cases |= LogMergeCases.UndoneChange;
            missing.Set(new MissingItem(id, Need: agreed, Have: Eversion.Zero));
            result.Removed.Add(id);
            return;
        }

        // The object is missing, so the divergent version never arrived and the local copy (at version Have) can stay.
        // The object remains missing only if that copy does not have the agreed version.
        if (item.Have == agreed)
        {
            result.Cases |= LogMergeCases.UndoneMissing;
            missing.Remove(id);
        }
        else
        {
            result.Cases |= LogMergeCases.UndoneToOlderMissing;
            missing.Set(new MissingItem(id, Need: agreed, Have: item.Have));
        }
    }
}
