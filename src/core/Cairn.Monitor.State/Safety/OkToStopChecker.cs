using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Checks whether a set of OSDs can be stopped temporarily, at the same time, with every PG staying active. At least
/// min_size replicas must remain, and they must have every object. If a PG is already inactive, it may need any up OSD
/// to recover, so no OSD can be stopped.
/// </summary>
/// <remarks>Source: Ceph, <c>osd ok-to-stop</c>.</remarks>
public static class OkToStopChecker
{
    /// <summary>
    /// Returns whether the OSDs can stop at the same time. They cannot if a PG would become inactive, or already is.
    /// </summary>
    public static SafetyVerdict Check(OsdMap map, IReadOnlyCollection<OsdId> osds, IEnumerable<PgView> pgs)
    {
        OsdId[] stopping = [.. osds.Where(map.IsUp)];
        if (stopping.Length == 0)
        {
            return SafetyVerdict.Safe; // They are already down.
        }

        List<string> alreadyInactive = [];
        List<string> endangered = [];
        foreach (PgView view in pgs)
        {
            if (!view.States.HasFlag(PgStates.Active) || view.States.HasFlag(PgStates.Stale))
            {
                alreadyInactive.Add($"pg {view.Pg} is {view.State}");
                continue;
            }

            // The PG may finish moving before the OSDs actually stop, so both its current OSDs (the acting set) and its
            // future ones (the up set) are checked. Here, every stopping OSD counts as a requested one.
            string? problem = CheckActingSet(map, view, stopping);
            problem ??= CheckPlacement(map, view.Pg, view.Mapping.Up, requested: stopping, stopping: stopping);
            if (problem is not null)
            {
                endangered.Add(problem);
            }
        }

        return CreateVerdict(endangered, alreadyInactive);
    }

    /// <summary>
    /// Checks that a PG keeps min_size running OSDs. A PG that is on none of the requested OSDs is not affected by the
    /// request, and always passes.
    /// </summary>
    /// <param name="placed">The OSDs that the PG will be mapped to.</param>
    /// <param name="requested">The OSDs that are asking to stop.</param>
    /// <param name="stopping">The requested OSDs, and those that already have permission to stop.</param>
    /// <returns>The problem, or null.</returns>
    internal static string? CheckPlacement(
        OsdMap map,
        PgId pg,
        IEnumerable<OsdId> placed,
        OsdId[] requested,
        OsdId[] stopping
    )
    {
        if (!placed.Any(requested.Contains))
        {
            return null;
        }

        int remaining = placed.Count(osd => osd.IsValid && !stopping.Contains(osd));
        int minSize = map.Pools[pg.Pool].MinSize;
        if (remaining >= minSize)
        {
            return null;
        }

        return $"pg {pg} would be mapped to only {remaining} OSD(s) that keep running, "
            + $"but its pool's min_size is {minSize}";
    }

    /// <summary>
    /// Summarizes the descriptions of the PGs that would become inactive, and of those that already are.
    /// </summary>
    private static SafetyVerdict CreateVerdict(List<string> endangered, List<string> alreadyInactive)
    {
        if (endangered.Count > 0)
        {
            return SafetyVerdict.CreateUnsafe(
                ErrorCode.UnsafeToStop,
                $"{endangered.Count} PG(s) would become inactive; for example, {endangered[0]}",
                [.. endangered, .. alreadyInactive]
            );
        }

        if (alreadyInactive.Count > 0)
        {
            return SafetyVerdict.CreateUnsafe(
                ErrorCode.PgUnavailable,
                $"{alreadyInactive.Count} PG(s) are already inactive, "
                    + "and their recovery might depend on the specified OSDs; "
                    + $"for example, {alreadyInactive[0]}",
                [.. alreadyInactive]
            );
        }

        return SafetyVerdict.Safe;
    }

    /// <summary>Checks that a PG keeps min_size complete replicas, if a member of its acting set is stopping.</summary>
    /// <returns>The problem, or null.</returns>
    private static string? CheckActingSet(OsdMap map, PgView view, OsdId[] stopping)
    {
        if (!view.Mapping.Acting.Any(stopping.Contains))
        {
            return null;
        }

        int remaining = view.CompleteReplicas.Count(osd => !stopping.Contains(osd));
        int minSize = map.Pools[view.Pg.Pool].MinSize;
        if (remaining >= minSize)
        {
            return null;
        }

        string replicas = remaining == 1 ? "replica" : "replicas";
        return $"pg {view.Pg} ({view.State}) would have {remaining} complete {replicas} left, "
            + $"but its pool's min_size is {minSize}";
    }
}
