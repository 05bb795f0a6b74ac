using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Losses;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports PGs that are unavailable, degraded or damaged.</summary>
internal static class PgHealth
{
    // OSDs send full reports to a new leader within one or two report intervals.
    private const long ReportGraceMs = 10_000;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        PgSummary summary = PgSummary.Compute(input.Pgs);
        CheckAvailability(input, checks);
        CheckRedundancy(input, summary, checks);
        ScrubHealth.Check(input, checks);
        CheckDamage(input, checks);
        CheckUnfoundObjects(input, summary, checks);
        CheckTooFull(input, checks);
    }

    /// <summary>Raises PG_AVAILABILITY if any PG is inactive or stale, and counts those PGs by state.</summary>
    private static void CheckAvailability(HealthInput input, HealthCheckCollector checks)
    {
        IEnumerable<PgView> candidates = input.Pgs.Where(IsInactiveOrStale);
        if (input.LeaderForMs < ReportGraceMs)
        {
            // A PG that has not reported to a new leader yet may well be active.
            candidates = candidates.Where(view => view.Stat is not null);
        }

        PgView[] unavailable = [.. candidates];
        if (unavailable.Length == 0)
        {
            return;
        }

        List<string> parts = [];
        AddStateCount(parts, unavailable, "inactive", s => !s.HasFlag(PgStates.Active));
        AddStateCount(parts, unavailable, "peering", s => s.HasFlag(PgStates.Peering));
        AddStateCount(parts, unavailable, "down", s => s.HasFlag(PgStates.Down));
        AddStateCount(parts, unavailable, "incomplete", s => s.HasFlag(PgStates.Incomplete));
        AddStateCount(parts, unavailable, "stale", s => s.HasFlag(PgStates.Stale));
        AddStateCount(parts, unavailable, "unknown", s => s.HasFlag(PgStates.Unknown));
        checks.Add(
            "PG_AVAILABILITY",
            HealthSeverity.HealthWarn,
            $"Reduced data availability: {string.Join(", ", parts)}",
            (ulong)unavailable.Length,
            new LazyDetailList<PgView>(unavailable, FormatPgDetail)
        );
        DescribeStuckPgs(input, unavailable, checks);
    }

    /// <summary>Names what is stored in the PGs that wait for data. Other inactive PGs have all of theirs.</summary>
    private static void DescribeStuckPgs(HealthInput input, PgView[] unavailable, HealthCheckCollector checks)
    {
        const PgStates Stuck = PgStates.Down | PgStates.Incomplete | PgStates.Stale;
        IEnumerable<LossRecord> pending = unavailable
            .Where(static view => (view.States & Stuck) != PgStates.None)
            .Select(view => LossRecord.CreatePending(input.Map, view.Pg, LossKind.AllObjects));
        LossScope scope = new(pending);
        if (!scope.IsEmpty)
        {
            checks.AddNotes("PG_AVAILABILITY", LossHealth.DescribeAffected(input, scope));
        }
    }

    /// <summary>Raises PG_DEGRADED if any PG or object has fewer replicas than it should.</summary>
    private static void CheckRedundancy(HealthInput input, PgSummary summary, HealthCheckCollector checks)
    {
        PgView[] degraded = GetPgsInAnyState(input, PgStates.Degraded | PgStates.Undersized);
        if (degraded.Length == 0 && summary.Degraded == 0)
        {
            return;
        }

        List<string> parts = [];
        if (summary.Degraded > 0)
        {
            parts.Add(FormatDegradedObjects(summary));
        }

        AddStateCount(parts, degraded, "degraded", s => s.HasFlag(PgStates.Degraded));
        AddStateCount(parts, degraded, "undersized", s => s.HasFlag(PgStates.Undersized));

        // Objects can be degraded although no PG is in that state, and the count of a raised check is at least 1.
        checks.Add(
            "PG_DEGRADED",
            HealthSeverity.HealthWarn,
            $"Degraded data redundancy: {string.Join(", ", parts)}",
            count: Math.Max((ulong)degraded.Length, 1),
            new LazyDetailList<PgView>(degraded, FormatPgDetail)
        );
    }

    private static void CheckDamage(HealthInput input, HealthCheckCollector checks)
    {
        PgView[] damaged = GetPgsInAnyState(input, PgStates.Inconsistent | PgStates.RecoveryUnfound);
        List<string> parts = [];
        AddStateCount(parts, damaged, "inconsistent", s => s.HasFlag(PgStates.Inconsistent));
        AddStateCount(parts, damaged, "recovery_unfound", s => s.HasFlag(PgStates.RecoveryUnfound));

        Finding[] findings =
        [
            .. damaged.Select(static view => new Finding(HealthSubjectKind.Pg, $"{view.Pg}", FormatPgDetail(view))),
        ];
        checks.AddIfAny("PG_DAMAGED", HealthSeverity.HealthErr, findings, _ =>
            $"Possible data damage: {string.Join(", ", parts)}"
        );
    }

    private static void CheckUnfoundObjects(HealthInput input, PgSummary summary, HealthCheckCollector checks)
    {
        ulong unfound = summary.Unfound;
        if (unfound == 0)
        {
            return;
        }

        List<Finding> findings = [];
        foreach (PgView view in input.Pgs)
        {
            if (view.Stat is { ObjectsUnfound: > 0 })
            {
                string line = $"pg {view.Pg} has {view.Stat.ObjectsUnfound} unfound object(s)";
                findings.Add(new Finding(HealthSubjectKind.Pg, $"{view.Pg}", line));
            }
        }

        string summaryLine = $"{unfound} object(s) unfound";
        LazyDetailList<Finding> detail = new(findings, static finding => finding.Detail);
        checks.Add("OBJECT_UNFOUND", HealthSeverity.HealthWarn, summaryLine, unfound, detail, findings: findings);
    }

    private static void CheckTooFull(HealthInput input, HealthCheckCollector checks)
    {
        PgView[] cannotBackfill = GetPgsInAnyState(input, PgStates.BackfillTooFull);
        checks.AddIfAny("PG_BACKFILL_FULL", HealthSeverity.HealthWarn, FormatPgDetails(cannotBackfill), count =>
            $"Low space hindering backfill: {count} pgs backfill_toofull"
        );

        PgView[] cannotRecover = GetPgsInAnyState(input, PgStates.RecoveryTooFull);
        checks.AddIfAny("PG_RECOVERY_FULL", HealthSeverity.HealthErr, FormatPgDetails(cannotRecover), count =>
            $"Full OSDs blocking recovery: {count} pgs recovery_toofull"
        );
    }

    private static bool IsInactiveOrStale(PgView view) =>
        !view.States.HasFlag(PgStates.Active) || view.States.HasFlag(PgStates.Stale);

    private static PgView[] GetPgsInAnyState(HealthInput input, PgStates states) =>
        [.. input.Pgs.Where(view => (view.States & states) != PgStates.None)];

    /// <summary>Adds a phrase such as "3 pgs peering" to the parts of a summary, if any PG matches.</summary>
    private static void AddStateCount(
        List<string> parts,
        IReadOnlyList<PgView> pgs,
        string name,
        Func<PgStates, bool> match
    )
    {
        int matching = pgs.Count(view => match(view.States));
        if (matching > 0)
        {
            string noun = matching == 1 ? "pg" : "pgs";
            parts.Add($"{matching} {noun} {name}");
        }
    }

    private static string FormatDegradedObjects(PgSummary summary)
    {
        double percent = summary.Copies > 0 ? 100.0 * summary.Degraded / summary.Copies : 0;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"{summary.Degraded}/{summary.Copies} objects degraded ({percent:0.000}%)"
        );
    }

    private static string[] FormatPgDetails(PgView[] pgs) => [.. pgs.Select(FormatPgDetail)];

    /// <summary>
    /// Describes an unhealthy PG in one line: its state, its acting set, and what it lacks or is waiting for.
    /// </summary>
    private static string FormatPgDetail(PgView view)
    {
        string acting = string.Join(",", view.Mapping.Acting.Select(FormatActingMember));
        string line = $"pg {view.Pg} is {view.State}, acting [{acting}]";

        List<string> missingShards = DescribeMissingShards(view);
        if (missingShards.Count > 0)
        {
            line += $", missing shard(s) {string.Join(", ", missingShards)}";
        }

        if (view.PendingLoss != LossKind.None)
        {
            bool lacksAll = view.PendingLoss == LossKind.AllObjects;
            string lack = lacksAll ? "cannot provide its objects" : "may lack its latest writes";
            line += $", the OSDs that are up {lack}";
        }

        if (view.Stat is not null && view.Stat.BlockedBy.Count > 0)
        {
            string blockers = string.Join(",", view.Stat.BlockedBy.Select(id => $"osd.{id}"));
            line += $", blocked by {blockers}";
        }

        return line;
    }

    private static string FormatActingMember(OsdId osd) =>
        osd.IsValid ? osd.Value.ToString(CultureInfo.InvariantCulture) : "-";

    /// <summary>
    /// Lists the shards that the primary has reported as missing, each with its last OSD if that is known. If it has
    /// reported none, the positions of the acting set that have no OSD are listed instead.
    /// </summary>
    private static List<string> DescribeMissingShards(PgView view)
    {
        if (view.Stat is null || view.Stat.MissingShards.Count == 0)
        {
            return ListShardsWithoutOsd(view);
        }

        List<string> shards = [];
        foreach ((int shard, int lastOsdId) in view.Stat.MissingShards.OrderBy(static entry => entry.Key))
        {
            OsdId lastOsd = new(lastOsdId);
            shards.Add(lastOsd.IsValid ? $"{shard} (last on {lastOsd})" : $"{shard}");
        }

        return shards;
    }

    private static List<string> ListShardsWithoutOsd(PgView view)
    {
        List<string> shards = [];
        for (int shard = 0; shard < view.Mapping.Acting.Length; shard++)
        {
            if (!view.Mapping.Acting[shard].IsValid)
            {
                shards.Add($"{shard}");
            }
        }

        return shards;
    }
}
