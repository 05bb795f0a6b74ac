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
    public static SafetyVerdict Check(OsdMap map, IReadOnlyCollection<OsdId> osds, IEnumerable<PgView> pgs)
    {
        OsdId[] stopping = [.. osds.Where(map.IsUp)];
        if (stopping.Length == 0)
        {
            return SafetyVerdict.Safe; // They are already down.
        }

        List<string> inactive = [],
            affected = [];
        foreach (PgView view in pgs)
        {
            if (!view.States.HasFlag(PgStates.Active) || view.States.HasFlag(PgStates.Stale))
            {
                inactive.Add($"pg {view.Pg} is {view.State}");
            }
            else if (
                CountRemainingReplicas(view, stopping) is { } remaining
                && map.Pools[view.Pg.Pool].MinSize is var min
                && remaining < min
            )
            {
                string replicas = remaining == 1 ? "replica" : "replicas";
                affected.Add(
                    $"pg {view.Pg} ({view.State}) would have {remaining} complete {replicas} left, but its pool's min_size is {min}"
                );
            }
            else if (CheckPlacement(map, view.Pg, view.Mapping.Up, stopping, stopping) is { } problem)
            {
                affected.Add(problem); // The permission to stop outlasts the backfill.
            }
        }

        return affected.Count > 0
                ? SafetyVerdict.CreateUnsafe(
                    ErrorCode.UnsafeToStop,
                    $"{affected.Count} PG(s) would become inactive; for example, pg {FormatFirstExample(affected)}",
                    [.. affected, .. inactive]
                )
            : inactive.Count > 0
                ? SafetyVerdict.CreateUnsafe(
                    ErrorCode.PgUnavailable,
                    $"{inactive.Count} PG(s) are already inactive, and their recovery might depend on the specified OSDs; for example, "
                        + $"pg {FormatFirstExample(inactive)}",
                    [.. inactive]
                )
            : SafetyVerdict.Safe;
    }

    /// <summary>
    /// Checks the OSDs that a PG will have, if they include one of the <paramref name="requested"/> ones.
    /// </summary>
    /// <returns>The problem, or null.</returns>
    internal static string? CheckPlacement(
        OsdMap map,
        PgId pg,
        IEnumerable<OsdId> placed,
        OsdId[] requested,
        OsdId[] stopping
    ) =>
        placed.Any(requested.Contains)
        && placed.Count(o => o.IsValid && !stopping.Contains(o)) is var remaining
        && map.Pools[pg.Pool].MinSize is var min
        && remaining < min
            ? $"pg {pg} would be mapped to only {remaining} OSD(s) that keep running, but its pool's min_size is {min}"
            : null;

    /// <returns>
    /// The number of complete replicas that would remain, or null if none of this PG's OSDs is stopping.
    /// </returns>
    private static int? CountRemainingReplicas(PgView view, OsdId[] stopping) =>
        view.Mapping.Acting.Any(stopping.Contains) ? view.CompleteReplicas.Count(o => !stopping.Contains(o)) : null;

    private static string FormatFirstExample(List<string> lines) => lines[0]["pg ".Length..];
}
