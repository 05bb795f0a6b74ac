using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Metrics;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Leadership;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Metrics;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.Volumes;

namespace Cairn.Monitor.Service;

/// <summary>Collects the leader's data on cluster health, and builds health reports and metrics from it.</summary>
internal sealed class HealthReportBuilder(
    VoterTracker voters,
    LeaderState leaderState,
    MapHistoryGuard historyGuard,
    MonitorSettingsProvider settings,
    MonitorMembership members,
    FeatureLevelNegotiator featureLevels,
    MonitorJoinTask joins,
    MonitorStatPoller statPoller,
    ClockSkewTracker clocks,
    ExitReportRegistry exitReports,
    HealthHistory history,
    VolumeRpcHandler volumes,
    OperationRpcHandler operations,
    AutoOutTask autoOut,
    SlowDiskTask slowDisks,
    TimeProvider time
)
{
    /// <summary>Evaluates all health checks, and adds the time since which each has been active.</summary>
    /// <param name="isProvisional">Whether this monitor has not received all reports yet.</param>
    /// <param name="caller">The caller and the expiry of its certificate, or 0 if it did not send one.</param>
    public HealthReport Build(
        MonitorState state,
        OsdMap map,
        IReadOnlyList<PgView> pgs,
        bool isProvisional,
        (string Name, long EndsUnixMs) caller,
        bool includesRemedies
    )
    {
        long now = time.GetUtcNow().ToUnixTimeMilliseconds();
        bool hasCertificateExpiry = caller.EndsUnixMs > 0;

        // The callback runs under the statistics' lock. They have their own clock, whose time is statsNowMs.
        HealthReport report = leaderState.ReadStats(
            (stats, statsNowMs) =>
            {
                HealthInput input = BuildHealthInput(state, map, pgs, stats, statsNowMs, now);
                return HealthEvaluator.Evaluate(
                    input with
                    {
                        Caller = hasCertificateExpiry ? caller : null,
                        IncludesRemedies = includesRemedies,
                    }
                );
            }
        );
        report.IsProvisional = isProvisional;
        history.SetStartTimes(report, now, state.Log);
        return report;
    }

    /// <summary>Derives remedies from the same data as the health checks.</summary>
    public Remedy[] GetRemedies(
        MonitorState state,
        OsdMap map,
        IReadOnlyList<PgView> pgs,
        Func<RemedyCatalog, Remedy[]> select
    )
    {
        long nowUnixMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        return leaderState.ReadStats(
            (stats, statsNowMs) =>
            {
                HealthInput input = BuildHealthInput(state, map, pgs, stats, statsNowMs, nowUnixMs);
                return select(new RemedyCatalog(input));
            }
        );
    }

    /// <returns>The cluster metrics, or null if this monitor has not received all reports yet.</returns>
    public MetricPage? BuildMetrics(MonitorState state, OsdMap map, IReadOnlyList<PgView> pgs) =>
        leaderState.ReadStats((stats, statsNowMs) => CollectMetrics(state, map, pgs, stats, statsNowMs));

    /// <summary>Collects the cluster metrics. The caller holds the lock of the statistics.</summary>
    private MetricPage? CollectMetrics(
        MonitorState state,
        OsdMap map,
        IReadOnlyList<PgView> pgs,
        ClusterStats stats,
        long statsNowMs
    )
    {
        long nowUnixMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        HealthInput input = BuildHealthInput(state, map, pgs, stats, statsNowMs, nowUnixMs);
        HealthInput inputWithLoads = input with { VolumeLoads = volumes.GetLoads(state) };
        HealthReport report = HealthEvaluator.Evaluate(input with { IncludesRemedies = false });
        return ClusterMetrics.Collect(inputWithLoads, report, settings.Current.Name, statsNowMs);
    }

    /// <summary>
    /// Gathers everything that the health checks depend on. The caller holds the lock of the statistics.
    /// </summary>
    private HealthInput BuildHealthInput(
        MonitorState state,
        OsdMap map,
        IReadOnlyList<PgView> pgs,
        ClusterStats stats,
        long statsNowMs,
        long nowUnixMs
    )
    {
        string[] monitors = [.. members.Members.Select(m => m.Name)];
        string[] quorum = [.. voters.InQuorum.Select(m => m.Name).Order(StringComparer.Ordinal)];
        return new HealthInput(
            state,
            map,
            pgs,
            stats,
            monitors,
            quorum,
            settings.Current.Pools.Size,
            leaderState.LeaderForMs
        )
        {
            NowUnixMs = nowUnixMs,
            StatsNowMs = statsNowMs,
            ConfiguredMode = settings.Current.Mode,
            MaxPgsPerOsd = settings.Current.MaxPgsPerOsd,
            MonitorClockSkewMs = clocks.SkewMs,
            ClockDriftAllowedMs = settings.Current.ClockDriftAllowedMs,
            MonitorStats = statPoller.Stats,
            ExitReports = exitReports.Reports,
            JoinPendingReasons = joins.PendingReasons,
            Versions = featureLevels.GetMixedVersions(stats),
            LostHistory = historyGuard.LostHistory,
            BlockedVolumes = volumes.BlockedVolumes,
            StalledOperations = operations.GetStalled(),
            CatalogProblems = volumes.CatalogProblems,
            MarkOutForecasts = autoOut.Forecast(state),
            SlowDisks = slowDisks.Descriptions,
        };
    }
}
