using Cairn.Maps;

namespace Cairn.Pg.Info;

/// <summary>
/// The history of a PG that its replicas share with each other. Two histories are merged by taking the newer value of
/// each field.
/// </summary>
/// <remarks>Source: Ceph, <c>pg_history_t</c>.</remarks>
public sealed record PgHistory
{
    /// <summary>
    /// The tolerated clock skew between OSDs. A scrub stamp further in the future comes from an incorrect clock.
    /// </summary>
    private const long MaxSkewMs = 3_600_000;

    /// <summary>The earliest scrub stamp. 0 is reserved for a new PG.</summary>
    private const long DistantPastMs = 1;

    /// <summary>The epoch in which the pool was created, or in which the PG was recreated after its loss.</summary>
    public Epoch EpochCreated { get; init; }

    /// <summary>The epoch of the newest activation that the entire acting set is known to have completed.</summary>
    public Epoch LastEpochStarted { get; init; }

    /// <summary>The first epoch of that activation's interval.</summary>
    public Epoch LastIntervalStarted { get; init; }

    public Epoch LastEpochClean { get; init; }

    public Epoch LastIntervalClean { get; init; }

    public Epoch LastEpochSplit { get; init; }

    /// <summary>
    /// The last epoch in which the object and byte counts became invalid for a reason other than a split. They stay
    /// invalid until the PG is clean in a later epoch.
    /// </summary>
    public Epoch LastEpochMiscounted { get; init; }

    /// <summary>
    /// Whether the stats must be recounted when the PG next becomes clean. A split only estimates them, and the sizes
    /// of unfound objects that were marked lost are unknown (this may happen in the same epoch in which the PG was last
    /// clean).
    /// </summary>
    public bool MustRecount
    {
        get
        {
            bool wasSplit = LastEpochSplit > LastEpochClean;
            bool wasMiscounted = LastEpochMiscounted > Epoch.None && LastEpochMiscounted >= LastEpochClean;
            return wasSplit || wasMiscounted;
        }
    }

    /// <summary>The start of the current interval. It is derived from the maps, and not merged.</summary>
    public Epoch SameIntervalSince { get; init; }

    public Epoch SameUpSince { get; init; }

    public Epoch SamePrimarySince { get; init; }

    public long LastScrubUnixMs { get; init; }

    public long LastDeepScrubUnixMs { get; init; }

    /// <summary>Whether a time is further in the future than the tolerated clock skew explains.</summary>
    public static bool IsInFuture(long unixMs, long nowUnixMs) => unixMs > nowUnixMs + MaxSkewMs;

    public PgHistory MergeWith(PgHistory other, long nowUnixMs) =>
        this with
        {
            EpochCreated = GetLaterEpoch(EpochCreated, other.EpochCreated),
            LastEpochStarted = GetLaterEpoch(LastEpochStarted, other.LastEpochStarted),
            LastIntervalStarted = GetLaterEpoch(LastIntervalStarted, other.LastIntervalStarted),
            LastEpochClean = GetLaterEpoch(LastEpochClean, other.LastEpochClean),
            LastIntervalClean = GetLaterEpoch(LastIntervalClean, other.LastIntervalClean),
            LastEpochSplit = GetLaterEpoch(LastEpochSplit, other.LastEpochSplit),
            LastEpochMiscounted = GetLaterEpoch(LastEpochMiscounted, other.LastEpochMiscounted),
            LastScrubUnixMs = MergeScrubStamps(LastScrubUnixMs, other.LastScrubUnixMs, nowUnixMs),
            LastDeepScrubUnixMs = MergeScrubStamps(LastDeepScrubUnixMs, other.LastDeepScrubUnixMs, nowUnixMs),
        };

    /// <summary>
    /// Returns the later of two scrub stamps. If either is in the future, the later one cannot be determined, and the
    /// result is in the distant past. That triggers a scrub, which is needed because the last scrub's findings are
    /// discarded along with its stamp.
    /// </summary>
    private static long MergeScrubStamps(long own, long other, long nowUnixMs) =>
        IsInFuture(own, nowUnixMs) || IsInFuture(other, nowUnixMs) ? DistantPastMs : Math.Max(own, other);

    private static Epoch GetLaterEpoch(Epoch a, Epoch b) => a > b ? a : b;
}
