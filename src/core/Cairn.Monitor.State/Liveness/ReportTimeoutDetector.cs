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
    private readonly Dictionary<OsdId, Incarnation> _incarnations = [];

    public void Clear() => _incarnations.Clear();

    /// <summary>
    /// Returns the OSDs to mark down now. An OSD that has stopped reporting is marked down if a peer confirms the
    /// failure, if no peer was in a position to, or if it has been silent for the much longer statistics timeout.
    /// </summary>
    public ImmutableArray<OsdMarkDown> Evaluate(
        OsdMap map,
        ClusterStats stats,
        OsdFailureDetector failures,
        LivenessOptions options,
        long nowMs
    )
    {
        List<ReportAge> reportAges = UpdateIncarnationsAndGetReportAges(map, stats, nowMs);
        List<ReportAge> silent = reportAges.FindAll(age => age.Ms >= options.ReportTimeoutMs);
        if (map.Flags.HasFlag(OsdMapFlags.NoDown) || silent.Count == 0)
        {
            return [];
        }

        HashSet<OsdId> reporting =
        [
            .. reportAges.Where(age => age.Ms < options.ReportTimeoutMs).Select(static age => age.Osd),
        ];
        Dictionary<int, long> watchedSinceMs = GetWatchStartTimes(reporting, stats, options);
        var changes = ImmutableArray.CreateBuilder<OsdMarkDown>();
        foreach ((OsdId osd, long silentForMs) in silent)
        {
            OsdId? confirmingPeer = failures.FindReporter(osd, reporting);

            // An OSD was watched if a heartbeat peer would have noticed its failure at the time when it fell silent.
            bool wasWatched = WasWatchedAt(watchedSinceMs, osd, timeMs: nowMs - silentForMs);
            string? reason = GetMarkDownReason(silentForMs, confirmingPeer, wasWatched, options);
            if (reason is not null)
            {
                OsdId[] witnesses = confirmingPeer is null ? [] : [confirmingPeer.Value];
                changes.Add(OsdFailureDetector.CreateMarkDown(map, osd, DownCause.Unresponsive, reason, witnesses));
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>Whether a heartbeat peer would have noticed a failure of the OSD at this time.</summary>
    private static bool WasWatchedAt(Dictionary<int, long> watchedSinceMs, OsdId osd, long timeMs)
    {
        return watchedSinceMs.TryGetValue(osd.Value, out long watchStartMs) && watchStartMs <= timeMs;
    }

    /// <summary>Returns why an OSD that has stopped reporting is marked down now, or null if it stays up.</summary>
    /// <param name="confirmingPeer">A peer that has reported the OSD as failed, or null.</param>
    /// <param name="wasWatched">Whether a peer would have noticed a failure.</param>
    private static string? GetMarkDownReason(
        long silentForMs,
        OsdId? confirmingPeer,
        bool wasWatched,
        LivenessOptions options
    )
    {
        string silence = $"no report to the monitors for {silentForMs / 1000} s";
        if (confirmingPeer is not null)
        {
            return $"{silence}, and {confirmingPeer.Value} reports no heartbeat reply";
        }

        if (!wasWatched)
        {
            return $"{silence}, and no heartbeat peer is available to confirm the failure";
        }

        // The peers have reported no failure, so the OSD gets the longer timeout.
        return silentForMs < options.StatsTimeoutMs ? null : silence;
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
            // For each OSD, the peer that has watched longest decides.
            long peerStartMs = GetPeerWatchStartMs(peer, stats, options);
            foreach (int osd in stats.GetOsdStat(peer)?.HeartbeatPeers ?? [])
            {
                long earliestSoFarMs = startTimesMs.GetValueOrDefault(osd, long.MaxValue);
                startTimesMs[osd] = Math.Min(peerStartMs, earliestSoFarMs);
            }
        }

        return startTimesMs;
    }

    /// <summary>
    /// Returns the time from which a peer would have noticed failures. A peer that has been reporting for the timeout
    /// counts as having watched forever.
    /// </summary>
    private long GetPeerWatchStartMs(OsdId peer, ClusterStats stats, LivenessOptions options)
    {
        long upSinceMs = _incarnations[peer].FirstSeenMs;
        bool knowsEarlierFailures = stats.GetLastReportMs(peer) - upSinceMs >= options.ReportTimeoutMs;
        return knowsEarlierFailures ? long.MinValue : upSinceMs;
    }

    /// <summary>
    /// Returns how long each up OSD has gone without reporting. It also records when each incarnation (one run of an
    /// OSD's process) was first seen, and forgets those of the OSDs that are down.
    /// </summary>
    private List<ReportAge> UpdateIncarnationsAndGetReportAges(OsdMap map, ClusterStats stats, long nowMs)
    {
        List<ReportAge> reportAges = [];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            OsdId osd = new(i);
            OsdState? state = map.Osds[i];
            if (state is not { Up: true })
            {
                _incarnations.Remove(osd);
                continue;
            }

            Incarnation incarnation = TrackIncarnation(osd, state, nowMs);
            Invariant.Require(nowMs >= incarnation.FirstSeenMs, "report timeouts require a monotonic clock");

            // A process cannot have been silent for longer than this leader has known it.
            long lastReportMs = stats.GetLastReportMs(osd) ?? incarnation.FirstSeenMs;
            long silentSinceMs = Math.Max(lastReportMs, incarnation.FirstSeenMs);
            reportAges.Add(new ReportAge(osd, nowMs - silentSinceMs));
        }

        return reportAges;
    }

    /// <summary>
    /// Returns the current run of an OSD's process, and records it if this leader has not seen it yet.
    /// </summary>
    private Incarnation TrackIncarnation(OsdId osd, OsdState state, long nowMs)
    {
        if (!_incarnations.TryGetValue(osd, out Incarnation incarnation) || incarnation.UpFrom != state.UpFrom)
        {
            incarnation = new Incarnation(state.UpFrom, FirstSeenMs: nowMs);
            _incarnations[osd] = incarnation;
        }

        return incarnation;
    }

    /// <summary>The epoch in which an OSD came up, and the time at which this leader first saw it up.</summary>
    private readonly record struct Incarnation(Epoch UpFrom, long FirstSeenMs);

    private readonly record struct ReportAge(OsdId Osd, long Ms);
}
