using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leading;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Metrics;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.Service;

/// <summary>Gathers what the leader knows about the cluster's health, and turns it into reports and metrics.</summary>
internal sealed class HealthSource(
    RaftNode node,
    LeaderMemory memory,
    PastWatch past,
    CurrentSettings settings,
    MemberDirectory members,
    ProgramWatch programs,
    JoinDuty joins,
    MonitorPoll poll,
    ClockWatch clocks,
    LastWordsBook words,
    HealthHistory history,
    TimeProvider time)
{
    /// <param name="isHearsay">This monitor has not heard of everything yet.</param>
    /// <param name="caller">The caller, and when its certificate expires, or 0 if it does not say.</param>
    public HealthReport Judge(
        MonitorState state, OsdMap map, IReadOnlyList<PgView> pgs, bool isHearsay, (string Name, long EndsUnixMs) caller)
    {
        long now = time.GetUtcNow().ToUnixTimeMilliseconds();
        HealthReport report = memory.Read((stats, _) =>
            HealthJudge.Judge(Gather(state, map, pgs, stats, now) with { Caller = caller.EndsUnixMs > 0 ? caller : null }));
        report.IsHearsay = isHearsay;
        history.Stamp(report, now, state.Log);
        return report;
    }

    /// <returns>The cluster's metrics; null: this monitor has not heard of everything yet.</returns>
    public MetricPage? Measure(MonitorState state, OsdMap map, IReadOnlyList<PgView> pgs) => memory.Read((stats, now) =>
    {
        HealthInput input = Gather(state, map, pgs, stats, time.GetUtcNow().ToUnixTimeMilliseconds());
        return ClusterMetrics.Of(input, HealthJudge.Judge(input), settings.Current.Name, now);
    });

    private HealthInput Gather(MonitorState state, OsdMap map, IReadOnlyList<PgView> pgs, ClusterStats stats, long nowUnixMs) => new(
        state,
        map,
        pgs,
        stats,
        [.. members.Members.Select(m => m.Name)],
        [.. node.InQuorum.Select(m => m.Name).Order(StringComparer.Ordinal)],
        settings.Current.Pools.Size,
        memory.LeadingForMs)
    {
        NowUnixMs = nowUnixMs,
        PgsPerOsdMax = settings.Current.PgsPerOsdMax,
        MonitorsAheadMs = clocks.AheadMs,
        ClockDriftAllowedMs = settings.Current.ClockDriftAllowedMs,
        MonitorStats = poll.Heard,
        LastWords = words.Words,
        WhyNotJoined = joins.WhyNot,
        Versions = programs.VersionsSideBySide(stats),
        LostPast = past.Lost,
    };
}
