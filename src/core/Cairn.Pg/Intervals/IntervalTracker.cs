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

    public PgHistory UpdateHistory(PgHistory history) =>
        history with
        {
            SameIntervalSince = Current.Since,
            SameUpSince = SameUpSince,
            SamePrimarySince = SamePrimarySince,
        };

    /// <returns>
    /// The interval that ended with the epoch before <paramref name="next"/>, or null if the interval continues. The
    /// pool must be in the map.
    /// </returns>
    public PastInterval? Advance(OsdMap next, Epoch lastEpochClean)
    {
        Pool pool = next.Pools[_pg.Pool];
        PgMapping mapping = GetMapping(next, pool);
        OsdMap last = Map;
        Pool lastPool = Pool;
        Interval interval = Current;
        Map = next;
        Pool = pool;
        bool isConsecutive = next.Epoch == last.Epoch.Next; // Otherwise the maps in between did not have the pool.
        if (
            isConsecutive
            && interval.HasSameMembers(mapping)
            && !HasAnyMemberRestarted(interval, last, next)
            && pool.Size == lastPool.Size
            && pool.MinSize == lastPool.MinSize
            && !PgSplit.IsAffected(_pg, lastPool.PgNum, pool.PgNum)
        )
        {
            return null;
        }

        Current = Interval.From(next.Epoch, mapping, _pg.Shard.IsValid);
        SameUpSince = interval.Up.AsSpan().SequenceEqual(Current.Up.AsSpan()) ? SameUpSince : next.Epoch;
        SamePrimarySince = interval.Primary == Current.Primary ? SamePrimarySince : next.Epoch;
        return new PastInterval(
            interval.Since,
            last.Epoch,
            interval.UpOsds,
            interval.ActingOsds,
            interval.Primary.Osd,
            MaybeWentRw(interval, last, lastPool, lastEpochClean)
        );
    }

    /// <summary>
    /// A member that restarted has lost whatever it had not stored, even if no map showed it as down.
    /// </summary>
    private static bool HasAnyMemberRestarted(Interval interval, OsdMap last, OsdMap next)
    {
        foreach ((OsdId osd, _) in interval.Acting)
        {
            if (last.GetOsd(osd)?.UpFrom != next.GetOsd(osd)?.UpFrom)
            {
                return true;
            }
        }

        foreach ((OsdId osd, _) in interval.Up)
        {
            if (last.GetOsd(osd)?.UpFrom != next.GetOsd(osd)?.UpFrom)
            {
                return true;
            }
        }

        return false;
    }

    /// <remarks>
    /// An interval cannot have gone active unless its primary's up_thru was raised during it. Peering can skip such an
    /// interval.
    /// </remarks>
    private static bool MaybeWentRw(Interval interval, OsdMap last, Pool pool, Epoch lastEpochClean)
    {
        if (last.GetOsd(interval.Primary.Osd) is not { } primary || interval.ActingCount < pool.MinSize)
        {
            return false;
        }

        return (primary.UpThru >= interval.Since && primary.UpFrom <= interval.Since)
            || (lastEpochClean >= interval.Since && lastEpochClean <= last.Epoch);
    }

    private PgMapping GetMapping(OsdMap map, Pool pool) =>
        _mapper(map, PgSplit.GetAncestor(_pg.WithoutShard, pool.PgNum));
}
