using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// A transaction on the catalog and the map. Changes are applied to the draft only if <see cref="Run"/> succeeds, so a
/// refused command has no effect, even if its handler has already made changes.
/// </summary>
internal sealed class CatalogEditor : CatalogView
{
    /// <summary>The limit is per entity, so that one client cannot displace the tombstones of another.</summary>
    private const int MaxTombstonesPerVolume = 32;

    private CatalogEditor(Draft draft, string entity)
        : base(draft.Map, draft.Volumes, entity) => Draft = draft;

    /// <summary>
    /// The draft, for its clock, epoch and OSDs. Its map and catalog are those from before the transaction.
    /// </summary>
    public Draft Draft { get; }

    /// <summary>The reply of a volume command.</summary>
    public VolumeReply Reply { get; } = new();

    /// <param name="change">Makes the changes, and returns the result message.</param>
    public static ChangeResult Run(Draft draft, string entity, Func<CatalogEditor, string> change)
    {
        CatalogEditor editor = new(draft, entity);
        try
        {
            string message = change(editor);
            (draft.Map, draft.Volumes) = (editor.Map, editor.Catalog);
            return ChangeResult.Ok(message) with { Volume = editor.Reply.CalculateSize() > 0 ? editor.Reply : null };
        }
        catch (VolumeRefusedException refused)
        {
            return refused.Result;
        }
    }

    public void EditMap(Func<OsdMap, OsdMap> change) => Map = change(Map);

    public void EditCatalog(Func<VolumeCatalog, VolumeCatalog> change) => Catalog = change(Catalog);

    public CatalogVolume Put(CatalogVolume volume)
    {
        Catalog = Catalog.With(volume);
        return volume;
    }

    /// <param name="change">Modifies a copy of the record, which already has its new version.</param>
    public CatalogVolume Update(CatalogVolume volume, Action<VolumeRecord> change)
    {
        VolumeRecord record = volume.Record.Clone();
        record.Version = Catalog.Pools[volume.Pool].Version + 1;
        change(record);
        return Put(volume with { Record = record });
    }

    public void SetLock(NamespaceState state) => Map = Map.WithNamespace(state, Draft.NextEpoch);

    /// <summary>Makes the OSDs reject each client's reads until the client has revalidated its handle.</summary>
    public void FenceReaders(CatalogVolume volume) =>
        Map = Map with { VolumeFences = Map.VolumeFences!.Add(Draft.NextEpoch, volume.Key.Namespace) };

    /// <returns>The number of writers that were fenced.</returns>
    public int FenceWriters(CatalogVolume volume, Func<NamespaceWriter, bool> predicate)
    {
        NamespaceWriter[] fenced = [.. GetLock(volume).Writers.Where(predicate)];
        foreach (NamespaceWriter writer in fenced)
        {
            NamespaceState state = GetLock(volume);
            SetLock(
                state with
                {
                    Writers = state.Writers.Remove(writer),
                    PreviousServers = PreviousServer.UpdateAfterRelease(state, writer, isForced: true),
                }
            );
        }

        return fenced.Length;
    }

    /// <summary>
    /// Counts an owner whose lock has just been broken as evicted, so that the caller waits for the owner's lease to
    /// expire. The owner's tombstone has no endpoint, and records the cluster time at which the lock was broken. After
    /// a recovery, an owner may be unknown.
    /// </summary>
    public void CountBrokenLock(CatalogVolume volume)
    {
        bool mayHaveLease =
            IsInGracePeriod(volume.Pool)
            || volume.Handles.Any(h =>
                h is { Lapsed: true, Endpoint.Length: 0 } && Draft.ClockMs - h.SinceUnixMs < VolumeHandle.LeaseMs
            );
        Reply.Evicted = Math.Max(Reply.Evicted, mayHaveLease ? 1u : 0);
    }

    /// <summary>
    /// Makes every handle on the current content invalid, including those that the monitors no longer know of.
    /// </summary>
    public CatalogVolume Invalidate(CatalogVolume volume)
    {
        CountBrokenLock(volume);
        VolumePublishHandler.Withdraw(this, volume);
        FenceWriters(volume, static _ => true);
        FenceReaders(volume);
        return DropHandles(
            Update(volume, static r => r.ValidFrom = r.Version),
            static h => h.Snapshot == 0,
            mayReconnect: true
        );
    }

    /// <summary>Drops handles, and removes the temporary snapshots that they own.</summary>
    /// <param name="mayReconnect">
    /// Whether a server's clients may reconnect. If so, the server's handle is kept as a tombstone.
    /// </param>
    public CatalogVolume DropHandles(
        CatalogVolume volume,
        Func<VolumeHandle, bool> predicate,
        bool mayReconnect = false
    )
    {
        VolumeHandle[] dropped = [.. volume.Handles.Where(predicate)];
        VolumeHandle[] kept = [.. volume.Handles.Where(h => !predicate(h))];
        IEnumerable<VolumeHandle> tombstones = dropped
            .Where(h => mayReconnect && h is { Snapshot: 0, Endpoint.Length: > 0 })
            .Select(static h => new VolumeHandle(h) { Lapsed = true })
            .Concat(kept.Where(static h => h.Lapsed))
            .GroupBy(static h => h.Entity)
            .SelectMany(static own => own.DistinctBy(static h => h.Endpoint).Take(MaxTombstonesPerVolume));
        volume = Put(volume with { Handles = [.. kept.Where(static h => !h.Lapsed), .. tombstones] });

        // A catalog that is not loaded comes from a backup. Its snapshot may have been committed since, and any change
        // would make it look newer than the volume directory. Loading removes the snapshots that are still temporary.
        bool isLoaded = Catalog.Pools[volume.Pool].IsLoaded;
        return RemoveSnapshots(
            volume,
            [.. dropped.Where(h => isLoaded && h.OwnsSnapshot).Select(static h => h.Snapshot)]
        );
    }

    public bool IsInGracePeriod(long pool, long extraMs = 0) =>
        Catalog.Pools.GetValueOrDefault(pool)?.GraceEndsMs is > 0 and var endsMs && Draft.ClockMs < endsMs + extraMs;

    /// <summary>
    /// Requires that the catalog lists every handle in the pool. Clients retry the command until it does.
    /// </summary>
    public void RequireKnownUsers(long pool, long extraMs = 0) =>
        VolumeRefusedException.ThrowIf(
            IsInGracePeriod(pool, extraMs)
                ? $"the monitors have just been recovered and are waiting for the clients of pool '{GetPoolName(pool)}'; try again shortly"
                : null,
            ErrorCode.VolumeCatalogLoading
        );

    /// <summary>Requires that none of these handles is open, unless the caller forces the change.</summary>
    /// <param name="action">The refused action, such as "remove volume 'vms/db'".</param>
    public void RequireClosed(CatalogVolume volume, Func<VolumeHandle, bool> predicate, bool force, string action)
    {
        RequireKnownUsers(volume.Pool);
        VolumeHandle[] users = [.. GetUsers(volume).Where(predicate)];
        if (users.Length > 0 && !force)
        {
            // If only jobs have the volume open, the client retries briefly, because a killed job's handle expires
            // within seconds.
            throw new VolumeRefusedException(
                users.All(static h => h.RunsJob) ? ErrorCode.VolumeBusy : ErrorCode.VolumeInUse,
                $"cannot {action}: it is open on {FormatUsers(users)}; close it, or use --force to disconnect it"
            );
        }

        if (users.Length > 0)
        {
            Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "disconnect a volume's clients");
            Reply.Evicted += (uint)users.Length;
        }
    }

    /// <summary>
    /// Requires that no host has been given the volume, even if it does not have it open at the moment.
    /// </summary>
    /// <inheritdoc cref="RequireClosed"/>
    public void RequireUnpublished(CatalogVolume volume, bool force, string action)
    {
        if (GetPublications(volume).Any())
        {
            VolumeRefusedException.ThrowIf(
                force ? null : $"cannot {action}: {DescribePublications(volume)}",
                ErrorCode.VolumeInUse
            );
            Require(VolumeAccess.Manage, volume.Pool, volume.Record.Id, "unpublish volumes");
        }
    }

    /// <summary>Requires that no clone depends on these snapshots.</summary>
    /// <inheritdoc cref="RequireClosed"/>
    public void RequireNoClones(
        IEnumerable<(VolumeKey Volume, ulong Snapshot)> snapshots,
        string action,
        long? exceptInPool = null
    )
    {
        foreach (Pool pending in Catalog.GetPendingPools(Map).Where(p => p.Id != exceptInPool && snapshots.Any()))
        {
            GetPool(pending.Id);
        }

        CatalogVolume[] clones =
        [
            .. snapshots.SelectMany(s => GetClones(s.Volume, s.Snapshot)).Where(c => c.Pool != exceptInPool),
        ];
        if (clones.Length > 0)
        {
            IEnumerable<string> names = clones.Select(c =>
                GetPath(Redact(c))
                + (
                    c.Record.Trash is not null ? " (in the trash)"
                    : c.Record.Parent.Size == 0 ? " (through its older snapshots)"
                    : ""
                )
            );
            throw new VolumeRefusedException(
                ErrorCode.VolumeHasClones,
                $"cannot {action}: cloned volumes depend on it: {FormatList(names, clones.Length)}. Flatten them with "
                    + "'cairn volume flatten', and remove any of their snapshots that were taken before flattening"
                    + (
                        clones.Any(static c => c.Record.Trash is not null)
                            ? ". Clones in the trash must first be restored, or purged with 'cairn volume trash purge'"
                            : ""
                    )
            );
        }
    }

    /// <summary>Requires that a snapshot of the volume can be created with this name, which may be empty.</summary>
    public void RequireSnapshotName(CatalogVolume volume, string name)
    {
        if (name.Length > 0)
        {
            VolumeRefusedException.ThrowIf(VolumeNames.ValidateSnapshot(name), ErrorCode.InvalidName);
            VolumeRefusedException.ThrowIf(
                volume.Snapshots.Values.Any(s => s.Name == name)
                    ? $"snapshot '{GetPath(volume)}@{name}' already exists"
                    : null,
                ErrorCode.SnapshotExists
            );
        }
    }

    public void RequireSnapshotCapacity(IEnumerable<long> pools) =>
        VolumeRefusedException.ThrowIf(SnapshotHandler.CheckCapacity(Map, pools));

    /// <summary>Creates one snapshot of these volumes, without checking any limit.</summary>
    /// <returns>Its ID.</returns>
    public ulong AddSnapshot(IEnumerable<CatalogVolume> volumes)
    {
        Map = SnapshotHandler.Add(Draft, Map, volumes.Select(static v => v.Key.Namespace));
        return Map.NewestSnapshot;
    }

    /// <summary>
    /// Whether a clone, a handle or a job may need the snapshot. After a recovery, not all of them are known at once.
    /// </summary>
    public bool IsSnapshotNeeded(CatalogVolume volume, ulong snapshot) =>
        Catalog.GetPendingPools(Map).Any()
        || IsInGracePeriod(volume.Pool)
        || !Catalog.GetChildren(volume.Key, snapshot).IsEmpty
        || volume.LiveHandles.Any(h => h.Snapshot == snapshot)
        || (volume.Record.Job is { } job && (job.Snapshot == snapshot || job.UndoSnapshot == snapshot));

    public CatalogVolume RemoveSnapshots(CatalogVolume volume, IReadOnlyCollection<ulong> snapshots)
    {
        if (snapshots.Count == 0)
        {
            return volume;
        }

        Map = SnapshotHandler.Remove(Draft, Map, volume.Key.Namespace, snapshots);
        return VolumeTrashHandler.ReleaseIfUnneeded(this, Prune(Put(volume.WithoutSnapshots(snapshots))));
    }

    /// <summary>Drops the sizes of removed snapshots, and the parent link if only those snapshots needed it.</summary>
    public CatalogVolume Prune(CatalogVolume volume)
    {
        (VolumeRecord pruned, SnapshotSet live) = (volume.Record.Clone(), GetSnapshots(volume));
        SizeHistory.Prune(pruned, live);
        return pruned.Equals(volume.Record) ? volume : Update(volume, r => SizeHistory.Prune(r, live));
    }

    /// <summary>
    /// Marks the pool's volume directory as owned by the monitors. Every OSD that is up must support this.
    /// </summary>
    public void ClaimDirectory(long pool)
    {
        if (!Map.Pools[pool].Flags.HasFlag(PoolFlags.VolumeCatalog))
        {
            Pool claimed = Map.Pools[pool] with
            {
                Flags = Map.Pools[pool].Flags | PoolFlags.VolumeCatalog,
                LastChange = Draft.NextEpoch,
            };
            Map = Map with { Pools = Map.Pools.SetItem(pool, claimed) };
        }
    }
}
