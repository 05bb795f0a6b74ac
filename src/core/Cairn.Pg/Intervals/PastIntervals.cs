using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Info;

namespace Cairn.Pg.Intervals;

/// <summary>
/// The intervals since the PG was last known clean, oldest first: whoever may have taken writes in them must be heard before new ones.
/// </summary>
/// <remarks>Source: Ceph, <c>PastIntervals</c>.</remarks>
public sealed record PastIntervals(ImmutableArray<PastInterval> Intervals)
{
    public static PastIntervals None { get; } = new([]);

    public bool IsEmpty => Intervals.IsEmpty;

    public Epoch First => IsEmpty ? Epoch.None : Intervals[0].First;

    /// <summary>Whether some interval <see cref="PastInterval.IsUnknown"/>.</summary>
    private bool HasGap => Intervals.Any(static i => i.IsUnknown);

    public PastIntervals Add(PastInterval interval) => new(Intervals.Add(interval));

    /// <summary>
    /// Of two tellings of the same past, the one that reaches back further. One with a gap gives way to one without, and is not taken over
    /// by a copy that needs no past, since its PG is clean.
    /// </summary>
    public PastIntervals MergeWith(PastIntervals other)
    {
        if (other.IsEmpty)
        {
            return this;
        }

        bool hasGap = HasGap;
        return hasGap != other.HasGap ? (hasGap ? other : this)
            : IsEmpty || other.First < First ? other : this;
    }

    /// <summary>Rebuilds, from maps, the past of a PG that this OSD has no copy of.</summary>
    /// <param name="maps">Every map in order, from the pool's creation (or the oldest map left) to the present.</param>
    /// <returns>The past intervals, and the history that goes with them; give both to <see cref="PlacementGroup.Create"/>.</returns>
    public static (PastIntervals Past, PgHistory History) Build(PgId pg, IEnumerable<OsdMap> maps, PgMapper mapper)
    {
        IntervalTracker? tracker = null;
        PastIntervals past = None;
        var history = new PgHistory();
        foreach (OsdMap map in maps)
        {
            if (!map.Pools.TryGetValue(pg.Pool, out Pool? pool))
            {
                continue;
            }

            if (tracker is null)
            {
                tracker = new IntervalTracker(pg, map, mapper);
                history = history with { EpochCreated = pool.CreatedIn };
                past = pool.CreatedIn < map.Epoch ? past.Add(PastInterval.Unknown(pool.CreatedIn, new Epoch(map.Epoch.Value - 1))) : past;
            }
            else if (tracker.Advance(map, Epoch.None) is { } ended)
            {
                past = past.Add(ended);
            }
        }

        Invariant.Require(tracker is not null, $"no map has the pool of pg {pg}");
        return (past, tracker.Stamp(history));
    }
}
