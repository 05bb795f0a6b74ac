using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Decides which OSDs have been down for so long that their data must be recovered elsewhere.</summary>
public static class AutoOutPolicy
{
    /// <param name="nowMs">The current cluster time.</param>
    /// <param name="leaderForMs">
    /// How long this monitor has been the leader. After a power failure the monitors start first, and the OSDs then get
    /// the full interval.
    /// </param>
    public static ImmutableArray<OsdMarkOut> Evaluate(
        MonitorState state,
        LivenessOptions options,
        long nowMs,
        long leaderForMs
    )
    {
        if (
            state.Map is not { } map
            || options.DownOutIntervalMs == 0
            || map.Flags.HasFlag(OsdMapFlags.NoOut)
            || leaderForMs < options.DownOutIntervalMs
        )
        {
            return [];
        }

        var changes = ImmutableArray.CreateBuilder<OsdMarkOut>();
        int total = map.Osds.Count(o => o is { Destroyed: false });
        int remainingIn = map.Osds.Count(o => o is { In: true });
        Dictionary<int, bool> inDownSubtree = [];
        HashSet<OsdId> inMaintenance = [.. state.InMaintenance];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            OsdId osd = new(i);
            if (
                map.Osds[i] is not { Up: false, In: true } down
                || GetDownTimeMs(state, osd, nowMs) < options.DownOutIntervalMs
            )
            {
                continue;
            }

            if (state.GetOsdRecord(osd).NoOut || inMaintenance.Contains(osd))
            {
                continue;
            }

            // Computing this requires walking a rack, and the result is the same for all down OSDs of a host.
            int host = map.Crush.Tree.GetParents(i) is [int parent, ..] ? parent : i;
            if (!inDownSubtree.TryGetValue(host, out bool isSubtreeDown))
            {
                inDownSubtree[host] = isSubtreeDown =
                    FailureDomainResolver.FindDownSubtree(map, osd, options.DownOutSubtreeLimit) is not null;
            }

            if (isSubtreeDown || remainingIn - 1 < options.MinInRatio * total)
            {
                continue;
            }

            remainingIn--;
            changes.Add(
                new OsdMarkOut
                {
                    Osd = i,
                    DownAt = down.DownAt.Value,
                    Reason = $"down for {GetDownTimeMs(state, osd, nowMs) / 1000} s",
                }
            );
        }

        return changes.ToImmutable();
    }

    private static long GetDownTimeMs(MonitorState state, OsdId osd, long nowMs) =>
        state.GetOsdRecord(osd).DownSinceUnixMs is > 0 and long since ? nowMs - since : 0;
}
