using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Gathers failure reports on the leader and decides who is marked down. Volatile: reporters repeat themselves, so a new
/// leader knows in seconds what the old one knew.
/// </summary>
/// <remarks>Source: Ceph, "Configuring Monitor/OSD interaction".</remarks>
public sealed class FailureJudge
{
    private const int ReportersNamedMax = 3;

    private readonly SortedDictionary<OsdId, SortedDictionary<OsdId, Heard>> _reports = [];
    private long _judgedAtMs = long.MinValue;

    private sealed record Heard(Epoch UpFrom, Epoch ReporterUpFrom, FailureKind Kind, long AtMs, string Network);

    /// <summary>Records a report. It is dropped unless both OSDs are still up in the incarnations that it names.</summary>
    public void Add(OsdMap map, FailureReport report, long nowMs)
    {
        if (map.Osd(report.Reporter) is not { Up: true } reporter || reporter.UpFrom != report.ReporterUpFrom
            || report.Reporter == report.Osd
                || map.Osd(report.Osd) is not { Up: true } target || target.UpFrom != report.UpFrom)
        {
            return;
        }

        if (report.Kind == FailureKind.StillAlive)
        {
            _reports.GetValueOrDefault(report.Osd)?.Remove(report.Reporter);
            return;
        }

        if (!_reports.TryGetValue(report.Osd, out SortedDictionary<OsdId, Heard>? heard))
        {
            _reports[report.Osd] = heard = [];
        }

        heard[report.Reporter] = new Heard(report.UpFrom, report.ReporterUpFrom, report.Kind, nowMs, report.Network);
    }

    /// <summary>Forgets all reports when this monitor stops being the leader.</summary>
    public void Clear() => _reports.Clear();

    /// <summary>Finds one of the given OSDs that has reported this OSD as failed.</summary>
    internal OsdId? FindReporter(OsdId osd, IReadOnlySet<OsdId> among) =>
        _reports.TryGetValue(osd, out SortedDictionary<OsdId, Heard>? heard)
            ? heard.Keys.Cast<OsdId?>().FirstOrDefault(r => among.Contains(r!.Value))
            : null;

    /// <summary>Returns the OSDs to mark down now.</summary>
    public ImmutableArray<OsdMarkDown> Judge(OsdMap map, LivenessOptions options, long nowMs)
    {
        Invariant.Require(nowMs >= _judgedAtMs, "failures are judged by a clock that never goes back");
        _judgedAtMs = nowMs;
        DropStale(map, options, nowMs);
        if (map.Flags.HasFlag(OsdMapFlags.NoDown) || _reports.Count == 0)
        {
            return [];
        }

        var verdicts = ImmutableArray.CreateBuilder<OsdMarkDown>();
        HashSet<OsdId> condemned = [];
        int exist = map.Osds.Count(o => o is { Destroyed: false, New: false });
        int up = map.Osds.Count(o => o is { Up: true });
        foreach ((OsdId osd, SortedDictionary<OsdId, Heard> heard) in _reports.OrderByDescending(static r => r.Value.Count))
        {
            if (up < options.UpRatioMin * exist)
            {
                break;
            }

            if (Verdict(map, options, osd, heard, condemned) is { } verdict)
            {
                verdicts.Add(verdict);
                condemned.Add(osd);
                up--;
            }
        }

        return verdicts.ToImmutable();
    }

    /// <param name="condemned">
    /// The OSDs already chosen to be marked down. Their reports no longer count, because an isolated OSD reports everyone. So if two hosts
    /// can't reach each other, one stays up.
    /// </param>
    private OsdMarkDown? Verdict(
        OsdMap map, LivenessOptions options, OsdId osd, SortedDictionary<OsdId, Heard> heard, HashSet<OsdId> condemned)
    {
        uint upFrom = map.Osd(osd)!.UpFrom.Value;
        foreach ((OsdId reporter, Heard report) in heard)
        {
            // The leader must have seen it too. If one OSD's report were enough, anyone with its key could mark all others down at will.
            if (report.Kind == FailureKind.ProcessSeenGone)
            {
                return new OsdMarkDown
                {
                    Osd = osd.Value,
                    UpFrom = upFrom,
                    Cause = DownCause.ProcessGone,
                    Reason = $"its host refuses connections (reported by {reporter})",
                };
            }
        }

        SortedSet<int> domains = [];
        foreach (OsdId reporter in heard.Keys.Where(r => !condemned.Contains(r)))
        {
            domains.Add(Subtrees.DomainOf(map, reporter, options.ReporterSubtreeType));
        }

        string network = heard.Values.Select(static h => h.Network).Distinct().ToArray() is [("public" or "cluster") and var only]
            ? $" on the {only} network"
            : "";
        int needed = domains.Count >= options.DownReportersMin ? options.DownReportersMin : PossibleDomains(map, options, osd);
        bool isGone = heard.Values.Any(static r => r.Kind == FailureKind.ProcessGone);
        return domains.Count < Math.Max(needed, 1) ? null : new OsdMarkDown
        {
            Osd = osd.Value,
            UpFrom = upFrom,
            Cause = isGone ? DownCause.ProcessGone : DownCause.Unresponsive,
            Reason = isGone
                ? $"its host refuses connections (reported by {string.Join(", ", heard.Keys.Take(ReportersNamedMax))})"
                : $"{heard.Count} reporters in {domains.Count} {options.ReporterSubtreeType}s get no answer{network}",
        };
    }

    // Counts the failure domains that could report the target, up to the required number. A cluster of one or two hosts can't have two
    // witnesses, so all possible ones are enough. OSDs on the target's own host don't count if they are reported too.
    private int PossibleDomains(OsdMap map, LivenessOptions options, OsdId target)
    {
        SortedSet<int> domains = [];
        int own = Subtrees.DomainOf(map, target, options.ReporterSubtreeType);
        for (int i = 0; i < map.Osds.Length && domains.Count < options.DownReportersMin; i++)
        {
            OsdId osd = new(i);
            if (osd != target && map.Osds[i] is { Up: true } && Subtrees.DomainOf(map, osd, options.ReporterSubtreeType) is var domain
                && !(domain == own && _reports.ContainsKey(osd)))
            {
                domains.Add(domain);
            }
        }

        return domains.Count;
    }

    private void DropStale(OsdMap map, LivenessOptions options, long nowMs)
    {
        foreach (OsdId osd in _reports.Keys.ToArray())
        {
            SortedDictionary<OsdId, Heard> heard = _reports[osd];
            OsdState? target = map.Osd(osd);
            foreach ((OsdId reporter, Heard report) in heard.ToArray())
            {
                bool counts = target is { Up: true } && target.UpFrom == report.UpFrom
                    && map.Osd(reporter) is { Up: true } by && by.UpFrom == report.ReporterUpFrom
                    && nowMs - report.AtMs < options.ReportLifetimeMs;
                if (!counts)
                {
                    heard.Remove(reporter);
                }
            }

            if (heard.Count == 0)
            {
                _reports.Remove(osd);
            }
        }
    }
}
