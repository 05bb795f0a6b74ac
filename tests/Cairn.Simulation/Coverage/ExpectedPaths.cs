namespace Cairn.Simulation.Coverage;

/// <summary>The code paths that a soak run must cover. A path that no run takes is not tested.</summary>
public static class ExpectedPaths
{
    /// <summary>The kind, a substring of the name, and whether a few hundred runs are enough to cover it.</summary>
    private static readonly IReadOnlyList<(string Kind, string Part, bool IsCommon)> All =
    [
        ("peering", "GetInfo", true),
        ("peering", "GetLog", true),
        ("peering", "GetMissing", true),
        ("peering", "WaitUpThru", true),
        ("peering", "WaitActingChange", true),
        ("peering", "Activating", true),
        ("peering", "Active", true),
        ("peering", "ReplicaActive", true),
        ("peering", "Stray", true),
        ("peering", "Down", true),
        ("peering", "Incomplete", false),

        ("state", "clean", true),
        ("state", "degraded", true),
        ("state", "undersized", true),
        ("state", "remapped", true),
        ("state", "recovering", true),
        ("state", "recovery_wait", true),
        ("state", "backfilling", true),
        ("state", "backfill_wait", true),
        ("state", "backfill_toofull", false),
        ("state", "recovery_toofull", false),
        ("state", "recovery_unfound", false),
        ("state", "peered", true),
        ("state", "wait", true),
        ("state", "laggy", true),
        ("state", "scrubbing", true),
        ("state", "inconsistent", false),
        ("state", "repair", true),

        ("event", "OlderEntries", false),
        ("event", "Dups", true),
        ("event", "FollowedChange", true),
        ("event", "FollowedDelete", true),
        ("event", "BeyondBackfill", false),
        ("event", "UndoneCreation", true),
        ("event", "UndoneChange", true),
        ("event", "UndoneMissing", false),
        ("event", "UndoneToOlderMissing", false),
        ("event", "UndoneByNewer", true),
        ("event", "no longer needs this replica", true),
        ("event", "its pool was removed", true),
        ("event", "does not match its checksum", false),
        ("event", "ReadError", false),

        ("message", "PgNotify of a partially backfilled replica", true),
        ("message", "PgNotify of an empty replica", true),
        ("message", "PgActivate for backfill from the start", true),
        ("message", "PgActivate with log entries", true),
        ("message", "PgActivate with nothing new", true),
        ("message", "PgLogReply with missing objects", true),
        ("message", "RepOp Modify", true),
        ("message", "RepOp Delete", true),
        ("message", "RepOp Noop", true),
        ("message", "RepOp LostRevert", false),
        ("message", "RepOp LostDelete", false),
        ("message", "RepOp beyond last_backfill", true),
        ("message", "RepOp for a missing object", true),
        ("message", "Push of changed ranges", true),
        ("message", "Push of a complete object", true),
        ("message", "Push of a snapshot clone", true),
        ("message", "Push of a long clone chain", true),
        ("message", "Push of a first chunk", true),
        ("message", "Push of a middle chunk", true),
        ("message", "Push of a last chunk", true),
        ("message", "Pull of a subsequent chunk", true),
        ("message", "PullRefused", false),
        ("message", "BackfillScan from the start", true),
        ("message", "BackfillScan continued", true),
        ("message", "BackfillProgress partial", true),
        ("message", "BackfillProgress complete", true),
        ("message", "BackfillRemove", true),
        ("message", "ReserveRequest for backfill", true),
        ("message", "ReserveRequest for recovery", true),
        ("message", "ReserveReject", false),
        ("message", "PgRemove", true),

        ("path", "recovery ahead of the queue", true),
        ("path", "Local reservation preempted", false),
        ("path", "Remote reservation preempted", false),
        ("path", "restart during backfill", false),
        ("path", "restart before backfill", false),
        ("path", "restart with missing objects", true),
        ("path", "boot with a new disk", true),
        ("path", "split", true),
        ("path", "lost access while it was queued", true),
        ("path", "Removal reservation granted", true),
        ("path", "snapshot created", true),
        ("path", "snapshot created while paused", true),
        ("path", "snapshot read", true),
        ("path", "object restored", true),

        ("hosting", "RedeliverItem", true),
        ("hosting", "FetchMap", true),
        ("hosting", "ReplyForAbsentPg", true),
        ("hosting", "TransferSplitChild", true),
        ("hosting", "ScheduleRecheck", true),
        ("hosting", "FetchMapHistory from the oldest map", false),
        ("hosting", "map history was trimmed", false),
        ("hosting", "intermediate maps were trimmed", false),
        ("hosting", "a stored replica is older than the maps", true),

        ("fault", "bit rot", true),
        ("fault", "disk lost", true),
        ("fault", "key revoked", true),
        ("fault", "capability withdrawn", true),
        ("fault", "unfound reverted", false),
        ("fault", "unfound deleted", false),
    ];

    /// <param name="commonOnly">Whether to check only the common paths.</param>
    public static IReadOnlyList<string> FindUncovered(CoverageCounts counts, bool commonOnly)
    {
        var seen = counts.Counts.ToLookup(static c => c.Kind, static c => c.Name);
        return
        [
            .. All.Where(e => (e.IsCommon || !commonOnly) && !seen[e.Kind].Any(n => n.Contains(e.Part, StringComparison.Ordinal)))
                .Select(static e => $"{e.Kind}: {e.Part}"),
        ];
    }
}
