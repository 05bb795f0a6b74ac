using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Decides whether monitors without a map can create the first one. They can only if an administrator has declared the
/// cluster new. Otherwise they have lost their disks, and an empty cluster would replace the one whose objects the OSDs
/// still store.
/// </summary>
internal sealed class ClusterBootstrapGuard(
    LeaderGateway gateway,
    MonitorMembership members,
    MonitorSettings settings,
    StateFeed feed,
    ILogger logger
)
{
    private volatile bool _hasWarned;

    /// <summary>
    /// Advice for the administrator if all monitors are new but the cluster is not, or null if that does not appear to
    /// be the case.
    /// </summary>
    public string? Advice
    {
        get
        {
            if (!_hasWarned || feed.State.Map is not null || MonitorDirectory.CanBootstrap(settings.DataDirectory))
            {
                return null;
            }

            return $"the monitors have no map for cluster {settings.Fsid}. If the cluster already existed, "
                + $"run 'cairn-mon restore --id {settings.Name} FILE' to restore a backup, "
                + $"or 'cairn-mon rebuild --id {settings.Name}' to rebuild the state from the OSDs. "
                + $"If this is a new cluster, run 'cairn-mon mkfs --id {settings.Name} --new-cluster'";
        }
    }

    /// <summary>Removes the declaration that the cluster is new, as soon as the cluster has a map.</summary>
    public async Task RunAsync(CancellationToken stop)
    {
        await WaitForMapAsync(stop);
        MonitorDirectory.ClearNewClusterMarker(settings.DataDirectory);
    }

    /// <summary>Waits until this monitor has a map.</summary>
    public async Task WaitForMapAsync(CancellationToken stop) => await feed.WaitForEpochAsync(new Maps.Epoch(1), stop);

    /// <summary>
    /// Checks whether the first map can be created, also querying the other monitors. It is enough if one of them was
    /// initialized for a new cluster.
    /// </summary>
    public async Task<bool> IsBootstrapAllowedAsync(CancellationToken stop)
    {
        ProbeReply?[] replies = await Task.WhenAll(
            members.Others.Select(peer => gateway.TryProbeAsync(peer, confirm: false, stop))
        );
        return IsBootstrapAllowed(replies.OfType<ProbeReply>());
    }

    /// <summary>
    /// Checks whether this monitor or one of those that replied was initialized for a new cluster. The first refusal
    /// logs the <see cref="Advice"/>.
    /// </summary>
    public bool IsBootstrapAllowed(IEnumerable<ProbeReply> others)
    {
        bool isAllowed =
            MonitorDirectory.CanBootstrap(settings.DataDirectory) || others.Any(static reply => reply.CanBootstrap);
        if (!isAllowed && !_hasWarned)
        {
            _hasWarned = true;
            MonitorLog.WaitingForMap(logger, Advice!);
        }

        return isAllowed;
    }
}
