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

    // The outer key is the OSD that was reported, and the inner key is the reporter.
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
        bool isCurrent =
            IsUpInIncarnation(map, report.Reporter, report.ReporterUpFrom)
            && IsUpInIncarnation(map, report.Osd, report.UpFrom);
        if (!isCurrent || report.Reporter == report.Osd)
        {
            return;
        }

        // A report that the OSD is still alive withdraws the reporter's earlier one.
        if (report.Kind == FailureKind.StillAlive)
        {
            _reports.GetValueOrDefault(report.Osd)?.Remove(report.Reporter);
            return;
        }

        if (!_reports.TryGetValue(report.Osd, out SortedDictionary<OsdId, ReceivedReport>? reportsByReporter))
        {
            reportsByReporter = [];
            _reports[report.Osd] = reportsByReporter;
        }

        reportsByReporter[report.Reporter] = new ReceivedReport(
            report.UpFrom,
            report.ReporterUpFrom,
            report.Kind,
            AtMs: nowMs,
            report.FailedForMs,
            report.Network
        );
    }

    /// <summary>Discards all reports when this monitor stops being the leader.</summary>
    public void Clear() => _reports.Clear();

    /// <summary>Finds one of the given OSDs that has reported this OSD as failed.</summary>
    internal OsdId? FindReporter(OsdId osd, IReadOnlySet<OsdId> candidates)
    {
        if (!_reports.TryGetValue(osd, out SortedDictionary<OsdId, ReceivedReport>? reportsByReporter))
        {
            return null;
        }

        foreach (OsdId reporter in reportsByReporter.Keys)
        {
            if (candidates.Contains(reporter))
            {
                return reporter;
            }
        }

        return null;
    }

    /// <summary>Lists the reports that were current at the last evaluation, or have arrived since.</summary>
    internal IReadOnlyList<ReportedLink> ListReportedLinks()
    {
        List<ReportedLink> links = [];
        foreach ((OsdId osd, SortedDictionary<OsdId, ReceivedReport> reportsByReporter) in _reports)
        {
            foreach ((OsdId reporter, ReceivedReport report) in reportsByReporter)
            {
                links.Add(new ReportedLink(reporter, osd, report.AtMs));
            }
        }

        return links;
    }

    /// <summary>Discards the stale reports, and returns the OSDs to mark down now on the basis of the rest.</summary>
    public ImmutableArray<OsdMarkDown> Evaluate(OsdMap map, LivenessOptions options, long nowMs)
    {
        Invariant.Require(nowMs >= _evaluatedAtMs, "the failure detector requires a monotonic clock");
        _evaluatedAtMs = nowMs;
        RemoveStaleReports(map, options, nowMs);
        if (map.Flags.HasFlag(OsdMapFlags.NoDown) || _reports.Count == 0)
        {
            return [];
        }

        return ChooseOsdsToMarkDown(map, options);
    }

    /// <summary>Chooses among the reported OSDs, for as long as enough OSDs stay up.</summary>
    private ImmutableArray<OsdMarkDown> ChooseOsdsToMarkDown(OsdMap map, LivenessOptions options)
    {
        var changes = ImmutableArray.CreateBuilder<OsdMarkDown>();
        HashSet<OsdId> markedDown = [];
        int totalOsds = map.Osds.Count(osd => osd is { Destroyed: false, New: false });
        int remainingUp = map.Osds.Count(osd => osd is { Up: true });

        // The order matters, because the reports of an OSD no longer count once it has been chosen to be marked down.
        var mostReportedFirst = _reports.OrderByDescending(static entry => entry.Value.Count);
        foreach ((OsdId osd, SortedDictionary<OsdId, ReceivedReport> reportsByReporter) in mostReportedFirst)
        {
            // If most OSDs seem to be down, it is more likely that the reporters are wrong.
            if (remainingUp < options.MinUpRatio * totalOsds)
            {
                break;
            }

            OsdMarkDown? change = DecideMarkDown(map, options, osd, reportsByReporter, markedDown);
            if (change is not null)
            {
                changes.Add(change);
                markedDown.Add(osd);
                remainingUp--;
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>Returns the change that marks an OSD down, or null if its reports are not sufficient.</summary>
    /// <param name="markedDown">
    /// The OSDs already chosen to be marked down. They do not count as reporters, because an isolated OSD reports all
    /// of its peers. Of two hosts that report each other, only the first is therefore marked down.
    /// </param>
    private OsdMarkDown? DecideMarkDown(
        OsdMap map,
        LivenessOptions options,
        OsdId osd,
        SortedDictionary<OsdId, ReceivedReport> reportsByReporter,
        HashSet<OsdId> markedDown
    )
    {
        foreach ((OsdId reporter, ReceivedReport report) in reportsByReporter)
        {
            // One report from any OSD suffices if the leader has itself confirmed that the process has exited. If
            // unconfirmed reports did, anyone with the key of one OSD could mark all other OSDs down.
            if (report.Kind == FailureKind.ExitConfirmed)
            {
                string reason = $"connection refused (reported by {reporter})";
                return CreateMarkDown(map, osd, DownCause.ProcessGone, reason, reportsByReporter.Keys);
            }
        }

        int reporterDomains = CountReporterDomains(map, options, reportsByReporter.Keys.Except(markedDown));
        if (!HasEnoughReporters(map, options, osd, reporterDomains))
        {
            return null;
        }

        return CreateMarkDownFromReports(map, options, osd, reportsByReporter, reporterDomains);
    }

    /// <summary>Counts the reporters. Those in the same failure domain, such as a host, count as one.</summary>
    private static int CountReporterDomains(OsdMap map, LivenessOptions options, IEnumerable<OsdId> reporters)
    {
        return reporters
            .Select(reporter => FailureDomainResolver.GetDomain(map, reporter, options.ReporterSubtreeType))
            .Distinct()
            .Count();
    }

    /// <summary>
    /// Builds the change for an OSD that enough peers have reported, with the cause that they indicate.
    /// </summary>
    private OsdMarkDown CreateMarkDownFromReports(
        OsdMap map,
        LivenessOptions options,
        OsdId osd,
        SortedDictionary<OsdId, ReceivedReport> reportsByReporter,
        int reporterDomains
    )
    {
        // A refused connection shows that the host is reachable but the process has exited.
        if (reportsByReporter.Values.Any(static report => report.Kind == FailureKind.ConnectionRefused))
        {
            string reporters = string.Join(", ", reportsByReporter.Keys.Take(MaxListedReporters));
            string refusal = $"connection refused (reported by {reporters})";
            return CreateMarkDown(map, osd, DownCause.ProcessGone, refusal, reportsByReporter.Keys);
        }

        // The reason includes the length of the silence. An exit is detected at once and a hang only after the grace
        // period, so the order of the log alone does not show which failure was first.
        double silentSeconds = reportsByReporter.Values.Min(GetSilenceMs) / 1000;
        string reason =
            $"no heartbeat reply for {silentSeconds:0} s{DescribeFailedNetwork(reportsByReporter.Values)} "
            + $"({reportsByReporter.Count} reporter(s) from {reporterDomains} {options.ReporterSubtreeType}(s))";
        return CreateMarkDown(map, osd, DownCause.Unresponsive, reason, reportsByReporter.Keys);
    }

    /// <summary>Creates the change that marks down the current incarnation of an OSD.</summary>
    /// <param name="unreachable">
    /// The OSDs with which it has lost contact. Those whose connections were refused count too, because a firewall may
    /// have refused them.
    /// </param>
    internal static OsdMarkDown CreateMarkDown(
        OsdMap map,
        OsdId osd,
        DownCause cause,
        string reason,
        IEnumerable<OsdId> unreachable
    ) =>
        new()
        {
            Osd = osd.Value,
            UpFrom = map.GetOsd(osd)!.UpFrom.Value,
            Cause = cause,
            Reason = reason,
            Witnesses = { HoldPolicy.SelectWitnesses(map, unreachable).Select(static witness => witness.Value) },
        };

    /// <summary>Returns the time since the reporter last had a reply, as of the current evaluation.</summary>
    private double GetSilenceMs(ReceivedReport report)
    {
        long reportAgeMs = _evaluatedAtMs - report.AtMs;
        return reportAgeMs + (double)report.FailedForMs;
    }

    /// <summary>
    /// Returns a phrase that names the failed network if all reports agree on one, or an empty string.
    /// </summary>
    private static string DescribeFailedNetwork(IEnumerable<ReceivedReport> reports)
    {
        string[] networks = [.. reports.Select(static report => report.Network).Distinct()];
        if (networks.Length == 1 && networks[0] is "public" or "cluster")
        {
            return $" on the {networks[0]} network";
        }

        return "";
    }

    /// <summary>
    /// Whether enough failure domains have reported the target. A cluster of one or two hosts cannot have two reporting
    /// domains, so it also suffices if all possible ones have reported.
    /// </summary>
    private bool HasEnoughReporters(OsdMap map, LivenessOptions options, OsdId target, int reporterDomains)
    {
        if (reporterDomains == 0)
        {
            return false;
        }

        return reporterDomains >= options.MinDownReporters
            || reporterDomains >= CountPossibleReporterDomains(map, options, target);
    }

    /// <summary>
    /// Counts the failure domains (usually hosts) that could report the target, up to the required number. A cluster
    /// with fewer of them needs a report only from each of these.
    /// </summary>
    private int CountPossibleReporterDomains(OsdMap map, LivenessOptions options, OsdId target)
    {
        SortedSet<int> domains = [];
        int targetDomain = FailureDomainResolver.GetDomain(map, target, options.ReporterSubtreeType);
        for (int i = 0; i < map.Osds.Length && domains.Count < options.MinDownReporters; i++)
        {
            OsdId osd = new(i);
            if (osd == target || !map.IsUp(osd))
            {
                continue;
            }

            int domain = FailureDomainResolver.GetDomain(map, osd, options.ReporterSubtreeType);

            // A neighbor that has been reported too has probably failed with the target, and so cannot report it.
            bool isReportedNeighbor = domain == targetDomain && _reports.ContainsKey(osd);
            if (!isReportedNeighbor)
            {
                domains.Add(domain);
            }
        }

        return domains.Count;
    }

    /// <summary>Removes the reports that have expired, or whose target or reporter is down or has restarted.</summary>
    private void RemoveStaleReports(OsdMap map, LivenessOptions options, long nowMs)
    {
        foreach (OsdId osd in _reports.Keys.ToArray())
        {
            SortedDictionary<OsdId, ReceivedReport> reportsByReporter = _reports[osd];
            foreach ((OsdId reporter, ReceivedReport report) in reportsByReporter.ToArray())
            {
                bool hasExpired = nowMs - report.AtMs >= options.ReportLifetimeMs;
                if (hasExpired || !AreBothStillUp(map, osd, reporter, report))
                {
                    reportsByReporter.Remove(reporter);
                }
            }

            if (reportsByReporter.Count == 0)
            {
                _reports.Remove(osd);
            }
        }
    }

    /// <summary>Whether the target and the reporter are still up in the incarnations that the report names.</summary>
    private static bool AreBothStillUp(OsdMap map, OsdId target, OsdId reporter, ReceivedReport report)
    {
        return IsUpInIncarnation(map, target, report.UpFrom) && IsUpInIncarnation(map, reporter, report.ReporterUpFrom);
    }

    private static bool IsUpInIncarnation(OsdMap map, OsdId osd, Epoch upFrom)
    {
        OsdState? state = map.GetOsd(osd);
        return state is { Up: true } && state.UpFrom == upFrom;
    }
}
