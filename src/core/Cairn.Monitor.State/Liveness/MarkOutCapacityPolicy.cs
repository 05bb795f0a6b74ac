using Cairn.Maps;
using Cairn.Monitor.State.Safety;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Liveness;

/// <summary>
/// Keeps a down OSD in if the others have no room for its data. Its PGs then stay degraded, whereas a full OSD would
/// block writes, and would not complete their recovery either.
/// </summary>
public static class MarkOutCapacityPolicy
{
    /// <summary>Finds the OSDs that must stay in, among those whose interval has expired.</summary>
    /// <returns>The reason for each, as a clause that can follow "because".</returns>
    public static IReadOnlyDictionary<OsdId, string> FindBlockers(
        OsdMap map,
        IEnumerable<OsdMarkOut> candidates,
        ClusterObservation seen
    )
    {
        // The candidates of a host are judged together. One at a time, each would count on the others to take its data.
        IEnumerable<OsdId> candidateOsds = candidates.Select(static markOut => new OsdId(markOut.Osd));
        var hosts = candidateOsds.GroupBy(map.GetHostId);

        Dictionary<OsdId, string> blockers = [];
        OsdMap accepted = map;
        foreach (IGrouping<int, OsdId> osds in hosts)
        {
            OsdMap trial = MarkOut(accepted, osds);
            string? problem = CapacityChecker.Check(trial, seen, before: accepted);
            if (problem is null)
            {
                accepted = trial;
                continue;
            }

            foreach (OsdId osd in osds)
            {
                blockers.Add(osd, $"{problem}; replace its disk, add OSDs, or delete data");
            }
        }

        return blockers;
    }

    /// <summary>Adds the result of <see cref="FindBlockers"/> to the forecasts that nothing else blocks.</summary>
    public static IReadOnlyList<MarkOutForecast> AddBlockers(
        IEnumerable<MarkOutForecast> forecasts,
        IReadOnlyDictionary<OsdId, string> blockers
    ) => [.. forecasts.Select(f => f.IsReady ? f with { Blocker = blockers.GetValueOrDefault(f.Osd) } : f)];

    private static OsdMap MarkOut(OsdMap map, IEnumerable<OsdId> osds)
    {
        var states = map.Osds.ToBuilder();
        foreach (OsdId osd in osds)
        {
            states[osd.Value] = states[osd.Value]! with { Weight = 0 };
        }

        return map with
        {
            Osds = states.ToImmutable(),
        };
    }
}
