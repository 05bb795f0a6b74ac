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
            if (node.IsLeader)
            {
                _aheadMs = await MeasureAllAsync(stop);
            }
            else
            {
                _aheadMs = ImmutableDictionary<string, long>.Empty;
            }
        }
    }

    private async Task<ImmutableDictionary<string, long>> MeasureAllAsync(CancellationToken stop)
    {
        Measurement?[] measurements = await Task.WhenAll(members.Others.Select(peer => MeasureSkewAsync(peer, stop)));
        return measurements.OfType<Measurement>().ToImmutableDictionary(static m => m.Name, static m => m.AheadMs);
    }

    /// <returns>The monitor's skew, or null if it did not report its time.</returns>
    private async Task<Measurement?> MeasureSkewAsync(MonitorPeer other, CancellationToken stop)
    {
        long sentMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        ProbeReply? reply = await gateway.TryProbeAsync(other, confirm: false, stop);
        if (reply is null || reply.UnixMs <= 0)
        {
            return null;
        }

        long receivedMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        long aheadMs = ClockOffsetEstimator.EstimateMs(sentMs, reply.UnixMs, receivedMs);
        return new Measurement(other.Name, aheadMs);
    }

    private sealed record Measurement(string Name, long AheadMs);
}
