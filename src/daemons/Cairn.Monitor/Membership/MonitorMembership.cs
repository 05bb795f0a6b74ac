using Cairn.Common;
using Cairn.Configuration;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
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
    public MonitorMap Newest
    {
        get
        {
            Report reported = _reported;
            return reported.IsNewerThan(Local, feed.State.Epoch.Value) ? reported.Map : Local;
        }
    }

    /// <summary>Whether the others have continued without this monitor, regardless of its own state.</summary>
    public bool IsExcluded => Excludes(_reported.Map);

    /// <summary>The voting members, as far as this monitor knows.</summary>
    public IReadOnlyList<MonitorPeer> Members
    {
        get
        {
            MonitorMap newest = Newest;
            PeerCache cache = _members;
            if (ReferenceEquals(cache.Source, newest))
            {
                return cache.All;
            }

            IReadOnlyList<MonitorPeer> members =
                newest.Version == 0 ? settings.Members : [.. newest.Members.Select(MonitorPeer.From)];
            _members = new PeerCache(newest, members);
            return members;
        }
    }

    public IEnumerable<MonitorPeer> Others => Members.Where(m => m.Name != settings.Name);

    /// <summary>
    /// All monitors that may have newer state than this one, including those in the configuration file. The file's
    /// sections may be outdated, so the plain addresses in mon_host are included too.
    /// </summary>
    public IEnumerable<MonitorPeer> KnownPeers
    {
        get
        {
            IEnumerable<MonitorPeer> fromMaps = Others.Concat(Local.Members.Select(MonitorPeer.From));
            IEnumerable<MonitorPeer> fromFile = settings.Members.Concat(settings.Hosts.Select(CreateUnnamedPeer));
            return fromMaps.Concat(fromFile).Where(IsAnotherMonitor).DistinctBy(static peer => peer.Address);
        }
    }

    /// <summary>
    /// Whether this monitor may replace its state with one that it downloads outside of Raft. Any member can claim to be
    /// the leader, so only an action on this host allows it: creating the data directory, or changing the address.
    /// </summary>
    /// <param name="isNew">Whether this monitor has never been a member since its data directory was created.</param>
    public bool MayFetchState(bool isNew)
    {
        MonitorEntry? stored = Local.FindMember(settings.Name);
        bool hasMoved = stored is not null && stored != Self.ToEntry();
        return isNew || hasMoved;
    }

    /// <summary>Whether the entity is one of the cluster's monitors, or is joining.</summary>
    public bool IsKnownMonitor(EntityName entity)
    {
        if (entity.Type != EntityType.Monitor)
        {
            return false;
        }

        return Members.Any(member => member.Name == entity.Id)
            || Newest.FindJoining(entity.Id) is not null
            || Local.FindMember(entity.Id) is not null;
    }

    /// <summary>
    /// Returns the reason why a certificate is rejected (it belongs to an unknown monitor or was revoked), or null if
    /// it is accepted. An OSD is not rejected for being absent from the map, because a newer map may contain it.
    /// </summary>
    public string? GetRejectionReason(Credential peer)
    {
        if (peer.Name.Type == EntityType.Monitor && !IsKnownMonitor(peer.Name))
        {
            return $"{peer.Name} is not a monitor in this cluster";
        }

        OsdMap? map = feed.State.Map;
        if (peer.Name.Type == EntityType.Osd && map is not null)
        {
            string? missingOrDestroyedReason = CertificateValidator.GetRefusalReason(peer.Name, map);
            if (missingOrDestroyedReason is not null)
            {
                // Only revocation rejects such an OSD. This branch merely gives it a more helpful message.
                bool isRevoked = peer.GetRevocationReason(map) is not null;
                return isRevoked ? missingOrDestroyedReason : null;
            }
        }

        return peer.GetRevocationReason(feed.State.Map);
    }

    /// <summary>Records the monitor map in another monitor's reply, unless a newer one was reported before.</summary>
    public void UpdateFromProbe(ProbeReply reply)
    {
        MonitorMap map = settings.Relocation.Apply(MonitorMap.FromWire(reply.Monitors));
        if (map.Version > 0 && !_reported.IsNewerThan(map, reply.Epoch))
        {
            _reported = new Report(map, reply.Epoch);
        }
    }

    /// <summary>
    /// Records the replies to the leader. Its own map is the newest, so that no member can hide itself with another. The
    /// exception is a later map without this monitor, which shows that another was promoted in a recovery.
    /// </summary>
    public void UpdateAsLeader(IEnumerable<ProbeReply> replies)
    {
        if (!IsExcluded)
        {
            _reported = new Report(MonitorMap.None, 0);
        }

        foreach (ProbeReply reply in replies)
        {
            if (Excludes(MonitorMap.FromWire(reply.Monitors)))
            {
                UpdateFromProbe(reply);
            }
        }
    }

    /// <summary>
    /// Creates a peer for an address in mon_host. The address stands in for its name and Raft address.
    /// </summary>
    private static MonitorPeer CreateUnnamedPeer(HostPort address) => new(address.ToString(), address, address);

    private bool Excludes(MonitorMap reported) =>
        reported.Version > Local.Version && reported.FindMember(settings.Name) is null;

    private bool IsAnotherMonitor(MonitorPeer peer) =>
        peer.Name != settings.Name && peer.Address != settings.Self.Address;

    /// <summary>
    /// Another monitor's map and epoch. The epoch breaks ties, because the map's version does not change when a join is
    /// requested or canceled.
    /// </summary>
    private sealed record Report(MonitorMap Map, uint Epoch)
    {
        public bool IsNewerThan(MonitorMap other, uint epoch)
        {
            if (Map.Version != other.Version)
            {
                return Map.Version > other.Version;
            }

            return Epoch > epoch;
        }
    }

    private sealed record PeerCache(MonitorMap Source, IReadOnlyList<MonitorPeer> All);
}
