using Cairn.Maps.Stats;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Service;

/// <summary>On the leader, records changes of health in the cluster's log.</summary>
internal sealed class HealthRecorder(Proposer proposer, StateFeed feed, ClusterClock clock)
{
    public async Task NoteAsync(HealthReport report, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        HealthNoted noted = new() { Changes = { HealthRecordJudge.Judge(state.Log, report, clock.NowMs) } };
        if (state.Rules >= Rules.ClusterLog && noted.Changes.Count > 0)
        {
            await proposer.ProposeAsync(new Change { HealthNoted = noted }, cancellationToken);
        }
    }
}
