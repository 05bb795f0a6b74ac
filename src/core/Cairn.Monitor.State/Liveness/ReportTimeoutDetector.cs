using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Marks down OSDs that stop reporting to the monitors. That alone may only indicate a bad link to the monitors while
/// peers and clients are still served. A peer must therefore also report the OSD, unless no peer is left to do so, as
/// when all of them lose power simultaneously.
/// </summary>
/// <remarks>
/// Source: Ceph, <c>mon_osd_report_timeout</c>. In Ceph, several hosts that go silent together stay up for 15 minutes.
/// </remarks>
public sealed class ReportTimeoutDetector
{
    // Silence is measured from when this leader first saw the OSD's incarnation. Earlier reports went to another
    // leader, or to none.
    private readonly Dictionary<OsdId, (Epoch UpFrom, long SinceMs)> _seen = [];

    public void Clear() => _seen.Clear();

    public ImmutableArray<OsdMarkDown> Evaluate(
        OsdMap map,
        ClusterStats stats,
        OsdFailureDetector failures,
        LivenessOptions options,
        long nowMs
    )
    {
        List<(OsdId Osd, long Ms)> reportAges = GetTimesSinceLastReport(map, stats, nowMs);
        if (map.Flags.HasFlag(OsdMapFlags.NoDown) || !reportAges.Exists(q => q.Ms >= options.ReportTimeoutMs))
        {
            return [];
        }

        HashSet<OsdId> reporting = [.. reportAges.Where(q => q.Ms < options.ReportTimeoutMs).Select(static q => q.Osd)];
        Dictionary<int, long> watchedSinceMs = GetWatchStartTimes(reporting, stats, options);
        var changes = ImmutableArray.CreateBuilder<OsdMarkDown>();
        foreach ((OsdId osd, long reportAgeMs) in reportAges.Where(q => !reporting.Contains(q.Osd)))
        {
            string? confirmed =
                failures.FindReporter(osd, reporting) is { } reporter ? $", and {reporter} reports no heartbeat reply"
                : watchedSinceMs.GetValueOrDefault(osd.Value, long.MaxValue) > nowMs - reportAgeMs
                    ? ", and no heartbeat peer is available to confirm the failure"
                : null;
            if (confirmed is not null || reportAgeMs >= options.StatsTimeoutMs)
            {
                changes.Add(
                    new OsdMarkDown
                    {
                        Osd = osd.Value,
                        UpFrom = map.GetOsd(osd)!.UpFrom.Value,
                        Cause = DownCause.Unresponsive,
                        Reason = $"no report to the monitors for {reportAgeMs / 1000} s{confirmed}",
                    }
                );
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>
    /// Returns, for each OSD that has a heartbeat peer, the time from which a peer would have noticed its failure.
    /// </summary>
    /// <remarks>
    /// A peer that has just booted knows nothing about an OSD that went silent earlier. If it counted, peers in a crash
    /// loop could keep a hung OSD up. Once it has been reporting for the timeout, it has had enough time to notice an
    /// earlier failure too.
    /// </remarks>
    private Dictionary<int, long> GetWatchStartTimes(
        HashSet<OsdId> reporting,
        ClusterStats stats,
        LivenessOptions options
    )
    {
        Dictionary<int, long> startTimesMs = [];
        foreach (OsdId peer in reporting)
        {
            long upSinceMs = _seen[peer].SinceMs;
            long sinceMs =
                stats.GetLastReportMs(peer) - upSinceMs >= options.ReportTimeoutMs ? long.MinValue : upSinceMs;
            foreach (int osd in stats.GetOsdStat(peer)?.HeartbeatPeers ?? [])
            {
                startTimesMs[osd] = Math.Min(sinceMs, startTimesMs.GetValueOrDefault(osd, long.MaxValue));
            }
        }

        return startTimesMs;
    }

    /// <summary>Returns how long each up OSD has gone without reporting.</summary>
    private List<(OsdId Osd, long Ms)> GetTimesSinceLastReport(OsdMap map, ClusterStats stats, long nowMs)
    {
        List<(OsdId Osd, long Ms)> reportAges = [];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            OsdId id = new(i);
            if (map.Osds[i] is not { Up: true } osd)
            {
                _seen.Remove(id);
                continue;
            }

            if (!_seen.TryGetValue(id, out (Epoch UpFrom, long SinceMs) seen) || seen.UpFrom != osd.UpFrom)
            {
                _seen[id] = seen = (osd.UpFrom, nowMs);
            }

            Invariant.Require(nowMs >= seen.SinceMs, "report timeouts require a monotonic clock");
            reportAges.Add((id, nowMs - Math.Max(stats.GetLastReportMs(id) ?? seen.SinceMs, seen.SinceMs)));
        }

        return reportAges;
    }
}
