using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Osd.Heartbeats;

/// <summary>
/// Selects this OSD's heartbeat peers: those that share PGs with it, and some with neighboring IDs, so that every OSD
/// is monitored.
/// </summary>
/// <remarks>Source: Ceph, <c>OSD::maybe_update_heartbeat_peers</c> with <c>osd_heartbeat_min_peers</c>.</remarks>
internal static class HeartbeatPeerSelector
{
    public const int MinPeers = 10;

    /// <summary>Returns the peers in the order of their IDs, each with its current incarnation.</summary>
    public static IReadOnlyList<(OsdId Osd, Epoch UpFrom)> Select(OsdMap map, OsdId whoami, IEnumerable<OsdId> pgPeers)
    {
        // An OSD that kept its peers while it was down would report their old failures as soon as it had booted.
        if (!map.IsUp(whoami))
        {
            return [];
        }

        var chosen = new SortedDictionary<OsdId, Epoch>();
        foreach (OsdId osd in pgPeers)
        {
            AddIfUpPeer(chosen, map, whoami, osd);
        }

        AddNeighbors(chosen, map, whoami);
        AddPeerOnSameHost(chosen, map, whoami);
        return [.. chosen.Select(static peer => (peer.Key, peer.Value))];
    }

    /// <summary>
    /// Adds OSDs with neighboring IDs until there are enough peers. The nearest up OSDs on both sides are always added,
    /// so that every OSD is monitored even before it has a PG.
    /// </summary>
    private static void AddNeighbors(SortedDictionary<OsdId, Epoch> chosen, OsdMap map, OsdId whoami)
    {
        int count = map.Osds.Length;
        bool hasNext = false;
        bool hasPrevious = false;
        for (int distance = 1; distance < count; distance++)
        {
            if (chosen.Count >= MinPeers && hasNext && hasPrevious)
            {
                return;
            }

            var next = new OsdId((whoami.Value + distance) % count);
            hasNext |= AddIfUpPeer(chosen, map, whoami, next);

            var previous = new OsdId((whoami.Value - distance + count) % count);
            hasPrevious |= AddIfUpPeer(chosen, map, whoami, previous);
        }
    }

    /// <summary>
    /// Adds one OSD on the same host. The monitors count all reporters on a host as one, so the reporters
    /// should be on different hosts.
    /// </summary>
    private static void AddPeerOnSameHost(SortedDictionary<OsdId, Epoch> chosen, OsdMap map, OsdId whoami)
    {
        IEnumerable<int> localOsds = GetOsdsOnSameHost(map, whoami);
        foreach (int osd in OrderByDistance(localOsds, map, whoami))
        {
            bool isChosen = AddIfUpPeer(chosen, map, whoami, new OsdId(osd));
            if (isChosen)
            {
                return;
            }
        }
    }

    /// <summary>
    /// Adds an OSD, unless it is down or is this OSD. Returns true if it is now among the chosen peers.
    /// </summary>
    private static bool AddIfUpPeer(SortedDictionary<OsdId, Epoch> chosen, OsdMap map, OsdId whoami, OsdId osd)
    {
        OsdState? state = map.GetOsd(osd);
        if (osd == whoami || state is null || !state.Up)
        {
            return false;
        }

        chosen[osd] = state.UpFrom;
        return true;
    }

    /// <summary>Returns the OSDs in this OSD's CRUSH bucket, including itself, or none if it is in no bucket.</summary>
    private static ImmutableSortedSet<int> GetOsdsOnSameHost(OsdMap map, OsdId whoami)
    {
        ImmutableArray<int> parents = map.Crush.Tree.GetParents(whoami.Value);
        return parents.IsEmpty ? [] : map.Crush.Tree.GetDevicesUnder(parents[0]);
    }

    /// <summary>Sorts OSDs by ID, starting at this OSD's ID and wrapping around.</summary>
    private static IEnumerable<int> OrderByDistance(IEnumerable<int> osds, OsdMap map, OsdId whoami)
    {
        int count = map.Osds.Length;
        return osds.OrderBy(osd => (osd - whoami.Value + count) % count);
    }
}
