using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports the bad replicas that scrubs found and the OSDs that store them. They are usually all on one disk.
/// </summary>
internal static class ScrubHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        PgView[] bad = [.. input.Pgs.Where(v => v.Stat is { ScrubErrors: > 0 })];
        ulong errors = bad.Aggregate(0UL, (total, v) => total + v.Stat!.ScrubErrors);
        if (errors == 0)
        {
            return;
        }

        var byOsd = bad.SelectMany(v => v.Stat!.ScrubErrorsByOsd.Select(c => (View: v, Copies: c)))
            .GroupBy(c => c.Copies.Osd)
            .Select(all =>
                (Osd: all.Key, Errors: (ulong)all.Sum(c => c.Copies.Errors), Pgs: all.Select(c => c.View.Pg).ToArray())
            )
            .OrderByDescending(o => o.Errors)
            .ThenBy(o => o.Osd)
            .ToArray();
        ulong attributed = byOsd.Aggregate(0UL, (total, o) => total + o.Errors);
        string breakdown =
            attributed < errors ? ""
            : byOsd.Length == 1 ? $", all on osd.{byOsd[0].Osd}"
            : $": {string.Join(", ", byOsd.Select(o => $"{o.Errors} on osd.{o.Osd}"))}";
        List<string> detail = [.. byOsd.Select(o => FormatOsdDetail(input.Map, o.Osd, o.Errors, o.Pgs))];
        if (attributed < errors)
        {
            IEnumerable<string> pending = bad.Where(v => v.Stat!.ScrubErrorsByOsd.Count == 0).Select(v => $"pg {v.Pg}");
            detail.Add(
                $"{errors - attributed} error(s) not yet traced to an OSD; a deep scrub is pending for: "
                    + $"{string.Join(", ", pending)}"
            );
        }

        checks.Add("OSD_SCRUB_ERRORS", HealthSeverity.HealthErr, $"{errors} scrub errors{breakdown}", errors, detail);
    }

    private static string FormatOsdDetail(OsdMap map, int osd, ulong errors, PgId[] pgs) =>
        $"osd.{osd} ({OsdLocationFormatter.Format(map, osd)}) has {errors} bad replica(s) in {pgs.Length} PG(s), including "
        + $"{pgs[0]}. Run "
        + $"'cairn scrub --repair {pgs[0]}' to repair that PG. If errors are numerous or recurring, "
        + $"replace the disk with 'cairn osd replace {osd}' and 'cairn-bootstrap-osd --id {osd}'";
}
