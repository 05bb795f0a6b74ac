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
    public string? Advice =>
        !_hasWarned || feed.State.Map is not null || MonitorDirectory.CanBootstrap(settings.DataDirectory)
            ? null
            : $"the monitors have no map for cluster {settings.Fsid}. If the cluster already existed, run 'cairn-mon restore --id "
                + $"{settings.Name} FILE' to restore a backup, or 'cairn-mon rebuild --id {settings.Name}' to rebuild the state from the OSDs. "
                + $"If this is a new cluster, run 'cairn-mon mkfs --id {settings.Name} --new-cluster'";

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
    public async Task<bool> IsBootstrapAllowedAsync(CancellationToken stop) =>
        IsBootstrapAllowed(
            (
                await Task.WhenAll(members.Others.Select(m => gateway.TryProbeAsync(m, confirm: false, stop)))
            ).OfType<ProbeReply>()
        );

    public bool IsBootstrapAllowed(IEnumerable<ProbeReply> others)
    {
        bool isAllowed =
            MonitorDirectory.CanBootstrap(settings.DataDirectory) || others.Any(static o => o.CanBootstrap);
        if (!isAllowed && !_hasWarned)
        {
            _hasWarned = true;
            MonitorLog.WaitingForMap(logger, Advice!);
        }

        return isAllowed;
    }
}
