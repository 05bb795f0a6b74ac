using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Loads a pool's catalog from its volume directory after the monitors were lost: the leader reads the directory, and
/// proposes its content in parts. If the recovered map is older than the pool's first volume, it does not reserve the
/// directory for the monitors. The leader then freezes the directory first, and does not trust its content.
/// </summary>
/// <remarks>
/// A pool counts as loaded only after the last part, and a part at offset 0 discards the parts before it. If the leader
/// fails in the middle, the next one can therefore start again from the beginning.
/// </remarks>
public static class CatalogLoader
{
    private const int VolumesPerChange = 500;

    /// <summary>
    /// Long enough for clients to reconnect and send a heartbeat. See <see cref="PoolCatalog.GraceEndsMs"/>.
    /// </summary>
    internal const long GraceMs = 15_000;

    /// <summary>
    /// Added to the loaded version, so that new versions exceed any that clients saw before the monitors were lost.
    /// </summary>
    private const ulong MaxLostVersions = 1_000_000;

    /// <summary>
    /// Caps the version, which a client may have forged, so that later versions cannot overflow or fail validation.
    /// </summary>
    private const ulong MaxLoadedVersion = 1UL << 56;

    /// <summary>Whether this is a new cluster that can enable its catalog now.</summary>
    public static bool CanEnable(OsdMap map, uint featureLevel, Func<OsdId, OsdRecord> getRecord) =>
        map.VolumeFences is null && !Conversion.ProvisionalLevel.DelaysCatalog(map, featureLevel, getRecord);

    /// <summary>Whether the map has locks, snapshots or schedules of volumes in a pool.</summary>
    public static bool HasVolumeState(OsdMap map, long pool) => GetVolumeNamespaces(map, pool).Any();

    /// <summary>
    /// Drops the links of an untrusted directory to parents in other pools, whose data a forged link would expose. The
    /// records in <paramref name="volumes"/> are modified in place.
    /// </summary>
    /// <param name="own">
    /// The monitors' own catalog of the pool, which says whether the directory is trusted, or null.
    /// </param>
    public static void DropUntrustedParents(OsdMap map, long pool, PoolCatalog? own, IEnumerable<VolumeState> volumes)
    {
        if (own is not { IsUntrusted: true })
        {
            return;
        }

        foreach (VolumeRecord clone in volumes.Select(static v => v.Record))
        {
            DropParentInOtherPool(map, pool, clone);
        }
    }

    /// <summary>Drops a record's link to its parent if that is in another existing pool.</summary>
    private static void DropParentInOtherPool(OsdMap map, long pool, VolumeRecord clone)
    {
        if (clone.Parent is null || clone.Parent.Pool == pool || !map.Pools.ContainsKey(clone.Parent.Pool))
        {
            return;
        }

        // A clone that has not been flattened cannot be read without its parent.
        if (clone.Parent.Size > 0)
        {
            clone.Damage = "the link to its parent in another pool cannot be verified";
        }

        clone.Parent = null;
    }

    /// <summary>
    /// Returns the changes that load the volumes of a pool's directory in parts. If the monitors' own copy is newer, a
    /// single change keeps that copy instead.
    /// </summary>
    /// <param name="entries">The directory from which the volumes were decoded.</param>
    /// <param name="own">The monitors' own copy of the pool's catalog, or null if they have none.</param>
    public static IEnumerable<Change> CreateChanges(
        long pool,
        PoolCatalog? own,
        IReadOnlyList<VolumeState> volumes,
        IReadOnlyDictionary<string, byte[]> entries
    )
    {
        // A client may have forged the version and the guests of an untrusted directory, so those are ignored.
        bool isUntrusted = own is { IsUntrusted: true };
        ulong directoryVersion = isUntrusted ? 0 : ParseVersion(entries.GetValueOrDefault(VolumeDirectory.VersionKey));
        bool wasReserved = own is not null && !isUntrusted;
        ILookup<string, Attachment> guests = SavedGuests.Decode(wasReserved ? entries.AsEnumerable() : []);
        VolumeState[] withGuests =
        [
            .. volumes.Select(v => new VolumeState(v) { Attachments = { guests[v.Record.Id] } }),
        ];

        bool keepsOwnCopy = own is not null && own.Version > directoryVersion;
        List<Change> changes =
            keepsOwnCopy || volumes.Count == 0
                ? [CreateEmptyLastPart(pool, directoryVersion, keepsOwnCopy)]
                : SplitIntoParts(pool, withGuests, directoryVersion);
        changes[^1].CatalogLoad.Orphans.AddRange(guests[SavedGuests.OrphansId]);
        return changes;
    }

    /// <summary>Creates the part that marks a pool as loaded although there is nothing to load.</summary>
    private static Change CreateEmptyLastPart(long pool, ulong directoryVersion, bool keepsOwnCopy)
    {
        CatalogLoad empty = new()
        {
            Pool = pool,
            Last = true,
            Version = directoryVersion,
            Keep = keepsOwnCopy,
        };
        return new Change { CatalogLoad = empty };
    }

    internal static ChangeResult Enable(Draft draft)
    {
        if (CanEnable(draft.Map, draft.FeatureLevel, draft.GetOsdRecord))
        {
            draft.Map = draft.Map with { VolumeFences = VolumeFences.Empty };
        }

        return ChangeResult.Ok();
    }

    /// <summary>Gives a new pool an empty catalog, if the cluster supports that.</summary>
    internal static void OnPoolCreated(Draft draft, long pool)
    {
        Enable(draft);
        if (draft.Map.VolumeFences is not null)
        {
            draft.Volumes = draft.Volumes.WithPool(pool, static p => p with { IsLoaded = true });
        }
    }

    /// <summary>Reserves the directory of a pool that has no catalog, and marks its content as untrusted.</summary>
    internal static ChangeResult Freeze(Draft draft, CatalogFreeze freeze) =>
        CatalogEditor.RunAsMonitor(draft, editor => FreezeDirectory(editor, freeze.Pool));

    /// <summary>Applies one of the changes from <see cref="CreateChanges"/>.</summary>
    internal static ChangeResult Load(Draft draft, CatalogLoad load) =>
        CatalogEditor.RunAsMonitor(draft, editor => LoadPart(editor, load));

    /// <summary>
    /// Refuses the commands for the snapshots of a namespace if it is a volume, because they would bypass the catalog.
    /// </summary>
    internal static ChangeResult? RefuseCatalogBypass(Draft draft, Command command)
    {
        bool IsInCatalog(NamespaceName? name) =>
            name is not null && VolumeNamespace.IsVolume(name.Namespace) && draft.Volumes.Pools.ContainsKey(name.Pool);

        bool affectsVolume = command.ActionCase switch
        {
            Command.ActionOneofCase.SnapshotCreate => command.SnapshotCreate.Namespaces.Any(IsInCatalog),
            Command.ActionOneofCase.SnapshotRemove => IsInCatalog(command.SnapshotRemove.Namespace),
            Command.ActionOneofCase.SnapshotScheduleSet => IsInCatalog(command.SnapshotScheduleSet.Namespace),
            Command.ActionOneofCase.SnapshotDetach => IsInCatalog(command.SnapshotDetach.Namespace),
            _ => false,
        };
        if (!affectsVolume)
        {
            return null;
        }

        return ChangeResult.Refused(
            ErrorCode.Refused,
            "the namespace belongs to a volume; use 'cairn volume snapshot' instead"
        );
    }

    private static List<Change> SplitIntoParts(long pool, VolumeState[] volumes, ulong directoryVersion)
    {
        List<Change> changes = [];
        int offset = 0;
        foreach (VolumeState[] part in volumes.Chunk(VolumesPerChange))
        {
            CatalogLoad load = new()
            {
                Pool = pool,
                Offset = (uint)offset,
                Volumes = { part },
                Last = offset + part.Length == volumes.Length,
                Version = directoryVersion,
            };
            changes.Add(new Change { CatalogLoad = load });
            offset += part.Length;
        }

        return changes;
    }

    /// <returns>The version of a directory, or 0 if its entry is missing or invalid.</returns>
    private static ulong ParseVersion(byte[]? entry)
    {
        string text = Encoding.UTF8.GetString(entry ?? []);
        if (!ulong.TryParse(text, CultureInfo.InvariantCulture, out ulong version))
        {
            return 0;
        }

        return Math.Min(version, MaxLoadedVersion);
    }

    /// <summary>Lists the volumes of a pool that have a lock, snapshots or a schedule in the map.</summary>
    private static IEnumerable<VolumeKey> GetVolumeNamespaces(OsdMap map, long pool)
    {
        IEnumerable<NamespaceId> all = map
            .Namespaces.Keys.Concat(map.Snapshots.Keys)
            .Concat(map.SnapshotSchedules.Keys);
        IEnumerable<NamespaceId> inPool = all.Where(id => id.Pool == pool).Distinct();
        return inPool.Select(VolumeKey.FromNamespace).OfType<VolumeKey>();
    }

    private static void FreezeDirectory(CatalogEditor editor, long pool)
    {
        if (editor.Map.Pools.ContainsKey(pool) && !editor.Catalog.Pools.ContainsKey(pool))
        {
            editor.ClaimDirectory(pool);
            editor.EditCatalog(catalog => catalog.WithPool(pool, static p => p with { IsUntrusted = true }));
        }
    }

    /// <summary>
    /// Loads one part of a volume directory (the volume records stored in a pool) into the catalog (the monitors'
    /// copy). The first part clears the pool's catalog unless <c>Keep</c> is set. The last part marks the pool as
    /// loaded, and reconciles it with the map.
    /// </summary>
    private static void LoadPart(CatalogEditor editor, CatalogLoad load)
    {
        PoolCatalog before = editor.Catalog.Pools.GetValueOrDefault(load.Pool, PoolCatalog.Empty);
        if (IsStale(editor.Map, before, load))
        {
            throw new VolumeRefusedException(
                ErrorCode.ConcurrentChange,
                "the pool has changed since its volume directory was read"
            );
        }

        bool isFirstPart = load.Offset == 0;
        if (isFirstPart && !load.Keep)
        {
            // IsUntrusted, which means that clients may have written the directory, must survive the reset.
            PoolCatalog empty = PoolCatalog.Empty with { IsUntrusted = before.IsUntrusted };
            editor.EditCatalog(catalog => catalog.WithoutPool(load.Pool).WithPool(load.Pool, _ => empty));
        }

        foreach (VolumeState volume in load.Volumes)
        {
            Add(editor, CatalogVolume.FromWire(volume));
        }

        editor.EditCatalog(catalog => catalog.WithOrphans(catalog.Orphans.With(load.Orphans)));
        RecordProgress(editor, load, previousVersion: before.Version);

        if (load.Last)
        {
            Reconcile(editor, load.Pool);
            VolumeLossMarker.MarkMissedLosses(editor, load.Pool);
        }
    }

    /// <summary>Sets the version, the flags and the grace period of a catalog after a part has been added.</summary>
    /// <param name="previousVersion">The version of the monitors' own copy before this part.</param>
    private static void RecordProgress(CatalogEditor editor, CatalogLoad load, ulong previousVersion)
    {
        // A partial catalog has version 0, so that it never counts as newer than the directory.
        PoolCatalog loaded = editor.Catalog.Pools[load.Pool];
        ulong knownVersion = Math.Max(load.Version, previousVersion);
        ulong version = load.Last ? ChooseVersion(editor.Draft, loaded, knownVersion) : 0;

        // The directory has no handles, so clients need time to register theirs again.
        bool needsGracePeriod = !loaded.IsUntrusted && !loaded.Volumes.IsEmpty;
        PoolCatalog after = loaded.WithVersion(version) with
        {
            IsLoaded = load.Last,
            IsUntrusted = loaded.IsUntrusted && !load.Last,
            GraceEndsMs = needsGracePeriod ? editor.Draft.ClockMs + GraceMs : 0,
        };
        editor.EditCatalog(catalog => catalog.WithPool(load.Pool, _ => after));
    }

    /// <summary>Whether the pool has changed since the leader read its directory.</summary>
    private static bool IsStale(OsdMap map, PoolCatalog catalog, CatalogLoad load)
    {
        Pool? pool = map.Pools.GetValueOrDefault(load.Pool);
        if (pool is null || catalog.IsLoaded)
        {
            return true;
        }

        bool isOutOfSequence = load.Offset > 0 && load.Offset != catalog.Volumes.Count;
        if (isOutOfSequence)
        {
            return true;
        }

        // The directory of a pool that has volumes must be reserved for the monitors before it is read.
        return !pool.Flags.HasFlag(PoolFlags.VolumeCatalog) && HasVolumeState(map, load.Pool);
    }

    /// <summary>
    /// Chooses the version of a catalog that is completely loaded. See <see cref="MaxLostVersions"/>.
    /// </summary>
    /// <param name="knownVersion">
    /// The version of the directory or of the monitors' own copy, whichever is higher.
    /// </param>
    private static ulong ChooseVersion(Draft draft, PoolCatalog loaded, ulong knownVersion)
    {
        ulong highest = knownVersion;
        foreach (CatalogVolume volume in loaded.Volumes.Values)
        {
            highest = Math.Max(highest, volume.Record.Version);
            highest = Math.Max(highest, volume.Record.ValidFrom);
        }

        // The epoch keeps two recoveries from the same directory from using the same versions.
        ulong margin = loaded.IsUntrusted ? MaxLostVersions : MaxLostVersions * draft.NextEpoch.Value;
        return highest + margin;
    }

    /// <summary>Adds a volume from the directory, and adjusts its record to its state in the map.</summary>
    private static void Add(CatalogEditor editor, CatalogVolume volume)
    {
        PoolCatalog pool = editor.Catalog.Pools[volume.Pool];
        VolumeRecord record = volume.Record.Clone();

        if (pool.IsUntrusted)
        {
            SanitizeUntrusted(record);
        }

        ReconcileTrash(editor, record, editor.GetLock(volume).Removal);
        if (record.Trash is null)
        {
            record.Name = ChooseUnusedName(pool, record);
        }

        editor.Put(volume with { Record = record });
    }

    /// <summary>
    /// Caps the versions of a record that a client may have forged, and drops its fences, its mark of a loss, and its
    /// links to other volumes through moves.
    /// </summary>
    private static void SanitizeUntrusted(VolumeRecord record)
    {
        record.Version = Math.Min(record.Version, MaxLoadedVersion);
        record.ValidFrom = Math.Min(record.ValidFrom, MaxLoadedVersion);
        record.Fences.Clear();
        record.Former.Clear();
        record.LastLoss = null;
        record.Job?.MoveSource = null;
        record.Job?.Origin = null;
    }

    /// <summary>Corrects the trash state of a loaded record in place.</summary>
    /// <param name="removal">The removal that the map lists for the volume, which takes precedence, or null.</param>
    private static void ReconcileTrash(CatalogEditor editor, VolumeRecord record, NamespaceTrashInfo? removal)
    {
        if (removal is not null)
        {
            record.Trash = new VolumeTrashInfo { RemovedUnixMs = removal.TrashedUnixMs, PurgeAtMs = removal.PurgeAtMs };
        }
        else if (record.Trash is not null)
        {
            // The cluster clock of rebuilt monitors may be far ahead of the clock that the purge time was based on.
            long earliestPurgeMs = editor.Draft.ClockMs + (long)VolumeTrashHandler.DefaultRetentionMs;
            record.Trash.PurgeAtMs = Math.Max(record.Trash.PurgeAtMs, earliestPurgeMs);
        }
    }

    /// <summary>
    /// Returns the volume's own name, unless an interrupted rename or a forged entry has duplicated that name.
    /// </summary>
    private static string ChooseUnusedName(PoolCatalog pool, VolumeRecord record)
    {
        string name = record.Name;
        while (pool.Names.ContainsKey(name))
        {
            name = name.EndsWith(record.Id, StringComparison.Ordinal) ? "0" + name : "duplicate-" + record.Id;
        }

        return name;
    }

    /// <summary>
    /// Makes the catalog agree with the map, which may be newer. No data is removed unless the map says so.
    /// </summary>
    private static void Reconcile(CatalogEditor editor, long pool)
    {
        foreach (VolumeKey key in GetVolumeNamespaces(editor.Map, pool).ToArray())
        {
            ReconcileNamespace(editor, key);
        }

        foreach (CatalogVolume volume in editor.Catalog.Pools[pool].Volumes.Values)
        {
            if (!volume.Snapshots.IsEmpty || volume.Record.SizeHistory.Count > 0)
            {
                ReconcileSnapshots(editor, volume);
            }

            AttachmentProjection.Rebuild(editor, editor.Catalog.Find(volume.Key)!);
        }
    }

    /// <summary>
    /// Makes a newly loaded catalog agree with the cluster map, for one volume that the map mentions. A volume belongs
    /// in the catalog, even while it is in the trash. Once the OSDs are purging its data, it belongs only in the map.
    /// </summary>
    private static void ReconcileNamespace(CatalogEditor editor, VolumeKey key)
    {
        NamespaceTrashInfo? removalInMap = editor.Map.Namespaces.GetValueOrDefault(key.Namespace)?.Removal;
        bool isBeingPurged = removalInMap is { IsBeingDeleted: true };
        if (isBeingPurged)
        {
            RemoveIfListed(editor, key);
            return;
        }

        // No version of Cairn creates a volume with an invalid ID, and no command could remove it, so it is purged.
        if (!VolumeNames.IsValidId(key.Id))
        {
            SchedulePurge(editor, key);
            return;
        }

        // A volume whose record is lost is listed as damaged, so that its data can still be removed.
        AddAsDamagedIfMissing(editor, key);

        // From now on, the catalog alone tracks whether the volume is in the trash.
        bool isInTrashOfMap = removalInMap is not null;
        if (isInTrashOfMap)
        {
            ClearStateInMap(editor, key);
        }
    }

    private static void RemoveIfListed(CatalogEditor editor, VolumeKey key)
    {
        if (editor.Catalog.Find(key) is not null)
        {
            editor.EditCatalog(catalog => catalog.Without(key));
        }
    }

    /// <summary>Lists a volume whose record is lost as damaged, so that its data can be removed.</summary>
    private static void AddAsDamagedIfMissing(CatalogEditor editor, VolumeKey key)
    {
        if (editor.Catalog.Find(key) is null)
        {
            VolumeRecord damaged = VolumeDirectory.CreateDamagedRecord(
                key.Id,
                "its record in the volume directory is missing"
            );
            Add(editor, new CatalogVolume(key.Pool, damaged));
        }
    }

    /// <summary>Replaces the state of a volume's namespace in the map with a removal that is due now.</summary>
    private static void SchedulePurge(CatalogEditor editor, VolumeKey key)
    {
        NamespaceTrashInfo purgeNow = new(PurgeAtMs: 0, editor.Draft.StampUnixMs, Label: "");
        editor.SetLock(new NamespaceState(key.Namespace) { Removal = purgeNow });
    }

    /// <summary>Drops the state of a volume's namespace from the map, including its lock and its removal.</summary>
    private static void ClearStateInMap(CatalogEditor editor, VolumeKey key) =>
        editor.SetLock(new NamespaceState(key.Namespace));

    /// <summary>
    /// Drops the records of snapshots that are not in the map, and removes the temporary snapshots that no handle has
    /// open.
    /// </summary>
    private static void ReconcileSnapshots(CatalogEditor editor, CatalogVolume volume)
    {
        SnapshotSet live = editor.GetSnapshots(volume);
        List<ulong> obsolete = [];
        foreach (SnapshotRecord record in volume.Snapshots.Values)
        {
            bool needsHandle = record.Temporary && !record.Removed;
            bool isAbandoned = needsHandle && !volume.Attachments.Any(h => h.Snapshot == record.Snapshot);
            if (isAbandoned || !live.Contains(record.Snapshot))
            {
                obsolete.Add(record.Snapshot);
            }
        }

        volume = editor.RemoveSnapshots(volume, obsolete);
        editor.Prune(volume);
    }
}
