using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Collects failure reports on the leader and decides which OSDs to mark down. The state is in memory only: reports are
/// repeated, so a new leader catches up within seconds.
/// </summary>
/// <remarks>Source: Ceph, "Configuring Monitor/OSD interaction".</remarks>
public sealed class OsdFailureDetector
{
    private const int MaxListedReporters = 3;

    private readonly SortedDictionary<OsdId, SortedDictionary<OsdId, ReceivedReport>> _reports = [];
    private long _evaluatedAtMs = long.MinValue;

    private sealed record ReceivedReport(
        Epoch UpFrom,
        Epoch ReporterUpFrom,
        FailureKind Kind,
        long AtMs,
        long FailedForMs,
        string Network
    );

    /// <summary>
    /// Records a report. It is dropped unless both OSDs are still up in the incarnations that it names.
    /// </summary>
    public void Add(OsdMap map, FailureReport report, long nowMs)
    {
        if (
            map.GetOsd(report.Reporter) is not { Up: true } reporter
            || reporter.UpFrom != report.ReporterUpFrom
            || report.Reporter == report.Osd
            || map.GetOsd(report.Osd) is not { Up: true } target
            || target.UpFrom != report.UpFrom
        )
        {
            return;
        }

        if (report.Kind == FailureKind.StillAlive)
        {
            _reports.GetValueOrDefault(report.Osd)?.Remove(report.Reporter);
            return;
        }

        if (!_reports.TryGetValue(report.Osd, out SortedDictionary<OsdId, ReceivedReport>? received))
        {
            _reports[report.Osd] = received = [];
        }

        received[report.Reporter] = new ReceivedReport(
            report.UpFrom,
            report.ReporterUpFrom,
            report.Kind,
            nowMs,
            report.FailedForMs,
            report.Network
        );
    }

    /// <summary>Discards all reports when this monitor stops being the leader.</summary>
    public void Clear() => _reports.Clear();

    /// <summary>Finds one of the given OSDs that has reported this OSD as failed.</summary>
    internal OsdId? FindReporter(OsdId osd, IReadOnlySet<OsdId> candidates) =>
        _reports.TryGetValue(osd, out SortedDictionary<OsdId, ReceivedReport>? received)
            ? received.Keys.Cast<OsdId?>().FirstOrDefault(r => candidates.Contains(r!.Value))
            : null;

    /// <summary>Returns the OSDs to mark down now.</summary>
    public ImmutableArray<OsdMarkDown> Evaluate(OsdMap map, LivenessOptions options, long nowMs)
    {
        Invariant.Require(nowMs >= _evaluatedAtMs, "the failure detector requires a monotonic clock");
        _evaluatedAtMs = nowMs;
        RemoveStaleReports(map, options, nowMs);
        if (map.Flags.HasFlag(OsdMapFlags.NoDown) || _reports.Count == 0)
        {
            return [];
        }

        var changes = ImmutableArray.CreateBuilder<OsdMarkDown>();
        HashSet<OsdId> markedDown = [];
        int total = map.Osds.Count(o => o is { Destroyed: false, New: false });
        int up = map.Osds.Count(o => o is { Up: true });
        foreach (
            (OsdId osd, SortedDictionary<OsdId, ReceivedReport> received) in _reports.OrderByDescending(static r =>
                r.Value.Count
            )
        )
        {
            if (up < options.MinUpRatio * total)
            {
                break;
            }

            if (DecideMarkDown(map, options, osd, received, markedDown) is { } change)
            {
                changes.Add(change);
                markedDown.Add(osd);
                up--;
            }
        }

        return changes.ToImmutable();
    }

    /// <param name="markedDown">
    /// The OSDs already chosen to be marked down. Their reports are ignored, because an isolated OSD reports all of its
    /// peers. If two hosts cannot reach each other, one therefore stays up.
    /// </param>
    private OsdMarkDown? DecideMarkDown(
        OsdMap map,
        LivenessOptions options,
        OsdId osd,
        SortedDictionary<OsdId, ReceivedReport> received,
        HashSet<OsdId> markedDown
    )
    {
        uint upFrom = map.GetOsd(osd)!.UpFrom.Value;
        foreach ((OsdId reporter, ReceivedReport report) in received)
        {
            // The leader must have confirmed it. If one OSD's report were enough, anyone with its key could mark all
            // other OSDs down.
            if (report.Kind == FailureKind.ExitConfirmed)
            {
                return new OsdMarkDown
                {
                    Osd = osd.Value,
                    UpFrom = upFrom,
                    Cause = DownCause.ProcessGone,
                    Reason = $"connection refused (reported by {reporter})",
                };
            }
        }

        SortedSet<int> domains = [];
        foreach (OsdId reporter in received.Keys.Where(r => !markedDown.Contains(r)))
        {
            domains.Add(FailureDomainResolver.GetDomain(map, reporter, options.ReporterSubtreeType));
        }

        string network = received.Values.Select(static h => h.Network).Distinct().ToArray()
            is [("public" or "cluster") and var only]
            ? $" on the {only} network"
            : "";
        int needed =
            domains.Count >= options.MinDownReporters
                ? options.MinDownReporters
                : CountPossibleReporterDomains(map, options, osd);
        bool isProcessGone = received.Values.Any(static r => r.Kind == FailureKind.ConnectionRefused);

        // An exit is detected at once and a hang only after the grace period, so the order of the log alone does not
        // show which was first.
        double silentSeconds = received.Values.Min(r => _evaluatedAtMs - r.AtMs + (double)r.FailedForMs) / 1000;
        return domains.Count < Math.Max(needed, 1)
            ? null
            : new OsdMarkDown
            {
                Osd = osd.Value,
                UpFrom = upFrom,
                Cause = isProcessGone ? DownCause.ProcessGone : DownCause.Unresponsive,
                Reason = isProcessGone
                    ? $"connection refused (reported by {string.Join(", ", received.Keys.Take(MaxListedReporters))})"
                    : $"no heartbeat reply for {silentSeconds:0} s{network} "
                        + $"({received.Count} reporter(s) from {domains.Count} {options.ReporterSubtreeType}(s))",
            };
    }

    // Counts the failure domains that could report the target, up to the required number. A cluster of one or two hosts
    // cannot have two reporting domains, so all possible ones suffice. OSDs on the target's own host are not counted if
    // they have been reported too.
    private int CountPossibleReporterDomains(OsdMap map, LivenessOptions options, OsdId target)
    {
        SortedSet<int> domains = [];
        int own = FailureDomainResolver.GetDomain(map, target, options.ReporterSubtreeType);
        for (int i = 0; i < map.Osds.Length && domains.Count < options.MinDownReporters; i++)
        {
            OsdId osd = new(i);
            if (
                osd != target
                && map.Osds[i] is { Up: true }
                && FailureDomainResolver.GetDomain(map, osd, options.ReporterSubtreeType) is var domain
                && !(domain == own && _reports.ContainsKey(osd))
            )
            {
                domains.Add(domain);
            }
        }

        return domains.Count;
    }

    private void RemoveStaleReports(OsdMap map, LivenessOptions options, long nowMs)
    {
        foreach (OsdId osd in _reports.Keys.ToArray())
        {
            SortedDictionary<OsdId, ReceivedReport> received = _reports[osd];
            OsdState? target = map.GetOsd(osd);
            foreach ((OsdId reporter, ReceivedReport report) in received.ToArray())
            {
                bool isCurrent =
                    target is { Up: true }
                    && target.UpFrom == report.UpFrom
                    && map.GetOsd(reporter) is { Up: true } by
                    && by.UpFrom == report.ReporterUpFrom
                    && nowMs - report.AtMs < options.ReportLifetimeMs;
                if (!isCurrent)
                {
                    received.Remove(reporter);
                }
            }

            if (received.Count == 0)
            {
                _reports.Remove(osd);
            }
        }
    }
}
