using System.Collections.Immutable;
using Cairn.Maps.Namespaces;

namespace Cairn.Maps;

public sealed partial record OsdMap
{
    // `with` copies this field. It stays valid as long as the namespaces are the same.
    private PurgeEpochCache? _purgeEpochs;

    /// <summary>The namespaces that have state in the map: their writers, and whether they are being removed.</summary>
    public ImmutableSortedDictionary<NamespaceId, NamespaceState> Namespaces { get; init; } =
        ImmutableSortedDictionary<NamespaceId, NamespaceState>.Empty;

    /// <summary>
    /// The most recent epoch in which the state of a removed namespace was pruned. A client with an older map may have
    /// seen that namespace before its removal and must not resurrect it.
    /// </summary>
    public Epoch NamespacesPrunedIn { get; init; }

    /// <summary>
    /// The recent fences against readers of volumes, or null until the monitors own the volume catalog.
    /// </summary>
    public Volumes.VolumeFences? VolumeFences { get; init; }

    /// <summary>Returns this map with a namespace's state, or without it if the state is empty.</summary>
    /// <param name="epoch">The epoch that the change will be part of.</param>
    public OsdMap WithNamespace(NamespaceState state, Epoch epoch)
    {
        if (state.IsEmpty)
        {
            return this with { Namespaces = Namespaces.Remove(state.Id) };
        }

        NamespaceState changed = state with { Generation = epoch };
        return this with { Namespaces = Namespaces.SetItem(state.Id, changed) };
    }

    public NamespaceState? FindNamespace(long pool, string name) =>
        Namespaces.GetValueOrDefault(new NamespaceId(pool, name));

    /// <summary>
    /// Returns the reason why a client process is fenced from writing a namespace, regardless of its capabilities, or
    /// null if it is not. A fence never expires and does not depend on clocks.
    /// </summary>
    /// <param name="startedIn">The epoch of the map with which the client started the write.</param>
    public string? GetFenceReason(long pool, string ns, string entity, ulong incarnation, Epoch startedIn)
    {
        bool isVolume = VolumeNamespace.IsVolume(ns);
        if (Namespaces.IsEmpty && !isVolume)
        {
            return null;
        }

        NamespaceState? state = FindNamespace(pool, StripeNamespace.GetParentNamespace(ns));
        if (state is not null)
        {
            return state.GetFenceReason(entity, incarnation, startedIn);
        }

        return isVolume ? VolumeNamespace.FormatNotLockedError(ns) : null;
    }

    /// <summary>Whether the objects of a namespace are being purged.</summary>
    public bool IsNamespacePurging(long pool, string ns)
    {
        if (Namespaces.IsEmpty)
        {
            return false;
        }

        NamespaceState? state = FindNamespace(pool, StripeNamespace.GetParentNamespace(ns));
        return state?.Removal is { IsBeingDeleted: true };
    }

    /// <summary>
    /// Returns the latest epoch in which the purge of one of the pool's namespaces started, or none if no namespace is
    /// being purged.
    /// </summary>
    public Epoch GetLastPurgeEpoch(long pool)
    {
        PurgeEpochCache? cache = _purgeEpochs;
        if (cache is null || !ReferenceEquals(cache.Namespaces, Namespaces))
        {
            cache = new PurgeEpochCache(Namespaces);
            _purgeEpochs = cache;
        }

        return cache.NewestByPool.GetValueOrDefault(pool);
    }

    private sealed class PurgeEpochCache
    {
        public PurgeEpochCache(ImmutableSortedDictionary<NamespaceId, NamespaceState> namespaces)
        {
            Namespaces = namespaces;
            foreach (NamespaceState state in namespaces.Values)
            {
                NamespaceTrashInfo? removal = state.Removal;
                if (removal is null || !removal.IsBeingDeleted)
                {
                    continue;
                }

                if (removal.PurgeStartedIn > NewestByPool.GetValueOrDefault(state.Id.Pool))
                {
                    NewestByPool[state.Id.Pool] = removal.PurgeStartedIn;
                }
            }
        }

        public ImmutableSortedDictionary<NamespaceId, NamespaceState> Namespaces { get; }

        public Dictionary<long, Epoch> NewestByPool { get; } = [];
    }
}
