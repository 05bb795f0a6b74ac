using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps.Monitors;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Hosting;
using Cairn.Monitor.Raft;
using Cairn.Security;

namespace Cairn.Monitor.Membership;

/// <summary>
/// The monitors known to this one, from its own state, which may be behind, and from what others have reported. The
/// configuration file is used only until the state has members.
/// </summary>
internal sealed class MonitorMembership(MonitorSettings settings, StateFeed feed)
{
    private volatile Report _reported = new(MonitorMap.None, 0);
    private volatile PeerCache _members = new(MonitorMap.None, settings.Members);

    public MonitorPeer Self => settings.Self;

    /// <summary>
    /// The monitor map in this monitor's own state, with any addresses that have yet to be committed.
    /// </summary>
    public MonitorMap Local => settings.Relocation.Apply(feed.State.Map?.Monitors ?? MonitorMap.None);

    /// <summary>The newest known monitor map, either this monitor's or another's.</summary>
    public MonitorMap Newest =>
        _reported is var reported && reported.IsNewerThan(Local, feed.State.Epoch.Value) ? reported.Map : Local;

    /// <summary>Whether the others have continued without this monitor, regardless of its own state.</summary>
    public bool IsExcluded =>
        _reported.Map is var reported && reported.Version > Local.Version && reported.FindMember(settings.Name) is null;

    /// <summary>The voting members, as far as this monitor knows.</summary>
    public IReadOnlyList<MonitorPeer> Members
    {
        get
        {
            MonitorMap newest = Newest;
            PeerCache members = _members;
            if (!ReferenceEquals(members.Source, newest))
            {
                _members = members = new PeerCache(
                    newest,
                    newest.Version == 0 ? settings.Members : [.. newest.Members.Select(MonitorPeer.From)]
                );
            }

            return members.All;
        }
    }

    public IEnumerable<MonitorPeer> Others => Members.Where(m => m.Name != settings.Name);

    /// <summary>
    /// All monitors that may have newer state than this one, including those in the configuration file. The file's
    /// sections may be outdated, so the plain addresses in mon_host are included too.
    /// </summary>
    public IEnumerable<MonitorPeer> KnownPeers =>
        Others
            .Concat(Local.Members.Select(MonitorPeer.From))
            .Concat(settings.Members)
            .Concat(settings.Hosts.Select(static h => new MonitorPeer(h.ToString(), h, h)))
            .Where(m => m.Name != settings.Name && m.Address != settings.Self.Address)
            .DistinctBy(static m => m.Address);

    /// <summary>Whether the entity is one of the cluster's monitors, or is joining.</summary>
    public bool IsKnownMonitor(EntityName entity) =>
        entity.Type == EntityType.Monitor
        && (
            Members.Any(m => m.Name == entity.Id)
            || Newest.FindJoining(entity.Id) is not null
            || Local.FindMember(entity.Id) is not null
        );

    /// <summary>
    /// Returns the reason why a certificate is rejected (it belongs to an unknown monitor or was revoked), or null if
    /// it is accepted. An OSD is not rejected for being absent from the map, because a newer map may contain it.
    /// </summary>
    public string? GetRejectionReason(Credential peer) =>
        peer.Name.Type switch
        {
            EntityType.Monitor when !IsKnownMonitor(peer.Name) => $"{peer.Name} is not a monitor in this cluster",
            EntityType.Osd
                when feed.State.Map is { } map && CertificateValidator.GetRefusalReason(peer.Name, map) is { } reason =>
                peer.GetRevocationReason(map) is null ? null : reason,
            _ => peer.GetRevocationReason(feed.State.Map),
        };

    public void UpdateFromProbe(ProbeReply reply)
    {
        Report received = new(settings.Relocation.Apply(MonitorMap.FromWire(reply.Monitors)), reply.Epoch);
        if (received.Map.Version > 0 && _reported is var known && !known.IsNewerThan(received.Map, received.Epoch))
        {
            _reported = received;
        }
    }

    /// <summary>
    /// Another monitor's map and epoch. The version does not change when a join is requested or canceled.
    /// </summary>
    private sealed record Report(MonitorMap Map, uint Epoch)
    {
        public bool IsNewerThan(MonitorMap other, uint epoch) =>
            (Map.Version, Epoch).CompareTo((other.Version, epoch)) > 0;
    }

    private sealed record PeerCache(MonitorMap Source, IReadOnlyList<MonitorPeer> All);
}
