using Cairn.Admin.Connection;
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

    /// <summary>Why none of the waiting PGs can be scrubbed, or null if some can. Any thread may ask.</summary>
    public string? WaitReason { get; private set; }

    /// <summary>
    /// Notifies the user of the waiting PGs that are not clean, once for each PG. A PG that is being repaired gets its
    /// own notice, and all others share one.
    /// </summary>
    /// <param name="waiting">The PGs that were asked to scrub and have not done so yet.</param>
    /// <param name="getMapAsync">Fetches the map. It is called only if there is something to report.</param>
    public async Task ReportAsync(IReadOnlyList<PgStat> waiting, Func<Task<OsdMap>> getMapAsync)
    {
        bool canAdvance = waiting.Any(static s =>
            s.States.HasFlag(PgStates.Clean) || s.States.HasFlag(PgStates.Repair)
        );
        WaitReason = canAdvance || waiting.Count == 0 ? null : DescribeDelayedPgs(waiting);

        List<PgStat> delayed = [];
        foreach (PgStat stat in waiting.Where(static s => !s.States.HasFlag(PgStates.Clean)))
        {
            PgId pg = new(stat.Pool, stat.Seed);
            bool isFirstReport = _reported.Add(pg);
            if (!isFirstReport)
            {
                continue;
            }

            if (stat.States.HasFlag(PgStates.Repair))
            {
                notify($"{pg} is {stat.State}; waiting for recovery to replace the bad copies");
            }
            else
            {
                delayed.Add(stat);
            }
        }

        if (delayed.Count == 0)
        {
            return;
        }

        OsdMap map = await getMapAsync();
        notify(DescribeDelayedPgs(delayed) + DescribeDownOsds(map));
    }

    private static string DescribeDelayedPgs(IReadOnlyList<PgStat> delayed)
    {
        PgStat first = delayed[0];
        string example = $"{new PgId(first.Pool, first.Seed)} is {first.State}";
        if (delayed.Count == 1)
        {
            return $"{example} and will be scrubbed once it is clean";
        }

        return $"{delayed.Count} PGs will be scrubbed once they are clean (for example, {example})";
    }

    /// <summary>
    /// Returns a clause that names the OSDs that are down but still in. It is empty if there are none.
    /// </summary>
    private static string DescribeDownOsds(OsdMap map)
    {
        List<OsdId> down = [.. map.GetOsdIds().Where(o => map.GetOsd(o) is { Up: false, In: true })];
        if (down.Count == 0)
        {
            return "";
        }

        string verb = down.Count == 1 ? "is" : "are";
        return $"; {string.Join(", ", down)} {verb} down";
    }
}
