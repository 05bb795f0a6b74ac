using Cairn.Maps.History;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    /// <summary>The monitors keep the digest of one in this many epochs for years.</summary>
    public const uint MilestoneEvery = 1024;

    // `with` copies this field, so it is valid only for the map that it names.
    private DigestOf? _digest;

    /// <summary>
    /// The digest of the map before, which this one descends from; 0 in the first one, and in those of monitors that did not name it yet.
    /// </summary>
    public ulong Parent { get; init; }

    /// <summary>The digest of the map of <see cref="MilestoneEpoch"/>; 0: not known.</summary>
    public ulong Milestone { get; init; }

    /// <summary>Pools whose data may go: the map states it. See <see cref="HasRemoved"/>.</summary>
    public IdRanges RemovedPools { get; init; } = IdRanges.None;

    /// <summary>Names this map and, since it covers <see cref="Parent"/>, all that came before it. Never 0.</summary>
    public ulong Digest => _digest is { } known && ReferenceEquals(known.Map, this)
        ? known.Value
        : (_digest = new DigestOf(this, Encoding.ComputeDigest())).Value;

    public MapPoint Point => new(Epoch, Digest);

    /// <summary>The newest epoch before this one that is a multiple of <see cref="MilestoneEvery"/>.</summary>
    public Epoch MilestoneEpoch => new(Epoch.Value == 0 ? 0 : (Epoch.Value - 1) / MilestoneEvery * MilestoneEvery);

    /// <summary>
    /// Whether a pool was removed. One that the map merely does not have, it may never have heard of: its data must stay.
    /// </summary>
    public bool HasRemoved(long pool) => Parent != 0
        ? RemovedPools.Contains(pool)
        : pool <= MaxPoolId && !Pools.ContainsKey(pool); // Older monitors gave ids in ascending order, too.

    /// <summary>This map as the successor of another, whose digest it then has.</summary>
    public OsdMap Succeeding(OsdMap before)
    {
        IdRanges removed = RemovedPools;
        if (before.Parent == 0)
        {
            // The first that states what older maps only lack.
            for (long id = 1; id <= before.MaxPoolId; id++)
            {
                removed = before.Pools.ContainsKey(id) ? removed : removed.Add(id);
            }
        }

        return this with
        {
            Epoch = before.Epoch.Next,
            Parent = before.Digest,
            Milestone = before.Epoch.Value % MilestoneEvery == 0 ? before.Digest : before.Milestone,
            RemovedPools = removed,
        };
    }

    /// <summary>
    /// Takes over the digest that came with the map: it may have parts that a newer program knows, and this one does not.
    /// </summary>
    private OsdMap Named(ulong digest)
    {
        _digest = digest == 0 ? null : new DigestOf(this, digest);
        return this;
    }

    private sealed record DigestOf(OsdMap Map, ulong Value);
}
