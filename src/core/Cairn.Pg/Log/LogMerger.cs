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
    /// <param name="lastBackfill">
    /// The replica's backfill position. Objects beyond it were never stored here, so they cannot be missing.
    /// </param>
    /// <param name="pending">
    /// The writes that the copy has stored but not applied. Their objects are intact if they are divergent, and not
    /// missing if they are added.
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
        var result = new LogMergeResult
        {
            Extended = log.ExtendTail(authoritative),
            Dups = log.MergeDups(authoritative.Dups),
        };
        Eversion common = FindCommonVersion(log, authoritative);
        result.CommonVersion = common;
        result.Cases |=
            (result.Extended.Count > 0 ? LogMergeCases.OlderEntries : 0)
            | (result.Dups.Count > 0 ? LogMergeCases.Dups : 0);
        result.Divergent = log.RewindTo(common);
        LogEntry[] applied = [.. result.Divergent.Where(e => e.ChangesObject && !unapplied.Contains(e.Version))];
        foreach (LogEntry entry in authoritative.Entries)
        {
            if (entry.Version > common)
            {
                log.Append(entry);
                result.Added.Add(entry);
                if (!lastBackfill.Covers(entry.Object))
                {
                    result.Cases |= LogMergeCases.BeyondBackfill;
                }
                else if (
                    unapplied.Contains(entry.Version)
                    && !missing.Contains(entry.Object)
                    && !result.Removed.Contains(entry.Object)
                    && !Array.Exists(applied, e => e.Object.Equals(entry.Object))
                )
                {
                    result.Restored.Add(entry.Version);
                }
                else if (entry.ChangesObject)
                {
                    ApplyToMissing(entry, missing, result);
                }
            }
        }

        log.SetHead(authoritative.Head);
        log.MergeRequestAges(authoritative);
        foreach (
            IGrouping<ObjectId, LogEntry> entries in applied.GroupBy(static e => e.Object).OrderBy(static g => g.Key)
        )
        {
            if (lastBackfill.Covers(entries.Key))
            {
                RollBackDivergent(entries.Key, entries.First(), missing, result);
            }
        }

        return result;
    }

    /// <summary>Finds the newest version that both logs agree on.</summary>
    private static Eversion FindCommonVersion(PgLog log, LogSegment authoritative)
    {
        for (int i = authoritative.Entries.Count - 1; i >= 0; i--)
        {
            Eversion version = authoritative.Entries[i].Version;
            if (version <= log.Head && (version <= log.Tail || log.Contains(version)))
            {
                return version;
            }
        }

        return authoritative.Tail;
    }

    /// <summary>Updates the missing set for a new entry whose change this replica has not applied yet.</summary>
    private static void ApplyToMissing(LogEntry entry, MissingSet missing, LogMergeResult result)
    {
        result.Cases |= entry.IsDelete ? LogMergeCases.FollowedDelete : LogMergeCases.FollowedChange;
        if (entry.IsDelete)
        {
            missing.Remove(entry.Object);
            result.Removed.Add(entry.Object);
        }
        else
        {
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
}
