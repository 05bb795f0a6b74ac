using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Membership;
using Cairn.Monitor.Raft;
using Cairn.Monitor.Service;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Hosting;

/// <summary>
/// Decides whether monitors without a map may create the first one. They may only if somebody has declared the cluster new. Otherwise they
/// have lost their disks, and an empty cluster would replace the one whose objects the OSDs still hold.
/// </summary>
internal sealed class Founding(LeaderGateway gateway, MemberDirectory members, MonitorSettings settings, StateFeed feed, ILogger logger)
{
    private volatile bool _hasComplained;

    /// <summary>
    /// What the operator should do if all monitors are new but the cluster is not. Null if that does not seem to be the case.
    /// </summary>
    public string? Advice => !_hasComplained || feed.State.Map is not null || MonitorDirectory.MayFound(settings.DataDirectory) ? null
        : $"the monitors know no map, and nobody has said that cluster {settings.Fsid} is new. If it has existed: "
        + $"'cairn-mon restore --id {settings.Name} FILE' goes on from a backup, "
        + $"'cairn-mon rebuild --id {settings.Name}' from what the OSDs know. "
        + $"If it is new: 'cairn-mon mkfs --id {settings.Name} --new-cluster'";

    public async Task RunAsync(CancellationToken stop)
    {
        await WaitForMapAsync(stop);
        MonitorDirectory.SetFounded(settings.DataDirectory);
    }

    /// <summary>Returns when this monitor knows a map.</summary>
    public async Task WaitForMapAsync(CancellationToken stop) => await feed.WaitForAsync(new Maps.Epoch(1), stop);

    /// <summary>Asks the other monitors, too. It is enough if one of them was told that the cluster is new.</summary>
    public async Task<bool> IsAllowedAsync(CancellationToken stop) =>
        IsAllowed((await Task.WhenAll(members.Others.Select(m => gateway.TryProbeAsync(m, confirm: false, stop)))).OfType<ProbeReply>());

    public bool IsAllowed(IEnumerable<ProbeReply> others)
    {
        bool isAllowed = MonitorDirectory.MayFound(settings.DataDirectory) || others.Any(static o => o.MayFound);
        if (!isAllowed && !_hasComplained)
        {
            _hasComplained = true;
            MonitorLog.MapLost(logger, Advice!);
        }

        return isAllowed;
    }
}
