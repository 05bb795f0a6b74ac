using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports the bad replicas that scrubs found and the OSDs that store them. They are usually all on one disk.
/// </summary>
internal static class ScrubHealth
{
    /// <summary>
    /// Raises OSD_SCRUB_ERRORS if scrubs have found bad replicas, with a detail line for each OSD that has some.
    /// </summary>
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        PgView[] inconsistent = [.. input.Pgs.Where(view => view.Stat is { ScrubErrors: > 0 })];
        ulong errors = CountErrors(inconsistent);
        if (errors == 0)
        {
            return;
        }

        OsdErrors[] byOsd = GroupErrorsByOsd(inconsistent);
        Finding[] findings = [.. byOsd.Select(osd => Finding.ForOsd(osd.Id, FormatOsdDetail(input.Map, osd)))];
        List<string> detail = [.. findings.Select(static finding => finding.Detail)];
        string summary = $"{errors} scrub errors";

        // The summary names the OSDs only if every error has been traced to one.
        ulong attributed = CountAttributedErrors(byOsd);
        if (attributed < errors)
        {
            detail.Add(FormatUnattributed(inconsistent, errors - attributed));
        }
        else
        {
            summary += FormatBreakdown(byOsd);
        }

        checks.Add("OSD_SCRUB_ERRORS", HealthSeverity.HealthErr, summary, errors, detail, findings: findings);
    }

    private static ulong CountErrors(PgView[] pgs) =>
        pgs.Aggregate(0UL, static (total, view) => total + (view.Stat?.ScrubErrors ?? 0));

    private static ulong CountAttributedErrors(OsdErrors[] byOsd) =>
        byOsd.Aggregate(0UL, static (total, osd) => total + osd.Errors);

    /// <summary>Returns the errors that have been traced to each OSD. The OSD with the most errors is first.</summary>
    private static OsdErrors[] GroupErrorsByOsd(PgView[] inconsistent)
    {
        Dictionary<int, OsdErrors> byOsd = [];
        foreach (PgView view in inconsistent)
        {
            foreach (ScrubErrorCount count in view.Stat!.ScrubErrorsByOsd)
            {
                if (!byOsd.TryGetValue(count.Osd, out OsdErrors? osdErrors))
                {
                    osdErrors = new OsdErrors(count.Osd);
                    byOsd.Add(count.Osd, osdErrors);
                }

                osdErrors.Errors += count.Errors;
                osdErrors.Pgs.Add(view.Pg);
            }
        }

        return [.. byOsd.Values.OrderByDescending(osd => osd.Errors).ThenBy(osd => osd.Id)];
    }

    private static string FormatBreakdown(OsdErrors[] byOsd)
    {
        if (byOsd.Length == 1)
        {
            return $", all on osd.{byOsd[0].Id}";
        }

        string counts = string.Join(", ", byOsd.Select(osd => $"{osd.Errors} on osd.{osd.Id}"));
        return $": {counts}";
    }

    private static string FormatUnattributed(PgView[] inconsistent, ulong errors)
    {
        IEnumerable<PgView> pending = inconsistent.Where(view => view.Stat!.ScrubErrorsByOsd.Count == 0);
        string pgs = string.Join(", ", pending.Select(view => $"pg {view.Pg}"));
        return $"{errors} error(s) not yet traced to an OSD; a deep scrub is pending for: {pgs}";
    }

    private static string FormatOsdDetail(OsdMap map, OsdErrors osd)
    {
        string location = OsdLocationFormatter.Format(map, osd.Id);
        PgId example = osd.Pgs[0];
        return $"osd.{osd.Id} ({location}) has {osd.Errors} bad replica(s) in {osd.Pgs.Count} PG(s), "
            + $"including {example}";
    }

    /// <summary>The number of bad replicas on one OSD, and the PGs that they belong to.</summary>
    private sealed class OsdErrors(int id)
    {
        public int Id => id;

        public ulong Errors { get; set; }

        public List<PgId> Pgs { get; } = [];
    }
}
