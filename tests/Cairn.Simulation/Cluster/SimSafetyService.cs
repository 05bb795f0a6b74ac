using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Drives <see cref="SafetyPolicy"/>, <see cref="OsdOperationPolicy"/> and <see cref="BalancerPolicy"/>, as the leader
/// does. It requires <see cref="ClusterOptions.ReportsPgStats"/>.
/// </summary>
internal sealed class SimSafetyService(
    SimCluster simCluster,
    SimMonitor monitor,
    ClusterStats stats,
    SimOperationService operations
)
{
    private const long LeaderIntervalUs = 500_000;
    private const long BalancerIntervalUs = 5_000_000;

    /// <summary>The default of <c>mon_pg_stale_after</c>.</summary>
    private const long PgStaleAfterMs = 20_000;

    private ClusterMapping? _mapping;

    /// <summary>Proposes a change if it passes the safety check, and otherwise reports the refusal.</summary>
    public void CheckAndPropose(Change change, Action<ChangeResult> onResult)
    {
        ChangeResult? refusal = SafetyPolicy.Check(monitor.State, change, Observe());
        if (refusal is not null)
        {
            onResult(refusal);
            return;
        }

        monitor.Propose(change, OnCommitted);

        void OnCommitted(ChangeResult result)
        {
            if (SafetyPolicy.MustCheckAgain(result))
            {
                simCluster.Coverage.Count("path", "safety check repeated");
                CheckAndPropose(change, onResult);
            }
            else
            {
                onResult(result);
            }
        }
    }

    /// <summary>Advances the long operations now, and periodically from now on.</summary>
    public void RunOperations()
    {
        simCluster.Events.Schedule(LeaderIntervalUs, RunOperations);
        foreach (OperationRecord operation in monitor.State.Operations.Active.Where(static o => o.IsRunByLeader))
        {
            Advance(operation);
        }
    }

    /// <summary>Runs the balancer now, and periodically from now on.</summary>
    public void RunBalancer()
    {
        simCluster.Events.Schedule(BalancerIntervalUs, RunBalancer);
        OsdMap map = monitor.State.Map!;
        BalancerPlan plan = BalancerPolicy.CreatePlan(map, Observe(), new BalancerOptions());
        if (plan.IsEmpty)
        {
            return;
        }

        Change change = monitor.ToChange(new Command { UpmapPlan = plan.ToCommand(map) });
        if (SafetyPolicy.CheckMove(monitor.State, change) is null)
        {
            simCluster.Coverage.Count("path", "the balancer moves PGs");
            monitor.Propose(change);
        }
    }

    private void Advance(OperationRecord operation)
    {
        ClusterObservation seen = Observe();
        OperationPlan plan = OsdOperationPolicy.Plan(monitor.State, operation, seen, isShuttingDown: static _ => false);
        operations.Record(operation, plan.ToReport(operation, seen));
        foreach (OsdId id in plan.OsdsToStop)
        {
            SimOsd osd = simCluster.Osds[id.Value];
            simCluster.Network.Send(Address.Monitor, osd.Address, osd.Stop);
        }

        if (plan.Step is not null)
        {
            monitor.Propose(plan.Step);
        }
    }

    public ClusterObservation Observe()
    {
        OsdMap map = monitor.State.Map!;
        if (_mapping is null || !ReferenceEquals(_mapping.Map, map))
        {
            _mapping = ClusterMapping.Compute(map, _mapping);
        }

        var pgs = stats.GetPgViews(_mapping, simCluster.Events.NowMs, PgStaleAfterMs);
        return new ClusterObservation(pgs, [.. stats.Osds], []);
    }
}
