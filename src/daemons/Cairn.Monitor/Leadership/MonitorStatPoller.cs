using System.Collections.Immutable;
using Cairn.Maps.Stats;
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
                IReadOnlyList<MonitorPeer> peers = members.Members;
                MonitorStat?[] replies = await Task.WhenAll(peers.Select(peer => QueryStatAsync(peer, stop)));
                _stats = peers
                    .Zip(replies)
                    .Aggregate(_stats, static (stats, m) =>
                        m.Second is { } stat ? stats.SetItem(m.First.Name, stat) : stats
                    );
            }
        }
    }

    private async Task<MonitorStat?> QueryStatAsync(MonitorPeer peer, CancellationToken stop) =>
        peer.Name == settings.Current.Name
            ? statCollector.Collect()
            : (await gateway.TryProbeAsync(peer, confirm: false, stop))?.Stat;
}
