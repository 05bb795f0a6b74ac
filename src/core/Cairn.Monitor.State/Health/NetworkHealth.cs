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
        checks.AddIfAny("OSD_HOST_DOWN", HealthSeverity.HealthWarn, [.. DescribeDownHosts(input.Map)], n =>
            $"{n} host(s) with all OSDs down"
        );
        Check(input, checks, "OSD_SLOW_PING_TIME_FRONT", onClusterNetwork: false);
        Check(input, checks, "OSD_SLOW_PING_TIME_BACK", onClusterNetwork: true);
    }

    /// <summary>
    /// Describes the hosts whose OSDs are all down. With a single OSD, a host failure is indistinguishable from an OSD
    /// failure, which OSD_DOWN already covers.
    /// </summary>
    private static IEnumerable<string> DescribeDownHosts(OsdMap map)
    {
        int? type = map.Crush.FindType("host");
        foreach (
            CrushBucket host in map.Crush.Tree.RegularBuckets.Where(b =>
                b.Type == type && !FailureDomainResolver.HasUpOsd(map, b.Id)
            )
        )
        {
            if (
                map.Crush.Tree.GetDevicesUnder(host.Id).Count(osd => map.GetOsd(new OsdId(osd)) is { In: true })
                is > 1
                    and var osds
            )
            {
                yield return $"host {host.Name} ({osds} OSDs) is down; check its power and network, "
                    + "and list its OSDs with 'cairn osd tree'";
            }
        }
    }

    private static void Check(HealthInput input, HealthCheckCollector checks, string code, bool onClusterNetwork)
    {
        OsdMap map = input.Map;
        string[] slow =
        [
            .. input
                .Stats.Osds.Where(from => map.IsUp(new OsdId(from.Osd)))
                .SelectMany(from => from.SlowPeers.Select(to => (From: from.Osd, To: to)))
                .Where(pair => pair.To.OnClusterNetwork == onClusterNetwork && map.IsUp(new OsdId(pair.To.Osd)))
                .OrderByDescending(static pair => pair.To.RoundTripMs)
                .Select(pair =>
                    $"heartbeats from osd.{pair.From} ({OsdLocationFormatter.Format(map, pair.From)}) to osd.{pair.To.Osd} "
                    + $"({OsdLocationFormatter.Format(map, pair.To.Osd)}) take at least {pair.To.RoundTripMs} ms; "
                    + "check 'ip -s link' on both hosts"
                ),
        ];
        checks.AddIfAny(code, HealthSeverity.HealthWarn, slow, n =>
            $"slow OSD heartbeats on the {(onClusterNetwork ? "cluster" : "public")} network between {n} pair(s) of OSDs"
        );
    }
}
