using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;

namespace Cairn.Monitor.State.Health;

/// <summary>What points at a host or its network rather than at a disk: all OSDs of a host down, and heartbeats that stay slow.</summary>
internal static class NetworkHealth
{
    /// <summary>A host that was busy for a moment is no news.</summary>
    private const long SlowForMs = 60_000;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        checks.AddIfAny("OSD_HOST_DOWN", HealthSeverity.HealthWarn, [.. HostsDown(input.Map)], n => $"{n} host(s) with all OSDs down");
        checks.AddIfAny(
            "OSD_SLOW_PING_TIME_FRONT",
            HealthSeverity.HealthWarn,
            [
                .. input.Stats.Osds
                    .Where(s => input.Map.IsUp(new OsdId(s.Osd)) && input.Stats.SlowPingsForMs(new OsdId(s.Osd)) >= SlowForMs)
                    .Select(s => $"osd.{s.Osd} ({OsdPlace.Of(input.Map, s.Osd)}) waits up to {s.SlowestHeartbeatMs} ms for its peers: "
                        + "'cairn osd perf' shows who else does, 'ip -s link' on that host whether packets are lost"),
            ],
            n => $"slow heartbeats on {n} OSD(s)");
    }

    /// <summary>Of a host with a single OSD nobody can tell that it is the host, and OSD_DOWN says it all.</summary>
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
}
