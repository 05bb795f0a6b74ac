using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>Networks that still carry heartbeats, but so slowly that every write feels it.</summary>
internal static class NetworkHealth
{
    public static void Check(HealthInput input, HealthChecks checks)
    {
        Check(input, checks, "OSD_SLOW_PING_TIME_FRONT", onClusterNetwork: false);
        Check(input, checks, "OSD_SLOW_PING_TIME_BACK", onClusterNetwork: true);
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
