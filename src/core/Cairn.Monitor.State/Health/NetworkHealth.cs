using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports signs that a host or its network has failed rather than a disk: all OSDs of a host are down, or heartbeats
/// are persistently slow.
/// </summary>
internal static class NetworkHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckDownHosts(input.Map, checks);
        CheckSlowHeartbeats(input, checks);
    }

    /// <summary>
    /// Reports the hosts whose OSDs are all down. With a single OSD, a host failure is indistinguishable from an OSD
    /// failure, which OSD_DOWN already covers.
    /// </summary>
    private static void CheckDownHosts(OsdMap map, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        int? hostType = map.Crush.FindType("host");
        foreach (CrushBucket bucket in map.Crush.Tree.RegularBuckets)
        {
            if (bucket.Type != hostType || FailureDomainResolver.HasUpOsd(map, bucket.Id))
            {
                continue;
            }

            IEnumerable<int> devices = map.Crush.Tree.GetDevicesUnder(bucket.Id);
            int inOsds = devices.Count(id => map.GetOsd(new OsdId(id)) is { In: true });
            if (inOsds > 1)
            {
                string detail = $"host {bucket.Name} ({inOsds} OSDs) is down";
                findings.Add(new Finding(HealthSubjectKind.Host, bucket.Name, detail));
            }
        }

        checks.AddIfAny("OSD_HOST_DOWN", HealthSeverity.HealthWarn, findings, count =>
            $"{count} host(s) with all OSDs down"
        );
    }

    private static void CheckSlowHeartbeats(HealthInput input, HealthCheckCollector checks)
    {
        List<string> onPublicNetwork = [];
        List<string> onClusterNetwork = [];
        foreach (SlowLink link in GetSlowLinks(input).OrderByDescending(static link => link.To.RoundTripMs))
        {
            List<string> detail = link.To.OnClusterNetwork ? onClusterNetwork : onPublicNetwork;
            detail.Add(FormatSlowLink(input.Map, link));
        }

        checks.AddIfAny("OSD_SLOW_PING_TIME_FRONT", HealthSeverity.HealthWarn, onPublicNetwork, count =>
            $"slow OSD heartbeats on the public network between {count} pair(s) of OSDs"
        );
        checks.AddIfAny("OSD_SLOW_PING_TIME_BACK", HealthSeverity.HealthWarn, onClusterNetwork, count =>
            $"slow OSD heartbeats on the cluster network between {count} pair(s) of OSDs"
        );
    }

    /// <summary>Returns the slow heartbeats between OSDs that are both up.</summary>
    private static IEnumerable<SlowLink> GetSlowLinks(HealthInput input)
    {
        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            foreach (SlowPeer peer in stat.SlowPeers)
            {
                if (input.Map.IsUp(new OsdId(peer.Osd)))
                {
                    yield return new SlowLink(stat.Osd, peer);
                }
            }
        }
    }

    private static string FormatSlowLink(OsdMap map, SlowLink link)
    {
        string fromLocation = OsdLocationFormatter.Format(map, link.FromOsd);
        string toLocation = OsdLocationFormatter.Format(map, link.To.Osd);
        return $"heartbeats from osd.{link.FromOsd} ({fromLocation}) to osd.{link.To.Osd} ({toLocation}) "
            + $"take at least {link.To.RoundTripMs} ms";
    }

    private readonly record struct SlowLink(int FromOsd, SlowPeer To);
}
