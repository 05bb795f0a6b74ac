using System.Collections.Immutable;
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

    /// <summary>Takes a report in; one that is not about the OSDs as they are now is dropped.</summary>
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

    /// <summary>Forgets everything: this monitor leads no more.</summary>
    public void Clear() => _reports.Clear();

    /// <summary>One of those OSDs that gets no answer from this one.</summary>
    internal OsdId? FindReporter(OsdId osd, IReadOnlySet<OsdId> among) =>
        _reports.TryGetValue(osd, out SortedDictionary<OsdId, Heard>? heard)
            ? heard.Keys.Cast<OsdId?>().FirstOrDefault(r => among.Contains(r!.Value))
            : null;

    /// <summary>Who is to be marked down now.</summary>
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
    /// Their word counts no more: who reaches nobody reports everybody, and of two hosts that don't reach each other one stays.
    /// </param>
    private OsdMarkDown? Verdict(
        OsdMap map, LivenessOptions options, OsdId osd, SortedDictionary<OsdId, Heard> heard, HashSet<OsdId> condemned)
    {
        uint upFrom = map.Osd(osd)!.UpFrom.Value;
        foreach ((OsdId reporter, Heard report) in heard)
        {
            // One OSD's word is not enough: whoever had its key could have all others marked down, as often as he liked.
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

    // A cluster of one or two hosts has no two witnesses: all that there can be are enough. Nor are those of a host that is gone as a
    // whole. Counting ends at the number of reporters that is wanted.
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
