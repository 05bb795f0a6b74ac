using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Operations;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;
using Cairn.Simulation.Network;

namespace Cairn.Simulation.Cluster;

// This part of the class drives SafetyPolicy and OperationPolicy, as the leader does. It requires
// ClusterOptions.ReportsPgStats.
public sealed partial class SimMonitor
{
    private const long LeaderIntervalUs = 500_000;

    /// <summary>The default of <c>mon_pg_stale_after</c>.</summary>
    private const long PgStaleAfterMs = 20_000;

    private ClusterMapping? _mapping;

    /// <summary>
    /// Submits a command through the leader's safety check, which the other ways to submit one bypass.
    /// </summary>
    public void SubmitChecked(Command command, Action<ChangeResult> onResult) =>
        CheckAndPropose(ToChange(command), onResult);

    /// <summary>Advances the long operations from now on.</summary>
    public void RunOperations()
    {
        _simCluster.Events.Schedule(LeaderIntervalUs, RunOperations);
        foreach (OperationRecord operation in _state.Operations.Active)
        {
            OperationPlan plan = OperationPolicy.Plan(_state, operation, Observe(), isShuttingDown: static _ => false);
            foreach (SimOsd osd in plan.OsdsToStop.Select(o => _simCluster.Osds[o.Value]))
            {
                _simCluster.Network.Send(Address.Monitor, osd.Address, osd.Stop);
            }

            if (plan.Step is { } step)
            {
                Propose(step);
            }
        }
    }

    private void CheckAndPropose(Change change, Action<ChangeResult> onResult)
    {
        if (SafetyPolicy.Check(_state, change, Observe()) is { } refusal)
        {
            onResult(refusal);
            return;
        }

        _callbacks.Add(change, result =>
        {
            if (SafetyPolicy.MustCheckAgain(result))
            {
                _simCluster.Coverage.Count("path", "safety check repeated");
                CheckAndPropose(change, onResult);
            }
            else
            {
                onResult(result);
            }
        });
        Propose(change);
    }

    private ClusterObservation Observe()
    {
        _mapping = ReferenceEquals(_mapping?.Map, _state.Map)
            ? _mapping!
            : ClusterMapping.Compute(_state.Map!, _mapping);
        return new ClusterObservation(
            _stats.GetPgViews(_mapping, _simCluster.Events.NowMs, PgStaleAfterMs),
            [.. _stats.Osds],
            []
        );
    }
}
