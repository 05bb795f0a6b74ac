using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;

namespace Cairn.Monitor.State.Volumes;

/// <summary>Creates empty volumes, clones and the targets of imports, and keeps the names in a pool unique.</summary>
internal static class VolumeCreateHandler
{
    /// <summary>
    /// The limit for one pool, including its trash. Each volume takes about 1 KiB of memory on every monitor.
    /// </summary>
    private const int MaxVolumes = 250_000;

    private const uint DefaultObjectBytes = 4 << 20;

    /// <summary>
    /// Creates the volume that <c>command.Volumes[0]</c> names. For a clone, <c>CreateRecord</c> takes the parent from
    /// <c>command.Volumes[1]</c>.
    /// </summary>
    /// <param name="id">The ID of the new volume, which is derived from the command's ID.</param>
    /// <returns>The result message.</returns>
    public static string Create(CatalogEditor editor, VolumeCommand command, VolumeCreate create, string id)
    {
        long pool = command.Volumes[0].Pool;
        string name = command.Volumes[0].Name;
        PoolCatalog catalog = editor.GetPool(pool);
        editor.Require(VolumeAccess.Use, pool, id: null, "create volumes");
        if (create.Import is not null && catalog.Names.TryGetValue(name, out string? existingId))
        {
            RemoveIfAbandonedImport(editor, command, catalog.Volumes[existingId]);
        }

        ClaimName(editor, pool, name);
        RequireRoomForVolume(editor, pool, catalog);

        VolumeRecord record = CreateRecord(editor, command, create, id);
        CatalogVolume volume = new(pool, record);
        RequireUnusedId(editor, catalog, volume, id);

        // This marks the pool's stored list of volumes (its directory) as owned by the monitors.
        editor.ClaimDirectory(pool);

        // Update also inserts a new volume, and assigns its first version. Handles are valid from that version on.
        volume = editor.Update(volume, static r => r.ValidFrom = r.Version);
        editor.Reply.Id = id;
        if (create.Import is not null)
        {
            VolumeJobHandler.BeginImport(editor, command, volume);
        }

        return $"created volume '{editor.GetPath(volume)}'";
    }

    /// <summary>Creates a volume, and updates it in the same step.</summary>
    public static string Provision(CatalogEditor editor, VolumeCommand command, string id)
    {
        VolumeCreate? create = command.Provision.Create;
        if (create is null || create.Import is not null)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the request must create a volume");
        }

        string message = Create(editor, command, create, id);
        VolumeTarget created = new() { Pool = command.Volumes[0].Pool, Id = id };
        VolumeUpdateHandler.Update(editor, created, command.Provision.Update ?? new VolumeUpdate());
        return message;
    }

    /// <summary>Requires that a name is valid, and that no volume in the pool has it.</summary>
    public static void RequireUnusedName(CatalogView view, long pool, string name)
    {
        VolumeRefusedException.ThrowIf(VolumeNames.Validate(name), ErrorCode.InvalidName);
        if (view.GetPool(pool).Names.ContainsKey(name))
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeExists,
                $"volume '{name}' already exists in pool '{view.GetPoolName(pool)}'"
            );
        }
    }

    /// <summary>Requires that a name is unused, and ends its use as the former name of a moved volume.</summary>
    public static void ClaimName(CatalogEditor editor, long pool, string name)
    {
        RequireUnusedName(editor, pool, name);

        string path = $"{editor.GetPoolName(pool)}/{name}";
        while (editor.FindByFormerPath(path) is { } moved)
        {
            editor.Update(moved, record => ClearFormerPath(record, path));
        }
    }

    /// <summary>Claims a name for an existing volume, without renaming it yet.</summary>
    /// <returns>The stored volume, whose record has changed if the volume had that name before a move.</returns>
    public static CatalogVolume ClaimNameFor(CatalogEditor editor, CatalogVolume volume, string name)
    {
        ClaimName(editor, volume.Pool, name);

        CatalogVolume? stored = editor.Catalog.Find(volume.Key);
        Invariant.Require(stored is not null, "claiming a name must not remove a volume");
        return stored;
    }

    private static void RequireUnusedId(CatalogEditor editor, PoolCatalog catalog, CatalogVolume volume, string id)
    {
        // A volume that is being purged has left the catalog, but still has state in the map.
        bool isIdInUse = catalog.Volumes.ContainsKey(id) || !editor.GetLock(volume).IsEmpty;
        if (isIdInUse)
        {
            throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the command ID has been used before");
        }
    }

    private static void RequireRoomForVolume(CatalogEditor editor, long pool, PoolCatalog catalog)
    {
        if (catalog.Volumes.Count >= MaxVolumes)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"pool '{editor.GetPoolName(pool)}' already has {MaxVolumes} volumes, including those in the trash"
            );
        }
    }

    private static void ClearFormerPath(VolumeRecord record, string path)
    {
        foreach (FormerVolume former in record.Former)
        {
            if (former.Path == path)
            {
                former.Path = "";
            }
        }
    }

    /// <summary>A new import replaces an unfinished import of the same name.</summary>
    private static void RemoveIfAbandonedImport(CatalogEditor editor, VolumeCommand command, CatalogVolume existing)
    {
        if (existing.Record.Job?.Kind != VolumeJobKind.Import)
        {
            return;
        }

        editor.RequireClosed(existing, static _ => true, command.Force, $"import volume '{editor.GetPath(existing)}'");
        VolumeTrashHandler.MoveToTrash(editor, existing, retentionMs: 0);
        editor.ReplacedImport = existing.Key;
    }

    /// <summary>Builds and validates the record of a new volume, which is either empty or a clone.</summary>
    private static VolumeRecord CreateRecord(
        CatalogEditor editor,
        VolumeCommand command,
        VolumeCreate create,
        string id
    )
    {
        bool isClone = command.Volumes.Count == 2;
        VolumeRecord record = isClone ? CreateCloneRecord(editor, command) : CreateEmptyRecord(create);
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(record.Size));
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateObjectSize(record.ObjectSize));

        record.Id = id;
        record.Name = command.Volumes[0].Name;
        record.CreatedUnixMs = editor.Draft.StampUnixMs;
        record.Size = VolumeNames.AlignSize(record.Size);
        return record;
    }

    private static VolumeRecord CreateEmptyRecord(VolumeCreate create) =>
        new() { Size = create.Size, ObjectSize = create.ObjectSize == 0 ? DefaultObjectBytes : create.ObjectSize };

    /// <summary>
    /// Builds the record of a clone of the command's second target, with the sizes of the parent snapshot.
    /// </summary>
    private static VolumeRecord CreateCloneRecord(CatalogEditor editor, VolumeCommand command)
    {
        (CatalogVolume parent, ulong snapshot) = ClaimParentSnapshot(editor, command);
        editor.RequireReadable(parent, snapshot);
        RequireRoomInChain(editor, parent, snapshot);

        ulong size = SizeHistory.GetAtSnapshot(parent.Record, snapshot).Size;
        VolumeRecord clone = new()
        {
            Size = size,
            ObjectSize = parent.Record.ObjectSize,
            LastLoss = parent.Record.LastLoss?.Clone(),
            Parent = new VolumeParent
            {
                Pool = parent.Pool,
                Id = parent.Record.Id,
                Snapshot = snapshot,
                Size = size,
            },
        };

        // A client that cannot change the limits of its clone must not get rid of them by cloning.
        bool canSetLimits = editor.Allows(VolumeAccess.Manage, command.Volumes[0].Pool, id: null);
        if (!canSetLimits && !editor.Draft.IsFromRelease01)
        {
            clone.OperationsPerSecond = parent.Record.OperationsPerSecond;
            clone.BytesPerSecond = parent.Record.BytesPerSecond;
        }

        return clone;
    }

    /// <summary>Requires that a clone of this snapshot would not make its chain of clones too long.</summary>
    private static void RequireRoomInChain(CatalogEditor editor, CatalogVolume parent, ulong snapshot)
    {
        // Release 0.1 also counted the ancestors that only other snapshots read from.
        VolumeAncestry ancestry = editor.GetAncestors(parent, snapshot);
        bool countsAllAncestors = editor.Draft.FeatureLevel < Maps.FeatureLevel.Release02;
        int ancestorsOfParent = countsAllAncestors ? ancestry.All.Count : ancestry.Needed;
        int ancestorsOfClone = ancestorsOfParent + 1;
        if (ancestorsOfClone >= VolumeRecord.MaxAncestors)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                $"a chain of clones is limited to {VolumeRecord.MaxAncestors} volumes; "
                    + $"flatten '{editor.GetPath(parent)}', and clone a new snapshot of it"
            );
        }
    }

    /// <summary>A clone keeps its parent snapshot from expiring, so a reader cannot clone a scheduled one.</summary>
    private static void RequireCanPin(CatalogEditor editor, CatalogVolume parent, ulong snapshot)
    {
        SnapshotSchedule? schedule = editor.Map.SnapshotSchedules.GetValueOrDefault(parent.Key.Namespace);
        bool isInSchedule = schedule is not null && schedule.SnapshotIds.Contains(snapshot);
        bool isScheduled = isInSchedule || parent.GetSnapshot(snapshot).Scheduled;
        if (isScheduled && !editor.Draft.IsFromRelease01)
        {
            editor.Require(VolumeAccess.Use, parent.Pool, parent.Record.Id, "clone a scheduled snapshot");
        }
    }

    /// <summary>
    /// Finds the snapshot to clone. A provisioning command that names none clones the temporary snapshot of its handle.
    /// That handle is closed, and its snapshot is kept hidden for as long as the clone needs it.
    /// </summary>
    private static (CatalogVolume Parent, ulong Snapshot) ClaimParentSnapshot(
        CatalogEditor editor,
        VolumeCommand command
    )
    {
        VolumeTarget target = command.Volumes[1];
        bool usesTemporarySnapshot = command.Provision is not null && command.Snapshot.Length == 0;
        if (!usesTemporarySnapshot)
        {
            CatalogVolume volume = editor.Find(target, VolumeAccess.Read, "clone this volume", orIfKept: true);
            editor.RequireDataAccess(volume);
            ulong snapshot = editor.FindSnapshot(volume, command.Snapshot);
            RequireCanPin(editor, volume, snapshot);
            return (volume, snapshot);
        }

        CatalogVolume parent = editor.Find(target, VolumeAccess.Use, "clone this volume");
        Attachment handle = VolumeSnapshotHandler.FindOwningHandle(editor, command, parent);
        parent = VolumeSnapshotHandler.MarkRemoved(parent, [handle.Snapshot]);
        parent = editor.Put(parent with { Attachments = parent.Attachments.Remove(handle) });
        return (parent, handle.Snapshot);
    }
}
