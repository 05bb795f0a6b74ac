using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Decides which OSDs have been down for so long that their data must be recovered elsewhere. Whether it fits there is
/// up to <see cref="MarkOutCapacityPolicy"/>.
/// </summary>
public static class AutoOutPolicy
{
    /// <summary>Returns the OSDs that can be marked out now.</summary>
    /// <inheritdoc cref="Forecast" path="/param"/>
    public static ImmutableArray<OsdMarkOut> Evaluate(
        MonitorState state,
        LivenessOptions options,
        long nowMs,
        long leaderForMs
    )
    {
        IEnumerable<MarkOutForecast> ready = Forecast(state, options, nowMs, leaderForMs).Where(static f => f.IsReady);
        return [.. ready.Select(forecast => CreateMarkOut(state, forecast.Osd, nowMs))];
    }

    /// <summary>Determines for each OSD that is down but in when it will be marked out, or why it will not.</summary>
    /// <param name="nowMs">The current cluster time.</param>
    /// <param name="leaderForMs">
    /// How long this monitor has been the leader. After a power failure the monitors start first, and the OSDs then get
    /// the full interval.
    /// </param>
    public static IReadOnlyList<MarkOutForecast> Forecast(
        MonitorState state,
        LivenessOptions options,
        long nowMs,
        long leaderForMs
    )
    {
        OsdMap? map = state.Map;
        if (map is null)
        {
            return [];
        }

        HashSet<OsdId> inMaintenance = [.. state.InMaintenance];
        Dictionary<int, bool> cacheByHost = [];
        List<MarkOutForecast> forecasts = [];
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is not { Up: false, In: true })
            {
                continue;
            }

            OsdId osd = new(id);
            long waitedMs = Math.Min(GetDownTimeMs(state.GetOsdRecord(osd), nowMs), leaderForMs);
            long remainingMs = Math.Max(0, options.DownOutIntervalMs - waitedMs);
            string? blocker = FindBlocker(state, osd, options, inMaintenance, cacheByHost);
            forecasts.Add(new MarkOutForecast(osd, remainingMs, blocker));
        }

        return LimitToMinInRatio(map, options, forecasts);
    }

    private static string? FindBlocker(
        MonitorState state,
        OsdId osd,
        LivenessOptions options,
        HashSet<OsdId> inMaintenance,
        Dictionary<int, bool> cacheByHost
    )
    {
        OsdMap map = state.RequireMap();
        if (options.DownOutIntervalMs == 0)
        {
            return "mon_osd_down_out_interval is 0";
        }

        if (inMaintenance.Contains(osd))
        {
            return "it is in maintenance";
        }

        if (map.Flags.HasFlag(OsdMapFlags.NoOut) || state.GetOsdRecord(osd).NoOut)
        {
            return "noout is set";
        }

        // An administrator has marked it in before its first start.
        if (state.GetOsdRecord(osd).DownSinceUnixMs == 0)
        {
            return "it has never been up";
        }

        // If an entire subtree, such as a rack, is down, the outage is probably temporary.
        if (IsInDownSubtree(map, osd, options, cacheByHost))
        {
            return $"an entire {options.DownOutSubtreeLimit} or larger bucket is down (mon_osd_down_out_subtree_limit)";
        }

        return null;
    }

    /// <summary>
    /// Accepts OSDs in the order in which their intervals expire, for as long as enough stay in. If too few did, the recovered
    /// data would overwhelm them.
    /// </summary>
    private static List<MarkOutForecast> LimitToMinInRatio(
        OsdMap map,
        LivenessOptions options,
        List<MarkOutForecast> forecasts
    )
    {
        int totalOsds = map.Osds.Count(osd => osd is { Destroyed: false });
        int remainingIn = map.Osds.Count(osd => osd is { In: true });
        List<MarkOutForecast> limited = [];
        foreach (MarkOutForecast forecast in forecasts.OrderBy(static f => f.RemainingMs))
        {
            if (forecast.Blocker is not null)
            {
                limited.Add(forecast);
                continue;
            }

            bool wouldLeaveTooFewIn = remainingIn - 1 < options.MinInRatio * totalOsds;
            if (wouldLeaveTooFewIn)
            {
                limited.Add(forecast with { Blocker = "too few OSDs would stay in (mon_osd_min_in_ratio)" });
                continue;
            }

            limited.Add(forecast);
            remainingIn--;
        }

        return limited;
    }

    private static OsdMarkOut CreateMarkOut(MonitorState state, OsdId osd, long nowMs) =>
        new()
        {
            Osd = osd.Value,
            DownAt = state.RequireMap().GetOsd(osd)!.DownAt.Value,
            Reason = $"down for {GetDownTimeMs(state.GetOsdRecord(osd), nowMs) / 1000} s",
        };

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
        int host = map.GetHostId(osd);
        if (!cacheByHost.TryGetValue(host, out bool isDown))
        {
            isDown = FailureDomainResolver.FindDownSubtree(map, osd, options.DownOutSubtreeLimit) is not null;
            cacheByHost[host] = isDown;
        }

        return isDown;
    }
}
