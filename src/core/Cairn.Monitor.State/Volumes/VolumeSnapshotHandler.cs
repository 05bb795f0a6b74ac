using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Namespaces;
using Cairn.Monitor.State.Records;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Handles the snapshots of volumes. A new snapshot is temporary until its creator has verified that it is consistent
/// across all writers and has committed it. A temporary snapshot, including one that an export reads from, is removed
/// when its handle is closed or expires.
/// </summary>
internal static class VolumeSnapshotHandler
{
    /// <summary>
    /// Any reader can mark a snapshot as a diff base. The limit, per client, lets the schedule still free space.
    /// </summary>
    private const int MaxDiffBases = 16;

    private const int MaxReleasesPerEntry = 200;

    public static string Create(CatalogEditor editor, VolumeCommand command)
    {
        VolumeSnapshotCreate create = command.SnapshotCreate;
        CatalogVolume[] volumes = FindAll(
            editor,
            command,
            create.Name,
            create.ReadOnly ? VolumeAccess.Read : VolumeAccess.Use
        );
        foreach (CatalogVolume volume in volumes)
        {
            editor.RequireConsistent(volume);
            editor.RequireSnapshotName(volume, create.Name);
            if (create.ReadOnly || volume.Record.Damage.Length > 0)
            {
                editor.RequireReadable(volume, 0);
            }
        }

        editor.RequireSnapshotCapacity(volumes.Select(static v => v.Pool));
        ulong id = editor.AddSnapshot(volumes);
        foreach (CatalogVolume volume in Enumerable.Reverse(volumes)) // The reply describes the one that is registered last.
        {
            VolumeOpenHandler.Register(
                editor,
                command,
                volume.WithSnapshot(id, static s => s.Temporary = true),
                new VolumeHandle { Snapshot = id, OwnsSnapshot = true }
            );
        }

        return "";
    }

    public static string Commit(CatalogEditor editor, VolumeCommand command)
    {
        string name = command.SnapshotCommit.Name;
        CatalogVolume[] volumes = FindAll(editor, command, name, VolumeAccess.Use);
        VolumeRefusedException.ThrowIf(
            volumes.Sum(static v => (long)v.Record.CalculateSize()) > VolumeService.MaxReplyBytes / 2
                ? "the records of these volumes are too large for one group snapshot"
                : null,
            ErrorCode.LimitExceeded
        );
        foreach (CatalogVolume volume in volumes)
        {
            VolumeHandle handle = FindOwningHandle(editor, command, volume);
            if (name.Length > 0 && volume.Record.Job?.NewSnapshot == name)
            {
                editor.RequireConsistent(volume);
            }

            editor.RequireSnapshotName(volume, name);
            CatalogVolume named = volume.WithSnapshot(handle.Snapshot, s => (s.Name, s.Temporary) = (name, false));
            editor.Put(named with { Handles = volume.Handles.Remove(handle) });
            editor.Reply.Snapshot = handle.Snapshot;
        }

        return $"created snapshot {editor.Reply.Snapshot} of {CatalogView.FormatList(volumes.Select(editor.GetPath), volumes.Length)}";
    }

    /// <summary>Finds the command's handle, which owns a temporary snapshot.</summary>
    public static VolumeHandle FindOwningHandle(CatalogView view, VolumeCommand command, CatalogVolume volume) =>
        volume.Handles.FirstOrDefault(h => h.OwnsSnapshot && VolumeOpenHandler.IsSame(view, command, h))
        ?? throw new VolumeRefusedException(
            ErrorCode.SnapshotNotFound,
            "the snapshot expired before it was completed; try again"
        );

    public static string Remove(CatalogEditor editor, VolumeCommand command)
    {
        bool isDeferred = command.SnapshotRemoveDeferred is not null;
        IReadOnlyList<string> labels = (command.SnapshotRemove ?? command.SnapshotRemoveDeferred!).Snapshots;
        bool isBackup =
            !command.Force
            && !isDeferred
            && labels.Count > 0
            && labels.All(l => editor.IsBackupSnapshot(command.Volumes[0], l));
        CatalogVolume volume = editor.Find(
            command.Volumes[0],
            isBackup ? VolumeAccess.Read : VolumeAccess.Manage,
            "remove snapshots",
            orIfKept: true
        );
        VolumeRefusedException.ThrowIf(
            labels.Count > SnapshotHandler.MaxRemovalsPerCommand
                ? $"too many snapshots (maximum {SnapshotHandler.MaxRemovalsPerCommand})"
                : null
        );
        SortedSet<ulong> ids = [.. labels.Select(label => editor.FindSnapshot(volume, label))];
        foreach (ulong id in ids)
        {
            string action = $"remove snapshot '{editor.GetPath(volume, id)}'";
            if (volume.Record.Job is { } job && (job.Snapshot == id || job.UndoSnapshot == id))
            {
                editor.RequireConsistent(volume);
            }

            editor.RequireNoClones(isDeferred ? [] : [(volume.Key, id)], action);
            editor.RequireClosed(volume, h => h.Snapshot == id, command.Force, action);
        }

        volume = editor.DropHandles(volume, h => ids.Contains(h.Snapshot));
        volume = isDeferred ? editor.Put(ids.Aggregate(volume, MarkRemoved)) : editor.RemoveSnapshots(volume, ids);
        return $"removed {ids.Count} snapshot(s) of volume '{editor.GetPath(volume)}'";
    }

    /// <summary>Hides a snapshot. <see cref="RemoveReleased"/> removes it once it has no clones.</summary>
    public static CatalogVolume MarkRemoved(CatalogVolume volume, ulong snapshot) =>
        volume.WithSnapshot(snapshot, static s => (s.Name, s.Temporary, s.Removed) = ("", true, true));

    /// <summary>Removes hidden snapshots whose last clone has been flattened or purged.</summary>
    public static void RemoveReleased(Draft draft)
    {
        foreach ((VolumeKey key, ulong snapshot) in draft.Volumes.Released.Take(MaxReleasesPerEntry))
        {
            CatalogEditor.Run(draft, "", editor =>
            {
                CatalogVolume volume = editor.Catalog.Find(key)!;
                editor.RemoveSnapshots(volume, editor.IsSnapshotNeeded(volume, snapshot) ? [] : [snapshot]);
                return "";
            });
        }
    }

    public static string Schedule(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Manage, "change snapshot schedules");
        (NamespaceId id, SnapshotSet live) = (volume.Key.Namespace, editor.GetSnapshots(volume));
        ImmutableArray<RetentionRule> rules =
        [
            .. command.SnapshotSchedule.Rules.Select(SnapshotScheduleCodec.FromWire),
        ];
        VolumeRefusedException.ThrowIf(SnapshotScheduleHandler.Validate(rules));
        SnapshotSchedule? old = editor.Map.SnapshotSchedules.GetValueOrDefault(id);
        if (rules.IsEmpty)
        {
            editor.Put(
                (old?.SnapshotIds ?? [])
                    .Where(live.Contains)
                    .Aggregate(volume, static (v, s) => v.WithSnapshot(s, static r => r.Scheduled = true))
            );
            editor.EditMap(map => map with { SnapshotSchedules = map.SnapshotSchedules.Remove(id) });
            return $"stopped the snapshot schedule of volume '{editor.GetPath(volume)}'; "
                + "existing snapshots are kept, but a future schedule may remove them";
        }

        editor.RequireSnapshotCapacity(old is null ? [volume.Pool] : []);
        IEnumerable<ulong> adopted = volume
            .Snapshots.Values.Where(static s => s.Scheduled)
            .Select(static s => s.Snapshot);
        SnapshotSchedule schedule = old is null
            ? new SnapshotSchedule(id, rules) { SnapshotIds = [.. adopted] }
            : old with
            {
                Rules = rules,
            };
        editor.EditMap(map => map with { SnapshotSchedules = map.SnapshotSchedules.SetItem(id, schedule) });
        editor.Reply.Expired = (uint)PredictExpired(editor, schedule, live).Count(s => CanExpire(editor, volume, s));
        return $"set the snapshot schedule of volume '{editor.GetPath(volume)}' to {string.Join(' ', rules)}";
    }

    public static string MarkDiffBase(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Read, "export this volume");
        bool canManage = editor.Allows(VolumeAccess.Manage, volume.Pool, volume.Record.Id);
        bool IsMarked(SnapshotRecord snapshot) =>
            canManage ? IsDiffBase(snapshot) : snapshot.DiffBaseClients.Contains(editor.Entity);
        void Release(SnapshotRecord snapshot)
        {
            string[] others = [.. snapshot.DiffBaseClients.Where(client => !canManage && client != editor.Entity)];
            snapshot.DiffBase &= !canManage;
            snapshot.DiffBaseClients.Clear();
            snapshot.DiffBaseClients.AddRange(others);
        }

        ulong previous = command.MarkDiffBase.Previous;
        volume = IsMarked(volume.GetSnapshot(previous)) ? volume.WithSnapshot(previous, Release) : volume;
        ulong marked = editor.FindSnapshot(volume, command.Snapshot);
        foreach (
            SnapshotRecord old in volume
                .Snapshots.Values.Where(s => IsMarked(s) && s.Snapshot != marked)
                .SkipLast(MaxDiffBases - 1)
        )
        {
            volume = volume.WithSnapshot(old.Snapshot, Release);
        }

        editor.Put(volume.WithSnapshot(marked, s =>
            {
                s.DiffBase |= canManage;
                s.DiffBaseClients.AddRange(canManage || IsMarked(s) ? [] : [editor.Entity]);
            }));
        return "";
    }

    /// <summary>
    /// Removes the snapshots that a schedule no longer retains, except for those that are still needed.
    /// </summary>
    /// <param name="created">The snapshot that this run has created, for the cluster log.</param>
    public static void RemoveExpired(Draft draft, CatalogVolume volume, ulong created, IEnumerable<ulong> expired) =>
        CatalogEditor.Run(draft, "", editor =>
        {
            ulong[] removed = [.. expired.Where(s => CanExpire(editor, volume, s))];
            editor.RemoveSnapshots(volume, removed);
            ClusterLogRecorder.RecordScheduledSnapshot(draft, editor.GetPath(volume), created, removed);
            return "";
        });

    public static bool IsDiffBase(SnapshotRecord snapshot) => snapshot.DiffBase || snapshot.DiffBaseClients.Count > 0;

    /// <summary>
    /// Returns the snapshots that the schedule's next run will expire, allowing for the snapshot that it will create.
    /// </summary>
    private static ImmutableArray<ulong> PredictExpired(
        CatalogEditor editor,
        SnapshotSchedule schedule,
        SnapshotSet live
    )
    {
        const long MonthSeconds = 31 * 86_400;
        long now = editor.Draft.StampUnixMs;
        long shortestMs = 1000 * schedule.Rules.Min(static r => r.PeriodSeconds + (r.PeriodMonths * MonthSeconds));
        Snapshot next = new(editor.Map.NewestSnapshot + 1, schedule.IsDue(now) ? now : now + shortestMs);
        return (schedule with { SnapshotIds = schedule.SnapshotIds.Add(next.Id) }).FindExpired(live.With(next));
    }

    private static bool CanExpire(CatalogEditor editor, CatalogVolume volume, ulong snapshot) =>
        !editor.IsSnapshotNeeded(volume, snapshot) && !IsDiffBase(volume.GetSnapshot(snapshot));

    private static CatalogVolume[] FindAll(
        CatalogEditor editor,
        VolumeCommand command,
        string name,
        VolumeAccess needed
    ) =>
        [
            .. command
                .Volumes.Select(t =>
                    editor.Find(
                        t,
                        editor.IsBackupSnapshot(t, name) ? VolumeAccess.Read : needed,
                        "create a snapshot of this volume"
                    )
                )
                .DistinctBy(static v => v.Key),
        ];
}
