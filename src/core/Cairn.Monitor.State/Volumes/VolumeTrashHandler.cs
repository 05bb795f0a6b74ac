using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Operations;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Handles the removal of volumes and of their pools. The trash is part of the catalog. A volume enters the map only
/// while OSDs purge it.
/// </summary>
internal static class VolumeTrashHandler
{
    public const ulong DefaultRetentionMs = 7 * 86_400_000;

    /// <summary>The number of volumes of a pool that are purged at a time. Each has an entry in the map.</summary>
    private const int MaxPurging = 1000;

    /// <summary>The purge time of a volume that is kept for its snapshots.</summary>
    private const long NeverMs = long.MaxValue / 2;

    /// <summary>A longer retention period is reduced to this one, so that the purge time cannot overflow.</summary>
    private const ulong MaxRetentionMs = long.MaxValue / 4;

    /// <summary>
    /// Moves a volume to the trash. A deferred removal keeps it there for as long as it has named snapshots or clones.
    /// </summary>
    /// <returns>The result message.</returns>
    public static string Remove(CatalogEditor editor, VolumeCommand command)
    {
        bool isDeferred = command.RemoveDeferred is not null;
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "remove this volume");

        // A grant for this one volume is not enough: the null ID requires access to all volumes of the pool.
        editor.Require(VolumeAccess.Use, volume.Pool, id: null, "remove volumes");

        // A copy whose first transfer is incomplete has no restore points yet.
        if (volume.Record.Job?.Kind != VolumeJobKind.Import)
        {
            RestorePoints.RequireManager(editor, volume, "remove the copy of a volume of another cluster");
        }

        ulong retentionMs = ChooseRetention(editor, volume, command.Remove ?? command.RemoveDeferred!);

        string action = $"remove volume '{editor.GetPath(volume)}'";
        if (!isDeferred)
        {
            editor.RequireNoClones(volume, action);
        }

        editor.RequireUnpublished(volume, command.Force, action);
        editor.RequireClosed(volume, static _ => true, command.Force, action);

        volume = MoveToTrash(editor, volume, retentionMs);
        if (isDeferred)
        {
            KeepForSnapshots(editor, volume, retentionMs);
        }

        editor.Reply.Id = volume.Record.Id;
        return retentionMs == 0
            ? $"removed volume '{editor.GetPath(volume)}'"
            : $"moved volume '{editor.GetPath(volume)}' to the trash";
    }

    /// <summary>
    /// Invalidates all handles of a volume and moves it to the trash, without checking whether it is in use.
    /// </summary>
    public static CatalogVolume MoveToTrash(CatalogEditor editor, CatalogVolume volume, ulong retentionMs)
    {
        volume = editor.RevokeAll(volume);
        volume = editor.RevokeSnapshotReaders(volume, static _ => true);
        if (editor.Draft.IsFromRelease01)
        {
            // The publications that remain are those of snapshots, from which published clones read.
            editor.SetLock(
                new NamespaceState(volume.Key.Namespace) { Publications = editor.GetLock(volume).Publications }
            );
        }

        return editor.Update(volume, r => r.Trash = CreateTrashInfo(editor, editor.Draft.StampUnixMs, retentionMs));
    }

    /// <summary>
    /// For a removed volume that is kept for its snapshots, this starts the retention time before its purge once none
    /// of them has a name or a clone. It is called again whenever snapshots of the volume are deleted.
    /// </summary>
    /// <returns>The volume as it is now stored.</returns>
    public static CatalogVolume ReleaseIfUnneeded(CatalogEditor editor, CatalogVolume volume)
    {
        if (!volume.Record.IsKeptForSnapshots)
        {
            return volume;
        }

        if (HasNamedSnapshot(volume) || HasSnapshotWaitingForClones(volume))
        {
            return volume;
        }

        // The remaining snapshots are unnamed and not yet marked as removed. Marking those with clones makes them be
        // deleted after their last clone, which calls this method again.
        ulong[] cloned = ListSnapshotsWithClones(editor, volume);
        if (cloned.Length > 0)
        {
            return editor.Put(VolumeSnapshotHandler.MarkRemoved(volume, cloned));
        }

        return StartRetention(editor, volume);
    }

    /// <summary>Restores a volume from the trash, under its old name or a new one.</summary>
    /// <returns>The result message.</returns>
    public static string Undelete(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = FindInTrash(
            editor,
            command.Volumes[0],
            VolumeAccess.Use,
            "restore volumes from the trash"
        );
        string path = editor.GetPath(volume);
        RequireRestorable(editor, volume, path);

        string name = command.Undelete.NewName.Length > 0 ? command.Undelete.NewName : volume.Record.Name;
        if (editor.GetPool(volume.Pool).Names.ContainsKey(name))
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeExists,
                $"volume '{name}' already exists; specify a new name with 'cairn volume trash restore {path} NAME'"
            );
        }

        if (name != volume.Record.Name)
        {
            VolumeMoveHandler.RequireCanRename(editor, volume);
        }

        CatalogVolume restored = TakeOutOfTrash(editor, volume, name);
        bool lacksOperation = restored.Record.Job is not null && editor.Operations.FindByJob(restored.Key) is null;
        if (lacksOperation && !editor.Draft.IsFromRelease01)
        {
            JobOperations.Adopt(editor, restored);
        }

        editor.Reply.Id = restored.Record.Id;
        return $"restored volume '{editor.GetPath(restored)}' from the trash";
    }

    /// <summary>Ends the retention period of a volume in the trash, so that it is purged now.</summary>
    public static string Purge(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = FindInTrash(editor, command.Volumes[0], VolumeAccess.Manage, "purge the trash");
        string path = editor.GetPath(volume);
        editor.RequireNoClones(volume, $"purge volume '{path}'");
        if (volume.Record.IsKeptForSnapshots && HasNamedSnapshot(volume))
        {
            throw new VolumeRefusedException(
                ErrorCode.Refused,
                $"cannot purge volume '{path}': its snapshots have not been deleted; delete them where they were "
                    + "created, or restore the volume with 'cairn volume trash restore' and remove it again"
            );
        }

        VolumeTrashInfo expired = new() { RemovedUnixMs = volume.Record.Trash.RemovedUnixMs, PurgeAtMs = 0 };
        editor.Update(volume, record => record.Trash = expired);
        return $"volume '{path}' is being purged";
    }

    /// <summary>
    /// Moves the volumes whose retention period has expired from the catalog to the map, so that the OSDs purge them.
    /// </summary>
    public static void StartPurgingExpired(Draft draft)
    {
        foreach ((long id, PoolCatalog pool) in draft.Volumes.Pools)
        {
            // The trash is sorted by purge time, so its first entry shows whether any has expired.
            bool hasExpiredEntry = !pool.Trash.IsEmpty && pool.Trash.Min.PurgeAtMs <= draft.ClockMs;
            if (!pool.IsLoaded || !hasExpiredEntry)
            {
                continue;
            }

            StartPurgingInPool(draft, id, pool);
        }
    }

    /// <summary>Applies the checks of a volume's removal to all volumes of a pool, and drops its catalog.</summary>
    public static ChangeResult RemovePool(Draft draft, Pool pool, PoolRemove command)
    {
        return CatalogEditor.RunAsMonitor(draft, editor =>
        {
            RequireRemovablePool(editor, pool, command);
            PoolCatalog removed = editor.Catalog.Pools.GetValueOrDefault(pool.Id, PoolCatalog.Empty);
            editor.Reply.Evicted = CountLeases(editor, pool, removed);
            editor.EditCatalog(catalog => catalog.WithOrphansOf(removed.Volumes.Values).WithoutPool(pool.Id));
        });
    }

    /// <summary>Counts the clients that may still answer reads of a pool's volumes from their caches.</summary>
    private static uint CountLeases(CatalogEditor editor, Pool pool, PoolCatalog catalog)
    {
        if (editor.Draft.IsFromRelease01)
        {
            return 0;
        }

        // The clients of a catalog that is still being loaded are unknown.
        if (!catalog.IsLoaded && pool.Flags.HasFlag(PoolFlags.VolumeCatalog))
        {
            return 1;
        }

        return (uint)
            catalog.Volumes.Values.Sum(volume => HandleLeases.CountForRevocation(editor, volume, static _ => true));
    }

    private static bool HasNamedSnapshot(CatalogVolume volume) =>
        volume.Snapshots.Values.Any(static s => s.Name.Length > 0);

    /// <summary>Whether a snapshot is marked as removed, and exists only because it still has clones.</summary>
    private static bool HasSnapshotWaitingForClones(CatalogVolume volume) =>
        volume.Snapshots.Values.Any(static s => s.Removed);

    /// <summary>Looks at all snapshots in the map, because an unnamed one may have no record in the catalog.</summary>
    private static ulong[] ListSnapshotsWithClones(CatalogView view, CatalogVolume volume)
    {
        IEnumerable<ulong> snapshots = view.GetSnapshots(volume).All.Select(static s => s.Id);
        return [.. snapshots.Where(snapshot => view.GetClones(volume.Key, snapshot).Any())];
    }

    /// <summary>Gives a volume that was kept for its snapshots a purge time, and returns the stored volume.</summary>
    private static CatalogVolume StartRetention(CatalogEditor editor, CatalogVolume volume)
    {
        VolumeTrashInfo kept = volume.Record.Trash;
        VolumeTrashInfo expiring = CreateTrashInfo(editor, kept.RemovedUnixMs, kept.RetentionAfterSnapshotsMs);
        return editor.Update(volume, record => record.Trash = expiring);
    }

    /// <summary>Stores a volume from the trash as a live one with this name, and returns it.</summary>
    private static CatalogVolume TakeOutOfTrash(CatalogEditor editor, CatalogVolume volume, string name)
    {
        // Claiming a name only makes it available. The volume gets it in the update.
        volume = VolumeCreateHandler.ClaimNameFor(editor, volume, name);
        volume = editor.Update(volume, record =>
        {
            record.Name = name;
            record.Trash = null;
        });

        // Monitors that are rolled back to an earlier state would find the volume in the trash, and purge it. The fence
        // only serves to give the OSDs a new map, which such monitors would not know. That exposes the rollback.
        editor.FenceReaders(volume);
        return volume;
    }

    private static void RequireRestorable(CatalogEditor editor, CatalogVolume volume, string path)
    {
        if (volume.Record.Trash.PurgeAtMs <= editor.Draft.ClockMs)
        {
            throw new VolumeRefusedException(ErrorCode.Refused, $"cannot restore volume '{path}': it is being purged");
        }

        if (editor.Catalog.Moves.ContainsKey(volume.Key))
        {
            throw new VolumeRefusedException(ErrorCode.Refused, $"cannot restore volume '{path}': it has been moved");
        }
    }

    /// <summary>Keeps a volume in the trash until no snapshot needs it, and then for the retention period.</summary>
    private static void KeepForSnapshots(CatalogEditor editor, CatalogVolume volume, ulong retentionMs)
    {
        // The retention period starts only when no snapshot needs the volume, which may be the case at once.
        CatalogVolume kept = editor.Update(volume, record =>
        {
            record.Trash.PurgeAtMs = NeverMs;
            record.Trash.RetentionAfterSnapshotsMs = retentionMs;
        });
        ReleaseIfUnneeded(editor, kept);
    }

    /// <summary>Starts to purge the expired volumes in a pool's trash, except for those that may have clones.</summary>
    private static void StartPurgingInPool(Draft draft, long id, PoolCatalog pool)
    {
        // Each volume that is being purged takes room in the map, so their number is limited.
        int purgingCount = draft.Map.Namespaces.Values.Count(n =>
            n.Id.Pool == id && n.Removal is { IsBeingDeleted: true }
        );
        CatalogView view = new(draft.Map, draft.Volumes);
        IEnumerable<CatalogVolume> purgeable = pool
            .Trash.TakeWhile(entry => entry.PurgeAtMs <= draft.ClockMs)
            .Select(entry => pool.Volumes[entry.Id])
            .Where(volume => !MayHaveClones(view, volume));
        foreach (CatalogVolume volume in purgeable.Take(MaxPurging - purgingCount))
        {
            StartPurging(draft, volume);
        }
    }

    /// <summary>
    /// Returns how long a volume stays in the trash. Only a manager of the pool can shorten that period.
    /// </summary>
    private static ulong ChooseRetention(CatalogView view, CatalogVolume volume, VolumeRemove remove)
    {
        // An unfinished import has no content that is worth restoring.
        if (volume.Record.Job?.Kind == VolumeJobKind.Import)
        {
            return 0;
        }

        ulong retentionMs = remove.HasRetentionMs ? remove.RetentionMs : DefaultRetentionMs;
        if (retentionMs < DefaultRetentionMs)
        {
            view.Require(VolumeAccess.Manage, volume.Pool, id: null, "shorten the retention period of the trash");
        }

        return retentionMs;
    }

    /// <summary>
    /// Removes a volume from the catalog, and marks its namespace in the map, so that the OSDs delete its objects.
    /// </summary>
    private static void StartPurging(Draft draft, CatalogVolume volume)
    {
        Invariant.Require(
            volume.Record.Trash is not null && volume.Record.Trash.PurgeAtMs <= draft.ClockMs,
            $"volume {volume.Record.Id} of pool {volume.Pool} must not be purged before its time in the trash ends"
        );

        // The namespace holds the volume's objects. Its removal records when the purge is due (now), when the volume
        // entered the trash, and the volume's name.
        NamespaceId id = volume.Key.Namespace;
        NamespaceTrashInfo removal = new(draft.ClockMs, volume.Record.Trash.RemovedUnixMs, volume.Record.Name)
        {
            PurgeStartedIn = draft.NextEpoch,
        };
        draft.SetNamespace(new NamespaceState(id) { Removal = removal });

        // Remove the volume's snapshots from the map, so that reading one fails instead of returning zeros for purged
        // objects.
        draft.Map = draft.Map with
        {
            Snapshots = draft.Map.Snapshots.Remove(id),
            SnapshotSchedules = draft.Map.SnapshotSchedules.Remove(id),
        };
        draft.Volumes = draft.Volumes.WithOrphansOf([volume]).Without(volume.Key);
    }

    /// <summary>
    /// Requires that no clone in another pool depends on a snapshot in the pool, even if the removal is forced. An
    /// unforced removal also requires that no volume is in use, and that the caller has confirmed the loss of the
    /// volumes.
    /// </summary>
    private static void RequireRemovablePool(CatalogEditor editor, Pool pool, PoolRemove command)
    {
        string action = $"remove pool '{pool.Name}'";

        // VolumeFences is null until the monitors own the volume catalog.
        bool isCatalogEnabled = editor.Map.VolumeFences is not null;
        if (isCatalogEnabled)
        {
            // The checks below rely on knowing all volumes of the pool, and all of their handles.
            if (!command.Force)
            {
                editor.RequireLoaded(pool.Id);
                editor.RequireKnownUsers(pool.Id);
            }

            editor.RequireNoClones(GetVolumeSnapshots(editor.Map, pool.Id), action, exceptInPool: pool.Id);
        }

        if (command.Force)
        {
            return;
        }

        RequireNoVolumesInUse(editor, pool, action);

        PoolCatalog catalog = editor.Catalog.Pools.GetValueOrDefault(pool.Id, PoolCatalog.Empty);
        if (!catalog.Volumes.IsEmpty && !command.Confirm)
        {
            throw new VolumeRefusedException(
                ErrorCode.ConfirmationRequired,
                $"pool '{pool.Name}' contains {catalog.Names.Count} volume(s), "
                    + $"plus {catalog.Trash.Count} in the trash; "
                    + "use --yes-i-really-mean-it to delete them and all other objects permanently"
            );
        }
    }

    /// <summary>Requires that no volume of a pool is open or published.</summary>
    private static void RequireNoVolumesInUse(CatalogEditor editor, Pool pool, string action)
    {
        // After a monitor recovery, there may be writers but no catalog yet, so the map is searched too.
        PoolCatalog catalog = editor.Catalog.Pools.GetValueOrDefault(pool.Id, PoolCatalog.Empty);
        string? open = ListVolumesInUse(editor, catalog)
            ?? OpenVolumeGuard.List(editor.Draft, (_, key) => key.Pool == pool.Id);
        if (open is not null)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot {action}: volumes are open: {open}; close them, "
                    + "or use --force to delete them and all other data in the pool"
            );
        }
    }

    /// <summary>
    /// Lists the snapshots of all volumes in a pool. Only the map knows all of them, because the catalog of this pool,
    /// or of one with clones, may still be loading.
    /// </summary>
    private static List<VolumeSnapshotKey> GetVolumeSnapshots(OsdMap map, long pool)
    {
        List<VolumeSnapshotKey> keys = [];
        foreach ((NamespaceId id, SnapshotSet snapshots) in map.Snapshots)
        {
            if (id.Pool == pool && VolumeKey.FromNamespace(id) is { } volume)
            {
                keys.AddRange(snapshots.All.Select(snapshot => new VolumeSnapshotKey(volume, snapshot.Id)));
            }
        }

        return keys;
    }

    /// <summary>
    /// Lists the volumes that are open or published, with their hosts. Returns null if there are none.
    /// </summary>
    private static string? ListVolumesInUse(CatalogView view, PoolCatalog catalog)
    {
        CatalogVolume[] inUse = catalog
            .Volumes.Values.Where(v => view.GetUsers(v).Any() || view.GetPublications(v).Any())
            .ToArray();
        if (inUse.Length == 0)
        {
            return null;
        }

        return CatalogView.FormatList(inUse.Select(volume => DescribeUse(view, volume)), inUse.Length);
    }

    private static string DescribeUse(CatalogView view, CatalogVolume volume)
    {
        Attachment[] users = [.. view.GetUsers(volume)];
        return users.Length > 0
            ? $"{volume.Record.Name} on {CatalogView.FormatUsers(users)}"
            : $"{volume.Record.Name} (published to {view.GetPublications(volume).First().Entity})";
    }

    private static VolumeTrashInfo CreateTrashInfo(CatalogEditor editor, long removedUnixMs, ulong retentionMs) =>
        new()
        {
            RemovedUnixMs = removedUnixMs,
            PurgeAtMs = editor.Draft.ClockMs + (long)Math.Min(retentionMs, MaxRetentionMs),
        };

    /// <summary>Recovered monitors may have missed that a volume was restored from the trash and then cloned.</summary>
    private static bool MayHaveClones(CatalogView view, CatalogVolume volume)
    {
        SnapshotSet snapshots = view.GetSnapshots(volume);
        if (snapshots.IsEmpty)
        {
            return false;
        }

        bool mayHaveUnknownClones = view.Catalog.GetPendingPools(view.Map).Any();
        return mayHaveUnknownClones || snapshots.All.Any(s => view.GetClones(volume.Key, s.Id).Any());
    }

    /// <summary>
    /// Finds the one volume in the trash that a target refers to, and requires that the caller has the needed access to
    /// the pool.
    /// </summary>
    private static CatalogVolume FindInTrash(
        CatalogEditor editor,
        VolumeTarget target,
        VolumeAccess needed,
        string action
    )
    {
        PoolCatalog pool = editor.GetPool(target.Pool);
        editor.Require(needed, target.Pool, id: null, action);
        string wanted = target.Id.Length > 0 ? target.Id : target.Name;

        // A target's name may also be an ID. If it is one volume's name and another's ID, both match and the command is
        // refused, because preferring either could purge the wrong one.
        bool matchesNames = target.Id.Length == 0;
        CatalogVolume[] found = pool
            .Trash.Select(entry => pool.Volumes[entry.Id])
            .Where(volume => volume.Record.Id == wanted || (matchesNames && volume.Record.Name == wanted))
            .ToArray();
        if (found.Length == 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeNotFound,
                $"volume '{wanted}' is not in the trash of pool '{editor.GetPoolName(target.Pool)}'"
            );
        }

        if (found.Length > 1)
        {
            string ids = CatalogView.FormatList(found.Select(static v => v.Record.Id), found.Length);
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"several volumes in the trash have the name or ID '{wanted}'; specify one by its ID ({ids})"
            );
        }

        return found[0];
    }
}
