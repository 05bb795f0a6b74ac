using System.Collections.Immutable;
using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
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
    public ImmutableSortedDictionary<VolumeSnapshotKey, ImmutableSortedSet<VolumeKey>> Children { get; private init; } =
        ImmutableSortedDictionary<VolumeSnapshotKey, ImmutableSortedSet<VolumeKey>>.Empty;

    /// <summary>The snapshots that were removed but kept for their clones, and no longer have any.</summary>
    public ImmutableSortedSet<VolumeSnapshotKey> Released { get; private init; } = [];

    /// <summary>The volumes that each process has open.</summary>
    public ImmutableSortedDictionary<VolumeSession, ImmutableSortedSet<VolumeKey>> Sessions { get; private init; } =
        ImmutableSortedDictionary<VolumeSession, ImmutableSortedSet<VolumeKey>>.Empty;

    /// <summary>
    /// The volumes that servers have exported under each name, according to the attachments of their guests.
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

    /// <summary>The number of attended attachments of each entity that has any.</summary>
    public ImmutableSortedDictionary<string, int> AttendedCounts { get; private init; } =
        ImmutableSortedDictionary.Create<string, int>(StringComparer.Ordinal);

    /// <summary>The number of unattended attachments of each entity that has any.</summary>
    public ImmutableSortedDictionary<string, int> UnattendedCounts { get; private init; } =
        ImmutableSortedDictionary.Create<string, int>(StringComparer.Ordinal);

    /// <summary>The space that the attachments take.</summary>
    internal AttachmentBudget AttachmentBudget { get; private init; } = AttachmentBudget.Empty;

    public OrphanedAttachments Orphans { get; private init; } = OrphanedAttachments.Empty;

    public CatalogVolume? Find(VolumeKey key) => Pools.GetValueOrDefault(key.Pool)?.Volumes.GetValueOrDefault(key.Id);

    /// <returns>The volume, or null if the namespace does not belong to a volume in the catalog.</returns>
    public CatalogVolume? FindByNamespace(NamespaceId id) => VolumeKey.FromNamespace(id) is { } key ? Find(key) : null;

    /// <summary>Whether the volumes of a pool are known.</summary>
    public bool IsLoaded(long pool) => Pools.GetValueOrDefault(pool) is { IsLoaded: true };

    /// <summary>Returns the present key of a volume, which is the same one unless the volume has been moved.</summary>
    public VolumeKey Follow(VolumeKey key)
    {
        if (!Moves.TryGetValue(key, out ImmutableSortedSet<VolumeKey>? successors))
        {
            return key;
        }

        // Each move adds a former location to the record, so the newest record lists the most.
        return successors.MaxBy(successor => Find(successor)!.Record.Former.Count);
    }

    public ImmutableSortedSet<VolumeKey> GetChildren(VolumeKey volume, ulong snapshot) =>
        Children.GetValueOrDefault(new VolumeSnapshotKey(volume, snapshot), []);

    /// <summary>Returns the pools whose volumes are not known yet. Any snapshot may have clones in them.</summary>
    public IEnumerable<Pool> GetPendingPools(OsdMap map) => map.Pools.Values.Where(pool => !IsLoaded(pool.Id));

    /// <summary>Rebuilds the catalog and its indexes from a Raft snapshot.</summary>
    internal static VolumeCatalog FromWire(MonitorSnapshot snapshot)
    {
        VolumeCatalog catalog = Empty with { Orphans = new OrphanedAttachments([.. snapshot.OrphanedAttachments]) };
        foreach (VolumeState volume in snapshot.Volumes)
        {
            catalog = catalog.With(CatalogVolume.FromWire(volume));
        }

        // Adding a volume increases the version of its pool, so the saved versions are restored afterward.
        foreach (PoolCatalogState saved in snapshot.Catalogs)
        {
            PoolCatalog pool = catalog
                .Pools.GetValueOrDefault(saved.Pool, PoolCatalog.Empty)
                .WithOrphans(catalog.Orphans);
            PoolCatalog restored = pool.WithVersion(saved.Version) with
            {
                IsLoaded = saved.Loaded,
                IsUntrusted = saved.Migrating, // The snapshot format has another name for the same flag.
                GraceEndsMs = saved.GraceEndsMs,
            };
            catalog = catalog.WithPool(saved.Pool, _ => restored);
        }

        return catalog;
    }

    internal void WriteTo(MonitorSnapshot snapshot)
    {
        snapshot.OrphanedAttachments.AddRange(Orphans.All);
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

    /// <summary>Keeps the attachments of the guests of volumes that are about to leave the catalog.</summary>
    internal VolumeCatalog WithOrphansOf(IEnumerable<CatalogVolume> volumes) =>
        WithOrphans(Orphans.With(volumes.SelectMany(static volume => volume.Attachments)));

    internal VolumeCatalog WithOrphans(OrphanedAttachments orphans)
    {
        VolumeCatalog next = this with { Orphans = orphans };
        foreach (long pool in Pools.Keys)
        {
            next = next.WithPool(pool, catalog => catalog.WithOrphans(orphans));
        }

        return next;
    }

    /// <param name="change">Takes the pool's catalog, or an empty one if the pool has none.</param>
    internal VolumeCatalog WithPool(long pool, Func<PoolCatalog, PoolCatalog> change)
    {
        PoolCatalog changed = change(Pools.GetValueOrDefault(pool, PoolCatalog.Empty));
        return this with { Pools = Pools.SetItem(pool, changed.WithOrphans(Orphans)) };
    }

    internal VolumeCatalog WithoutPool(long pool)
    {
        PoolCatalog removed = Pools.GetValueOrDefault(pool, PoolCatalog.Empty);
        VolumeCatalog next = this with { Pools = Pools.Remove(pool) };
        foreach (CatalogVolume volume in removed.Volumes.Values)
        {
            next = next.Reindex(before: volume, after: null);
            next = next.IndexReleased(before: volume, after: null);
        }

        return next;
    }

    /// <summary>
    /// Marks every pool for comparison with its volume directory, which may be newer than a restored monitor. Each pool
    /// that the monitors own gets an entry, without which its directory would not be trusted.
    /// </summary>
    internal VolumeCatalog Unload(OsdMap map)
    {
        VolumeCatalog next = this with { Orphans = OrphanedAttachments.Empty };
        foreach (long id in Pools.Keys.Union(map.Pools.Keys))
        {
            Pool? pool = map.Pools.GetValueOrDefault(id);
            bool isOwnedByMonitors = pool is not null && pool.Flags.HasFlag(PoolFlags.VolumeCatalog);
            if (isOwnedByMonitors)
            {
                next = next.WithPool(id, static p => p with { IsLoaded = false, IsUntrusted = false });
            }
            else
            {
                next = next.WithoutPool(id);
            }
        }

        return next;
    }

    /// <summary>Adds a volume to the entry of an index, or removes it. An empty entry is dropped.</summary>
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

    /// <summary>Increments or decrements a count. A count of zero is dropped.</summary>
    private static ImmutableSortedDictionary<string, int> UpdateCount(
        ImmutableSortedDictionary<string, int> counts,
        string key,
        bool isAdded
    )
    {
        int count = counts.GetValueOrDefault(key) + (isAdded ? 1 : -1);
        return count > 0 ? counts.SetItem(key, count) : counts.Remove(key);
    }

    /// <summary>Returns the handles that are only in the first sequence. They are compared by reference.</summary>
    private static Attachment[] ExceptByReference(IEnumerable<Attachment> first, IEnumerable<Attachment> second) =>
        [.. first.Except<Attachment>(second, ReferenceEqualityComparer.Instance)];

    /// <param name="after">The volume, or null to remove it.</param>
    private VolumeCatalog Replace(VolumeKey key, CatalogVolume? after)
    {
        CatalogVolume? before = Find(key);
        VolumeCatalog next = Reindex(before, after);
        next = next.WithPool(key.Pool, pool => pool.With(key.Id, after));
        return next.IndexReleased(before, after);
    }

    /// <summary>
    /// Updates <see cref="Released"/>, the removed snapshots that no clone needs any longer, after a volume was added,
    /// changed or removed. This catalog already contains the change.
    /// </summary>
    /// <param name="before">The volume before the change, or null if it was added.</param>
    /// <param name="after">The volume after the change, or null if it was removed.</param>
    private VolumeCatalog IndexReleased(CatalogVolume? before, CatalogVolume? after)
    {
        // A snapshot's status can change in two ways: it gains or loses this volume as a clone, or it is one of this
        // volume's own snapshots and its mark as removed appears or disappears.
        List<VolumeSnapshotKey> affected = [.. GetParentSnapshots(before, after)];
        bool haveSnapshotsChanged = !ReferenceEquals(before?.Snapshots, after?.Snapshots);
        if (haveSnapshotsChanged)
        {
            affected.AddRange(GetRemovedSnapshots(before));
            affected.AddRange(GetRemovedSnapshots(after));
        }

        ImmutableSortedSet<VolumeSnapshotKey> released = Released;
        foreach (VolumeSnapshotKey key in affected)
        {
            released = IsReleased(key) ? released.Add(key) : released.Remove(key);
        }

        return this with
        {
            Released = released,
        };
    }

    /// <summary>Returns the snapshots that a clone depends on before and after a change.</summary>
    private static IEnumerable<VolumeSnapshotKey> GetParentSnapshots(CatalogVolume? before, CatalogVolume? after)
    {
        if (before is not null && before.Record.Parent is not null)
        {
            yield return VolumeSnapshotKey.Of(before.Record.Parent);
        }

        if (after is not null && after.Record.Parent is not null)
        {
            yield return VolumeSnapshotKey.Of(after.Record.Parent);
        }
    }

    /// <summary>Returns the snapshots of a volume that were removed, but are kept for their clones.</summary>
    private static IEnumerable<VolumeSnapshotKey> GetRemovedSnapshots(CatalogVolume? volume)
    {
        if (volume is null)
        {
            return [];
        }

        return volume.RemovedSnapshots.Select(snapshot => new VolumeSnapshotKey(volume.Key, snapshot));
    }

    private bool IsReleased(VolumeSnapshotKey key)
    {
        CatalogVolume? volume = Find(key.Volume);
        bool isRemoved = volume is not null && volume.RemovedSnapshots.Contains(key.Snapshot);
        return isRemoved && GetChildren(key.Volume, key.Snapshot).IsEmpty;
    }

    /// <summary>
    /// Updates all indexes except <see cref="Released"/> for a volume that is added, changed or removed.
    /// </summary>
    private VolumeCatalog Reindex(CatalogVolume? before, CatalogVolume? after)
    {
        VolumeCatalog next = this;
        if (before is not null)
        {
            next = next.IndexRecord(before, isAdded: false);
        }

        if (after is not null)
        {
            next = next.IndexRecord(after, isAdded: true);
        }

        VolumeKey key = (before ?? after)?.Key ?? default;
        return next.ReindexHandles(key, before?.Attachments ?? [], after?.Attachments ?? []);
    }

    /// <summary>
    /// Updates the handle counts and the indexes of sessions and export names after a volume's handles have changed.
    /// Only the differences are processed, because a volume may have thousands of handles.
    /// </summary>
    private VolumeCatalog ReindexHandles(
        VolumeKey volume,
        ImmutableArray<Attachment> before,
        ImmutableArray<Attachment> after
    )
    {
        // Both arrays usually start with the same handles, which need no comparison.
        int prefixLength = before.AsSpan().CommonPrefixLength(after.AsSpan(), ReferenceEqualityComparer.Instance);
        Attachment[] removed = ExceptByReference(before.Skip(prefixLength), after.Skip(prefixLength));
        Attachment[] added = ExceptByReference(after.Skip(prefixLength), before.Skip(prefixLength));

        VolumeCatalog next = ApplyHandleChanges(volume, removed, added);

        if (removed.Length == 0)
        {
            return next;
        }

        // ApplyHandleChanges has dropped the index entries for the session and the export name of each removed handle.
        // These calls restore those that a remaining handle still needs.
        next = next.ReindexSharedSessions(volume, removed, remaining: after);
        return next.ReindexSharedExportNames(volume, removed, remaining: after);
    }

    /// <summary>Updates the handle counts and the indexes for each removed and each added handle.</summary>
    private VolumeCatalog ApplyHandleChanges(VolumeKey volume, Attachment[] removed, Attachment[] added)
    {
        VolumeCatalog next = this;
        foreach (Attachment handle in removed)
        {
            next = next.CountHandle(handle, isAdded: false).IndexHandle(volume, handle, isAdded: false);
        }

        foreach (Attachment handle in added)
        {
            next = next.CountHandle(handle, isAdded: true).IndexHandle(volume, handle, isAdded: true);
        }

        return next with
        {
            AttachmentBudget = AttachmentBudget.With(removed, added),
        };
    }

    /// <summary>
    /// Lists the volume again under each session that has both a removed handle and a remaining live one.
    /// </summary>
    private VolumeCatalog ReindexSharedSessions(
        VolumeKey volume,
        Attachment[] removed,
        ImmutableArray<Attachment> remaining
    )
    {
        IEnumerable<VolumeSession> liveSessions = remaining.Where(static h => !h.Unattended).Select(VolumeSession.Of);
        var sessions = Sessions;
        foreach (VolumeSession session in liveSessions.Intersect(removed.Select(VolumeSession.Of)))
        {
            sessions = UpdateIndex(sessions, session, volume, isAdded: true);
        }

        return this with
        {
            Sessions = sessions,
        };
    }

    /// <summary>
    /// Lists the volume again under each export name that both a removed and a remaining handle have.
    /// </summary>
    private VolumeCatalog ReindexSharedExportNames(
        VolumeKey volume,
        Attachment[] removed,
        ImmutableArray<Attachment> remaining
    )
    {
        IEnumerable<string> removedNames = removed.Select(static h => h.ExportName).Where(static n => n.Length > 0);
        var exports = Exports;
        foreach (string name in remaining.Select(static h => h.ExportName).Intersect(removedNames))
        {
            exports = UpdateIndex(exports, name, volume, isAdded: true);
        }

        return this with
        {
            Exports = exports,
        };
    }

    /// <summary>Adds or removes the index entries for a volume's parent and for its former locations.</summary>
    private VolumeCatalog IndexRecord(CatalogVolume volume, bool isAdded)
    {
        VolumeCatalog next = this;
        if (volume.Record.Parent is not null)
        {
            VolumeSnapshotKey parent = VolumeSnapshotKey.Of(volume.Record.Parent);
            next = next with { Children = UpdateIndex(next.Children, parent, volume.Key, isAdded) };
        }

        foreach (FormerVolume former in volume.Record.Former)
        {
            var formerKey = new VolumeKey(former.Pool, former.Id);
            next = next with { Moves = UpdateIndex(next.Moves, formerKey, volume.Key, isAdded) };
            if (former.Path.Length > 0)
            {
                next = next with { FormerPaths = UpdateIndex(next.FormerPaths, former.Path, volume.Key, isAdded) };
            }
        }

        return next;
    }

    /// <summary>Adds or removes the index entries for a handle's session and export name.</summary>
    private VolumeCatalog IndexHandle(VolumeKey volume, Attachment handle, bool isAdded)
    {
        var sessions = Sessions;
        if (!handle.Unattended)
        {
            sessions = UpdateIndex(sessions, VolumeSession.Of(handle), volume, isAdded);
        }

        var exports = Exports;
        if (handle.ExportName.Length > 0)
        {
            exports = UpdateIndex(exports, handle.ExportName, volume, isAdded);
        }

        return this with
        {
            Sessions = sessions,
            Exports = exports,
        };
    }

    private VolumeCatalog CountHandle(Attachment handle, bool isAdded)
    {
        if (handle.Unattended)
        {
            return this with { UnattendedCounts = UpdateCount(UnattendedCounts, handle.Entity, isAdded) };
        }

        return this with
        {
            AttendedCounts = UpdateCount(AttendedCounts, handle.Entity, isAdded),
        };
    }
}
