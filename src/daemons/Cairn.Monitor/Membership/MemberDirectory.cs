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
/// The monitors as this one knows them: from its own state, which may be behind, and from what others have told it. The configuration file
/// counts only until the state has members.
/// </summary>
internal sealed class MemberDirectory(MonitorSettings settings, StateFeed feed)
{
    private volatile MonitorMap _heard = MonitorMap.None;
    private volatile Peers _members = new(MonitorMap.None, settings.Members);

    public MonitorPeer Self => settings.Self;

    /// <summary>The monitor map in this monitor's own state.</summary>
    public MonitorMap Own => feed.State.Map?.Monitors ?? MonitorMap.None;

    /// <summary>The newest monitor map known, be it this monitor's or another's.</summary>
    public MonitorMap Newest => _heard is { } heard && heard.Version > Own.Version ? heard : Own;

    /// <summary>Others have gone on without this monitor, whatever its own state says.</summary>
    public bool IsLeftOut => _heard is { } heard && heard.Version > Own.Version && heard.Member(settings.Name) is null;

    /// <summary>The voting members, as far as this monitor knows.</summary>
    public IReadOnlyList<MonitorPeer> Members
    {
        get
        {
            MonitorMap newest = Newest;
            Peers members = _members;
            if (!ReferenceEquals(members.Of, newest))
            {
                _members = members = new Peers(newest, newest.Version == 0 ? settings.Members : [.. newest.Members.Select(MonitorPeer.Of)]);
            }

            return members.All;
        }
    }

    public IEnumerable<MonitorPeer> Others => Members.Where(m => m.Name != settings.Name);

    /// <summary>
    /// All monitors that may know more than this one, including those in the configuration file. The file's sections may be outdated, so
    /// the plain addresses in mon_host are included too.
    /// </summary>
    public IEnumerable<MonitorPeer> Advisers =>
        Others.Concat(Own.Members.Select(MonitorPeer.Of)).Concat(settings.Members)
            .Concat(settings.Hosts.Select(static h => new MonitorPeer(h.ToString(), h, h)))
            .Where(m => m.Name != settings.Name && m.Address != settings.Self.Address).DistinctBy(static m => m.Address);

    /// <summary>Whether it is one of the cluster's monitors, or is to become one.</summary>
    public bool IsKnown(EntityName entity) =>
        entity.Type == EntityType.Monitor
        && (Members.Any(m => m.Name == entity.Id) || Newest.Joiner(entity.Id) is not null || Own.Member(entity.Id) is not null);

    /// <summary>
    /// Returns why a certificate is not accepted: it belongs to an unknown monitor, or was revoked. Null if it is accepted. An OSD that is
    /// missing from the map is not rejected for that, because a newer map may have it.
    /// </summary>
    public string? ObjectionTo(Credential peer) => peer.Name.Type switch
    {
        EntityType.Monitor when !IsKnown(peer.Name) => $"{peer.Name} is no monitor of this cluster",
        EntityType.Osd when feed.State.Map is { } map && Roster.Objection(peer.Name, map) is { } gone =>
            peer.RevocationIn(map) is null ? null : gone,
        _ => peer.RevocationIn(feed.State.Map),
    };

    public void Hear(ProbeReply reply)
    {
        if (reply.Monitors is { } told && told.Version > 0 && told.Version >= Newest.Version)
        {
            _heard = MonitorMap.FromWire(told);
        }
    }

    private sealed record Peers(MonitorMap Of, IReadOnlyList<MonitorPeer> All);
}
