using System.Collections.Immutable;
using Cairn.Maps;

namespace Cairn.Pg.Intervals;

/// <summary>
/// The OSDs that peering must hear from: the current ones, and those of each past interval that may have accepted writes.
/// </summary>
/// <param name="Probe">The OSDs that are up, and are asked for their info. They are sorted.</param>
/// <param name="BlockedBy">
/// The down OSDs that block peering, because no other member of an interval can report its writes. They are sorted.
/// </param>
/// <remarks>
/// Source: Ceph, <c>PeeringState::build_prior</c>. One survivor of an interval is enough, because all its members acknowledged each write.
/// Unlike in Ceph, a member that lacked an object may have only the log entry of a write. If the PG went on with such members alone, the
/// others would roll back their later changes to the object, and nobody would have it any more.
/// </remarks>
internal sealed record PriorSet(ImmutableSortedSet<OsdId> Probe, ImmutableSortedSet<OsdId> BlockedBy)
{
    /// <summary>At least this many members had the whole object whenever it was written: see <c>ReplicatedCopies.CanChange</c>.</summary>
    private const int WholeMin = 2;

    public bool IsBlocked => !BlockedBy.IsEmpty;

    public bool IsSameAs(PriorSet other) => Probe.SetEquals(other.Probe) && BlockedBy.SetEquals(other.BlockedBy);

    /// <param name="lacking">The OSDs that have answered and have missing objects.</param>
    public static PriorSet Build(
        OsdMap map, Interval interval, PastIntervals past, Epoch lastEpochStarted, IReadOnlySet<OsdId>? lacking = null)
    {
        var probe = ImmutableSortedSet.CreateBuilder<OsdId>();
        var blockedBy = ImmutableSortedSet.CreateBuilder<OsdId>();
        probe.UnionWith(interval.Acting.Concat(interval.Up).Where(static o => o.IsReal));
        for (int i = past.Intervals.Length - 1; i >= 0; i--)
        {
            PastInterval old = past.Intervals[i];
            if (old.Last < lastEpochStarted)
            {
                break; // The copies activated since then have all writes of that interval.
            }

            if (old.IsUnknown)
            {
                AddEveryone(map, old, probe, blockedBy);
            }
            else if (old.MaybeWentRw)
            {
                AddMembers(map, old, lacking, probe, blockedBy);
            }
        }

        return new PriorSet(probe.ToImmutable(), blockedBy.ToImmutable());
    }

    /// <summary>In an unknown interval, any OSD that existed at the time may have taken the last write.</summary>
    private static void AddEveryone(
        OsdMap map, PastInterval unknown, ImmutableSortedSet<OsdId>.Builder probe, ImmutableSortedSet<OsdId>.Builder blockedBy)
    {
        for (int i = 0; i < map.Osds.Length; i++)
        {
            if (map.Osds[i] is not { Destroyed: false } osd || osd.CreatedIn > unknown.Last || osd.UpFrom == Epoch.None)
            {
                continue;
            }

            if (osd.Up)
            {
                probe.Add(new OsdId(i));
            }
            else if (osd.LostAt <= osd.UpFrom)
            {
                blockedBy.Add(new OsdId(i)); // It has not been declared lost since it was last up.
            }
        }
    }

    private static void AddMembers(
        OsdMap map, PastInterval old, IReadOnlySet<OsdId>? lacking,
        ImmutableSortedSet<OsdId>.Builder probe, ImmutableSortedSet<OsdId>.Builder blockedBy)
    {
        bool isEnough = false;
        int lackingCount = 0;
        var down = new List<OsdId>();
        foreach (OsdId osd in old.Acting)
        {
            OsdState? state = map.Osd(osd);
            if (state is null or { Destroyed: true } || state.CreatedIn > old.First)
            {
                continue; // The disk it had then is gone: it neither can tell of that interval, nor is it worth waiting for.
            }

            if (state.Up)
            {
                probe.Add(osd);
                bool isLacking = lacking?.Contains(osd) == true;
                lackingCount += isLacking ? 1 : 0;
                isEnough |= !isLacking;
            }
            else if (state.LostAt > old.First)
            {
                isEnough = true; // An admin has declared the OSD lost.
            }
            else
            {
                down.Add(osd);
            }
        }

        // Among this many members, at least one has each written object, even though each of them may lack others.
        isEnough |= lackingCount > 0 && lackingCount > old.Acting.Count(static o => o.IsReal) - WholeMin;
        if (!isEnough)
        {
            blockedBy.UnionWith(down);
        }
    }
}
