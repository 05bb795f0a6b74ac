using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Decides which OSDs have been down for so long that their data must be recovered elsewhere.</summary>
public static class AutoOutPolicy
{
    /// <summary>Returns the OSDs to mark out now.</summary>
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
        OsdMap? map = state.Map;
        if (map is null || IsDisabled(map, options) || leaderForMs < options.DownOutIntervalMs)
        {
            return [];
        }

        // If an entire subtree, such as a rack, is down, the outage is probably temporary.
        Dictionary<int, bool> cacheByHost = [];
        IEnumerable<OsdMarkOut> candidates = FindOverdueOsds(state, map, options, nowMs)
            .Where(candidate => !IsInDownSubtree(map, new OsdId(candidate.Osd), options, cacheByHost));
        return LimitToMinInRatio(map, options, candidates);
    }

    /// <summary>
    /// Accepts candidates for as long as enough OSDs stay in. If too few did, the recovered data would overwhelm them.
    /// </summary>
    private static ImmutableArray<OsdMarkOut> LimitToMinInRatio(
        OsdMap map,
        LivenessOptions options,
        IEnumerable<OsdMarkOut> candidates
    )
    {
        int totalOsds = map.Osds.Count(osd => osd is { Destroyed: false });
        int remainingIn = map.Osds.Count(osd => osd is { In: true });
        var changes = ImmutableArray.CreateBuilder<OsdMarkOut>();
        foreach (OsdMarkOut candidate in candidates)
        {
            bool wouldLeaveTooFewIn = remainingIn - 1 < options.MinInRatio * totalOsds;
            if (!wouldLeaveTooFewIn)
            {
                changes.Add(candidate);
                remainingIn--;
            }
        }

        return changes.ToImmutable();
    }

    /// <summary>
    /// Lists, in order of ID, the OSDs that are still in after being down for the interval, except for those that an
    /// administrator keeps in.
    /// </summary>
    private static IEnumerable<OsdMarkOut> FindOverdueOsds(
        MonitorState state,
        OsdMap map,
        LivenessOptions options,
        long nowMs
    )
    {
        HashSet<OsdId> inMaintenance = [.. state.InMaintenance];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            OsdState? osdState = map.Osds[i];
            if (osdState is not { Up: false, In: true })
            {
                continue;
            }

            OsdId osd = new(i);
            OsdRecord record = state.GetOsdRecord(osd);
            long downForMs = GetDownTimeMs(record, nowMs);
            bool isKeptIn = record.NoOut || inMaintenance.Contains(osd);
            if (downForMs < options.DownOutIntervalMs || isKeptIn)
            {
                continue;
            }

            yield return new OsdMarkOut
            {
                Osd = i,
                DownAt = osdState.DownAt.Value,
                Reason = $"down for {downForMs / 1000} s",
            };
        }
    }

    private static bool IsDisabled(OsdMap map, LivenessOptions options) =>
        options.DownOutIntervalMs == 0 || map.Flags.HasFlag(OsdMapFlags.NoOut);

    private static long GetDownTimeMs(OsdRecord record, long nowMs) =>
        record.DownSinceUnixMs > 0 ? nowMs - record.DownSinceUnixMs : 0;

    /// <summary>
    /// Whether the OSD is in a bucket of type <see cref="LivenessOptions.DownOutSubtreeLimit"/> or higher that is
    /// entirely down. The result is cached, because computing it requires walking a rack, and it is the same for all
    /// down OSDs of a host.
    /// </summary>
    private static bool IsInDownSubtree(
        OsdMap map,
        OsdId osd,
        LivenessOptions options,
        Dictionary<int, bool> cacheByHost
    )
    {
        ImmutableArray<int> parents = map.Crush.Tree.GetParents(osd.Value);
        int host = parents.IsEmpty ? osd.Value : parents[0];
        if (!cacheByHost.TryGetValue(host, out bool isDown))
        {
            isDown = FailureDomainResolver.FindDownSubtree(map, osd, options.DownOutSubtreeLimit) is not null;
            cacheByHost[host] = isDown;
        }

        return isDown;
    }
}
