using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// All volumes of the cluster, and their open handles. It is part of the replicated state but not of the map, so its
/// size does not affect OSDs or clients. The map has only what OSDs enforce: writers, snapshot IDs, purges and recent
/// fences.
/// </summary>
public sealed record VolumeCatalog
{
    public static VolumeCatalog Empty { get; } = new();

    /// <summary>
    /// The catalog of each pool. After a monitor recovery, a pool without known volumes has none until it is loaded.
    /// </summary>
    public ImmutableSortedDictionary<long, PoolCatalog> Pools { get; private init; } =
        ImmutableSortedDictionary<long, PoolCatalog>.Empty;

    /// <summary>The clones that depend on each snapshot.</summary>
    public ImmutableSortedDictionary<(VolumeKey Volume, ulong Snapshot), ImmutableSortedSet<VolumeKey>> Children
    {
        get;
        private init;
    } = ImmutableSortedDictionary<(VolumeKey, ulong), ImmutableSortedSet<VolumeKey>>.Empty;

    /// <summary>The snapshots that were removed but kept for their clones, and no longer have any.</summary>
    public ImmutableSortedSet<(VolumeKey Volume, ulong Snapshot)> Released { get; private init; } = [];

    /// <summary>The volumes that each process has open.</summary>
    public ImmutableSortedDictionary<VolumeSession, ImmutableSortedSet<VolumeKey>> Sessions { get; private init; } =
        ImmutableSortedDictionary<VolumeSession, ImmutableSortedSet<VolumeKey>>.Empty;

    /// <summary>
    /// The volumes that servers have exported under each name, according to their handles and tombstones.
    /// </summary>
    public ImmutableSortedDictionary<string, ImmutableSortedSet<VolumeKey>> Exports { get; private init; } =
        ImmutableSortedDictionary.Create<string, ImmutableSortedSet<VolumeKey>>(StringComparer.Ordinal);

    /// <summary>
    /// What each moved volume has become: one volume, unless a recovery has brought back an old record.
    /// </summary>
    public ImmutableSortedDictionary<VolumeKey, ImmutableSortedSet<VolumeKey>> Moves { get; private init; } =
        ImmutableSortedDictionary<VolumeKey, ImmutableSortedSet<VolumeKey>>.Empty;

    /// <summary>The volume that had each POOL/NAME before it was moved.</summary>
    public ImmutableSortedDictionary<string, ImmutableSortedSet<VolumeKey>> FormerPaths { get; private init; } =
        ImmutableSortedDictionary.Create<string, ImmutableSortedSet<VolumeKey>>(StringComparer.Ordinal);

    /// <summary>The number of open handles of each entity that has any.</summary>
    public ImmutableSortedDictionary<string, int> HandleCounts { get; private init; } =
        ImmutableSortedDictionary.Create<string, int>(StringComparer.Ordinal);

    /// <summary>The number of lapsed handles of each entity that has any.</summary>
    public ImmutableSortedDictionary<string, int> TombstoneCounts { get; private init; } =
        ImmutableSortedDictionary.Create<string, int>(StringComparer.Ordinal);

    public CatalogVolume? Find(VolumeKey key) => Pools.GetValueOrDefault(key.Pool)?.Volumes.GetValueOrDefault(key.Id);

    /// <summary>Returns the present key of a volume, which is the same one unless the volume has been moved.</summary>
    public VolumeKey Follow(VolumeKey key) =>
        Moves.GetValueOrDefault(key)?.MaxBy(k => Find(k)!.Record.Former.Count) ?? key;

    public ImmutableSortedSet<VolumeKey> GetChildren(VolumeKey volume, ulong snapshot) =>
        Children.GetValueOrDefault((volume, snapshot), []);

    /// <summary>Returns the pools whose volumes are not known yet. Any snapshot may have clones in them.</summary>
    public IEnumerable<Pool> GetPendingPools(OsdMap map) =>
        map.Pools.Values.Where(p => Pools.GetValueOrDefault(p.Id)?.IsLoaded != true);

    internal static VolumeCatalog FromWire(MonitorSnapshot snapshot) =>
        snapshot.Catalogs.Aggregate(
            snapshot.Volumes.Aggregate(Empty, static (catalog, volume) => catalog.With(CatalogVolume.FromWire(volume))),
            static (catalog, pool) =>
                catalog.WithPool(pool.Pool, p =>
                    p.WithVersion(pool.Version) with
                    {
                        IsLoaded = pool.Loaded,
                        IsUntrusted = pool.Migrating,
                        GraceEndsMs = pool.GraceEndsMs,
                    }
                )
        );

    internal void WriteTo(MonitorSnapshot snapshot)
    {
        foreach ((long id, PoolCatalog pool) in Pools)
        {
            snapshot.Catalogs.Add(
                new PoolCatalogState
                {
                    Pool = id,
                    Version = pool.Version,
                    Loaded = pool.IsLoaded,
                    Migrating = pool.IsUntrusted,
                    GraceEndsMs = pool.GraceEndsMs,
                }
            );
            snapshot.Volumes.AddRange(pool.Volumes.Values.Select(static v => v.ToWire()));
        }
    }

    internal VolumeCatalog With(CatalogVolume volume) => Replace(volume.Key, volume);

    internal VolumeCatalog Without(VolumeKey key) => Replace(key, null);

    internal VolumeCatalog WithPool(long pool, Func<PoolCatalog, PoolCatalog> change) =>
        this with
        {
            Pools = Pools.SetItem(pool, change(Pools.GetValueOrDefault(pool, PoolCatalog.Empty))),
        };

    internal VolumeCatalog WithoutPool(long pool) =>
        Pools
            .GetValueOrDefault(pool, PoolCatalog.Empty)
            .Volumes.Values.Aggregate(this with { Pools = Pools.Remove(pool) }, static (catalog, v) =>
                catalog.Reindex(v, null).IndexReleased(v, null)
            );

    /// <summary>
    /// Marks every pool for comparison with its volume directory, which may be newer than a restored monitor. Each pool
    /// that the monitors own gets an entry, without which its directory would not be trusted.
    /// </summary>
    internal VolumeCatalog Unload(OsdMap map) =>
        Pools
            .Keys.Union(map.Pools.Keys)
            .Aggregate(this, (catalog, pool) =>
                map.Pools.GetValueOrDefault(pool)?.Flags.HasFlag(PoolFlags.VolumeCatalog) == true
                    ? catalog.WithPool(pool, static p => p with { IsLoaded = false, IsUntrusted = false })
                    : catalog.WithoutPool(pool)
            );

    private static ImmutableSortedDictionary<T, ImmutableSortedSet<VolumeKey>> UpdateIndex<T>(
        ImmutableSortedDictionary<T, ImmutableSortedSet<VolumeKey>> index,
        T key,
        VolumeKey volume,
        bool isAdded
    )
        where T : notnull
    {
        ImmutableSortedSet<VolumeKey> set = index.GetValueOrDefault(key, []);
        set = isAdded ? set.Add(volume) : set.Remove(volume);
        return set.IsEmpty ? index.Remove(key) : index.SetItem(key, set);
    }

    private static ImmutableSortedDictionary<string, int> Count(
        ImmutableSortedDictionary<string, int> counts,
        string key,
        bool isAdded
    ) =>
        counts.GetValueOrDefault(key) + (isAdded ? 1 : -1) is > 0 and var count
            ? counts.SetItem(key, count)
            : counts.Remove(key);

    private VolumeCatalog Replace(VolumeKey key, CatalogVolume? volume) =>
        Reindex(Find(key), volume).WithPool(key.Pool, p => p.With(key.Id, volume)).IndexReleased(Find(key), volume);

    /// <summary>Reevaluates the snapshots that a change may have affected. The change has already been made.</summary>
    private VolumeCatalog IndexReleased(CatalogVolume? before, CatalogVolume? after)
    {
        ImmutableSortedSet<(VolumeKey, ulong)> released = Released;
        bool hasSameSnapshots = ReferenceEquals(before?.Snapshots, after?.Snapshots);
        foreach (CatalogVolume volume in new[] { before, after }.OfType<CatalogVolume>())
        {
            IEnumerable<(VolumeKey, ulong)> own = volume
                .RemovedSnapshots.TakeWhile(_ => !hasSameSnapshots)
                .Select(s => (volume.Key, s));
            foreach (
                (VolumeKey key, ulong snapshot) in volume.Record.Parent is { } link
                    ? own.Append((new VolumeKey(link.Pool, link.Id), link.Snapshot))
                    : own
            )
            {
                bool isReleased =
                    Find(key)?.RemovedSnapshots.Contains(snapshot) == true && GetChildren(key, snapshot).IsEmpty;
                released = isReleased ? released.Add((key, snapshot)) : released.Remove((key, snapshot));
            }
        }

        return this with
        {
            Released = released,
        };
    }

    /// <summary>
    /// Updates the indexes only for what has changed, because a volume may have thousands of handles.
    /// </summary>
    private VolumeCatalog Reindex(CatalogVolume? before, CatalogVolume? after)
    {
        VolumeKey key = (before ?? after)?.Key ?? default;
        (ImmutableArray<VolumeHandle> old, ImmutableArray<VolumeHandle> now) = (
            before?.Handles ?? [],
            after?.Handles ?? []
        );
        int same = old.AsSpan().CommonPrefixLength(now.AsSpan(), ReferenceEqualityComparer.Instance);
        IEnumerable<VolumeHandle> Except(ImmutableArray<VolumeHandle> first, ImmutableArray<VolumeHandle> second) =>
            first.Skip(same).Except<VolumeHandle>(second.Skip(same), ReferenceEqualityComparer.Instance);

        // A removed handle may have shared its session or export name with one that remains.
        VolumeHandle[] removed = [.. Except(old, now)];
        HashSet<VolumeSession> sessions = [.. removed.Select(VolumeSession.Of)];
        HashSet<string> exports = [.. removed.Select(static h => h.ExportName).Where(static name => name.Length > 0)];
        VolumeCatalog next = IndexRecord(before, isAdded: false).IndexRecord(after, isAdded: true);
        next = removed.Aggregate(next, (catalog, h) =>
            catalog.CountHandle(h, isAdded: false).IndexHandle(key, h, isAdded: false)
        );
        next = Except(now, old)
            .Aggregate(next, (catalog, h) => catalog.CountHandle(h, isAdded: true).IndexHandle(key, h, isAdded: true));
        foreach (VolumeHandle handle in removed.Length > 0 ? now : [])
        {
            bool keepsSession = !handle.Lapsed && sessions.Remove(VolumeSession.Of(handle));
            next =
                exports.Remove(handle.ExportName) || keepsSession ? next.IndexHandle(key, handle, isAdded: true) : next;
        }

        return next;
    }

    private VolumeCatalog IndexRecord(CatalogVolume? volume, bool isAdded) =>
        (volume?.Record.Former ?? []).Aggregate(IndexParent(volume, isAdded), (catalog, former) =>
            catalog with
            {
                Moves = UpdateIndex(catalog.Moves, new VolumeKey(former.Pool, former.Id), volume!.Key, isAdded),
                FormerPaths =
                    former.Path == ""
                        ? catalog.FormerPaths
                        : UpdateIndex(catalog.FormerPaths, former.Path, volume.Key, isAdded),
            }
        );

    private VolumeCatalog IndexParent(CatalogVolume? volume, bool isAdded) =>
        volume?.Record.Parent is { } parent
            ? this with
            {
                Children = UpdateIndex(
                    Children,
                    (new VolumeKey(parent.Pool, parent.Id), parent.Snapshot),
                    volume.Key,
                    isAdded
                ),
            }
            : this;

    private VolumeCatalog IndexHandle(VolumeKey volume, VolumeHandle handle, bool isAdded) =>
        this with
        {
            Sessions = handle.Lapsed ? Sessions : UpdateIndex(Sessions, VolumeSession.Of(handle), volume, isAdded),
            Exports =
                handle.ExportName.Length == 0 ? Exports : UpdateIndex(Exports, handle.ExportName, volume, isAdded),
        };

    private VolumeCatalog CountHandle(VolumeHandle handle, bool isAdded) =>
        handle.Lapsed
            ? this with
            {
                TombstoneCounts = Count(TombstoneCounts, handle.Entity, isAdded),
            }
            : this with
            {
                HandleCounts = Count(HandleCounts, handle.Entity, isAdded),
            };
}
