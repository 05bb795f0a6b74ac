using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;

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

    private const long NeverMs = long.MaxValue / 2;

    public static string Remove(CatalogEditor editor, VolumeCommand command)
    {
        (VolumeRemove remove, bool isDeferred) = (
            command.Remove ?? command.RemoveDeferred,
            command.RemoveDeferred is not null
        );
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Use, "remove this volume");
        editor.Require(VolumeAccess.Use, volume.Pool, null, "remove volumes");
        bool isWorthless = volume.Record.Job?.Kind == VolumeJobKind.Import;
        ulong retentionMs =
            isWorthless ? 0
            : remove.HasRetentionMs ? remove.RetentionMs
            : DefaultRetentionMs;
        if (retentionMs < DefaultRetentionMs && !isWorthless)
        {
            editor.Require(VolumeAccess.Manage, volume.Pool, null, "shorten the retention period of the trash");
        }

        string action = $"remove volume '{editor.GetPath(volume)}'";
        editor.RequireNoClones(
            [.. editor.GetSnapshots(volume).All.Where(_ => !isDeferred).Select(s => (volume.Key, s.Id))],
            action
        );
        editor.RequireUnpublished(volume, command.Force, action);
        editor.RequireClosed(volume, static _ => true, command.Force, action);
        volume = MoveToTrash(editor, volume, retentionMs);
        if (isDeferred)
        {
            ReleaseIfUnneeded(
                editor,
                editor.Update(volume, r =>
                    (r.Trash.PurgeAtMs, r.Trash.RetentionAfterSnapshotsMs) = (NeverMs, retentionMs)
                )
            );
        }

        editor.Reply.Id = volume.Record.Id;
        return retentionMs == 0
            ? $"removed volume '{editor.GetPath(volume)}'"
            : $"moved volume '{editor.GetPath(volume)}' to the trash";
    }

    public static CatalogVolume MoveToTrash(CatalogEditor editor, CatalogVolume volume, ulong retentionMs)
    {
        volume = editor.DropHandles(editor.Invalidate(volume), static h => h.Snapshot != 0);
        editor.SetLock(new NamespaceState(volume.Key.Namespace) { Publications = editor.GetLock(volume).Publications });
        return editor.Update(volume, r => r.Trash = CreateTrashInfo(editor, editor.Draft.StampUnixMs, retentionMs));
    }

    /// <summary>
    /// Starts the retention period of a volume that was kept for its snapshots, if none has a name or a clone.
    /// </summary>
    public static CatalogVolume ReleaseIfUnneeded(CatalogEditor editor, CatalogVolume volume)
    {
        if (
            !volume.Record.IsKeptForSnapshots || volume.Snapshots.Values.Any(static s => s.Name.Length > 0 || s.Removed)
        )
        {
            return volume;
        }

        // The removal of the last hidden snapshot leads back here.
        ulong[] cloned =
        [
            .. editor
                .GetSnapshots(volume)
                .All.Select(static s => s.Id)
                .Where(s => editor.GetClones(volume.Key, s).Any()),
        ];
        return cloned.Length > 0
            ? editor.Put(cloned.Aggregate(volume, VolumeSnapshotHandler.MarkRemoved))
            : editor.Update(volume, r =>
                r.Trash = CreateTrashInfo(editor, r.Trash.RemovedUnixMs, r.Trash.RetentionAfterSnapshotsMs)
            );
    }

    public static string Undelete(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = Find(editor, command.Volumes[0], VolumeAccess.Use, "restore volumes from the trash");
        string name = command.Undelete.NewName.Length > 0 ? command.Undelete.NewName : volume.Record.Name;
        VolumeRefusedException.ThrowIf(
            volume.Record.Trash.PurgeAtMs <= editor.Draft.ClockMs
                    ? $"cannot restore volume '{editor.GetPath(volume)}': it is being purged"
                : editor.Catalog.Moves.ContainsKey(volume.Key)
                    ? $"cannot restore volume '{editor.GetPath(volume)}': it has been moved"
                : null,
            ErrorCode.Refused
        );
        VolumeRefusedException.ThrowIf(
            editor.GetPool(volume.Pool).Names.ContainsKey(name)
                ? $"volume '{name}' already exists; specify a new name with 'cairn volume trash restore {editor.GetPath(volume)} NAME'"
                : null,
            ErrorCode.VolumeExists
        );
        VolumeCommandHandler.ClaimName(editor, volume.Pool, name);
        volume = editor.Update(editor.Catalog.Find(volume.Key)!, r => (r.Name, r.Trash) = (name, null));

        // The new epoch reveals a later monitor rollback, after which the volume would be purged.
        editor.FenceReaders(volume);
        editor.Reply.Id = volume.Record.Id;
        return $"restored volume '{editor.GetPath(volume)}' from the trash";
    }

    public static string Purge(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = Find(editor, command.Volumes[0], VolumeAccess.Manage, "purge the trash");
        editor.RequireNoClones(
            [.. editor.GetSnapshots(volume).All.Select(s => (volume.Key, s.Id))],
            $"purge volume '{editor.GetPath(volume)}'"
        );
        VolumeRefusedException.ThrowIf(
            volume.Record.IsKeptForSnapshots && volume.Snapshots.Values.Any(static s => s.Name.Length > 0)
                ? $"cannot purge volume '{editor.GetPath(volume)}': its snapshots have not been deleted; delete them where they were "
                    + "created, or restore the volume with 'cairn volume trash restore' and remove it again"
                : null,
            ErrorCode.Refused
        );
        editor.Update(volume, static r => r.Trash = new VolumeTrashInfo { RemovedUnixMs = r.Trash.RemovedUnixMs });
        return $"volume '{editor.GetPath(volume)}' is being purged";
    }

    /// <summary>
    /// Moves the volumes whose retention period has expired from the catalog to the map, so that the OSDs purge them.
    /// </summary>
    public static void StartPurgingExpired(Draft draft)
    {
        foreach ((long id, PoolCatalog pool) in draft.Volumes.Pools)
        {
            if (!pool.IsLoaded || pool.Trash.IsEmpty || pool.Trash.Min.PurgeAtMs > draft.ClockMs)
            {
                continue;
            }

            int purging = draft.Map.Namespaces.Values.Count(n =>
                n.Id.Pool == id && n.Removal is { IsBeingDeleted: true }
            );
            CatalogView view = new(draft.Map, draft.Volumes);
            IEnumerable<CatalogVolume> expired = pool
                .Trash.TakeWhile(t => t.PurgeAtMs <= draft.ClockMs)
                .Select(t => pool.Volumes[t.Id]);
            foreach (CatalogVolume volume in expired.Where(v => !MayHaveClones(view, v)).Take(MaxPurging - purging))
            {
                NamespaceId ns = volume.Key.Namespace;
                NamespaceTrashInfo removal = new(draft.ClockMs, volume.Record.Trash.RemovedUnixMs, volume.Record.Name);
                draft.SetNamespace(
                    new NamespaceState(ns) { Removal = removal with { PurgeStartedIn = draft.NextEpoch } }
                );

                // Remove the volume's snapshots from the map, so that reading one fails instead of returning zeros for
                // purged objects.
                draft.Map = draft.Map with
                {
                    Snapshots = draft.Map.Snapshots.Remove(ns),
                    SnapshotSchedules = draft.Map.SnapshotSchedules.Remove(ns),
                };
                draft.Volumes = draft.Volumes.Without(volume.Key);
            }
        }
    }

    /// <summary>Applies the checks of a volume's removal to all volumes of a pool, and drops its catalog.</summary>
    public static ChangeResult RemovePool(Draft draft, Pool pool, PoolRemove command) =>
        CatalogEditor.Run(draft, "", editor =>
        {
            string action = $"remove pool '{pool.Name}'";
            PoolCatalog catalog = editor.Catalog.Pools.GetValueOrDefault(pool.Id, PoolCatalog.Empty);
            if (!command.Force && editor.Map.VolumeFences is not null)
            {
                editor.GetPool(pool.Id);
                editor.RequireKnownUsers(pool.Id);
            }

            // Only the map knows all snapshots: the catalog of this pool, or of one with clones, may still be loading.
            IEnumerable<(VolumeKey, ulong)> snapshots =
                from set in editor.Map.Snapshots
                where
                    editor.Map.VolumeFences is not null
                    && set.Key.Pool == pool.Id
                    && VolumeKey.FromNamespace(set.Key) is not null
                from snapshot in set.Value.All
                select (VolumeKey.FromNamespace(set.Key)!.Value, snapshot.Id);
            editor.RequireNoClones([.. snapshots], action, exceptInPool: pool.Id);
            CatalogVolume[] open =
            [
                .. catalog.Volumes.Values.Where(v => editor.GetUsers(v).Any() || editor.GetPublications(v).Any()),
            ];
            IEnumerable<string> users = open.Select(v =>
                editor.GetUsers(v).Any()
                    ? $"{v.Record.Name} on {CatalogView.FormatUsers([.. editor.GetUsers(v)])}"
                    : $"{v.Record.Name} (published to {editor.GetPublications(v).First().Entity})"
            );
            VolumeRefusedException.ThrowIf(
                open.Length == 0 || command.Force
                    ? null
                    : $"cannot {action}: volumes are open: {CatalogView.FormatList(users, open.Length)}; close them, "
                        + "or use --force to delete them and all other data in the pool",
                ErrorCode.VolumeInUse
            );

            // After a monitor recovery, there may be writers but no catalog yet.
            VolumeRefusedException.ThrowIf(
                command.Force || OpenVolumeGuard.List(draft, (_, key) => key.Pool == pool.Id) is not { } written
                    ? null
                    : $"cannot {action}: volumes are open: {written}; close them, or use --force to delete them and all other data in the pool",
                ErrorCode.VolumeInUse
            );
            VolumeRefusedException.ThrowIf(
                catalog.Volumes.IsEmpty || command.Confirm || command.Force
                    ? null
                    : $"pool '{pool.Name}' contains {catalog.Names.Count} volume(s), plus {catalog.Trash.Count} in the trash; "
                        + "use --yes-i-really-mean-it to delete them and all other objects permanently",
                ErrorCode.ConfirmationRequired
            );
            editor.EditCatalog(c => c.WithoutPool(pool.Id));
            return "";
        });

    private static VolumeTrashInfo CreateTrashInfo(CatalogEditor editor, long removedUnixMs, ulong retentionMs) =>
        new()
        {
            RemovedUnixMs = removedUnixMs,
            PurgeAtMs = editor.Draft.ClockMs + (long)Math.Min(retentionMs, long.MaxValue / 4),
        };

    /// <summary>Recovered monitors may have missed that a volume was restored from the trash and then cloned.</summary>
    private static bool MayHaveClones(CatalogView view, CatalogVolume volume) =>
        view.GetSnapshots(volume)
            .All.Any(s => view.Catalog.GetPendingPools(view.Map).Any() || view.GetClones(volume.Key, s.Id).Any());

    private static CatalogVolume Find(CatalogEditor editor, VolumeTarget target, VolumeAccess needed, string action)
    {
        PoolCatalog pool = editor.GetPool(target.Pool);
        editor.Require(needed, target.Pool, null, action);
        string wanted = target.Id.Length > 0 ? target.Id : target.Name;

        // A name may look like an ID. If it is another volume's, preferring either could purge the wrong one.
        bool Matches(CatalogVolume volume) =>
            volume.Record.Id == wanted || (target.Id.Length == 0 && volume.Record.Name == wanted);
        CatalogVolume[] found = [.. pool.Trash.Select(t => pool.Volumes[t.Id]).Where(Matches)];
        return found switch
        {
            [var one] => one,
            [] => throw new VolumeRefusedException(
                ErrorCode.VolumeNotFound,
                $"volume '{wanted}' is not in the trash of pool '{editor.GetPoolName(target.Pool)}'"
            ),
            _ => throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"several volumes in the trash have the name or ID '{wanted}'; "
                    + $"specify one by its ID ({CatalogView.FormatList(found.Select(static v => v.Record.Id), found.Length)})"
            ),
        };
    }
}
