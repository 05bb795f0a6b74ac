using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Conversion;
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

    public MonCaps Caps => _caps;

    public bool IsVolumeHost => _caps.Has(Role.VolumeHost);

    /// <summary>Lists the first few of <paramref name="count"/> items, and says how many are left out.</summary>
    public static string FormatList(IEnumerable<string> items, int count)
    {
        string listed = string.Join(", ", items.Take(MaxListed));
        return count > MaxListed ? $"{listed} and {count - MaxListed} more" : listed;
    }

    public static string FormatTime(long unixMs, string format) =>
        Timestamp.FromUnixMs(unixMs).ToString(format, CultureInfo.InvariantCulture);

    public static string FormatUsers(IReadOnlyCollection<Attachment> users) =>
        FormatList(users.Select(FormatUser), users.Count);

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
        DescribePublications(GetPublications(volume), GetPath(volume));

    public static string DescribePublications(IEnumerable<Publication> publications, string path)
    {
        string[] hosts = [.. publications.Select(static p => p.Entity)];
        return $"it is published to {FormatList(hosts, hosts.Length)}; "
            + $"stop using it there, or fence those hosts with 'cairn volume unpublish {path}'";
    }

    /// <summary>Returns the catalog of a pool, which must exist and be loaded.</summary>
    public PoolCatalog GetPool(long pool)
    {
        RequireLoaded(pool);
        return Catalog.Pools[pool];
    }

    /// <summary>Requires that a pool exists and that its catalog has been loaded.</summary>
    public void RequireLoaded(long pool)
    {
        if (!Map.Pools.ContainsKey(pool))
        {
            throw new VolumeRefusedException(ErrorCode.PoolNotFound, $"pool {pool} does not exist");
        }

        if (!Catalog.IsLoaded(pool))
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeCatalogLoading,
                $"the monitors are still loading the volumes of pool '{GetPoolName(pool)}'; "
                    + "run 'cairn health detail' for details"
            );
        }
    }

    /// <summary>Whether a pool exists, but its volumes are not known yet.</summary>
    public bool IsLoading(long pool) => Map.Pools.ContainsKey(pool) && !Catalog.IsLoaded(pool);

    /// <param name="id">The volume ID, or null for the pool as a whole.</param>
    public bool Allows(VolumeAccess needed, long pool, string? id) =>
        _caps.GetVolumeAccess(GetPoolName(pool), id) >= needed;

    public bool HasAnyAccess(long pool) =>
        Allows(VolumeAccess.Read, pool, null) || _caps.HasVolumeGrant(GetPoolName(pool));

    /// <param name="action">What needs the access, such as "remove snapshots".</param>
    /// <inheritdoc cref="Allows"/>
    public void Require(VolumeAccess needed, long pool, string? id, string action)
    {
        if (Allows(needed, pool, id))
        {
            return;
        }

        string profile = needed switch
        {
            VolumeAccess.Read => "volumes-read-only",
            VolumeAccess.Use => "volumes",
            _ => "volumes-admin",
        };
        throw new VolumeRefusedException(
            ErrorCode.PermissionDenied,
            $"{entity} is not allowed to {action}; "
                + $"that requires the capability 'profile {profile} pool={GetPoolName(pool)}'"
        );
    }

    /// <summary>
    /// Finds a volume by its ID or name, and requires that the caller has the needed access. A volume in the trash
    /// counts as missing. A caller without access does not learn whether the volume exists.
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
        string id = target.Id.Length > 0 ? target.Id : pool.Names.GetValueOrDefault(target.Name, "");
        CatalogVolume? volume = pool.Volumes.GetValueOrDefault(id);
        string name = target.Name.Length > 0 ? target.Name : target.Id;

        // A host whose capabilities do not cover the volume needs a publication, which grants it that one volume.
        bool needsPublication = orIfPublished && IsVolumeHost && !Allows(needed, target.Pool, volume?.Record.Id);
        if (needsPublication)
        {
            return RequirePublished(volume, name);
        }

        // Access is checked before existence. For a missing volume, the null ID requires access to the whole pool.
        Require(needed, target.Pool, volume?.Record.Id, action);
        if (Catalog.Moves.ContainsKey(new VolumeKey(target.Pool, target.Id)))
        {
            throw new VolumeRefusedException(ErrorCode.VolumeMoved, $"volume '{name}' has been moved to another pool");
        }

        if (volume is null || IsHiddenInTrash(volume, orIfKept))
        {
            throw CreateNotFoundError(target, name);
        }

        return volume;
    }

    /// <summary>Whether a volume counts as missing because it is in the trash.</summary>
    private static bool IsHiddenInTrash(CatalogVolume volume, bool orIfKept)
    {
        bool isWantedFromTrash = orIfKept && volume.Record.IsKeptForSnapshots;
        return volume.Record.Trash is not null && !isWantedFromTrash;
    }

    /// <summary>Returns the volume that had this POOL/NAME before it was moved, or null.</summary>
    public CatalogVolume? FindByFormerPath(string path) =>
        Catalog.FormerPaths.TryGetValue(path, out var keys) ? Catalog.Find(keys.Max) : null;

    /// <summary>Returns the present location of a volume that may have been moved to another pool.</summary>
    /// <param name="formerPath">See <see cref="VolumeDescribe.FormerPath"/>.</param>
    public VolumeTarget Follow(VolumeTarget target, string formerPath)
    {
        VolumeKey key = Catalog.Follow(new VolumeKey(target.Pool, target.Id));
        PoolCatalog pool = Catalog.Pools.GetValueOrDefault(target.Pool, PoolCatalog.Empty);
        if (!pool.Names.ContainsKey(target.Name))
        {
            key = FindByFormerPath(formerPath)?.Key ?? key;
        }

        // A device whose volume is not found is detached, so every pool that the volume may have moved to must be
        // known.
        if (key.Id.Length > 0 && Catalog.Find(key)?.Record is not { Trash: null })
        {
            RequireAllPoolsLoaded();
        }

        return new VolumeTarget(target) { Pool = key.Pool, Id = key.Id };
    }

    /// <summary>
    /// Whether the profile volumes-backup allows the caller to create and remove a snapshot with this name.
    /// </summary>
    /// <remarks>
    /// A mirror's base is found by name. Replacing it would hide changes, so that also requires write access.
    /// </remarks>
    public bool IsBackupSnapshot(VolumeTarget target, string name)
    {
        if (!_caps.CanBackUp(GetPoolName(target.Pool), target.Id))
        {
            return false;
        }

        if (VolumeNames.IsMirrorSnapshot(name))
        {
            return Allows(VolumeAccess.Use, target.Pool, target.Id);
        }

        return name.StartsWith("cairn-backup-", StringComparison.Ordinal);
    }

    /// <summary>Returns the ID of a snapshot, which must exist and must not be hidden.</summary>
    /// <param name="label">The snapshot's name, or its ID in decimal.</param>
    public ulong FindSnapshot(CatalogVolume volume, string label)
    {
        if (!ulong.TryParse(label, NumberStyles.None, CultureInfo.InvariantCulture, out ulong id))
        {
            SnapshotRecord? named = volume.Snapshots.Values.FirstOrDefault(s => label.Length > 0 && s.Name == label);
            id = named?.Snapshot ?? 0;
        }

        if (!GetSnapshots(volume).Contains(id) || !VolumeSnapshotHandler.IsVisible(volume.GetSnapshot(id)))
        {
            throw new VolumeRefusedException(
                ErrorCode.SnapshotNotFound,
                $"volume '{GetPath(volume)}' has no snapshot '{label}'"
            );
        }

        return id;
    }

    /// <summary>
    /// Returns the attended attachments. In the log of release 0.1, a writer without one also counts as a user.
    /// </summary>
    public IEnumerable<Attachment> GetUsers(CatalogVolume volume)
    {
        IEnumerable<NamespaceWriter> withoutHandle = GetLock(volume).Writers.Where(static w => !w.HasHandle);
        return volume.Attended.Concat(withoutHandle.Select(LegacyCatalogEdits.CreatePlaceholderHandle));
    }

    /// <summary>
    /// Follows the parent links of a volume, and lists its ancestors, starting with the parent. The result also says
    /// how many of them the content still reads from. The walk ends early at a parent that is unusable or whose pool
    /// has not been loaded, which is a problem only if the content reads from that parent.
    /// </summary>
    /// <param name="snapshot">The snapshot that is read, or 0 for the current content.</param>
    public VolumeAncestry GetAncestors(CatalogVolume volume, ulong snapshot = 0)
    {
        List<CatalogVolume> ancestors = ListUsableAncestors(volume);
        int neededCount = FlattenPolicy.GetDepth(volume.Record, snapshot, ancestors.Select(static a => a.Record));
        if (neededCount <= ancestors.Count)
        {
            return new VolumeAncestry(ancestors, neededCount, volume.Record.Damage, PendingPool: null);
        }

        // The content reads from the parent at which the list ends.
        CatalogVolume lastUsable = ancestors.LastOrDefault() ?? volume;
        long parentPool = lastUsable.Record.Parent.Pool;
        if (IsLoading(parentPool))
        {
            return new VolumeAncestry(ancestors, ancestors.Count, volume.Record.Damage, PendingPool: parentPool);
        }

        string damage = $"its parent snapshot in {GetPoolName(parentPool)} is missing or corrupt";
        return new VolumeAncestry(ancestors, ancestors.Count, damage, PendingPool: null);
    }

    /// <summary>
    /// Returns the known clones of a snapshot, except for damaged ones, which are unreadable anyway, and those in a
    /// forged parent cycle, which could otherwise never be removed.
    /// </summary>
    public IEnumerable<CatalogVolume> GetClones(VolumeKey volume, ulong snapshot) =>
        Catalog.GetChildren(volume, snapshot).Select(key => Catalog.Find(key)!).Where(IsIntactClone);

    /// <summary>
    /// Requires that the content can be read, and that the caller has access to it and to every ancestor that it needs.
    /// </summary>
    /// <param name="snapshot">The snapshot to read, or 0 for the current content.</param>
    /// <param name="isWrite">Whether the caller must also be able to write to the volume.</param>
    public void RequireReadable(CatalogVolume volume, ulong snapshot, bool isWrite = false)
    {
        VolumeAncestry ancestry = GetAncestors(volume, snapshot);
        if (ancestry.PendingPool is not null)
        {
            // A needed ancestor is in a pool that is still being loaded, so this call always throws.
            RequireLoaded(ancestry.PendingPool.Value);
        }

        if (ancestry.Damage.Length > 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeDamaged,
                $"volume '{GetPath(volume)}' is damaged: {ancestry.Damage}"
            );
        }

        if (isWrite)
        {
            // The secondary copy of a mirrored volume is read-only.
            RequirePrimary(volume);
        }

        // A publication (a grant of the volume to the calling host) gives access to the current content and to the
        // ancestors that it needs, but not to the volume's snapshots.
        if (snapshot == 0 && FindPublication(volume) is not null)
        {
            return;
        }

        // Any other caller needs capabilities for the volume and for each of those ancestors.
        RequireObjectAccess(volume, isWrite ? Access.Read | Access.Write : Access.Read);
        RequireAncestorAccess(volume, ancestry);
    }

    /// <summary>Requires that the volume is not the read-only copy of a mirrored volume.</summary>
    public void RequirePrimary(CatalogVolume volume)
    {
        if (volume.Record.IsSecondary)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeReadOnly,
                $"volume '{GetPath(volume)}' is read-only, because it is a mirror's secondary copy; "
                    + "see 'cairn volume promote --help'"
            );
        }
    }

    /// <summary>Requires the OSD capabilities, without which the volume's I/O would wait indefinitely.</summary>
    public void RequireObjectAccess(CatalogVolume volume, Access needed)
    {
        if (!IsClient(entity))
        {
            return;
        }

        string pool = GetPoolName(volume.Pool);
        OsdCaps caps = OsdCaps.Parse(ClientCaps.Get(Map, entity).Osd);
        if (!caps.Allows(needed, pool, volume.Key.Namespace.Name, ""))
        {
            string verb = needed == Access.Read ? "read" : "write";
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"the OSD capabilities of {entity} do not allow it to {verb} the volume in pool '{pool}'"
            );
        }
    }

    /// <summary>
    /// Returns the handles that run a volume's unfinished job. The owner of a clone's lock runs its flatten.
    /// </summary>
    public Attachment[] GetJobRunners(CatalogVolume volume)
    {
        NamespaceState state = GetLock(volume);
        bool isRunByOwner = volume.Record.Job?.Kind == VolumeJobKind.Flatten && volume.Record.ReadsFromParent;

        // The handle with which a move paces its source is marked as a job's, but that job is recorded in the copy.
        IEnumerable<Attachment> candidates = volume.Attended.Where(static h => h.Pace is null);
        return [.. candidates.Where(h => h.RunsJob || (isRunByOwner && AttachmentProjection.IsOwner(state, h)))];
    }

    /// <summary>Describes a volume's unfinished job, including the command that completes the job.</summary>
    public virtual string DescribeJob(CatalogVolume volume)
    {
        string path = GetPath(volume);
        JobText job = GetJobText(volume);
        Attachment[] runners = GetJobRunners(volume);
        return runners.Length > 0
            ? $"the {job.Name} of volume '{path}' is in progress on {FormatUsers(runners)}"
            : $"the {job.Name} of volume '{path}' was interrupted; {job.Advice}";
    }

    /// <summary>Requires that no unfinished import or restore has left a mixture of old and new data.</summary>
    public void RequireConsistent(CatalogVolume volume)
    {
        if (!volume.Record.IsInconsistent)
        {
            return;
        }

        bool isRestore = volume.Record.Job.Kind == VolumeJobKind.Restore;
        ErrorCode code = isRestore ? ErrorCode.VolumeRestoring : ErrorCode.VolumeIncomplete;
        throw new VolumeRefusedException(code, DescribeJob(volume));
    }

    /// <summary>Requires that no objects can remain beyond the end of the volume.</summary>
    public void RequireNoUnfinishedShrink(CatalogVolume volume)
    {
        if (volume.Record.PreviousSize > 0)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeIncomplete, DescribeJob(volume));
        }
    }

    /// <param name="includeSnapshot">Selects the snapshots to list, or null for none.</param>
    public VolumeDescription Describe(CatalogVolume volume, Func<SnapshotRecord, bool>? includeSnapshot = null)
    {
        VolumeAncestry ancestry = GetAncestors(volume);
        VolumeDescription description = new()
        {
            Pool = volume.Pool,
            Record = volume.Record,
            Ancestors = { ancestry.All.Select(ancestor => Redact(ancestor).Record) },
            Origin = DescribeOrigin(volume, ancestry),
            Damage = ancestry.Damage,
            MayHaveLostData = MayHaveLostData(volume),
            Attachments = { GetUsers(volume) },
            Publications = { GetPublications(volume) },
        };
        if (includeSnapshot is not null)
        {
            description.Snapshots.AddRange(DescribeSnapshots(volume, includeSnapshot));
        }

        return description;
    }

    /// <summary>Whether a loss that has not been acknowledged can have affected a volume or its snapshots.</summary>
    public bool MayHaveLostData(CatalogVolume volume) => Map.Losses.IsUnacknowledged(volume.Record.LastLossEpoch);

    /// <summary>Whether a volume's chain of parents leads to a pool whose volumes are not known yet.</summary>
    public bool HasAncestorInLoadingPool(CatalogVolume volume)
    {
        CatalogVolume lastUsable = ListUsableAncestors(volume).LastOrDefault() ?? volume;
        VolumeParent? link = lastUsable.Record.Parent;
        return link is not null && IsLoading(link.Pool);
    }

    /// <summary>Creates the mapper that finds what some losses affect in a volume and its ancestors.</summary>
    /// <param name="maxScannedObjects">See <see cref="VolumeLossMapper.MaxScannedObjects"/>.</param>
    public VolumeLossMapper CreateLossMapper(
        CatalogVolume volume,
        LossScope losses,
        long maxScannedObjects = VolumeLossMapper.DefaultMaxScannedObjects
    )
    {
        VolumeRecord[] ancestors = [.. ListUsableAncestors(volume).Select(static ancestor => ancestor.Record)];
        return new VolumeLossMapper(losses, volume.Pool, volume.Record, ancestors)
        {
            MaxScannedObjects = maxScannedObjects,
        };
    }

    /// <summary>Requires that the volumes of all pools are known, apart from those of the given pool.</summary>
    public void RequireAllPoolsLoaded(long? exceptPool = null)
    {
        foreach (Pool pending in Catalog.GetPendingPools(Map).Where(pool => pool.Id != exceptPool))
        {
            RequireLoaded(pending.Id);
        }
    }

    /// <summary>Reduces a related volume that the caller may not read to its ID and geometry.</summary>
    protected CatalogVolume Redact(CatalogVolume volume)
    {
        VolumeRecord record = volume.Record;
        if (Allows(VolumeAccess.Read, volume.Pool, record.Id))
        {
            return volume;
        }

        VolumeRecord redacted = new()
        {
            Id = record.Id,
            Name = record.Id,
            Size = record.Size,
            ObjectSize = record.ObjectSize,
            Parent = record.Parent,
            SizeHistory = { record.SizeHistory },
        };
        return new CatalogVolume(volume.Pool, redacted);
    }

    /// <summary>Requires that the caller may read every ancestor that a clone needs.</summary>
    private void RequireAncestorAccess(CatalogVolume volume, VolumeAncestry ancestry)
    {
        foreach (CatalogVolume ancestor in ancestry.All.Take(ancestry.Needed))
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

    private static bool IsClient(string entity) => entity.StartsWith("client.", StringComparison.Ordinal);

    private static string FormatUser(Attachment handle)
    {
        string since = Timestamp.FormatUtc(handle.SinceUnixMs);
        string purpose = handle.Operation == 0 ? "" : $" for operation {handle.Operation}";
        return $"{handle.Client.Host} ({handle.Entity}, {handle.Client.Process}, since {since}){purpose}";
    }

    /// <summary>The error says where a moved volume is now, if the caller may read it there.</summary>
    private VolumeRefusedException CreateNotFoundError(VolumeTarget target, string name)
    {
        string pool = GetPoolName(target.Pool);
        string problem = target.Id.Length > 0 ? "no longer exists" : "does not exist";
        string message = $"volume '{name}' {problem} in pool '{pool}'";

        CatalogVolume? moved = FindByFormerPath($"{pool}/{name}");
        if (moved is not null && moved.Record.Trash is null && Allows(VolumeAccess.Read, moved.Pool, moved.Record.Id))
        {
            message += $"; it has been moved to '{GetPath(moved)}'";
        }

        return new VolumeRefusedException(ErrorCode.VolumeNotFound, message);
    }

    /// <summary>
    /// Returns the volume if it is published to the caller. Otherwise the caller is answered as if the volume did not
    /// exist, because a denial would make it wait for access.
    /// </summary>
    private CatalogVolume RequirePublished(CatalogVolume? volume, string name)
    {
        if (volume is null || FindPublication(volume) is null)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeNotFound, $"volume '{name}' is not published to {entity}");
        }

        return volume;
    }

    /// <summary>Returns the parent of a clone, or null if the clone cannot read from it.</summary>
    private CatalogVolume? FindIntactParent(VolumeRecord clone)
    {
        VolumeParent link = clone.Parent;
        CatalogVolume? parent = Catalog.Find(new VolumeKey(link.Pool, link.Id));
        if (parent is null || parent.Record.Damage.Length > 0)
        {
            return null;
        }

        bool matches = parent.Record.ObjectSize == clone.ObjectSize && GetSnapshots(parent).Contains(link.Snapshot);
        return matches ? parent : null;
    }

    /// <summary>
    /// Follows the parent links until one is unusable or leads to a pool that is still being loaded, whose records come
    /// from a backup and may be outdated.
    /// </summary>
    private List<CatalogVolume> ListUsableAncestors(CatalogVolume volume)
    {
        List<CatalogVolume> ancestors = [];
        VolumeRecord child = volume.Record;
        while (child.Parent is not null && !IsLoading(child.Parent.Pool))
        {
            // The limit on the length of the chain also ends a cycle of forged links.
            CatalogVolume? parent = FindIntactParent(child);
            if (parent is null || ancestors.Count == VolumeRecord.MaxAncestors)
            {
                break;
            }

            ancestors.Add(parent);
            child = parent.Record;
        }

        return ancestors;
    }

    private bool IsIntactClone(CatalogVolume clone)
    {
        VolumeAncestry ancestry = GetAncestors(clone);
        bool isOwnAncestor = ancestry.All.Exists(ancestor => ancestor.Key == clone.Key);
        return ancestry.Damage.Length == 0 && !isOwnAncestor;
    }

    /// <summary>
    /// Returns the name of a volume's unfinished job and the advice on how to complete it, for use in messages. A job
    /// is an import, a diff import, a restore, a shrink or a flattening. The volume must have an unfinished one.
    /// </summary>
    private JobText GetJobText(CatalogVolume volume)
    {
        // Only a shrink can be unfinished without a Job entry (PreviousSize records it), so null stands for a shrink.
        VolumeJob job = volume.Record.Job ?? new VolumeJob { Kind = VolumeJobKind.Shrink };

        // A move is recorded as an import that has a source volume.
        if (job.Kind == VolumeJobKind.Import && job.MoveSource is not null)
        {
            return new JobText("move", GetMoveAdvice(volume, job.MoveSource));
        }

        // A secondary volume mirrors one in another cluster, so an import into it is a synchronization.
        bool isImport = job.Kind is VolumeJobKind.Import or VolumeJobKind.ImportDiff;
        if (isImport && volume.Record.IsSecondary)
        {
            return new JobText(
                "synchronization",
                "the next one repeats it; run 'cairn backup status' on the other cluster"
            );
        }

        string path = GetPath(volume);
        return job.Kind switch
        {
            VolumeJobKind.Import => new("import", $"repeat the import, or run 'cairn volume rm {path}'"),
            VolumeJobKind.ImportDiff => new(
                "diff import",
                $"repeat the import, or run 'cairn volume restore {GetPath(volume, job.UndoSnapshot)}'"
            ),
            VolumeJobKind.Restore => new("restore", $"run 'cairn volume restore {GetPath(volume, job.Snapshot)}'"),
            VolumeJobKind.Shrink => new("shrink", $"run 'cairn volume resize {path} {volume.Record.Size}'"),
            // The only remaining kind is VolumeJobKind.Flatten.
            _ => new("flattening", $"run 'cairn volume flatten {path}'"),
        };
    }

    private string GetMoveAdvice(CatalogVolume copy, VolumeTarget source)
    {
        string removeCopy = $"remove the partial copy with 'cairn volume rm {GetPath(copy)}'";
        CatalogVolume? original = Catalog.Find(new VolumeKey(source.Pool, source.Id));
        if (original is null || original.Record.Trash is not null)
        {
            return removeCopy;
        }

        string destination = $"{GetPoolName(copy.Pool)}/{source.Name}";
        return $"repeat 'cairn volume move {GetPath(original)} {destination}', or {removeCopy}";
    }

    /// <summary>Returns the parent snapshot as POOL/VOLUME@SNAPSHOT, or an empty string if none is known.</summary>
    private string DescribeOrigin(CatalogVolume volume, VolumeAncestry ancestry)
    {
        VolumeParent link = volume.Record.Parent;
        if (ancestry.All.Count > 0)
        {
            return GetPath(Redact(ancestry.All[0]), link.Snapshot);
        }

        if (ancestry.PendingPool is not null)
        {
            return $"{GetPoolName(ancestry.PendingPool.Value)}/{link.Id}@{link.Snapshot}";
        }

        return "";
    }

    /// <summary>
    /// Describes the selected snapshots of a volume, combining what the map and the catalog know of each.
    /// </summary>
    private IEnumerable<SnapshotDescription> DescribeSnapshots(CatalogVolume volume, Func<SnapshotRecord, bool> include)
    {
        // A snapshot counts as scheduled if the volume's schedule lists it, or if its own record is marked as such.
        SnapshotSchedule? schedule = Map.SnapshotSchedules.GetValueOrDefault(volume.Key.Namespace);
        HashSet<ulong> scheduled = [.. schedule?.SnapshotIds ?? []];
        foreach (Snapshot snapshot in GetSnapshots(volume).All)
        {
            SnapshotRecord record = volume.GetSnapshot(snapshot.Id);
            if (!include(record))
            {
                continue;
            }

            yield return new SnapshotDescription
            {
                Id = snapshot.Id,
                Name = record.Name,
                CreatedUnixMs = snapshot.CreatedUnixMs,
                Scheduled = record.Scheduled || scheduled.Contains(snapshot.Id),
                Clones = (uint)Catalog.GetChildren(volume.Key, snapshot.Id).Count,
                DiffBase = VolumeSnapshotHandler.IsDiffBase(record),
                Original = record.Original,
            };
        }
    }

    /// <summary>What messages call a job, and what they advise if it was interrupted.</summary>
    private readonly record struct JobText(string Name, string Advice);
}
