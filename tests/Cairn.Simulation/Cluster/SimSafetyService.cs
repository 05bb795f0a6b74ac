using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Stats;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

/// <summary>
/// Drives <see cref="SafetyPolicy"/> and <see cref="OsdOperationPolicy"/> for <see cref="SimMonitor"/>, as the leader
/// does. It requires <see cref="ClusterOptions.ReportsPgStats"/>.
/// </summary>
internal sealed class SimSafetyService(SimCluster simCluster, SimMonitor monitor, ClusterStats stats)
{
    private const long LeaderIntervalUs = 500_000;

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

    private void Advance(OperationRecord operation)
    {
        OperationPlan plan = OsdOperationPolicy.Plan(monitor.State, operation, Observe(), isShuttingDown: static _ =>
            false
        );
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

    private ClusterObservation Observe()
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
