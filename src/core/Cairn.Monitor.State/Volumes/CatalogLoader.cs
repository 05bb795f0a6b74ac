using System.Globalization;
using System.Text;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Wire;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Loads a pool's catalog from its volume directory after the monitors were lost: the leader reads the directory, and
/// proposes its content in parts. If the recovered map is older than the pool's first volume, it does not reserve the
/// directory for the monitors. The leader then freezes the directory first, and does not trust its content.
/// </summary>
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
    /// Drops the links of an untrusted directory to parents in other pools, whose data a forged link would expose.
    /// </summary>
    public static void DropUntrustedParents(OsdMap map, long pool, PoolCatalog? own, IEnumerable<VolumeState> volumes)
    {
        if (own is not { IsUntrusted: true })
        {
            return;
        }

        foreach (VolumeRecord clone in volumes.Select(static v => v.Record))
        {
            if (clone.Parent is null || clone.Parent.Pool == pool || !map.Pools.ContainsKey(clone.Parent.Pool))
            {
                continue;
            }

            if (clone.Parent.Size > 0)
            {
                clone.Damage = "the link to its parent in another pool cannot be verified";
            }

            clone.Parent = null;
        }
    }

    /// <summary>
    /// Returns the changes that load a directory, or that keep the monitors' own copy if it is newer.
    /// </summary>
    /// <param name="versionEntry">The value of <see cref="VolumeDirectory.VersionKey"/>, or null.</param>
    public static IEnumerable<Change> CreateChanges(
        long pool,
        PoolCatalog? own,
        IReadOnlyList<VolumeState> volumes,
        byte[]? versionEntry
    )
    {
        ulong version =
            own is not { IsUntrusted: true }
            && ulong.TryParse(
                Encoding.UTF8.GetString(versionEntry ?? []),
                CultureInfo.InvariantCulture,
                out ulong parsed
            )
                ? Math.Min(parsed, MaxLoadedVersion)
                : 0;
        bool keep = own?.Version > version;
        VolumeState[][] parts =
            keep || volumes.Count == 0
                ?
                [
                    [],
                ]
                : [.. volumes.Chunk(VolumesPerChange)];
        return parts.Select(
            (part, i) =>
                new Change
                {
                    CatalogLoad = new CatalogLoad
                    {
                        Pool = pool,
                        Offset = (uint)(i * VolumesPerChange),
                        Volumes = { part },
                        Last = i == parts.Length - 1,
                        Version = version,
                        Keep = keep,
                    },
                }
        );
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
        draft.Volumes = draft.Map.VolumeFences is null
            ? draft.Volumes
            : draft.Volumes.WithPool(pool, static p => p with { IsLoaded = true });
    }

    internal static ChangeResult Freeze(Draft draft, CatalogFreeze freeze) => CatalogEditor.Run(draft, "", editor =>
        {
            if (editor.Map.Pools.ContainsKey(freeze.Pool) && !editor.Catalog.Pools.ContainsKey(freeze.Pool))
            {
                editor.ClaimDirectory(freeze.Pool);
                editor.EditCatalog(c => c.WithPool(freeze.Pool, static p => p with { IsUntrusted = true }));
            }

            return "";
        });

    internal static ChangeResult Load(Draft draft, CatalogLoad load) => CatalogEditor.Run(draft, "", editor =>
        {
            PoolCatalog old = editor.Catalog.Pools.GetValueOrDefault(load.Pool, PoolCatalog.Empty);
            bool isStale =
                editor.Map.Pools.GetValueOrDefault(load.Pool) is not { } pool
                || old.IsLoaded
                || (load.Offset > 0 && load.Offset != old.Volumes.Count)
                || (!pool.Flags.HasFlag(PoolFlags.VolumeCatalog) && HasVolumeState(editor.Map, load.Pool));
            VolumeRefusedException.ThrowIf(
                isStale ? "the pool has changed since its volume directory was read" : null,
                ErrorCode.ConcurrentChange
            );
            if (load is { Offset: 0, Keep: false })
            {
                editor.EditCatalog(c =>
                    c.WithoutPool(load.Pool).WithPool(load.Pool, p => p with { IsUntrusted = old.IsUntrusted })
                );
            }

            foreach (VolumeState volume in load.Volumes)
            {
                Add(editor, CatalogVolume.FromWire(volume));
            }

            // A partial catalog has version 0, so that it never counts as newer than the directory.
            PoolCatalog loaded = editor.Catalog.Pools[load.Pool];
            IEnumerable<ulong> versions = loaded.Volumes.Values.Select(static v =>
                Math.Max(v.Record.Version, v.Record.ValidFrom)
            );

            // The epoch keeps two recoveries from the same directory from using the same versions.
            bool usesEpoch = !loaded.IsUntrusted;
            ulong margin = MaxLostVersions * (usesEpoch ? draft.NextEpoch.Value : 1);
            ulong version = load.Last ? margin + versions.Append(load.Version).Append(old.Version).Max() : 0;
            loaded = loaded.WithVersion(version) with
            {
                IsLoaded = load.Last,
                IsUntrusted = loaded.IsUntrusted && !load.Last,
                GraceEndsMs = loaded.IsUntrusted || loaded.Volumes.IsEmpty ? 0 : draft.ClockMs + GraceMs,
            };
            editor.EditCatalog(c => c.WithPool(load.Pool, _ => loaded));
            if (load.Last)
            {
                Reconcile(editor, load.Pool);
            }

            return "";
        });

    /// <summary>
    /// Refuses the commands for the snapshots of a namespace if it is a volume, because they would bypass the catalog.
    /// </summary>
    internal static ChangeResult? RefuseCatalogBypass(Draft draft, Command command)
    {
        IEnumerable<NamespaceName?> names = command.SnapshotCreate?.Namespaces
            ?? (IEnumerable<NamespaceName?>)
                [
                    command.SnapshotRemove?.Namespace
                        ?? command.SnapshotScheduleSet?.Namespace
                        ?? command.SnapshotDetach?.Namespace,
                ];
        return names.Any(n =>
            n is not null && VolumeNamespace.IsVolume(n.Namespace) && draft.Volumes.Pools.ContainsKey(n.Pool)
        )
            ? ChangeResult.Refused(
                ErrorCode.Refused,
                "the namespace belongs to a volume; use 'cairn volume snapshot' instead"
            )
            : null;
    }

    private static IEnumerable<VolumeKey> GetVolumeNamespaces(OsdMap map, long pool) =>
        map
            .Namespaces.Keys.Concat(map.Snapshots.Keys)
            .Concat(map.SnapshotSchedules.Keys)
            .Where(n => n.Pool == pool)
            .Distinct()
            .Select(VolumeKey.FromNamespace)
            .OfType<VolumeKey>();

    /// <summary>
    /// Adds a volume with its state in the map. An interrupted rename or a forged entry may have duplicated its name.
    /// </summary>
    private static void Add(CatalogEditor editor, CatalogVolume volume)
    {
        VolumeRecord record = volume.Record.Clone();
        if (editor.Catalog.Pools[volume.Pool].IsUntrusted)
        {
            (record.Version, record.ValidFrom) = (
                Math.Min(record.Version, MaxLoadedVersion),
                Math.Min(record.ValidFrom, MaxLoadedVersion)
            );
            record.Fences.Clear();
            record.Former.Clear();
            record.Job?.MoveSource = null;
        }

        NamespaceState state = editor.GetLock(volume);
        if (state.Removal is { } removal)
        {
            record.Trash = new VolumeTrashInfo { RemovedUnixMs = removal.TrashedUnixMs, PurgeAtMs = removal.PurgeAtMs };
        }
        else if (record.Trash is { } trash)
        {
            // The cluster clock of rebuilt monitors may be far ahead of the clock that the purge time was based on.
            trash.PurgeAtMs = Math.Max(
                trash.PurgeAtMs,
                editor.Draft.ClockMs + (long)VolumeTrashHandler.DefaultRetentionMs
            );
        }

        while (record.Trash is null && editor.Catalog.Pools[volume.Pool].Names.ContainsKey(record.Name))
        {
            record.Name = record.Name.EndsWith(record.Id, StringComparison.Ordinal)
                ? "0" + record.Name
                : "duplicate-" + record.Id;
        }

        editor.Put(volume with { Record = record });
    }

    /// <summary>
    /// Makes the catalog agree with the map, which may be newer. No data is removed unless the map says so.
    /// </summary>
    private static void Reconcile(CatalogEditor editor, long pool)
    {
        foreach (VolumeKey key in GetVolumeNamespaces(editor.Map, pool).ToArray())
        {
            NamespaceState? state = editor.Map.Namespaces.GetValueOrDefault(key.Namespace);
            if (state?.Removal is { IsBeingDeleted: true })
            {
                editor.EditCatalog(c => c.Find(key) is null ? c : c.Without(key));
            }
            else if (!VolumeNames.IsValidId(key.Id))
            {
                // No release has created such a volume, and no command could name it.
                editor.SetLock(
                    new NamespaceState(key.Namespace)
                    {
                        Removal = new NamespaceTrashInfo(0, editor.Draft.StampUnixMs, ""),
                    }
                );
            }
            else
            {
                if (editor.Catalog.Find(key) is null)
                {
                    Add(
                        editor,
                        new CatalogVolume(
                            pool,
                            VolumeDirectory.CreateDamagedRecord(key.Id, "its record in the volume directory is missing")
                        )
                    );
                }

                if (state?.Removal is not null)
                {
                    editor.SetLock(new NamespaceState(key.Namespace));
                }
            }
        }

        IEnumerable<CatalogVolume> volumes = editor.Catalog.Pools[pool].Volumes.Values;
        foreach (
            CatalogVolume stored in volumes.Where(static v => !v.Snapshots.IsEmpty || v.Record.SizeHistory.Count > 0)
        )
        {
            bool IsObsolete(SnapshotRecord s) =>
                !editor.GetSnapshots(stored).Contains(s.Snapshot)
                || (s is { Temporary: true, Removed: false } && !stored.Handles.Any(h => h.Snapshot == s.Snapshot));
            ulong[] obsolete = [.. stored.Snapshots.Values.Where(IsObsolete).Select(static s => s.Snapshot)];
            editor.Prune(editor.RemoveSnapshots(stored, obsolete));
        }
    }
}
