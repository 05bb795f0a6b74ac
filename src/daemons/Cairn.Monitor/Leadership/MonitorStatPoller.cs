using System.Collections.Immutable;
using Cairn.Maps.Stats;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Polls the other monitors' statistics while this monitor is the leader. If one stops responding, its last reply is
/// kept.
/// </summary>
internal sealed class MonitorStatPoller(
    RaftNode node,
    LeaderGateway gateway,
    MonitorMembership members,
    MonitorSettingsProvider settings,
    MonitorStatCollector statCollector,
    TimeProvider time
)
{
    private static readonly TimeSpan PollInterval = TimeSpan.FromSeconds(3);

    private volatile ImmutableSortedDictionary<string, MonitorStat> _stats = ImmutableSortedDictionary.Create<
        string,
        MonitorStat
    >(StringComparer.Ordinal);

    /// <summary>The last reply of each monitor, by name.</summary>
    public IReadOnlyDictionary<string, MonitorStat> Stats => _stats;

    public async Task RunAsync(CancellationToken stop)
    {
        using PeriodicTimer timer = new(PollInterval, time);
        while (await timer.WaitForNextTickAsync(stop))
        {
            if (node.IsLeader)
            {
                await PollAsync(stop);
            }
        }
    }

    private async Task PollAsync(CancellationToken stop)
    {
        IReadOnlyList<MonitorPeer> peers = members.Members;
        MonitorStat?[] replies = await Task.WhenAll(peers.Select(peer => QueryStatAsync(peer, stop)));

        ImmutableSortedDictionary<string, MonitorStat> stats = _stats;
        foreach ((MonitorPeer peer, MonitorStat? stat) in peers.Zip(replies))
        {
            if (stat is not null)
            {
                stats = stats.SetItem(peer.Name, stat);
            }
        }

        _stats = stats;
    }

    /// <returns>The monitor's statistics, or null if it did not report any.</returns>
    private async Task<MonitorStat?> QueryStatAsync(MonitorPeer peer, CancellationToken stop)
    {
        if (peer.Name == settings.Current.Name)
        {
            return statCollector.Collect();
        }

        ProbeReply? reply = await gateway.TryProbeAsync(peer, confirm: false, stop);
        return reply?.Stat;
    }
}
