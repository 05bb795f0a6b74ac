using System.Collections.Immutable;
using Cairn.Hosting;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Compares the other monitors' wall clocks with the leader's for the clock skew health check. OSDs compare theirs when
/// they report.
/// </summary>
internal sealed class ClockSkewTracker(
    RaftNode node,
    LeaderGateway gateway,
    MonitorMembership members,
    TimeProvider time
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(5);

    private volatile ImmutableDictionary<string, long> _aheadMs = ImmutableDictionary<string, long>.Empty;

    /// <summary>
    /// How far each monitor's clock is ahead, by name. Only monitors that replied to the last poll are included.
    /// </summary>
    public ImmutableDictionary<string, long> SkewMs => _aheadMs;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            _aheadMs = node.IsLeader
                ? (await Task.WhenAll(members.Others.Select(m => MeasureSkewAsync(m, stop))))
                    .Where(static a => a.AheadMs is not null)
                    .ToImmutableDictionary(static a => a.Name, static a => a.AheadMs!.Value)
                : ImmutableDictionary<string, long>.Empty;
        }
    }

    private async Task<(string Name, long? AheadMs)> MeasureSkewAsync(MonitorPeer other, CancellationToken stop)
    {
        long sentMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        ProbeReply? reply = await gateway.TryProbeAsync(other, confirm: false, stop);
        return (
            other.Name,
            reply is { UnixMs: > 0 }
                ? ClockOffsetEstimator.EstimateMs(sentMs, reply.UnixMs, time.GetUtcNow().ToUnixTimeMilliseconds())
                : null
        );
    }
}
