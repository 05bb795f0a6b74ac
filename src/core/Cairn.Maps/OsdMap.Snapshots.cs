using System.Collections.Immutable;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    /// <summary>The live snapshots by namespace. A namespace without snapshots has no entry.</summary>
    public ImmutableSortedDictionary<NamespaceId, SnapshotSet> Snapshots { get; init; } =
        ImmutableSortedDictionary<NamespaceId, SnapshotSet>.Empty;

    /// <summary>The highest number that a snapshot was ever given: none is used twice.</summary>
    public ulong NewestSnapshot { get; init; }

    /// <summary>The epoch that made it. Whoever has heard of it must not be served by an older map.</summary>
    public Epoch SnapshotsMadeIn { get; init; }

    /// <summary>
    /// Pools whose OSDs may still hold what only removed snapshots showed, with the epoch in which the last of those was removed.
    /// </summary>
    public ImmutableSortedDictionary<long, Epoch> SnapshotTrims { get; init; } = ImmutableSortedDictionary<long, Epoch>.Empty;

    /// <summary>
    /// The newest epoch from which on a pool's OSDs have something to clear away: namespaces that go, or what removed snapshots showed.
    /// </summary>
    public Epoch NewestClearingIn(long pool)
    {
        Epoch removal = NewestRemovalIn(pool);
        Epoch trim = SnapshotTrims.IsEmpty ? Epoch.None : SnapshotTrims.GetValueOrDefault(pool);
        return trim > removal ? trim : removal;
    }

    /// <summary>
    /// Those by which an object of the namespace is kept. Asked for every write: without any in the map it costs nothing.
    /// </summary>
    public SnapshotSet SnapshotsOf(long pool, string ns) => Snapshots.IsEmpty
        ? SnapshotSet.Empty
        : Snapshots.GetValueOrDefault(new NamespaceId(pool, StripesNamespace.OwnerOf(ns)), SnapshotSet.Empty);
}
