using Cairn.Maps;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Asks a confirmed leader for its state, on behalf of a call.</summary>
internal sealed class LeaderProbe(LeaderGateway leader, MonStatRpcHandler monitors, StateFeed feed)
{
    public Task<ProbeReply> ProbeAsync(ServerCallContext context) =>
        leader.RouteToLeaderAsync(context, monitors.HandleLeaderProbeAsync, static (client, options) =>
            client.ProbeAsync(new ProbeRequest { Confirm = true }, options)
        );

    /// <summary>Waits until this monitor has the leader's newest map.</summary>
    /// <remarks>
    /// This avoids Raft's read barrier, which leaves a connection open to the leader. If that leader hung, an election
    /// would wait for it.
    /// </remarks>
    public async Task CatchUpAsync(ServerCallContext context)
    {
        ProbeReply newest = await ProbeAsync(context);
        await feed.WaitForEpochAsync(new Epoch(newest.Epoch), context.CancellationToken);
    }
}
