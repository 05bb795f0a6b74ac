using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Intervals;

/// <summary>
/// The OSDs that peering must query: the current up and acting sets, and the members of each past interval that may
/// have accepted writes.
/// </summary>
/// <param name="Probe">The OSDs that are up and are queried for their info, sorted.</param>
/// <param name="BlockedBy">
/// The down OSDs that block peering because no other member of an interval can report its writes, sorted.
/// </param>
/// <remarks>
/// Source: Ceph, <c>PeeringState::build_prior</c>. One survivor of an interval is enough, because all its members
/// acknowledged each write. Unlike in Ceph, a member that was missing an object may have only the log entry of a write.
/// If the PG continued with only such members, the others would roll back their later changes to the object, and no OSD
/// would have it any more.
/// </remarks>
internal sealed record PriorSet(ImmutableSortedSet<PeerId> Probe, ImmutableSortedSet<PeerId> BlockedBy)
{
    /// <summary>
    /// The minimum number of members that had a complete copy of an object whenever it was written (see
    /// <c>ReplicatedBackend.CanWriteDegraded</c>).
    /// </summary>
    private const int MinCompleteCopies = 2;

    public bool IsBlocked => !BlockedBy.IsEmpty;

    public bool IsSameAs(PriorSet other) => Probe.SetEquals(other.Probe) && BlockedBy.SetEquals(other.BlockedBy);

    /// <param name="withMissing">The OSDs that have replied and have missing objects.</param>
    /// <param name="sharded">The pool if it is erasure-coded.</param>
    public static PriorSet Build(
        OsdMap map,
        Interval interval,
        PastIntervals past,
        Epoch lastEpochStarted,
        IReadOnlySet<PeerId>? withMissing = null,
        Pool? sharded = null
    )
    {
        var probe = ImmutableSortedSet.CreateBuilder<PeerId>();
        var blockedBy = ImmutableSortedSet.CreateBuilder<PeerId>();
        probe.UnionWith(interval.Acting.Concat(interval.Up).Where(static o => o.IsValid));
        for (int i = past.Intervals.Length - 1; i >= 0; i--)
        {
            PastInterval old = past.Intervals[i];
            if (old.Last < lastEpochStarted)
            {
                break; // The replicas activated since then have all writes of that interval.
            }

            if (old.IsUnknown)
            {
                AddAllOsds(map, old, sharded, probe, blockedBy);
            }
            else if (old.MaybeWentRw)
            {
                AddIntervalMembers(map, old, withMissing, sharded, probe, blockedBy);
            }
        }

        return new PriorSet(probe.ToImmutable(), blockedBy.ToImmutable());
    }

    /// <summary>
    /// Adds every OSD that existed during an unknown interval, because any of them may have accepted the last write.
    /// </summary>
    private static void AddAllOsds(
        OsdMap map,
        PastInterval unknown,
        Pool? sharded,
        ImmutableSortedSet<PeerId>.Builder probe,
        ImmutableSortedSet<PeerId>.Builder blockedBy
    )
    {
        for (int i = 0; i < map.Osds.Length; i++)
        {
            if (map.Osds[i] is not { Destroyed: false } osd || osd.CreatedIn > unknown.Last || osd.UpFrom == Epoch.None)
            {
                continue;
            }

            if (osd.Up)
            {
                probe.UnionWith(
                    PeerId.FromSet([.. Enumerable.Repeat(new OsdId(i), sharded?.Size ?? 1)], sharded is not null)
                );
            }
            else if (osd.LostAt <= osd.UpFrom)
            {
                blockedBy.Add(new OsdId(i)); // It has not been marked lost since it was last up.
            }
        }
    }

    private static void AddIntervalMembers(
        OsdMap map,
        PastInterval old,
        IReadOnlySet<PeerId>? withMissing,
        Pool? sharded,
        ImmutableSortedSet<PeerId>.Builder probe,
        ImmutableSortedSet<PeerId>.Builder blockedBy
    )
    {
        bool isEnough = false;
        int withMissingCount = 0;
        var down = new List<PeerId>();
        int heard = 0;
        foreach (PeerId osd in PeerId.FromSet(old.Acting, sharded is not null))
        {
            OsdState? state = map.GetOsd(osd.Osd);
            if (state is null or { Destroyed: true } || state.CreatedIn > old.First)
            {
                // Its disk has since been replaced, so it knows nothing about that interval and is not worth waiting
                // for.
                continue;
            }

            heard += state.Up || state.LostAt > old.First ? 1 : 0;
            if (state.Up)
            {
                probe.Add(osd);
                bool hasMissing = withMissing?.Contains(osd) == true;
                withMissingCount += hasMissing ? 1 : 0;
                isEnough |= !hasMissing;
            }
            else if (state.LostAt > old.First)
            {
                isEnough = true; // An administrator has marked the OSD lost.
            }
            else
            {
                down.Add(osd);
            }
        }

        // Among this many members, at least one has each written object, even though each of them may be missing
        // others.
        isEnough |=
            withMissingCount > 0 && withMissingCount > old.Acting.Count(static o => o.IsValid) - MinCompleteCopies;

        // A write that k shards of the interval have can be decoded, and one that any of them lacks was never
        // acknowledged.
        if (sharded is null ? !isEnough : heard < sharded.DataShards)
        {
            blockedBy.UnionWith(down);
        }
    }
}
