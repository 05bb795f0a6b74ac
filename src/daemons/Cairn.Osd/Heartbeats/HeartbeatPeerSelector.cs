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

    public static IReadOnlyList<(OsdId Osd, Epoch UpFrom)> Select(OsdMap map, OsdId whoami, IEnumerable<OsdId> pgPeers)
    {
        var chosen = new SortedDictionary<OsdId, Epoch>();
        foreach (OsdId osd in pgPeers)
        {
            Add(osd);
        }

        // Always select the nearest up OSDs on both sides, so that every OSD is monitored even before it has a PG.
        int count = map.Osds.Length;
        bool hasNext = false,
            hasPrevious = false;
        for (int distance = 1; distance < count && (chosen.Count < MinPeers || !hasNext || !hasPrevious); distance++)
        {
            hasNext |= Add(new OsdId((whoami.Value + distance) % count));
            hasPrevious |= Add(new OsdId((whoami.Value - distance + count) % count));
        }

        // Also select one OSD on the same host. The monitors count all reporters on a host as one, so the reporters
        // should be on different hosts.
        if (map.Crush.Tree.GetParents(whoami.Value) is [int host, ..])
        {
            _ = map
                .Crush.Tree.GetDevicesUnder(host)
                .OrderBy(osd => (osd - whoami.Value + count) % count)
                .Any(osd => Add(new OsdId(osd)));
        }

        foreach (OsdId osd in SelectDownWitnesses(map, whoami))
        {
            chosen[osd] = map.GetOsd(osd)!.UpFrom;
        }

        return [.. chosen.Select(p => (p.Key, p.Value))];

        bool Add(OsdId osd)
        {
            if (osd == whoami || map.GetOsd(osd) is not { Up: true } state)
            {
                return false;
            }

            chosen[osd] = state.UpFrom;
            return true;
        }
    }

    /// <summary>
    /// An OSD that was marked down boots only if a peer can connect to it. If most OSDs are down, the fault may lie
    /// with the few that are up, so down OSDs on other hosts are asked too. Otherwise they are not: the two sides of a
    /// partition would take turns being down.
    /// </summary>
    private static IEnumerable<OsdId> SelectDownWitnesses(OsdMap map, OsdId whoami)
    {
        if (map.IsUp(whoami))
        {
            return [];
        }

        int count = map.Osds.Length;
        int[] down =
        [
            .. Enumerable.Range(0, count).Where(osd => map.Osds[osd] is { Up: false, New: false, Destroyed: false }),
        ];
        IEnumerable<int> local = map.Crush.Tree.GetParents(whoami.Value) is [int host, ..]
            ? map.Crush.Tree.GetDevicesUnder(host)
            : [];
        return down.Length <= map.Osds.Count(static o => o is { Up: true })
            ? []
            : down.Except([whoami.Value, .. local])
                .OrderBy(osd => (osd - whoami.Value + count) % count)
                .Take(MinPeers)
                .Select(static osd => new OsdId(osd));
    }
}
