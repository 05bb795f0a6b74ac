using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>Checks whether the remaining OSDs can take over the PGs of those that are drained or discarded.</summary>
internal static class DrainChecker
{
    /// <summary>Checks that CRUSH can still find enough OSDs for every PG once the drain has begun.</summary>
    /// <param name="after">The map in which the OSDs have no weight.</param>
    /// <param name="mustBecomeClean">Whether PGs that are already undersized count as well.</param>
    /// <returns>The reason why CRUSH cannot place the PGs, or null if it can.</returns>
    public static string? CheckPlacement(OsdMap before, OsdMap after, bool mustBecomeClean)
    {
        // The eventual placement is the one that results once all down OSDs, except destroyed ones, are back up.
        Func<PgId, OsdId[]> getEventualOsdsBefore = SafetyPolicy.GetEventualPlacement(before);
        Func<PgId, OsdId[]> getEventualOsdsAfter = SafetyPolicy.GetEventualPlacement(after);
        List<PgId> undersized = [];
        foreach (PgId pg in after.EnumeratePgs())
        {
            int placed = getEventualOsdsAfter(pg).Length;
            if (placed >= after.Pools[pg.Pool].Size)
            {
                continue;
            }

            // Unless it must become clean, an undersized PG counts only if the drain leaves it with fewer OSDs.
            if (mustBecomeClean || placed < getEventualOsdsBefore(pg).Length)
            {
                undersized.Add(pg);
            }
        }

        if (undersized.Count == 0)
        {
            return null;
        }

        return $"{undersized.Count} PG(s) (for example {undersized[0]}) would become undersized, "
            + "because CRUSH cannot map them to enough other OSDs";
    }

    /// <summary>
    /// Checks whether an OSD's data can be discarded without draining it. Every PG must be active and have at least
    /// min_size complete replicas on other OSDs. All PGs are checked, because one that has moved off the OSD may still
    /// need its data.
    /// </summary>
    /// <returns>The reason why the data is still needed, or null if it is not.</returns>
    public static string? CheckDiscard(OsdMap map, OsdId osd, IEnumerable<PgView> pgs)
    {
        string[] dependent = [.. pgs.Select(view => DescribeDependency(map, osd, view)).OfType<string>()];
        if (dependent.Length == 0)
        {
            return null;
        }

        return $"{dependent.Length} PG(s) may still depend on {osd}, for example {dependent[0]}";
    }

    /// <summary>Describes why a PG may still need the data of an OSD, or returns null if it does not.</summary>
    private static string? DescribeDependency(OsdMap map, OsdId osd, PgView view)
    {
        PgStat? stat = view.Stat;
        bool isActive = view.States.HasFlag(PgStates.Active) && !view.States.HasFlag(PgStates.Stale);
        if (stat is null || stat.ObjectsUnfound > 0 || !isActive)
        {
            return $"{view.Pg}, which is {view.State}";
        }

        // An OSD that is down is not in any acting set, but may still have the only good replica.
        if (HasScrubErrorsOnOtherOsds(stat, osd))
        {
            return $"{view.Pg}, which has inconsistent replicas on other OSDs (run 'cairn scrub --repair {view.Pg}')";
        }

        int otherReplicas = view.CompleteReplicas.Count(replica => replica != osd);
        int minSize = map.Pools[view.Pg.Pool].MinSize;
        if (otherReplicas < minSize)
        {
            return $"{view.Pg}, which has {otherReplicas} complete replica(s) on other OSDs (min_size is {minSize})";
        }

        return null;
    }

    private static bool HasScrubErrorsOnOtherOsds(PgStat stat, OsdId osd)
    {
        long errorsOnOsd = stat
            .ScrubErrorsByOsd.Where(count => count.Osd == osd.Value)
            .Sum(static count => count.Errors);
        return stat.ScrubErrors > (ulong)errorsOnOsd;
    }
}
