using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    // `with` copies this field. It stays valid as long as the namespaces are the same.
    private RemovalsOf? _removals;

    /// <summary>The namespaces that have state in the map: who may write them, and whether they are to be removed.</summary>
    public ImmutableSortedDictionary<NamespaceId, NamespaceState> Namespaces { get; init; } =
        ImmutableSortedDictionary<NamespaceId, NamespaceState>.Empty;

    /// <summary>
    /// The newest epoch in which one that had been removed was forgotten. Who goes by an older map may have seen it alive, and must not
    /// bring it back.
    /// </summary>
    public Epoch NamespacesForgottenIn { get; init; }

    public NamespaceState? FindNamespace(long pool, string name) => Namespaces.GetValueOrDefault(new NamespaceId(pool, name));

    /// <summary>
    /// Why a client's process may not write in a namespace, whatever its capabilities are; null: nothing speaks against it. It never ends
    /// by itself, and no clock plays a part.
    /// </summary>
    /// <param name="begunIn">The epoch of the map by which it decided to write.</param>
    public string? FenceAgainst(long pool, string ns, string entity, ulong incarnation, Epoch begunIn)
    {
        bool isVolume = VolumeNamespace.IsOne(ns);
        if (Namespaces.IsEmpty && !isVolume)
        {
            return null;
        }

        return FindNamespace(pool, StripesNamespace.OwnerOf(ns)) is { } state ? state.FenceAgainst(entity, incarnation, begunIn)
            : isVolume ? VolumeNamespace.UntakenText(ns)
            : null;
    }

    /// <summary>Whether the objects of a namespace are to be removed.</summary>
    public bool IsGoing(long pool, string ns) =>
        !Namespaces.IsEmpty && FindNamespace(pool, StripesNamespace.OwnerOf(ns)) is { Removal.IsGoing: true };

    /// <summary>The epoch in which the last of a pool's namespaces that go began to go; none: there are none.</summary>
    public Epoch NewestRemovalIn(long pool)
    {
        RemovalsOf removals = _removals is { } known && ReferenceEquals(known.Namespaces, Namespaces)
            ? known
            : _removals = new RemovalsOf(Namespaces);
        return removals.NewestByPool.GetValueOrDefault(pool);
    }

    private sealed class RemovalsOf
    {
        public RemovalsOf(ImmutableSortedDictionary<NamespaceId, NamespaceState> namespaces)
        {
            Namespaces = namespaces;
            foreach (NamespaceState state in namespaces.Values)
            {
                if (state.Removal is { IsGoing: true } removal && removal.GoingSince > NewestByPool.GetValueOrDefault(state.Id.Pool))
                {
                    NewestByPool[state.Id.Pool] = removal.GoingSince;
                }
            }
        }

        public ImmutableSortedDictionary<NamespaceId, NamespaceState> Namespaces { get; }

        public Dictionary<long, Epoch> NewestByPool { get; } = [];
    }
}
