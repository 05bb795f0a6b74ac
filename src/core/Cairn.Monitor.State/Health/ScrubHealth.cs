using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Reports the bad copies that scrubs found, and the OSDs that have them. Mostly they are on one disk.</summary>
internal static class ScrubHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        PgView[] bad = [.. input.Pgs.Where(v => v.Stat is { ScrubErrors: > 0 })];
        ulong errors = bad.Aggregate(0UL, (total, v) => total + v.Stat!.ScrubErrors);
        if (errors == 0)
        {
            return;
        }

        var byOsd = bad.SelectMany(v => v.Stat!.BadCopies.Select(c => (View: v, Copies: c)))
            .GroupBy(c => c.Copies.Osd)
            .Select(all => (Osd: all.Key, Errors: (ulong)all.Sum(c => c.Copies.Errors), Pgs: all.Select(c => c.View.Pg).ToArray()))
            .OrderByDescending(o => o.Errors).ThenBy(o => o.Osd)
            .ToArray();
        ulong known = byOsd.Aggregate(0UL, (total, o) => total + o.Errors);
        string whose = known < errors ? ""
            : byOsd.Length == 1 ? $", all on osd.{byOsd[0].Osd}"
            : $": {string.Join(", ", byOsd.Select(o => $"{o.Errors} on osd.{o.Osd}"))}";
        List<string> detail = [.. byOsd.Select(o => Describe(input.Map, o.Osd, o.Errors, o.Pgs))];
        if (known < errors)
        {
            IEnumerable<string> open = bad.Where(v => v.Stat!.BadCopies.Count == 0).Select(v => $"pg {v.Pg}");
            detail.Add($"whose {errors - known} others are a deep scrub tells, which is due: {string.Join(", ", open)}");
        }

        checks.Add("OSD_SCRUB_ERRORS", HealthSeverity.HealthErr, $"{errors} scrub errors{whose}", errors, detail);
    }

    private static string Describe(OsdMap map, int osd, ulong errors, PgId[] pgs) =>
        $"osd.{osd} ({OsdPlace.Of(map, osd)}) has {errors} bad copies in {pgs.Length} PGs, such as {pgs[0]}: "
        + $"'cairn scrub --repair {pgs[0]}' makes a PG's anew from good ones; "
        + $"if there are many, or more come, replace the disk: 'cairn osd replace {osd}', cairn-bootstrap-osd --id {osd}";
}
