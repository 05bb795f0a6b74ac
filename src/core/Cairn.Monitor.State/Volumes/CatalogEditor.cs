using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Operations;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// A transaction on the catalog, the map and the operations. Changes reach the draft only if <see cref="Run"/>
/// succeeds, so a refused command has no effect, even if its handler has already made changes.
/// </summary>
internal sealed class CatalogEditor : CatalogView
{
    private readonly List<VolumeKey> _storedVolumes = [];

    private CatalogEditor(Draft draft, string entity)
        : base(draft.Map, draft.Volumes, entity)
    {
        Draft = draft;
        Operations = draft.Operations;
    }

    /// <summary>
    /// The draft, for its clock, epoch and OSDs. Its map and catalog are those from before the transaction.
    /// </summary>
    public Draft Draft { get; }

    /// <summary>The reply of a volume command.</summary>
    public VolumeReply Reply { get; } = new();

    public OperationTable Operations { get; private set; }

    /// <summary>The volume whose job this transaction has begun, or null.</summary>
    public VolumeKey? BegunJob { get; set; }

    /// <summary>The unfinished import that this transaction has removed in order to reuse its name, or null.</summary>
    public VolumeKey? ReplacedImport { get; set; }

    /// <summary>The handle that its own process closes with this transaction, which ends its lease, or null.</summary>
    public HandleKey? ClosedHandle { get; set; }

    /// <summary>
    /// Requires that the caller may read a volume's data, and not only its description. Only a reader has a reason to
    /// open, snapshot or clone a volume, which keeps it or its snapshots from being removed.
    /// </summary>
    public void RequireDataAccess(CatalogVolume volume)
    {
        // Release 0.1 allowed this with any read access to the monitors.
        if (Draft.IsFromRelease01 || FindPublication(volume) is not null)
        {
            return;
        }

        string pool = GetPoolName(volume.Pool);
        if (Caps.IsGrantedVolume(pool, volume.Record.Id))
        {
            return;
        }

        OsdCaps osdCaps = OsdCaps.Parse(ClientCaps.Get(Map, Entity).Osd);
        if (!osdCaps.Allows(Access.Read, pool, VolumeNamespace.GetName(volume.Record.Id), name: null))
        {
            throw new VolumeRefusedException(
                ErrorCode.PermissionDenied,
                $"{Entity} cannot read the data of volume '{GetPath(volume)}'; "
                    + $"that requires 'profile volumes-read-only pool={pool}' for both mon and osd"
            );
        }
    }

    /// <param name="change">Makes the changes, and returns the result message.</param>
    public static ChangeResult Run(Draft draft, string entity, Func<CatalogEditor, string> change)
    {
        CatalogEditor editor = new(draft, entity);
        try
        {
            string message = change(editor);
            editor.RecordLeasesOfEvictedHandles();
            draft.Map = editor.Map;
            draft.Volumes = editor.Catalog;
            draft.Operations = editor.Operations;

            VolumeReply? reply = editor.Reply.CalculateSize() > 0 ? editor.Reply : null;
            return ChangeResult.Ok(message) with { Volume = reply };
        }
        catch (VolumeRefusedException refused)
        {
            return refused.Result;
        }
    }

    /// <summary>Runs a transaction of the monitors themselves, which has full access and no result message.</summary>
    public static ChangeResult RunAsMonitor(Draft draft, Action<CatalogEditor> change)
    {
        return Run(draft, entity: "", editor =>
        {
            change(editor);
            return "";
        });
    }

    public void EditMap(Func<OsdMap, OsdMap> change) => Map = change(Map);

    public void EditCatalog(Func<VolumeCatalog, VolumeCatalog> change) => Catalog = change(Catalog);

    /// <summary>Stores a volume as it is, and returns it.</summary>
    public CatalogVolume Put(CatalogVolume volume)
    {
        Catalog = Catalog.With(volume);
        _storedVolumes.Add(volume.Key);
        return volume;
    }

    /// <summary>Makes later commands wait for the handles that this transaction has stopped listing.</summary>
    private void RecordLeasesOfEvictedHandles()
    {
        // A log of release 0.1 must produce the state that it produced then.
        if (Draft.IsFromRelease01)
        {
            return;
        }

        foreach (VolumeKey key in _storedVolumes.Distinct())
        {
            CatalogVolume? before = Draft.Volumes.Find(key);
            CatalogVolume? after = Catalog.Find(key);
            if (before is null || after is null)
            {
                continue;
            }

            CatalogVolume? withLeases = HandleLeases.RecordEvictions(before, after, ClosedHandle, Draft.ClockMs);
            if (withLeases is not null)
            {
                Catalog = Catalog.With(withLeases);
            }
        }
    }

    /// <summary>Stores an operation, and returns it.</summary>
    public OperationRecord Put(OperationRecord operation)
    {
        Operations = Operations.With(operation);
        return operation;
    }

    /// <summary>Stores a volume with a new version of its record, and returns the stored volume.</summary>
    /// <param name="change">Modifies a copy of the record, which already has its new version.</param>
    public CatalogVolume Update(CatalogVolume volume, Action<VolumeRecord> change)
    {
        VolumeRecord record = volume.Record.Clone();
        record.Version = Catalog.Pools[volume.Pool].Version + 1;
        change(record);

        // A loss of data can bring back the objects that any shrink, restore or import has cut off, so the record keeps
        // the former size. A log of release 0.1 must produce the state that it produced then.
        if (record.Size < volume.Record.Size && !Draft.IsFromRelease01)
        {
            record.LargestFormerSize = volume.Record.LargestSize;
        }

        return Put(volume with { Record = record });
    }

    /// <summary>Gives the volume's record a new version, and changes nothing else.</summary>
    public CatalogVolume IncreaseVersion(CatalogVolume volume) => Update(volume, static _ => { });

    /// <summary>If the cluster can continue a job that has no runner, the advice is to use its operation.</summary>
    public override string DescribeJob(CatalogVolume volume)
    {
        OperationRecord? operation = Operations.FindByJob(volume.Key);
        if (operation?.Request.Successor != OperationSuccessor.Worker || GetJobRunners(volume).Length > 0)
        {
            return base.DescribeJob(volume);
        }

        string advice = operation.IsHalted
            ? OperationAdvice.GetRemedy(operation)
            : $"run 'cairn operation wait {operation.Id}'";
        return $"the {operation.KindName} of volume '{GetPath(volume)}' is unfinished; {advice}";
    }

    /// <summary>
    /// Sets the size of a volume. Its snapshots keep their sizes, and a clone's parent overlap never grows.
    /// </summary>
    /// <param name="previousSize">The offset up to which objects may remain after a shrink, or 0.</param>
    public CatalogVolume Resize(CatalogVolume volume, ulong size, ulong previousSize)
    {
        SnapshotSet snapshots = GetSnapshots(volume);
        ulong overlap = volume.Record.Parent?.Size ?? 0;
        return Update(volume, record => SizeHistory.Set(record, snapshots, size, previousSize, overlap));
    }

    public void SetLock(NamespaceState state) => Map = Map.WithNamespace(state, Draft.NextEpoch);

    /// <summary>Makes the OSDs reject each client's reads until the client has revalidated its handle.</summary>
    public void FenceReaders(CatalogVolume volume) =>
        Map = Map with { VolumeFences = Map.VolumeFences!.Add(Draft.NextEpoch, volume.Key.Namespace) };

    /// <summary>
    /// Whether the monitors are still waiting for the pool's clients to register their handles again.
    /// </summary>
    /// <param name="extraMs">Extends the grace period. See <see cref="PoolCatalog.GraceEndsMs"/>.</param>
    public bool IsInGracePeriod(long pool, long extraMs = 0)
    {
        long endsMs = Catalog.Pools.GetValueOrDefault(pool)?.GraceEndsMs ?? 0;
        return endsMs > 0 && Draft.ClockMs < endsMs + extraMs;
    }

    /// <summary>
    /// Requires that the catalog lists every handle in the pool. Clients retry the command until it does.
    /// </summary>
    public void RequireKnownUsers(long pool, long extraMs = 0)
    {
        if (IsInGracePeriod(pool, extraMs))
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeCatalogLoading,
                "the monitors have just been recovered and are waiting for the clients of "
                    + $"pool '{GetPoolName(pool)}'; try again shortly"
            );
        }
    }

    /// <summary>
    /// Requires that the owners of a volume's lock have had time to register again after a monitor recovery. The owner
    /// of a strict lock has a full session timeout for that.
    /// </summary>
    public void RequireKnownOwners(CatalogVolume volume)
    {
        long extraMs = volume.Record.StrictLock ? VolumeService.SessionTimeoutMs - CatalogLoader.GraceMs : 0;
        RequireKnownUsers(volume.Pool, extraMs);
    }

    /// <summary>
    /// Requires that no open handle matches the predicate, unless the change is forced. In that case, this adds the
    /// matching handles to <c>Reply.Evicted</c>, and the caller must drop them. An NBD client that has the lock counts
    /// even while it is absent, because a virtual machine waits for as long as its server is stopped.
    /// </summary>
    /// <param name="action">The refused action, such as "remove volume 'vms/db'".</param>
    public void RequireClosed(CatalogVolume volume, Func<Attachment, bool> predicate, bool force, string action)
    {
        // Just after a monitor recovery, the catalog may not list all handles yet. Only then does this call refuse.
        RequireKnownUsers(volume.Pool);
        IEnumerable<Attachment> absentReaders = JobOperations.GetAbsentReaders(Operations, volume);
        IEnumerable<Attachment> absentWriters = volume.Attachments.Where(IsAbsentNbdWriter);
        Attachment[] users = [.. GetUsers(volume).Concat(absentReaders).Concat(absentWriters).Where(predicate)];
        if (users.Length == 0)
        {
            return;
        }

        if (!force)
        {
            // If only jobs have the volume open, the client retries briefly, because a killed job's handle expires
            // within seconds.
            throw new VolumeRefusedException(
                users.All(static h => h.RunsJob) ? ErrorCode.VolumeBusy : ErrorCode.VolumeInUse,
                $"cannot {action}: it is open on {FormatUsers(users)}; {AdviseOnUser(volume, users[0])}"
            );
        }

        Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "disconnect a volume's clients");
        Reply.Evicted += (uint)users.Length;
    }

    private static bool IsAbsentNbdWriter(Attachment attachment) =>
        attachment.IsNbdClient && attachment.IsWriter && attachment.Unattended;

    /// <summary>Says how to get past a user that has a volume open.</summary>
    private string AdviseOnUser(CatalogVolume volume, Attachment user)
    {
        if (user.Operation != 0)
        {
            return OperationAdvice.WaitOrCancel(user.Operation);
        }

        if (IsAbsentNbdWriter(user))
        {
            return "that NBD client is not connected, but may return; "
                + $"if it has exited, run 'cairn volume break-lock {GetPath(volume)}'";
        }

        return "close it, or use --force to disconnect it";
    }

    /// <summary>
    /// Requires that no host has been given the volume, even if it does not have it open at the moment.
    /// </summary>
    /// <inheritdoc cref="RequireClosed"/>
    public void RequireUnpublished(CatalogVolume volume, bool force, string action)
    {
        if (!GetPublications(volume).Any())
        {
            return;
        }

        if (!force)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeInUse, $"cannot {action}: {DescribePublications(volume)}");
        }

        Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "unpublish volumes");
    }

    /// <summary>Requires that no clone depends on any snapshot of the volume.</summary>
    /// <inheritdoc cref="RequireClosed"/>
    public void RequireNoClones(CatalogVolume volume, string action)
    {
        VolumeSnapshotKey[] snapshots =
        [
            .. GetSnapshots(volume).All.Select(s => new VolumeSnapshotKey(volume.Key, s.Id)),
        ];
        RequireNoClones(snapshots, action);
    }

    /// <summary>
    /// Requires that no clone depends on these snapshots. Clones in <paramref name="exceptInPool"/>, which is a pool
    /// that is being removed, do not count.
    /// </summary>
    /// <inheritdoc cref="RequireClosed"/>
    public void RequireNoClones(
        IReadOnlyCollection<VolumeSnapshotKey> snapshots,
        string action,
        long? exceptInPool = null
    )
    {
        if (snapshots.Count == 0)
        {
            return;
        }

        // A clone can be in any pool, so the volumes of all pools must be known.
        RequireAllPoolsLoaded(exceptInPool);
        CatalogVolume[] clones = snapshots
            .SelectMany(key => GetClones(key.Volume, key.Snapshot))
            .Where(clone => clone.Pool != exceptInPool)
            .ToArray();
        if (clones.Length == 0)
        {
            return;
        }

        string names = FormatList(clones.Select(DescribeClone), clones.Length);
        string message =
            $"cannot {action}: cloned volumes depend on it: {names}. Flatten them with "
            + "'cairn volume flatten', and remove any of their snapshots that were taken before flattening";
        if (clones.Any(static clone => clone.Record.Trash is not null))
        {
            message += ". Clones in the trash must first be restored, or purged with 'cairn volume trash purge'";
        }

        throw new VolumeRefusedException(ErrorCode.VolumeHasClones, message);
    }

    /// <summary>Requires that a snapshot of the volume can be created with this name, which may be empty.</summary>
    public void RequireSnapshotName(CatalogVolume volume, string name)
    {
        if (name.Length == 0)
        {
            return;
        }

        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSnapshot(name), ErrorCode.InvalidName);
        if (volume.Snapshots.Values.Any(s => s.Name == name))
        {
            throw new VolumeRefusedException(
                ErrorCode.SnapshotExists,
                $"snapshot '{GetPath(volume)}@{name}' already exists"
            );
        }
    }

    public void RequireSnapshotCapacity(IEnumerable<long> pools) =>
        VolumeRefusedException.ThrowIf(SnapshotHandler.CheckCapacity(Map, pools));

    /// <summary>Creates one snapshot of these volumes, without checking any limit.</summary>
    /// <returns>Its ID.</returns>
    public ulong AddSnapshot(IEnumerable<CatalogVolume> volumes, long? createdUnixMs = null)
    {
        Map = SnapshotHandler.Add(Draft, Map, volumes.Select(static v => v.Key.Namespace), createdUnixMs);
        return Map.NewestSnapshot;
    }

    /// <summary>
    /// Whether a clone, a handle or a job may need the snapshot. After a recovery, not all of them are known at once.
    /// </summary>
    public bool IsSnapshotNeeded(CatalogVolume volume, ulong snapshot)
    {
        bool mayHaveUnknownUsers = Catalog.GetPendingPools(Map).Any() || IsInGracePeriod(volume.Pool);
        if (mayHaveUnknownUsers)
        {
            return true;
        }

        return !Catalog.GetChildren(volume.Key, snapshot).IsEmpty
            || volume.Attended.Any(h => h.Snapshot == snapshot)
            || volume.IsUsedByJob(snapshot)
            || Operations.IsPinned(volume.Key, snapshot);
    }

    /// <summary>
    /// Removes snapshots from the map and from the catalog, without checking whether they are needed.
    /// </summary>
    public CatalogVolume RemoveSnapshots(CatalogVolume volume, IReadOnlyCollection<ulong> snapshots)
    {
        if (snapshots.Count == 0)
        {
            return volume;
        }

        Map = SnapshotHandler.Remove(Draft, Map, volume.Key.Namespace, snapshots);
        volume = Put(volume.WithoutSnapshots(snapshots));
        volume = Prune(volume);
        return VolumeTrashHandler.ReleaseIfUnneeded(this, volume);
    }

    /// <summary>Drops the sizes of removed snapshots, and the parent link if only those snapshots needed it.</summary>
    public CatalogVolume Prune(CatalogVolume volume)
    {
        SnapshotSet live = GetSnapshots(volume);
        VolumeRecord pruned = volume.Record.Clone();
        SizeHistory.Prune(pruned, live);
        if (pruned.Equals(volume.Record))
        {
            return volume;
        }

        return Update(volume, record => SizeHistory.Prune(record, live));
    }

    /// <summary>
    /// Marks the pool's volume directory as owned by the monitors. Every OSD that is up must support this.
    /// </summary>
    public void ClaimDirectory(long pool)
    {
        Pool current = Map.Pools[pool];
        if (current.Flags.HasFlag(PoolFlags.VolumeCatalog))
        {
            return;
        }

        Pool claimed = current with { Flags = current.Flags | PoolFlags.VolumeCatalog, LastChange = Draft.NextEpoch };
        Map = Map with { Pools = Map.Pools.SetItem(pool, claimed) };
    }

    /// <summary>Removes the temporary snapshots that the dropped handles own, and returns the stored volume.</summary>
    public CatalogVolume RemoveOwnedSnapshots(CatalogVolume volume, Attachment[] dropped)
    {
        // A catalog that is not loaded comes from a backup. Its snapshot may have been committed since, and any change
        // would make it look newer than the volume directory. Loading removes the snapshots that are still temporary.
        if (!Catalog.Pools[volume.Pool].IsLoaded)
        {
            return volume;
        }

        ulong[] ownedSnapshots = [.. dropped.Where(static h => h.OwnsSnapshot).Select(static h => h.Snapshot)];

        // The next attempt of an operation continues from the same point in time, so its snapshots are only hidden.
        VolumeKey key = volume.Key;
        ulong[] pinned = [.. ownedSnapshots.Where(snapshot => Operations.IsPinned(key, snapshot))];
        if (pinned.Length > 0)
        {
            volume = Put(VolumeSnapshotHandler.MarkRemoved(volume, pinned));
        }

        return RemoveSnapshots(volume, [.. ownedSnapshots.Where(snapshot => !pinned.Contains(snapshot))]);
    }

    private string DescribeClone(CatalogVolume clone)
    {
        string path = GetPath(Redact(clone));
        if (clone.Record.Trash is not null)
        {
            return $"{path} (in the trash)";
        }

        bool isFlattened = clone.Record.Parent.Size == 0;
        return isFlattened ? $"{path} (through its older snapshots)" : path;
    }
}
