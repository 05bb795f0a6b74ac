using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Pg.Info;
using Cairn.Pg.Split;

namespace Cairn.Pg.Intervals;

/// <summary>Follows the map epoch by epoch and detects where an interval ends.</summary>
/// <remarks>
/// Source: Ceph, <c>PastIntervals::is_new_interval</c> and <c>check_new_interval</c>. A new interval begins when the up
/// set, the acting set, a primary, size or min_size changes, when the PG splits, or when a member restarts. Before the
/// split that created it, a child's history is that of its parent.
/// </remarks>
internal sealed class IntervalTracker
{
    private readonly PgId _pg;
    private readonly PgMapper _mapper;

    public IntervalTracker(PgId pg, OsdMap map, PgMapper mapper)
    {
        _pg = pg;
        _mapper = mapper;
        Map = map;
        Pool = map.Pools[pg.Pool];
        PgMapping mapping = GetMapping(map, Pool);
        Current = Interval.From(map.Epoch, mapping, pg.Shard.IsValid);
        SameUpSince = map.Epoch;
        SamePrimarySince = map.Epoch;
    }

    public OsdMap Map { get; private set; }

    public Pool Pool { get; private set; }

    public Interval Current { get; private set; }

    public Epoch SameUpSince { get; private set; }

    public Epoch SamePrimarySince { get; private set; }

    /// <summary>Restores the start of the current interval from a stored history.</summary>
    public void Restore(PgHistory history)
    {
        Current = Current with { Since = history.SameIntervalSince };
        SameUpSince = history.SameUpSince;
        SamePrimarySince = history.SamePrimarySince;
    }

    /// <summary>Returns the history with the start of the current interval filled in.</summary>
    public PgHistory UpdateHistory(PgHistory history) =>
        history with
        {
            SameIntervalSince = Current.Since,
            SameUpSince = SameUpSince,
            SamePrimarySince = SamePrimarySince,
        };

    /// <summary>
    /// Moves to a newer map, which must contain the PG's pool. An interval is a run of map epochs in which the PG's
    /// OSDs and its pool's size settings stay the same.
    /// </summary>
    /// <returns>
    /// The interval that ended with the epoch before <paramref name="next"/>, or null if the interval continues.
    /// </returns>
    public PastInterval? Advance(OsdMap next, Epoch lastEpochClean)
    {
        Pool pool = next.Pools[_pg.Pool];
        PgMapping mapping = GetMapping(next, pool);
        OsdMap lastMap = Map;
        Pool lastPool = Pool;

        // StartsNewInterval compares the new Map and Pool with the saved ones, so they are replaced first.
        Map = next;
        Pool = pool;
        if (!StartsNewInterval(mapping, lastMap, lastPool))
        {
            return null;
        }

        Interval ended = Current;
        BeginInterval(next.Epoch, mapping);

        // MaybeWentRw means "may have become writable". One proof is that lastEpochClean, the last epoch in which the
        // PG was fully replicated, falls within the interval.
        bool mayHaveAcceptedWrites = MaybeWentRw(ended, lastMap, lastPool, lastEpochClean);
        return new PastInterval(
            First: ended.Since,
            Last: lastMap.Epoch,
            ended.UpOsds,
            ended.ActingOsds,
            ended.Primary.Osd,
            mayHaveAcceptedWrites
        );
    }

    /// <summary>Replaces the current interval, and records whether its up set and its primary have changed.</summary>
    private void BeginInterval(Epoch since, PgMapping mapping)
    {
        Interval previous = Current;
        Current = Interval.From(since, mapping, isSharded: _pg.Shard.IsValid);
        if (!previous.Up.AsSpan().SequenceEqual(Current.Up.AsSpan()))
        {
            SameUpSince = since;
        }

        if (previous.Primary != Current.Primary)
        {
            SamePrimarySince = since;
        }
    }

    /// <summary>
    /// Whether the new map ends the current interval, a run of epochs in which the PG's OSDs and size settings stay the
    /// same. <c>Map</c>, <c>Pool</c> and <c>mapping</c> are already new, while <c>Current</c> is still the old
    /// interval.
    /// </summary>
    private bool StartsNewInterval(PgMapping mapping, OsdMap lastMap, Pool lastPool)
    {
        // Maps that lack the pool are skipped, so a gap in the epochs means that the PG could not be served in between.
        if (Map.Epoch != lastMap.Epoch.Next)
        {
            return true;
        }

        if (!Current.HasSameMembers(mapping))
        {
            return true;
        }

        // A member that restarted has lost whatever it had not stored, even if no map showed it as down.
        if (HasAnyRestarted(Current.Acting, lastMap, Map) || HasAnyRestarted(Current.Up, lastMap, Map))
        {
            return true;
        }

        if (Pool.Size != lastPool.Size || Pool.MinSize != lastPool.MinSize)
        {
            return true;
        }

        return PgSplit.IsAffected(_pg, lastPool.PgNum, Pool.PgNum);
    }

    private static bool HasAnyRestarted(ImmutableArray<PeerId> members, OsdMap last, OsdMap next)
    {
        foreach (PeerId member in members)
        {
            if (last.GetOsd(member.Osd)?.UpFrom != next.GetOsd(member.Osd)?.UpFrom)
            {
                return true;
            }
        }

        return false;
    }

    /// <summary>Whether an interval that ended with the map <paramref name="last"/> may have accepted writes.</summary>
    /// <remarks>
    /// An interval cannot have gone active unless its primary's up_thru was raised during it. Peering can skip such an
    /// interval.
    /// </remarks>
    private static bool MaybeWentRw(Interval interval, OsdMap last, Pool pool, Epoch lastEpochClean)
    {
        OsdState? primary = last.GetOsd(interval.Primary.Osd);
        if (primary is null || interval.ActingCount < pool.MinSize)
        {
            return false;
        }

        bool wasUpThruRaised = primary.UpThru >= interval.Since && primary.UpFrom <= interval.Since;
        bool wasClean = lastEpochClean >= interval.Since && lastEpochClean <= last.Epoch;
        return wasUpThruRaised || wasClean;
    }

    private PgMapping GetMapping(OsdMap map, Pool pool) =>
        _mapper(map, PgSplit.GetAncestor(_pg.WithoutShard, pool.PgNum));
}
