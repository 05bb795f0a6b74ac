using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports signs that a host or its network has failed, not a disk: all OSDs of a host are down, or heartbeats stay slow.
/// </summary>
internal static class NetworkHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        checks.AddIfAny("OSD_HOST_DOWN", HealthSeverity.HealthWarn, [.. HostsDown(input.Map)], n => $"{n} host(s) with all OSDs down");
        Check(input, checks, "OSD_SLOW_PING_TIME_FRONT", onClusterNetwork: false);
        Check(input, checks, "OSD_SLOW_PING_TIME_BACK", onClusterNetwork: true);
    }

    /// <summary>With a single OSD there is no telling whether the host or the OSD failed, and OSD_DOWN already covers it.</summary>
    private static IEnumerable<string> HostsDown(OsdMap map)
    {
        int? type = map.Crush.FindType("host");
        foreach (CrushBucket host in map.Crush.Tree.RealBuckets.Where(b => b.Type == type && !Subtrees.HasOsdUp(map, b.Id)))
        {
            if (map.Crush.Tree.DevicesUnder(host.Id).Count(osd => map.Osd(new OsdId(osd)) is { In: true }) is > 1 and var osds)
            {
                yield return $"host {host.Name} ({osds} OSDs) is down: see to its power and network; 'cairn osd tree' shows its OSDs";
            }
        }
    }

    private static void Check(HealthInput input, HealthChecks checks, string code, bool onClusterNetwork)
    {
        OsdMap map = input.Map;
        string[] slow =
        [
            .. input.Stats.Osds.Where(from => map.IsUp(new OsdId(from.Osd)))
                .SelectMany(from => from.SlowPeers.Select(to => (From: from.Osd, To: to)))
                .Where(pair => pair.To.OnClusterNetwork == onClusterNetwork && map.IsUp(new OsdId(pair.To.Osd)))
                .OrderByDescending(static pair => pair.To.AnswerMs)
                .Select(pair => $"from osd.{pair.From} ({OsdPlace.Of(map, pair.From)}) to osd.{pair.To.Osd} "
                    + $"({OsdPlace.Of(map, pair.To.Osd)}) it takes {pair.To.AnswerMs} ms or more: see 'ip -s link' on both"),
        ];
        checks.AddIfAny(
            code,
            HealthSeverity.HealthWarn,
            slow,
            n => $"heartbeats are slow on the {(onClusterNetwork ? "cluster" : "public")} network, between {n} pair(s) of OSDs");
    }
}
