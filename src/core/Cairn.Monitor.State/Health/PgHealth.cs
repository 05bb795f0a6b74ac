using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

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
        CheckDamage(input, summary, checks);
        checks.AddIfAny(
            "PG_BACKFILL_FULL",
            HealthSeverity.HealthWarn,
            [.. input.Pgs.Where(v => v.States.HasFlag(PgStates.BackfillTooFull)).Select(FormatPgDetail)],
            n => $"Low space hindering backfill: {n} pgs backfill_toofull"
        );
        checks.AddIfAny(
            "PG_RECOVERY_FULL",
            HealthSeverity.HealthErr,
            [.. input.Pgs.Where(v => v.States.HasFlag(PgStates.RecoveryTooFull)).Select(FormatPgDetail)],
            n => $"Full OSDs blocking recovery: {n} pgs recovery_toofull"
        );
    }

    private static void CheckAvailability(HealthInput input, HealthCheckCollector checks)
    {
        bool hasAllReports = input.LeaderForMs >= ReportGraceMs;
        PgView[] bad =
        [
            .. input.Pgs.Where(v =>
                (!v.States.HasFlag(PgStates.Active) || v.States.HasFlag(PgStates.Stale))
                && (hasAllReports || v.Stat is not null)
            ),
        ];
        if (bad.Length == 0)
        {
            return;
        }

        List<string> parts = [];
        AddStateCount(parts, bad, "inactive", s => !s.HasFlag(PgStates.Active));
        AddStateCount(parts, bad, "peering", s => s.HasFlag(PgStates.Peering));
        AddStateCount(parts, bad, "down", s => s.HasFlag(PgStates.Down));
        AddStateCount(parts, bad, "incomplete", s => s.HasFlag(PgStates.Incomplete));
        AddStateCount(parts, bad, "stale", s => s.HasFlag(PgStates.Stale));
        AddStateCount(parts, bad, "unknown", s => s.HasFlag(PgStates.Unknown));
        checks.Add(
            "PG_AVAILABILITY",
            HealthSeverity.HealthWarn,
            $"Reduced data availability: {string.Join(", ", parts)}",
            (ulong)bad.Length,
            new LazyDetailList<PgView>(bad, FormatPgDetail)
        );
    }

    private static void CheckRedundancy(HealthInput input, PgSummary summary, HealthCheckCollector checks)
    {
        PgView[] bad = [.. input.Pgs.Where(v => (v.States & (PgStates.Degraded | PgStates.Undersized)) != 0)];
        if (bad.Length == 0 && summary.Degraded == 0)
        {
            return;
        }

        List<string> parts = [];
        if (summary.Degraded > 0)
        {
            double share = summary.Copies > 0 ? 100.0 * summary.Degraded / summary.Copies : 0;
            parts.Add(
                string.Create(
                    CultureInfo.InvariantCulture,
                    $"{summary.Degraded}/{summary.Copies} objects degraded ({share:0.000}%)"
                )
            );
        }

        AddStateCount(parts, bad, "degraded", s => s.HasFlag(PgStates.Degraded));
        AddStateCount(parts, bad, "undersized", s => s.HasFlag(PgStates.Undersized));
        checks.Add(
            "PG_DEGRADED",
            HealthSeverity.HealthWarn,
            $"Degraded data redundancy: {string.Join(", ", parts)}",
            Math.Max((ulong)bad.Length, 1),
            new LazyDetailList<PgView>(bad, FormatPgDetail)
        );
    }

    private static void CheckDamage(HealthInput input, PgSummary summary, HealthCheckCollector checks)
    {
        ScrubHealth.Check(input, checks);
        PgView[] damaged =
        [
            .. input.Pgs.Where(v => (v.States & (PgStates.Inconsistent | PgStates.RecoveryUnfound)) != 0),
        ];
        List<string> parts = [];
        AddStateCount(parts, damaged, "inconsistent", s => s.HasFlag(PgStates.Inconsistent));
        AddStateCount(parts, damaged, "recovery_unfound", s => s.HasFlag(PgStates.RecoveryUnfound));
        checks.AddIfAny("PG_DAMAGED", HealthSeverity.HealthErr, [.. damaged.Select(FormatPgDetail)], _ =>
            $"Possible data damage: {string.Join(", ", parts)}"
        );
        if (summary.Unfound > 0)
        {
            checks.Add(
                "OBJECT_UNFOUND",
                HealthSeverity.HealthWarn,
                $"{summary.Unfound} object(s) unfound",
                summary.Unfound,
                [
                    .. input
                        .Pgs.Where(v => v.Stat is { ObjectsUnfound: > 0 })
                        .Select(v => $"pg {v.Pg} has {v.Stat!.ObjectsUnfound} unfound object(s)"),
                ]
            );
        }
    }

    private static void AddStateCount(
        List<string> parts,
        IReadOnlyList<PgView> pgs,
        string name,
        Func<PgStates, bool> match
    )
    {
        int matching = pgs.Count(v => match(v.States));
        if (matching > 0)
        {
            parts.Add($"{matching} pg{(matching == 1 ? "" : "s")} {name}");
        }
    }

    private static string FormatPgDetail(PgView view)
    {
        string acting = string.Join(
            ",",
            view.Mapping.Acting.Select(o => o.IsValid ? o.Value.ToString(CultureInfo.InvariantCulture) : "-")
        );
        string blocked = view.Stat is { BlockedBy.Count: > 0 } stat
            ? $", blocked by {string.Join(",", stat.BlockedBy.Select(o => $"osd.{o}"))}"
            : "";
        string missing = string.Join(
            ", ",
            view.Stat is { MissingShards.Count: > 0 } inactive
                ? inactive
                    .MissingShards.OrderBy(static s => s.Key)
                    .Select(static s =>
                        new OsdId(s.Value) is { IsValid: true } osd ? $"{s.Key} (last on {osd})" : $"{s.Key}"
                    )
                : view.Mapping.Acting.Index().Where(static o => !o.Item.IsValid).Select(static o => $"{o.Index}")
        );
        bool needsOsds = (view.States & (PgStates.Down | PgStates.Incomplete)) != 0;
        return $"pg {view.Pg} is {view.State}, acting [{acting}]{(missing.Length > 0 ? $", missing shard(s) {missing}" : "")}{blocked}"
            + (needsOsds ? $"; start the OSDs that had it, which 'cairn pg query {view.Pg}' lists" : "");
    }
}
