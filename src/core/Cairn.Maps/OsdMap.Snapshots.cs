using System.Collections.Immutable;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    /// <summary>The live snapshots by namespace. A namespace without snapshots has no entry.</summary>
    public ImmutableSortedDictionary<NamespaceId, SnapshotSet> Snapshots { get; init; } =
        ImmutableSortedDictionary<NamespaceId, SnapshotSet>.Empty;

    /// <summary>The highest snapshot ID ever assigned. IDs are never reused.</summary>
    public ulong NewestSnapshot { get; init; }

    /// <summary>
    /// The epoch in which the newest snapshot was created. A client that has seen it must not be served from an older
    /// map.
    /// </summary>
    public Epoch LastSnapshotEpoch { get; init; }

    /// <summary>
    /// The pools whose OSDs may still store clones of removed snapshots, with the epoch of the most recent removal.
    /// </summary>
    public ImmutableSortedDictionary<long, Epoch> SnapshotTrims { get; init; } =
        ImmutableSortedDictionary<long, Epoch>.Empty;

    /// <summary>
    /// Returns the latest epoch in which a pool's OSDs were given trimming work: a namespace to purge, or clones of
    /// removed snapshots.
    /// </summary>
    public Epoch GetLastTrimEpoch(long pool)
    {
        Epoch removal = GetLastPurgeEpoch(pool);
        Epoch trim = SnapshotTrims.IsEmpty ? Epoch.None : SnapshotTrims.GetValueOrDefault(pool);
        return trim > removal ? trim : removal;
    }

    /// <summary>
    /// Returns the snapshots that apply to the objects of a namespace. This is called for every write and costs nothing
    /// if the map has no snapshots.
    /// </summary>
    public SnapshotSet GetSnapshots(long pool, string ns)
    {
        if (Snapshots.IsEmpty)
        {
            return SnapshotSet.Empty;
        }

        var id = new NamespaceId(pool, StripeNamespace.GetParentNamespace(ns));
        return Snapshots.GetValueOrDefault(id, SnapshotSet.Empty);
    }
}
