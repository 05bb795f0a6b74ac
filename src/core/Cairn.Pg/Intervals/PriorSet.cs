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

    /// <summary>
    /// Determines which OSDs a new primary must query because they may have the PG's latest writes: the current
    /// members, and those of each past interval (a period with unchanged OSDs) since the last activation that may have
    /// accepted writes (MaybeWentRw).
    /// </summary>
    /// <param name="withMissing">The OSDs that have replied and have missing objects.</param>
    /// <param name="sharded">The pool if it is erasure-coded, or null if it is replicated.</param>
    public static PriorSet Build(
        OsdMap map,
        Interval interval,
        PastIntervals past,
        Epoch lastEpochStarted,
        IReadOnlySet<PeerId>? withMissing = null,
        Pool? sharded = null
    )
    {
        var builder = new Builder(map, withMissing, sharded);
        builder.AddCurrentMembers(interval);
        for (int i = past.Intervals.Length - 1; i >= 0; i--)
        {
            PastInterval old = past.Intervals[i];
            if (old.Last < lastEpochStarted)
            {
                // The PG last became active in lastEpochStarted, and its replicas of that time have all earlier writes.
                break;
            }

            if (old.IsUnknown)
            {
                builder.AddAllOsds(old);
            }
            else if (old.MaybeWentRw)
            {
                builder.AddPastMembers(old);
            }
        }

        return builder.ToPriorSet();
    }

    /// <summary>Lists the copies of the PG that an OSD could have: its replica, or any of the shards.</summary>
    /// <param name="erasurePool">The pool if it is erasure-coded, or null if it is replicated.</param>
    public static ImmutableArray<PeerId> ListPossibleCopies(OsdId osd, Pool? erasurePool)
    {
        int positions = erasurePool?.Size ?? 1;
        return PeerId.FromSet([.. Enumerable.Repeat(osd, positions)], isSharded: erasurePool is not null);
    }

    /// <summary>Collects the OSDs of a prior set, one interval at a time.</summary>
    private sealed class Builder(OsdMap map, IReadOnlySet<PeerId>? withMissing, Pool? erasurePool)
    {
        private readonly ImmutableSortedSet<PeerId>.Builder _probe = ImmutableSortedSet.CreateBuilder<PeerId>();
        private readonly ImmutableSortedSet<PeerId>.Builder _blockedBy = ImmutableSortedSet.CreateBuilder<PeerId>();

        public PriorSet ToPriorSet() => new(_probe.ToImmutable(), _blockedBy.ToImmutable());

        public void AddCurrentMembers(Interval interval) =>
            _probe.UnionWith(interval.Acting.Concat(interval.Up).Where(static o => o.IsValid));

        /// <summary>
        /// Adds every OSD that existed during an interval whose members are unknown, because any of them may have the
        /// last write. Those that are up are probed (queried). Those that are down must be waited for, unless marked
        /// lost.
        /// </summary>
        public void AddAllOsds(PastInterval unknown)
        {
            for (int i = 0; i < map.Osds.Length; i++)
            {
                OsdState? state = map.Osds[i];
                if (state is null || !MayHaveServed(state, unknown))
                {
                    continue;
                }

                var osd = new OsdId(i);
                if (state.Up)
                {
                    // In an erasure-coded pool the OSD may have held any shard, so it is asked about each one.
                    _probe.UnionWith(ListPossibleCopies(osd, erasurePool));
                }
                else if (!state.IsMarkedLost)
                {
                    _blockedBy.Add(osd);
                }
            }
        }

        /// <summary>
        /// Adds the members of a past interval that may have accepted writes. Those that are up are probed (queried).
        /// The PG must wait for those that are down, unless the others are enough to find that interval's writes.
        /// </summary>
        public void AddPastMembers(PastInterval old)
        {
            List<PeerId> up = [];
            List<PeerId> down = [];
            int markedLostCount = 0;
            foreach (PeerId member in PeerId.FromSet(old.Acting, isSharded: erasurePool is not null))
            {
                OsdState? state = map.GetOsd(member.Osd);
                if (state is null || state.Destroyed || state.CreatedIn > old.First)
                {
                    // The OSD was removed, destroyed, or recreated after the interval began, so it has none of its
                    // writes.
                    continue;
                }

                if (state.Up)
                {
                    up.Add(member);
                }
                else if (state.LostAt > old.First)
                {
                    // An administrator has since given up this OSD's data, so peering does not wait for it.
                    markedLostCount++;
                }
                else
                {
                    down.Add(member);
                }
            }

            _probe.UnionWith(up);
            if (!AreEnough(old, up, markedLostCount))
            {
                _blockedBy.UnionWith(down);
            }
        }

        /// <summary>Whether peering can continue without the members of a past interval that are down.</summary>
        /// <param name="up">The members that are up.</param>
        /// <param name="markedLostCount">
        /// The number of members that an administrator has marked lost, and so accepted the loss of their data.
        /// </param>
        private bool AreEnough(PastInterval old, List<PeerId> up, int markedLostCount)
        {
            if (erasurePool is null)
            {
                return markedLostCount > 0 || HaveAllReplicatedWrites(old, up);
            }

            // DataShards members are enough: a write that they all have can be decoded, and one that any of them lacks
            // was never acknowledged. A lost member counts as if it had replied, so that peering stops waiting.
            return up.Count + markedLostCount >= erasurePool.DataShards;
        }

        /// <summary>Whether the replicas that are up together have every acknowledged write of an interval.</summary>
        private bool HaveAllReplicatedWrites(PastInterval old, List<PeerId> up)
        {
            // Every member stored each acknowledged write, so one member without missing objects has them all.
            if (up.Exists(member => !HasMissingObjects(member)))
            {
                return true;
            }

            // An object was written only while at least MinCompleteCopies members had a complete copy of it. If fewer
            // members than that are unavailable, one of those copies is up.
            int unavailableCount = old.Acting.Count(static o => o.IsValid) - up.Count;
            return up.Count > 0 && unavailableCount < MinCompleteCopies;
        }

        private bool HasMissingObjects(PeerId member) => withMissing is not null && withMissing.Contains(member);

        private static bool MayHaveServed(OsdState state, PastInterval unknown)
        {
            bool hasEverBeenUp = state.UpFrom != Epoch.None;
            return !state.Destroyed && state.CreatedIn <= unknown.Last && hasEverBeenUp;
        }
    }
}
