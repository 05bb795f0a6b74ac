using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Publication = Cairn.Maps.Wire.Publication;

namespace Cairn.Monitor.State.Volumes;

/// <summary>The catalog and the map as one caller sees them: lookups, permission checks and descriptions.</summary>
/// <param name="entity">The caller. An entity that is not a client, such as a monitor, has full access.</param>
internal class CatalogView(OsdMap map, VolumeCatalog catalog, string entity = "")
{
    private const int MaxListed = 10;

    private readonly MonCaps _caps = MonCaps.Parse(IsClient(entity) ? ClientCaps.Get(map, entity).Mon : "allow *");

    public OsdMap Map { get; protected set; } = map;

    public VolumeCatalog Catalog { get; protected set; } = catalog;

    public string Entity => entity;

    public bool IsVolumeHost => _caps.Has(Role.VolumeHost);

    public static string FormatList(IEnumerable<string> items, int count) =>
        string.Join(", ", items.Take(MaxListed)) + (count > MaxListed ? $" and {count - MaxListed} more" : "");

    public static string FormatTime(long unixMs, string format) =>
        DateTimeOffset.FromUnixTimeMilliseconds(unixMs).ToString(format, CultureInfo.InvariantCulture);

    public static string FormatUsers(IReadOnlyCollection<VolumeHandle> users) =>
        FormatList(
            users.Select(static h =>
                $"{h.Client.Host} ({h.Entity}, {h.Client.Process}, since {Timestamp.FormatUtc(h.SinceUnixMs)})"
            ),
            users.Count
        );

    public string GetPoolName(long pool) => Map.Pools.GetValueOrDefault(pool)?.Name ?? $"pool {pool}";

    public string GetPath(CatalogVolume volume) => $"{GetPoolName(volume.Pool)}/{volume.Record.Name}";

    public string GetPath(CatalogVolume volume, ulong snapshot) =>
        $"{GetPath(volume)}@{volume.GetSnapshot(snapshot).Label}";

    public SnapshotSet GetSnapshots(CatalogVolume volume) =>
        Map.Snapshots.GetValueOrDefault(volume.Key.Namespace, SnapshotSet.Empty);

    public NamespaceState GetLock(CatalogVolume volume) =>
        Map.Namespaces.GetValueOrDefault(volume.Key.Namespace) ?? new NamespaceState(volume.Key.Namespace);

    /// <summary>Returns the publications of the volume itself, without those of its snapshots.</summary>
    public IEnumerable<Publication> GetPublications(CatalogVolume volume) =>
        GetLock(volume).Publications.Where(static p => p.Snapshot == 0);

    /// <summary>Returns the volume's publication to the caller, or null.</summary>
    public Publication? FindPublication(CatalogVolume? volume) =>
        IsVolumeHost && volume is not null ? GetLock(volume).FindPublication(entity) : null;

    public string DescribePublications(CatalogVolume volume) =>
        $"it is published to {FormatList(GetPublications(volume).Select(static p => p.Entity), GetPublications(volume).Count())}; "
        + $"stop using it there, or fence those hosts with 'cairn volume unpublish {GetPath(volume)}'";

    public PoolCatalog GetPool(long pool) =>
        !Map.Pools.ContainsKey(pool)
            ? throw new VolumeRefusedException(ErrorCode.PoolNotFound, $"pool {pool} does not exist")
        : Catalog.Pools.GetValueOrDefault(pool) is { IsLoaded: true } loaded ? loaded
        : throw new VolumeRefusedException(
            ErrorCode.VolumeCatalogLoading,
            $"the monitors are still loading the volumes of pool '{GetPoolName(pool)}'; run 'cairn health detail' for details"
        );

    /// <param name="id">The volume ID, or null for the pool as a whole.</param>
    public bool Allows(VolumeAccess needed, long pool, string? id) =>
        _caps.GetVolumeAccess(GetPoolName(pool), id) >= needed;

    public bool HasAnyAccess(long pool) =>
        Allows(VolumeAccess.Read, pool, null) || _caps.HasVolumeGrant(GetPoolName(pool));

    /// <param name="action">What needs the access, such as "remove snapshots".</param>
    /// <inheritdoc cref="Allows"/>
    public void Require(VolumeAccess needed, long pool, string? id, string action)
    {
        if (!Allows(needed, pool, id))
        {
            string profile =
                needed == VolumeAccess.Read ? "volumes-read-only"
                : needed == VolumeAccess.Use ? "volumes"
                : "volumes-admin";
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"{entity} is not allowed to {action}; that requires the capability 'profile {profile} pool={GetPoolName(pool)}'"
            );
        }
    }

    /// <summary>
    /// Finds a volume that is not in the trash. A caller without access does not learn whether it exists.
    /// </summary>
    /// <param name="orIfPublished">Whether a publication to the caller also gives it access.</param>
    /// <param name="orIfKept">Whether to find a removed volume that is kept for its snapshots.</param>
    public CatalogVolume Find(
        VolumeTarget target,
        VolumeAccess needed,
        string action,
        bool orIfPublished = false,
        bool orIfKept = false
    )
    {
        PoolCatalog pool = GetPool(target.Pool);
        CatalogVolume? volume = pool.Volumes.GetValueOrDefault(
            target.Id.Length > 0 ? target.Id : pool.Names.GetValueOrDefault(target.Name, "")
        );
        string name = target.Name.Length > 0 ? target.Name : target.Id;
        if (orIfPublished && IsVolumeHost && !Allows(needed, target.Pool, volume?.Record.Id))
        {
            // To its host, an unpublished volume does not exist. A denial would make the host wait for access.
            return FindPublication(volume) is not null
                ? volume!
                : throw new VolumeRefusedException(
                    ErrorCode.VolumeNotFound,
                    $"volume '{name}' is not published to {entity}"
                );
        }

        Require(needed, target.Pool, volume?.Record.Id, action);
        VolumeRefusedException.ThrowIf(
            Catalog.Moves.ContainsKey(new(target.Pool, target.Id))
                ? $"volume '{name}' has been moved to another pool"
                : null,
            ErrorCode.VolumeMoved
        );
        string problem = target.Id.Length > 0 ? "no longer exists" : "does not exist";
        string moved =
            FindByFormerPath($"{GetPoolName(target.Pool)}/{name}") is { Record.Trash: null } now
            && Allows(VolumeAccess.Read, now.Pool, now.Record.Id)
                ? $"; it has been moved to '{GetPath(now)}'"
                : "";
        return volume is { Record.Trash: null } || (orIfKept && volume is { Record.IsKeptForSnapshots: true })
            ? volume
            : throw new VolumeRefusedException(
                ErrorCode.VolumeNotFound,
                $"volume '{name}' {problem} in pool '{GetPoolName(target.Pool)}'{moved}"
            );
    }

    public CatalogVolume? FindByFormerPath(string path) =>
        Catalog.FormerPaths.TryGetValue(path, out var keys) ? Catalog.Find(keys.Max) : null;

    /// <summary>Returns the target of the volume that a target has become through moves, or the same target.</summary>
    /// <param name="formerPath">See <see cref="VolumeDescribe.FormerPath"/>.</param>
    public VolumeTarget Follow(VolumeTarget target, string formerPath)
    {
        VolumeKey key = Catalog.Follow(new(target.Pool, target.Id));
        bool isNameUsed = Catalog.Pools.GetValueOrDefault(target.Pool)?.Names.ContainsKey(target.Name) == true;
        key = !isNameUsed && FindByFormerPath(formerPath) is { } moved ? moved.Key : key;

        // A device whose volume is not found is detached, so every pool that the volume may have moved to must be
        // known.
        foreach (
            Pool pending in key.Id != "" && Catalog.Find(key) is not { Record.Trash: null }
                ? Catalog.GetPendingPools(Map)
                : []
        )
        {
            GetPool(pending.Id);
        }

        return new VolumeTarget(target) { Pool = key.Pool, Id = key.Id };
    }

    /// <summary>
    /// Whether the profile volumes-backup allows the caller to create and remove a snapshot with this name.
    /// </summary>
    /// <remarks>
    /// A mirror's base is found by name. Replacing it would hide changes, so that also requires write access.
    /// </remarks>
    public bool IsBackupSnapshot(VolumeTarget target, string name) =>
        _caps.CanBackUp(GetPoolName(target.Pool), target.Id)
        && name.Split('-') is ["cairn", var kind, _, ..]
        && (kind == "backup" || (kind == "mirror" && Allows(VolumeAccess.Use, target.Pool, target.Id)));

    /// <param name="label">The snapshot's name, or its ID in decimal.</param>
    public ulong FindSnapshot(CatalogVolume volume, string label)
    {
        ulong id = ulong.TryParse(label, NumberStyles.None, CultureInfo.InvariantCulture, out ulong number)
            ? number
            : volume.Snapshots.Values.FirstOrDefault(s => label.Length > 0 && s.Name == label)?.Snapshot ?? 0;
        return GetSnapshots(volume).Contains(id) && volume.GetSnapshot(id) is { Temporary: false, CopyOf: 0 }
            ? id
            : throw new VolumeRefusedException(
                ErrorCode.SnapshotNotFound,
                $"volume '{GetPath(volume)}' has no snapshot '{label}'"
            );
    }

    /// <summary>Returns the open handles. A writer that has no handle is included until its lock is broken.</summary>
    public IEnumerable<VolumeHandle> GetUsers(CatalogVolume volume) =>
        volume.LiveHandles.Concat(
            GetLock(volume)
                .Writers.Where(static w => !w.HasHandle)
                .Select(static w => new VolumeHandle
                {
                    Entity = w.Entity,
                    Client = new VolumeClientInfo
                    {
                        Id = w.Incarnation,
                        Host = w.Host,
                        Process = "an unknown process",
                    },
                    Writable = true,
                    Endpoint = w.Endpoint,
                    SinceUnixMs = w.SinceUnixMs,
                })
        );

    /// <summary>Follows the parent links of a volume.</summary>
    /// <param name="snapshot">The snapshot that is read, or 0 for the current content.</param>
    /// <returns>
    /// All known ancestors, the number of them that the content depends on, the reason if the content is unreadable,
    /// and the pool of the next ancestor if that is needed but has not been loaded yet.
    /// </returns>
    public (List<CatalogVolume> All, int Needed, string Damage, long? PendingPool) GetAncestors(
        CatalogVolume volume,
        ulong snapshot = 0
    )
    {
        List<CatalogVolume> all = [];
        int needed = 0;
        for (VolumeRecord record = volume.Record; record.Parent is { } link; record = all[^1].Record)
        {
            bool isNeeded = needed == all.Count && SizeHistory.GetAtSnapshot(record, snapshot).ParentSize > 0;
            CatalogVolume? parent = Catalog.Find(new VolumeKey(link.Pool, link.Id));
            if (Map.Pools.ContainsKey(link.Pool) && Catalog.Pools.GetValueOrDefault(link.Pool)?.IsLoaded != true)
            {
                // Any record of the parent comes from a backup, and may have an outdated size.
                return (all, needed, volume.Record.Damage, isNeeded ? link.Pool : null);
            }

            if (
                parent is not { Record.Damage.Length: 0 }
                || parent.Record.ObjectSize != record.ObjectSize
                || !GetSnapshots(parent).Contains(link.Snapshot)
                || all.Count == VolumeRecord.MaxAncestors
            )
            {
                string missing = $"its parent snapshot in {GetPoolName(link.Pool)} is missing or corrupt";
                return (all, needed, isNeeded ? missing : volume.Record.Damage, null);
            }

            all.Add(parent);
            (needed, snapshot) = (needed + (isNeeded ? 1 : 0), link.Snapshot);
        }

        return (all, needed, volume.Record.Damage, null);
    }

    /// <summary>
    /// Returns the known clones of a snapshot, except for damaged ones, which are unreadable anyway, and those in a
    /// forged parent cycle, which could otherwise never be removed.
    /// </summary>
    public IEnumerable<CatalogVolume> GetClones(VolumeKey volume, ulong snapshot) =>
        Catalog
            .GetChildren(volume, snapshot)
            .Select(c => Catalog.Find(c)!)
            .Where(c =>
                GetAncestors(c) is { Damage.Length: 0, All: var ancestors } && !ancestors.Exists(a => a.Key == c.Key)
            );

    /// <summary>
    /// Requires that the content can be read, and that the caller has access to it and to every ancestor that it needs.
    /// </summary>
    public void RequireReadable(CatalogVolume volume, ulong snapshot, bool isWrite = false)
    {
        (List<CatalogVolume> ancestors, int needed, string damage, long? pendingPool) = GetAncestors(volume, snapshot);
        if (pendingPool is { } pending)
        {
            GetPool(pending);
        }

        VolumeRefusedException.ThrowIf(
            damage.Length > 0 ? $"volume '{GetPath(volume)}' is damaged: {damage}" : null,
            ErrorCode.VolumeDamaged
        );
        if (isWrite)
        {
            RequirePrimary(volume);
        }

        if (snapshot == 0 && FindPublication(volume) is not null)
        {
            return;
        }

        RequireObjectAccess(volume, isWrite ? Access.Read | Access.Write : Access.Read);
        foreach (CatalogVolume ancestor in ancestors.Take(needed))
        {
            Require(
                VolumeAccess.Read,
                ancestor.Pool,
                ancestor.Record.Id,
                $"read an ancestor of the clone '{GetPath(volume)}'"
            );
            RequireObjectAccess(ancestor, Access.Read);
        }
    }

    public void RequirePrimary(CatalogVolume volume) =>
        VolumeRefusedException.ThrowIf(
            volume.Record.IsSecondary
                ? $"volume '{GetPath(volume)}' is read-only, because it is a mirror's secondary copy; see 'cairn volume promote --help'"
                : null,
            ErrorCode.VolumeReadOnly
        );

    /// <summary>Requires the OSD capabilities, without which the volume's I/O would wait indefinitely.</summary>
    public void RequireObjectAccess(CatalogVolume volume, Access needed)
    {
        string pool = GetPoolName(volume.Pool);
        if (
            IsClient(entity)
            && !OsdCaps.Parse(ClientCaps.Get(Map, entity).Osd).Allows(needed, pool, volume.Key.Namespace.Name, "")
        )
        {
            string verb = needed == Access.Read ? "read" : "write";
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"the OSD capabilities of {entity} do not allow it to {verb} the volume in pool '{pool}'"
            );
        }
    }

    /// <summary>Describes a volume's unfinished job, including the command that completes the job.</summary>
    public string DescribeJob(CatalogVolume volume)
    {
        (VolumeJob job, string path) = (
            volume.Record.Job ?? new VolumeJob { Kind = VolumeJobKind.Shrink },
            GetPath(volume)
        );
        (string what, string advice) = job.Kind switch
        {
            VolumeJobKind.Import when job.MoveSource is { } source => (
                "move",
                (
                    Catalog.Find(new(source.Pool, source.Id)) is { Record.Trash: null } original
                        ? $"repeat 'cairn volume move {GetPath(original)} {GetPoolName(volume.Pool)}/{source.Name}', or "
                        : ""
                ) + $"remove the partial copy with 'cairn volume rm {path}'"
            ),
            VolumeJobKind.Import or VolumeJobKind.ImportDiff when volume.Record.IsSecondary => (
                "synchronization",
                "the next one repeats it; run 'cairn backup status' on the other cluster"
            ),
            VolumeJobKind.Import => ("import", $"repeat the import, or run 'cairn volume rm {path}'"),
            VolumeJobKind.ImportDiff => (
                "diff import",
                $"repeat the import, or run 'cairn volume restore {GetPath(volume, job.UndoSnapshot)}'"
            ),
            VolumeJobKind.Restore => ("restore", $"run 'cairn volume restore {GetPath(volume, job.Snapshot)}'"),
            VolumeJobKind.Shrink => ("shrink", $"run 'cairn volume resize {path} {volume.Record.Size}'"),
            _ => ("flattening", $"run 'cairn volume flatten {path}'"),
        };
        return volume.LiveHandles.Where(static h => h.RunsJob).ToArray() is [_, ..] runners
            ? $"the {what} of volume '{path}' is in progress on {FormatUsers(runners)}"
            : $"the {what} of volume '{path}' was interrupted; {advice}";
    }

    public void RequireConsistent(CatalogVolume volume) =>
        VolumeRefusedException.ThrowIf(
            volume.Record.IsInconsistent ? DescribeJob(volume) : null,
            volume.Record.Job?.Kind == VolumeJobKind.Restore ? ErrorCode.VolumeRestoring : ErrorCode.VolumeIncomplete
        );

    /// <summary>Returns why a handle is permanently invalid, or null if it is valid.</summary>
    public string? GetInvalidationReason(CatalogVolume? volume, ulong snapshot, ulong openedVersion, string host) =>
        volume is null ? "the volume has been removed"
        : snapshot == 0 || volume.Record.Trash is not null
            ? volume.Record.GetInvalidationReason(openedVersion, entity, host)
        : GetSnapshots(volume).Contains(snapshot) ? null
        : $"the snapshot of volume '{GetPath(volume)}' has been removed";

    /// <param name="includeSnapshot">Selects the snapshots to list, or null for none.</param>
    public VolumeDescription Describe(CatalogVolume volume, Func<SnapshotRecord, bool>? includeSnapshot = null)
    {
        (List<CatalogVolume> ancestors, _, string damage, long? pending) = GetAncestors(volume);
        HashSet<ulong> scheduled = includeSnapshot is null
            ? []
            : [.. Map.SnapshotSchedules.GetValueOrDefault(volume.Key.Namespace)?.SnapshotIds ?? []];
        return new VolumeDescription
        {
            Pool = volume.Pool,
            Record = volume.Record,
            Ancestors = { ancestors.Select(a => Redact(a).Record) },
            Origin =
                ancestors.Count > 0 ? GetPath(Redact(ancestors[0]), volume.Record.Parent.Snapshot)
                : pending is { } pool ? $"{GetPoolName(pool)}/{volume.Record.Parent.Id}@{volume.Record.Parent.Snapshot}"
                : "",
            Damage = damage,
            Handles = { GetUsers(volume) },
            Publications = { GetPublications(volume) },
            Snapshots =
            {
                from snapshot in includeSnapshot is null ? [] : GetSnapshots(volume).All
                let record = volume.GetSnapshot(snapshot.Id)
                where includeSnapshot!(record)
                select new SnapshotDescription
                {
                    Id = snapshot.Id,
                    Name = record.Name,
                    CreatedUnixMs = snapshot.CreatedUnixMs,
                    Scheduled = record.Scheduled || scheduled.Contains(snapshot.Id),
                    Clones = (uint)Catalog.GetChildren(volume.Key, snapshot.Id).Count,
                    DiffBase = VolumeSnapshotHandler.IsDiffBase(record),
                    Original = record.Original,
                },
            },
        };
    }

    /// <summary>Reduces a related volume that the caller may not read to its ID and geometry.</summary>
    protected CatalogVolume Redact(CatalogVolume volume)
    {
        VolumeRecord r = volume.Record;
        return Allows(VolumeAccess.Read, volume.Pool, r.Id)
            ? volume
            : new(
                volume.Pool,
                new VolumeRecord
                {
                    Id = r.Id,
                    Name = r.Id,
                    Size = r.Size,
                    ObjectSize = r.ObjectSize,
                    Parent = r.Parent,
                    SizeHistory = { r.SizeHistory },
                }
            );
    }

    private static bool IsClient(string entity) => entity.StartsWith("client.", StringComparison.Ordinal);
}
