namespace Cairn.Simulation.Coverage;

/// <summary>The code paths that a soak run must cover. A path that no run takes is not tested.</summary>
public static class ExpectedPaths
{
    private static readonly IReadOnlyList<ExpectedPath> All =
    [
        Common("peering", "GetInfo"),
        Common("peering", "GetLog"),
        Common("peering", "GetMissing"),
        Common("peering", "WaitUpThru"),
        Common("peering", "WaitActingChange"),
        Common("peering", "Activating"),
        Common("peering", "Active"),
        Common("peering", "ReplicaActive"),
        Common("peering", "Stray"),
        Common("peering", "Down"),
        Rare("peering", "Incomplete"),
        Common("state", "clean"),
        Common("state", "degraded"),
        Common("state", "undersized"),
        Common("state", "remapped"),
        Common("state", "recovering"),
        Common("state", "recovery_wait"),
        Common("state", "backfilling"),
        Common("state", "backfill_wait"),
        Rare("state", "backfill_toofull"),
        Rare("state", "recovery_toofull"),
        Rare("state", "recovery_unfound"),
        Common("state", "peered"),
        Common("state", "wait"),
        Common("state", "laggy"),
        Common("state", "scrubbing"),
        Rare("state", "inconsistent"),
        Common("state", "repair"),
        Rare("event", "OlderEntries"),
        Common("event", "Dups"),
        Common("event", "FollowedChange"),
        Common("event", "FollowedDelete"),
        Rare("event", "BeyondBackfill"),
        Common("event", "UndoneCreation"),
        Common("event", "UndoneChange"),
        Rare("event", "UndoneMissing"),
        Rare("event", "UndoneToOlderMissing"),
        Common("event", "UndoneByNewer"),
        Common("event", "no longer needs this replica"),
        Common("event", "its pool was removed"),
        Rare("event", "does not match its checksum"),
        Rare("event", "ReadError"),
        Rare("event", "discards the interrupted writes"),
        Common("message", "PgNotify of a partially backfilled replica"),
        Common("message", "PgNotify of an empty replica"),
        Common("message", "PgActivate for backfill from the start"),
        Common("message", "PgActivate with log entries"),
        Common("message", "PgActivate with nothing new"),
        Common("message", "PgLogReply with missing objects"),
        Common("message", "RepOp Modify"),
        Common("message", "RepOp Delete"),
        Common("message", "RepOp Noop"),
        Common("message", "RepOp of merged writes"),
        Rare("message", "RepOp LostRevert"),
        Rare("message", "RepOp LostDelete"),
        Common("message", "RepOp beyond last_backfill"),
        Common("message", "RepOp for a missing object"),
        Common("message", "Push of changed ranges"),
        Common("message", "Push of a complete object"),
        Common("message", "Push of a snapshot clone"),
        Common("message", "Push of a long clone chain"),
        Common("message", "Push of a first chunk"),
        Common("message", "Push of a middle chunk"),
        Common("message", "Push of a last chunk"),
        Common("message", "Pull of a subsequent chunk"),
        Rare("message", "PullRefused"),
        Common("message", "BackfillScan from the start"),
        Common("message", "BackfillScan continued"),
        Common("message", "BackfillProgress partial"),
        Common("message", "BackfillProgress complete"),
        Common("message", "BackfillRemove"),
        Common("message", "ReserveRequest for backfill"),
        Common("message", "ReserveRequest for recovery"),
        Rare("message", "ReserveReject"),
        Common("message", "PgRemove"),
        Common("path", "recovery ahead of the queue"),
        Rare("path", "Local reservation preempted"),
        Rare("path", "Remote reservation preempted"),
        Rare("path", "restart during backfill"),
        Rare("path", "restart before backfill"),
        Common("path", "restart with missing objects"),
        Common("path", "boot with a new disk"),
        Common("path", "split"),
        Common("path", "lost access while it was queued"),
        Common("path", "Removal reservation granted"),
        Common("path", "snapshot created"),
        Common("path", "snapshot created while paused"),
        Common("path", "snapshot read"),
        Common("path", "object restored"),
        Common("path", "volume taken over"),
        Common("path", "clone reads its parent"),
        Common("path", "clone copies up an object"),
        Rare("path", "copy-up loses a race"),
        Common("path", "clone masks an object of its parent"),
        Common("path", "clone outlives its parent's snapshot"),
        Common("path", "write to a volume fenced"),
        Common("path", "read of a volume fenced"),
        Rare("path", "write refused: Expired"),
        Rare("path", "write refused: OutcomeUnknown"),
        Common("volume", "open handle invalidated"),
        Common("volume", "handle of a dead process expired"),
        Common("volume", "handle of a live process expired"),
        Rare("volume", "shared writer joined"),
        Rare("volume", "write failed: VOLUME_IN_USE"),
        Rare("volume", "resumed lock succeeded"),
        Rare("volume", "resumed open failed: VOLUME_INVALIDATED"),
        Common("volume", "group snapshot succeeded"),
        Common("volume", "export succeeded"),
        Common("volume", "incremental diff imported"),
        Common("volume", "Restore resumed"),
        Common("volume", "Shrink resumed"),
        Rare("volume", "Flatten resumed"),
        Rare("volume", "clone flattened by its writer"),
        Rare("volume", "Import resumed"),
        Rare("volume", "ImportDiff resumed"),
        Common("operation", "worker completed Restore"),
        Common("operation", "worker completed Copy"),
        Common("operation", "worker completed Shrink"),
        Common("operation", "worker completed Flatten"),
        Common("operation", "worker completed undo of Restore"),
        Rare("operation", "worker completed undo of ImportDiff"),
        Rare("operation", "worker completed Restore from the middle"),
        Rare("operation", "worker completed Copy from the middle"),
        Rare("operation", "killed after a checkpoint"),
        Rare("operation", "runner thawed in phase Completed"),
        Rare("operation", "resumed as advised"),
        Rare("operation", "canceled as advised"),
        Common("hosting", "RedeliverItem"),
        Common("hosting", "FetchMap"),
        Common("hosting", "ReplyForAbsentPg"),
        Common("hosting", "TransferSplitChild"),
        Common("hosting", "ScheduleRecheck"),
        Rare("hosting", "FetchMapHistory from the oldest map"),
        Rare("hosting", "map history was trimmed"),
        Rare("hosting", "intermediate maps were trimmed"),
        Common("hosting", "a stored replica is older than the maps"),
        Common("fault", "bit rot"),
        Rare("fault", "bad block"),
        Common("fault", "disk lost"),
        Common("fault", "key revoked"),
        Common("fault", "capability withdrawn"),
        Common("fault", "monitors recovered"),
        Common("fault", "command repeated"),
        Common("fault", "forgotten command repeated"),
        Rare("fault", "unfound reverted"),
        Rare("fault", "unfound deleted"),
    ];

    /// <param name="commonOnly">Whether to check only the common paths.</param>
    public static IReadOnlyList<string> FindUncovered(CoverageCounts counts, bool commonOnly)
    {
        ILookup<string, string> namesByKind = counts.Counts.ToLookup(static c => c.Kind, static c => c.Name);
        List<string> uncovered = [];
        foreach (ExpectedPath path in All)
        {
            if (commonOnly && !path.IsCommon)
            {
                continue;
            }

            bool isCovered = namesByKind[path.Kind].Any(name => name.Contains(path.Part, StringComparison.Ordinal));
            if (!isCovered)
            {
                uncovered.Add($"{path.Kind}: {path.Part}");
            }
        }

        return uncovered;
    }

    private static ExpectedPath Common(string kind, string part) => new(kind, part, IsCommon: true);

    private static ExpectedPath Rare(string kind, string part) => new(kind, part, IsCommon: false);

    /// <param name="Kind">The kind under which the path is counted.</param>
    /// <param name="Part">A substring of the name under which the path is counted.</param>
    /// <param name="IsCommon">Whether a few hundred runs are enough to cover the path.</param>
    private readonly record struct ExpectedPath(string Kind, string Part, bool IsCommon);
}
