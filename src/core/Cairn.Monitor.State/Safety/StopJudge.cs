using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Safety;

/// <summary>
/// Whether OSDs may stop for a while, all of them at once, with every PG still serving: as many copies must stay as its pool's min_size,
/// and those must have every object. A PG that does not serve now may need any OSD that is up to serve again: then none may stop.
/// </summary>
/// <remarks>Source: Ceph, <c>osd ok-to-stop</c>.</remarks>
public static class StopJudge
{
    public static Verdict Judge(OsdMap map, IReadOnlyCollection<OsdId> osds, IEnumerable<PgView> pgs)
    {
        OsdId[] stopping = [.. osds.Where(map.IsUp)];
        if (stopping.Length == 0)
        {
            return Verdict.Yes; // They are already down.
        }

        List<string> idle = [], ending = [];
        foreach (PgView view in pgs)
        {
            if (!view.States.HasFlag(PgStates.Active) || view.States.HasFlag(PgStates.Stale))
            {
                idle.Add($"pg {view.Pg} is {view.State}");
            }
            else if (Left(view, stopping) is { } left && map.Pools[view.Pg.Pool].MinSize is var min && left < min)
            {
                string copies = left == 1 ? "copy" : "copies";
                ending.Add($"pg {view.Pg} ({view.State}) would have {left} whole {copies} left, its pool's min_size is {min}");
            }
        }

        return ending.Count > 0
            ? Verdict.No(ErrorCode.UnsafeToStop, $"{ending.Count} PGs would stop serving, such as {First(ending)}", [.. ending, .. idle])
            : idle.Count > 0
            ? Verdict.No(
                ErrorCode.PgUnavailable,
                $"{idle.Count} PGs do not serve now, and may need any OSD to serve again: {First(idle)}",
                [.. idle])
            : Verdict.Yes;
    }

    /// <returns>The number of complete copies that remain, or null if no OSD of this PG stops.</returns>
    private static int? Left(PgView view, OsdId[] stopping) => view.Mapping.Acting.Any(stopping.Contains)
        ? view.WholeCopies.Count(o => !stopping.Contains(o))
        : null;

    private static string First(List<string> lines) => lines[0]["pg ".Length..];
}
