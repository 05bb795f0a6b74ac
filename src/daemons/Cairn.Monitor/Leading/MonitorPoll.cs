using System.Collections.Immutable;
using Cairn.Maps.Stats;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Leading;

/// <summary>Polls the other monitors' state while this one leads. If one stops answering, its last answer is kept.</summary>
internal sealed class MonitorPoll(
    RaftNode node, LeaderGateway gateway, MemberDirectory members, CurrentSettings settings, SelfReport self, TimeProvider time)
{
    private static readonly TimeSpan Round = TimeSpan.FromSeconds(3);

    private volatile ImmutableSortedDictionary<string, MonitorStat> _heard =
        ImmutableSortedDictionary.Create<string, MonitorStat>(StringComparer.Ordinal);

    /// <summary>The last answer of each monitor, by name. Older versions report nothing.</summary>
    public IReadOnlyDictionary<string, MonitorStat> Heard => _heard;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(Round, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.IsLeader)
            {
                IReadOnlyList<MonitorPeer> peers = members.Members;
                MonitorStat?[] told = await Task.WhenAll(peers.Select(peer => AskAsync(peer, stop)));
                _heard = peers.Zip(told).Aggregate(
                    _heard, static (heard, m) => m.Second is { } stat ? heard.SetItem(m.First.Name, stat) : heard);
            }
        }
    }

    private async Task<MonitorStat?> AskAsync(MonitorPeer peer, CancellationToken stop) =>
        peer.Name == settings.Current.Name ? self.Describe() : (await gateway.TryProbeAsync(peer, confirm: false, stop))?.Stat;
}
