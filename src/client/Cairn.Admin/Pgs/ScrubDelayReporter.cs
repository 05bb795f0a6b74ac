using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Admin.Pgs;

/// <summary>
/// Explains why scrubs have not started. A PG defers scrubbing until it is clean, which can take as long as an OSD
/// stays down.
/// </summary>
internal sealed class ScrubDelayReporter(Action<string> notify)
{
    private readonly HashSet<PgId> _reported = [];

    /// <summary>Reports the reason, once for each PG.</summary>
    /// <param name="waiting">The PGs that were asked to scrub and have not done so yet.</param>
    /// <param name="getMapAsync">Fetches the map. Called only if there is something to report.</param>
    public async Task ReportAsync(IEnumerable<PgStat> waiting, Func<Task<OsdMap>> getMapAsync)
    {
        List<PgStat> delayed =
        [
            .. waiting.Where(s => !s.States.HasFlag(PgStates.Clean) && _reported.Add(new PgId(s.Pool, s.Seed))),
        ];
        foreach (PgStat repairing in delayed.Where(static s => s.States.HasFlag(PgStates.Repair)))
        {
            notify(
                $"{new PgId(repairing.Pool, repairing.Seed)} is {repairing.State}; waiting for recovery to replace the bad copies"
            );
        }

        delayed.RemoveAll(static s => s.States.HasFlag(PgStates.Repair));
        if (delayed.Count == 0)
        {
            return;
        }

        OsdMap map = await getMapAsync();
        IEnumerable<OsdId> all = Enumerable.Range(0, map.Osds.Length).Select(static i => new OsdId(i));
        List<OsdId> down = [.. all.Where(o => map.GetOsd(o) is { Up: false, In: true })];
        string example = $"{new PgId(delayed[0].Pool, delayed[0].Seed)} is {delayed[0].State}";
        notify(
            (
                delayed.Count == 1
                    ? $"{example} and will be scrubbed once it is clean"
                    : $"{delayed.Count} PGs will be scrubbed once they are clean (for example, {example})"
            ) + (down.Count == 0 ? "" : $"; {string.Join(", ", down)} {(down.Count == 1 ? "is" : "are")} down")
        );
    }
}
