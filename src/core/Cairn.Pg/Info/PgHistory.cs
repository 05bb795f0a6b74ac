using Cairn.Maps;

namespace Cairn.Pg.Info;

/// <summary>What the copies of a PG tell each other of its past. Merged by taking the newer of each field.</summary>
/// <remarks>Source: Ceph, <c>pg_history_t</c>.</remarks>
public sealed record PgHistory
{
    /// <summary>OSDs' clocks may differ by this much. A scrub dated further in the future comes from a wrong clock.</summary>
    private const long SkewMaxMs = 3_600_000;

    /// <summary>0 is a PG that is new.</summary>
    private const long LongAgoMs = 1;

    public Epoch EpochCreated { get; init; }

    /// <summary>The epoch of the newest activation that the whole acting set is known to have completed.</summary>
    public Epoch LastEpochStarted { get; init; }

    /// <summary>The first epoch of that activation's interval.</summary>
    public Epoch LastIntervalStarted { get; init; }

    public Epoch LastEpochClean { get; init; }

    public Epoch LastIntervalClean { get; init; }

    public Epoch LastEpochSplit { get; init; }

    /// <summary>The object and byte counts are wrong, for a reason other than a split, until the PG is clean in a later epoch.</summary>
    public Epoch LastEpochMiscounted { get; init; }

    /// <summary>
    /// A split can't tell the sizes of objects that are missing, nor does anyone know those of unfound ones an admin gave up on (maybe in
    /// the very epoch it was clean in before): they are counted when the PG is clean for the first time after it.
    /// </summary>
    public bool MustRecount =>
        LastEpochSplit > LastEpochClean || (LastEpochMiscounted > Epoch.None && LastEpochMiscounted >= LastEpochClean);

    /// <summary>The start of the current interval. It is derived from the maps, and not merged.</summary>
    public Epoch SameIntervalSince { get; init; }

    public Epoch SameUpSince { get; init; }

    public Epoch SamePrimarySince { get; init; }

    public long LastScrubUnixMs { get; init; }

    public long LastDeepScrubUnixMs { get; init; }

    public static bool IsAhead(long unixMs, long nowUnixMs) => unixMs > nowUnixMs + SkewMaxMs;

    public PgHistory MergeWith(PgHistory other, long nowUnixMs) => this with
    {
        EpochCreated = Newer(EpochCreated, other.EpochCreated),
        LastEpochStarted = Newer(LastEpochStarted, other.LastEpochStarted),
        LastIntervalStarted = Newer(LastIntervalStarted, other.LastIntervalStarted),
        LastEpochClean = Newer(LastEpochClean, other.LastEpochClean),
        LastIntervalClean = Newer(LastIntervalClean, other.LastIntervalClean),
        LastEpochSplit = Newer(LastEpochSplit, other.LastEpochSplit),
        LastEpochMiscounted = Newer(LastEpochMiscounted, other.LastEpochMiscounted),
        LastScrubUnixMs = Later(LastScrubUnixMs, other.LastScrubUnixMs, nowUnixMs),
        LastDeepScrubUnixMs = Later(LastDeepScrubUnixMs, other.LastDeepScrubUnixMs, nowUnixMs),
    };

    // If either time is in the future, the later one can't be determined. The result is then "long ago", which makes a scrub due. One is
    // needed, because the last scrub's findings are forgotten along with its date.
    private static long Later(long own, long other, long nowUnixMs) =>
        IsAhead(own, nowUnixMs) || IsAhead(other, nowUnixMs) ? LongAgoMs : Math.Max(own, other);

    private static Epoch Newer(Epoch a, Epoch b) => a > b ? a : b;
}
