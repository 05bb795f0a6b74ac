using System.Collections.Immutable;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Records;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.Service;

/// <summary>Records health changes in the cluster log. Only the leader proposes them.</summary>
internal sealed class HealthRecorder(Proposer proposer, StateFeed feed, ClusterClock clock)
{
    private readonly HealthLogPolicy _policy = new();

    public async Task RecordAsync(HealthReport report, bool isLeader, CancellationToken cancellationToken)
    {
        MonitorState state = feed.State;
        ImmutableArray<HealthRecord> changes = _policy.GetChangesToLog(state.Log, report, clock.NowMs);
        if (!isLeader || changes.IsEmpty)
        {
            return;
        }

        HealthUpdate update = new() { Changes = { changes } };
        await proposer.ProposeAsync(new Change { HealthUpdate = update }, cancellationToken);
    }
}
