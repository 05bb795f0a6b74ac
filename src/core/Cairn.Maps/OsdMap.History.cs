using Cairn.Maps.History;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    /// <summary>The number of epochs between milestones, whose digests the monitors retain for years.</summary>
    public const uint MilestoneInterval = 1024;

    // `with` copies this field, so it is valid only for the instance that it refers to.
    private CachedDigest? _digest;

    /// <summary>
    /// The digest of the previous map, from which this one descends. It is 0 in the first map, and in those that
    /// release 0.1 created before all monitors of a new cluster had started.
    /// </summary>
    public ulong Parent { get; init; }

    /// <summary>The digest of the map at <see cref="MilestoneEpoch"/>, or 0 if it is unknown.</summary>
    public ulong Milestone { get; init; }

    /// <summary>
    /// The pools that were explicitly removed, whose data can be deleted. See <see cref="IsPoolRemoved"/>.
    /// </summary>
    public IdRangeSet RemovedPools { get; init; } = IdRangeSet.None;

    /// <summary>
    /// A digest that identifies this map and, because it covers <see cref="Parent"/>, its entire history. Never 0.
    /// </summary>
    public ulong Digest
    {
        get
        {
            CachedDigest? cached = _digest;
            if (cached is null || !ReferenceEquals(cached.Map, this))
            {
                cached = new CachedDigest(this, Encoding.ComputeDigest());
                _digest = cached;
            }

            return cached.Value;
        }
    }

    public MapVersion Version => new(Epoch, Digest);

    /// <summary>The newest epoch before this one that is a multiple of <see cref="MilestoneInterval"/>.</summary>
    public Epoch MilestoneEpoch =>
        new(Epoch.Value == 0 ? 0 : (Epoch.Value - 1) / MilestoneInterval * MilestoneInterval);

    /// <summary>
    /// Whether a pool was removed. A pool that is merely absent may be unknown to this map, so its data must be kept.
    /// </summary>
    public bool IsPoolRemoved(long pool)
    {
        if (Parent != 0)
        {
            return RemovedPools.Contains(pool);
        }

        // A map without a parent does not list removed pools. IDs are assigned in ascending order, so an absent pool
        // was removed if its ID has been assigned.
        return pool <= MaxPoolId && !Pools.ContainsKey(pool);
    }

    /// <summary>
    /// Returns this map as the next epoch after another. It records two digests (hashes) of its history: that of its
    /// parent, and that of the latest milestone, which is a map at a multiple of <see cref="MilestoneInterval"/>.
    /// </summary>
    public OsdMap AsSuccessorOf(OsdMap previous)
    {
        IdRangeSet removed = RemovedPools;
        bool previousListsRemovedPools = previous.Parent != 0;
        if (!previousListsRemovedPools)
        {
            removed = AddAbsentPools(removed, previous);
        }

        bool isPreviousMilestone = previous.Epoch.Value % MilestoneInterval == 0;
        return this with
        {
            Epoch = previous.Epoch.Next,
            Parent = previous.Digest,
            Milestone = isPreviousMilestone ? previous.Digest : previous.Milestone,
            RemovedPools = removed,
        };
    }

    /// <summary>
    /// Adds the pool IDs that a map has assigned but no longer contains. That is the only trace of a removed pool in a
    /// map without a parent.
    /// </summary>
    private static IdRangeSet AddAbsentPools(IdRangeSet removed, OsdMap map)
    {
        for (long id = 1; id <= map.MaxPoolId; id++)
        {
            if (!map.Pools.ContainsKey(id))
            {
                removed = removed.Add(id);
            }
        }

        return removed;
    }

    /// <summary>
    /// Adopts the digest that was sent with the map, which may cover fields that only a newer release knows.
    /// </summary>
    private OsdMap WithDigest(ulong digest)
    {
        _digest = digest == 0 ? null : new CachedDigest(this, digest);
        return this;
    }

    private sealed record CachedDigest(OsdMap Map, ulong Value);
}
