using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Remedies;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;

namespace Cairn.Simulation.Cluster;

/// <summary>Evaluates health and marks down OSDs out for <see cref="SimMonitor"/>, as the leader does.</summary>
internal sealed class SimHealthService(
    SimCluster simCluster,
    SimMonitor monitor,
    ClusterStats stats,
    SimSafetyService safety,
    SimOperationService operations,
    LivenessOptions liveness
)
{
    private const long LeaderForMs = long.MaxValue;

    /// <summary>The one simulated monitor stands for three, which run on hosts of their own and never fail.</summary>
    private static readonly string[] Monitors = ["a", "b", "c"];

    private static readonly IReadOnlyDictionary<OsdId, string> NoBlockers = ImmutableDictionary<OsdId, string>.Empty;

    /// <summary>The OSDs that the latest check has kept in for lack of space, each with the reason.</summary>
    private IReadOnlyDictionary<OsdId, string> _capacityBlockers = NoBlockers;

    /// <summary>Runs the product's health checks. It requires <see cref="ClusterOptions.ReportsPgStats"/>.</summary>
    public HealthReport Evaluate() => HealthEvaluator.Evaluate(CreateInput());

    /// <summary>Returns the source of the remedies for refusals and waiting operations, in the present state.</summary>
    public RemedyCatalog CreateRemedyCatalog() => new(CreateInput());

    private HealthInput CreateInput()
    {
        MonitorState state = monitor.State;
        var forecasts = AutoOutPolicy.Forecast(state, liveness, monitor.ClockMs, LeaderForMs);
        return new HealthInput(
            state,
            state.Map!,
            safety.Observe().Pgs,
            stats,
            Monitors,
            MonitorsInQuorum: Monitors,
            DefaultPoolSize: Math.Min(3, simCluster.Options.PoolSize),
            LeaderForMs
        )
        {
            NowUnixMs = monitor.WallClockMs,
            StatsNowMs = simCluster.Events.NowMs,
            StalledOperations = operations.GetStalled(),
            MarkOutForecasts = MarkOutCapacityPolicy.AddBlockers(forecasts, _capacityBlockers),
        };
    }

    /// <summary>Marks out the OSDs that have been down for too long, if their data fits on the others.</summary>
    public void MarkOutDownOsds()
    {
        MonitorState state = monitor.State;
        ImmutableArray<OsdMarkOut> candidates = AutoOutPolicy.Evaluate(state, liveness, monitor.ClockMs, LeaderForMs);
        bool checksCapacity = !candidates.IsEmpty && simCluster.Options.ReportsPgStats;
        _capacityBlockers = checksCapacity
            ? MarkOutCapacityPolicy.FindBlockers(state.Map!, candidates, safety.Observe())
            : NoBlockers;

        foreach (OsdMarkOut markOut in candidates)
        {
            if (_capacityBlockers.ContainsKey(new OsdId(markOut.Osd)))
            {
                simCluster.Coverage.Count("path", "an OSD stays in for lack of space");
            }
            else
            {
                monitor.Propose(new Change { OsdMarkOut = markOut });
            }
        }
    }
}
