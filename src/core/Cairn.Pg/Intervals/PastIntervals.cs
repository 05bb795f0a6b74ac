using System.Collections.Immutable;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Pg.Info;
using LossKind = Cairn.Maps.Wire.LossKind;

namespace Cairn.Pg.Intervals;

/// <summary>
/// The intervals since the PG was last known to be clean, oldest first. OSDs that may have accepted writes in them must
/// be queried before the PG accepts new writes.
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
    /// Returns whichever of two sets of past intervals reaches back further. A set without a gap is preferred to one
    /// with a gap, and a clean PG, which needs no past intervals, never adopts a set with a gap.
    /// </summary>
    public PastIntervals MergeWith(PastIntervals other)
    {
        if (other.IsEmpty)
        {
            return this;
        }

        bool hasGap = HasGap;
        if (hasGap != other.HasGap)
        {
            return hasGap ? other : this;
        }

        bool otherReachesFurther = IsEmpty || other.First < First;
        return otherReachesFurther ? other : this;
    }

    /// <summary>
    /// Rebuilds from the maps the past intervals (periods with an unchanged set of OSDs) of a PG that does not exist on
    /// this OSD.
    /// </summary>
    /// <param name="maps">
    /// Every map in order, from the pool's creation (or the oldest retained map) to the present.
    /// </param>
    /// <returns>
    /// The past intervals and the corresponding history. Pass both to <see cref="PlacementGroup.Create"/>.
    /// </returns>
    public static (PastIntervals Past, PgHistory History) Build(PgId pg, IReadOnlyList<OsdMap> maps, PgMapper mapper)
    {
        // A PG whose loss has been accepted starts a new history in that epoch.
        Epoch recreatedIn = maps[^1].Losses.GetAcceptedIn(pg, LossKind.AllObjects);

        IntervalTracker? tracker = null;
        PastIntervals past = None;
        var history = new PgHistory();
        foreach (OsdMap map in maps)
        {
            if (map.Epoch < recreatedIn || !map.Pools.TryGetValue(pg.Pool, out Pool? pool))
            {
                continue;
            }

            // The first map that contains the pool starts the first known interval. If the PG is older than that map,
            // the time before it becomes one unknown interval. Otherwise past stays empty.
            if (tracker is null)
            {
                tracker = new IntervalTracker(pg, map, mapper);
                Epoch createdIn = recreatedIn > pool.CreatedIn ? recreatedIn : pool.CreatedIn;
                history = history with { EpochCreated = createdIn };
                past = CreateForTrimmedMaps(createdIn, firstKnown: map.Epoch);
                continue;
            }

            // The maps do not record when the PG was last clean (fully replicated), so no such epoch is passed.
            PastInterval? ended = tracker.Advance(map, lastEpochClean: Epoch.None);
            if (ended is not null)
            {
                past = past.Add(ended);
            }
        }

        Invariant.Require(tracker is not null, $"the pool for pg {pg} does not exist in any OSD map epoch");
        return (past, tracker.UpdateHistory(history));
    }

    /// <summary>
    /// Returns the intervals before the first known map. If the PG is older than that map, the maps in between have
    /// been trimmed, and count as one unknown interval.
    /// </summary>
    private static PastIntervals CreateForTrimmedMaps(Epoch createdIn, Epoch firstKnown)
    {
        if (createdIn < firstKnown)
        {
            var lastTrimmed = new Epoch(firstKnown.Value - 1);
            return None.Add(PastInterval.CreateUnknown(createdIn, lastTrimmed));
        }

        return None;
    }
}
