using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Decides which OSDs have been down for so long that their data must be copied elsewhere.</summary>
public static class OutJudge
{
    /// <param name="nowMs">By the cluster's own time.</param>
    /// <param name="leadingForMs">
    /// How long this monitor has been the leader. After a power cut the monitors are back first, so the OSDs then get the whole interval.
    /// </param>
    public static ImmutableArray<OsdMarkOut> Judge(MonitorState state, LivenessOptions options, long nowMs, long leadingForMs)
    {
        if (state.Map is not { } map || options.DownOutIntervalMs == 0 || map.Flags.HasFlag(OsdMapFlags.NoOut)
            || leadingForMs < options.DownOutIntervalMs)
        {
            return [];
        }

        var verdicts = ImmutableArray.CreateBuilder<OsdMarkOut>();
        int exist = map.Osds.Count(o => o is { Destroyed: false });
        int stay = map.Osds.Count(o => o is { In: true });
        Dictionary<int, bool> inDownSubtree = [];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            OsdId osd = new(i);
            if (map.Osds[i] is not { Up: false, In: true } down || DownForMs(state, osd, nowMs) < options.DownOutIntervalMs)
            {
                continue;
            }

            if (state.OsdRecordOf(osd) is { NoOut: true } or { InMaintenance: true })
            {
                continue;
            }

            // The answer takes a walk over a rack, and is the same for all OSDs of a host that are down.
            int host = map.Crush.Tree.RealParentsOf(i) is [int parent, ..] ? parent : i;
            if (!inDownSubtree.TryGetValue(host, out bool isIn))
            {
                inDownSubtree[host] = isIn = Subtrees.DownSubtreeOf(map, osd, options.DownOutSubtreeLimit) is not null;
            }

            if (isIn || stay - 1 < options.InRatioMin * exist)
            {
                continue;
            }

            stay--;
            verdicts.Add(new OsdMarkOut
            {
                Osd = i,
                DownAt = down.DownAt.Value,
                Reason = $"down for {DownForMs(state, osd, nowMs) / 1000} s",
            });
        }

        return verdicts.ToImmutable();
    }

    private static long DownForMs(MonitorState state, OsdId osd, long nowMs) =>
        state.OsdRecordOf(osd).DownSinceUnixMs is > 0 and long since ? nowMs - since : 0;
}
