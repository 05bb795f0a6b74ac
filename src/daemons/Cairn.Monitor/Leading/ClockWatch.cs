using System.Collections.Immutable;
using Cairn.Hosting;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Leading;

/// <summary>Compares the other monitors' wall clocks with the leader's, for a health check. OSDs compare theirs as they report.</summary>
internal sealed class ClockWatch(RaftNode node, LeaderGateway gateway, MemberDirectory members, TimeProvider time)
{
    private static readonly TimeSpan Round = TimeSpan.FromSeconds(5);

    private volatile ImmutableDictionary<string, long> _aheadMs = ImmutableDictionary<string, long>.Empty;

    /// <summary>How far each monitor's clock is ahead, by name. It has only those that answered the last time.</summary>
    public ImmutableDictionary<string, long> AheadMs => _aheadMs;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            _aheadMs = node.IsLeader
                ? (await Task.WhenAll(members.Others.Select(m => AskAsync(m, stop))))
                    .Where(static a => a.AheadMs is not null).ToImmutableDictionary(static a => a.Name, static a => a.AheadMs!.Value)
                : ImmutableDictionary<string, long>.Empty;
        }
    }

    private async Task<(string Name, long? AheadMs)> AskAsync(MonitorPeer other, CancellationToken stop)
    {
        long askedMs = time.GetUtcNow().ToUnixTimeMilliseconds();
        ProbeReply? reply = await gateway.TryProbeAsync(other, confirm: false, stop);
        return (
            other.Name,
            reply is { UnixMs: > 0 } ? ClockOffset.AheadMs(askedMs, reply.UnixMs, time.GetUtcNow().ToUnixTimeMilliseconds()) : null);
    }
}
