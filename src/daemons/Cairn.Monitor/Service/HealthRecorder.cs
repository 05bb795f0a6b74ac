using Cairn.Maps.Stats;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Service;

/// <summary>Records health changes in the cluster log. Runs on the leader.</summary>
internal sealed class HealthRecorder(Proposer proposer, StateFeed feed, ClusterClock clock)
{
    public async Task RecordAsync(HealthReport report, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        HealthUpdate update = new() { Changes = { HealthLogPolicy.GetChangesToLog(state.Log, report, clock.NowMs) } };
        if (state.ActiveFeatureLevel >= FeatureGates.ClusterLog && update.Changes.Count > 0)
        {
            await proposer.ProposeAsync(new Change { HealthUpdate = update }, cancellationToken);
        }
    }
}
