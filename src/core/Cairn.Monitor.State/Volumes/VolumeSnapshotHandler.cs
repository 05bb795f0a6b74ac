using System.Collections.Immutable;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Attachments;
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

    /// <summary>The age up to which a snapshot is kept as the diff base of a client that does not manage it.</summary>
    private const long MaxDiffBaseAgeMs = 90 * TimeSpan.MillisecondsPerDay;

    private const int MaxReleasesPerEntry = 200;
    private const long MsPerSecond = 1000;
    private const long LongestMonthSeconds = 31 * 86_400;

    /// <summary>
    /// Creates one temporary snapshot of all targets, and opens a handle that owns it on each of them.
    /// </summary>
    /// <returns>An empty result message.</returns>
    public static string Create(CatalogEditor editor, VolumeCommand command)
    {
        VolumeSnapshotCreate create = command.SnapshotCreate;
        VolumeAccess needed = create.ReadOnly ? VolumeAccess.Read : VolumeAccess.Use;
        CatalogVolume[] volumes = FindAll(editor, command, create.Name, needed);
        foreach (CatalogVolume volume in volumes)
        {
            editor.RequireDataAccess(volume);
            editor.RequireConsistent(volume);
            editor.RequireSnapshotName(volume, create.Name);

            // A read-only snapshot is useless unless the caller can read the current content (snapshot 0). For a
            // damaged volume, the same check reports the damage.
            if (create.ReadOnly || volume.Record.Damage.Length > 0)
            {
                editor.RequireReadable(volume, snapshot: 0);
            }
        }

        editor.RequireSnapshotCapacity(volumes.Select(static v => v.Pool));
        ulong id = editor.AddSnapshot(volumes);

        // Each Register call overwrites the reply. The order is reversed so that the reply describes the first target.
        foreach (CatalogVolume volume in Enumerable.Reverse(volumes))
        {
            CatalogVolume withSnapshot = volume.WithSnapshot(id, static s => s.Temporary = true);
            Attachment handle = new() { Snapshot = id, OwnsSnapshot = true };
            AttachHandler.Register(editor, command, withSnapshot, handle);
        }

        return "";
    }

    /// <summary>Makes the temporary snapshot permanent, and closes the handles that own it.</summary>
    /// <returns>The result message.</returns>
    public static string Commit(CatalogEditor editor, VolumeCommand command)
    {
        string name = command.SnapshotCommit.Name;
        CatalogVolume[] volumes = FindAll(editor, command, name, VolumeAccess.Use);

        RequireRecordsFitInReply(volumes);

        foreach (CatalogVolume volume in volumes)
        {
            Attachment handle = FindOwningHandle(editor, command, volume);
            RequireNameAvailable(editor, volume, name);
            CatalogVolume named = volume.WithSnapshot(handle.Snapshot, record =>
            {
                record.Name = name;
                record.Temporary = false;
            });
            editor.Put(named with { Attachments = volume.Attachments.Remove(handle) });
            editor.Reply.Snapshot = handle.Snapshot;
        }

        string paths = CatalogView.FormatList(volumes.Select(editor.GetPath), volumes.Length);
        return $"created snapshot {editor.Reply.Snapshot} of {paths}";
    }

    /// <summary>Finds the command's handle, which owns a temporary snapshot.</summary>
    public static Attachment FindOwningHandle(CatalogView view, VolumeCommand command, CatalogVolume volume) =>
        volume.Attachments.FirstOrDefault(h => h.OwnsSnapshot && AttachHandler.IsSame(view, command, h))
        ?? throw new VolumeRefusedException(
            ErrorCode.SnapshotNotFound,
            "the snapshot expired before it was completed; try again"
        );

    /// <summary>
    /// Removes snapshots. A deferred removal only hides them, and so is allowed even if they have clones.
    /// </summary>
    /// <returns>The result message.</returns>
    public static string Remove(CatalogEditor editor, VolumeCommand command)
    {
        VolumeTarget target = command.Volumes[0];
        bool isDeferred = command.SnapshotRemoveDeferred is not null;
        IReadOnlyList<string> labels = (command.SnapshotRemove ?? command.SnapshotRemoveDeferred!).Snapshots;

        // A backup service needs only read access to remove its own snapshots. The orIfKept flag also finds a removed
        // volume that is kept in the trash for its snapshots.
        VolumeAccess needed = GetAccessForRemoval(editor, command, labels);
        CatalogVolume volume = editor.Find(target, needed, "remove snapshots", orIfKept: true);
        if (labels.Count > SnapshotHandler.MaxRemovalsPerCommand)
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                $"too many snapshots (maximum {SnapshotHandler.MaxRemovalsPerCommand})"
            );
        }

        if (command.SnapshotRemove is { OnlyExpired: true })
        {
            return RestorePoints.RemoveExpired(editor, volume, labels);
        }

        if (labels.Any(VolumeNames.IsMirrorSnapshot))
        {
            RestorePoints.RequireManager(editor, volume, "remove the restore points of a mirror");
        }

        SortedSet<ulong> ids = [.. labels.Select(label => editor.FindSnapshot(volume, label))];
        foreach (ulong id in ids)
        {
            RequireRemovable(editor, command, volume, id);
        }

        volume = editor.RevokeSnapshotReaders(volume, id => ids.Contains(id));
        if (isDeferred)
        {
            volume = editor.Put(MarkRemoved(volume, ids));
        }
        else
        {
            volume = editor.RemoveSnapshots(volume, ids);
        }

        return $"removed {ids.Count} snapshot(s) of volume '{editor.GetPath(volume)}'";
    }

    /// <summary>Hides snapshots. <see cref="RemoveReleased"/> removes each once it has no clones.</summary>
    public static CatalogVolume MarkRemoved(CatalogVolume volume, IEnumerable<ulong> snapshots)
    {
        foreach (ulong snapshot in snapshots)
        {
            volume = volume.WithSnapshot(snapshot, static record =>
            {
                record.Name = "";
                record.Temporary = true;
                record.Removed = true;
            });
        }

        return volume;
    }

    /// <summary>Removes hidden snapshots whose last clone has been flattened or purged.</summary>
    public static void RemoveReleased(Draft draft)
    {
        var unpinned = draft.Volumes.Released.Where(key => !draft.Operations.IsPinned(key.Volume, key.Snapshot));
        foreach (VolumeSnapshotKey released in unpinned.Take(MaxReleasesPerEntry))
        {
            CatalogEditor.RunAsMonitor(draft, editor =>
            {
                CatalogVolume volume = editor.Catalog.Find(released.Volume)!;
                if (!editor.IsSnapshotNeeded(volume, released.Snapshot))
                {
                    editor.RemoveSnapshots(volume, [released.Snapshot]);
                }
            });
        }
    }

    /// <summary>Sets the snapshot schedule of a volume, or stops it if the command has no rules.</summary>
    /// <returns>The result message.</returns>
    public static string Schedule(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Manage, "change snapshot schedules");
        ImmutableArray<RetentionRule> rules =
        [
            .. command.SnapshotSchedule.Rules.Select(SnapshotScheduleCodec.FromWire),
        ];
        VolumeRefusedException.ThrowIf(SnapshotScheduleHandler.Validate(rules));
        if (rules.IsEmpty)
        {
            StopSchedule(editor, volume);
            return $"stopped the snapshot schedule of volume '{editor.GetPath(volume)}'; "
                + "existing snapshots are kept, but a future schedule may remove them";
        }

        NamespaceId id = volume.Key.Namespace;
        SnapshotSchedule schedule = BuildSchedule(editor, volume, rules);
        editor.EditMap(map => map with { SnapshotSchedules = map.SnapshotSchedules.SetItem(id, schedule) });

        // The reply reports how many of the existing snapshots the next run will remove.
        ImmutableArray<ulong> expiring = PredictExpired(editor, schedule, editor.GetSnapshots(volume));
        editor.Reply.Expired = (uint)expiring.Count(snapshot => CanExpire(editor, volume, snapshot));
        return $"set the snapshot schedule of volume '{editor.GetPath(volume)}' to {string.Join(' ', rules)}";
    }

    /// <summary>
    /// Marks a snapshot as the base of the next incremental export, so that the schedule keeps it, and releases the
    /// previous base. If the caller has too many bases, its oldest ones are released too.
    /// </summary>
    public static string MarkDiffBase(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume volume = editor.Find(command.Volumes[0], VolumeAccess.Read, "export this volume");
        editor.RequireDataAccess(volume);
        bool canManage = editor.Allows(VolumeAccess.Manage, volume.Pool, volume.Record.Id);
        DiffBaseMarker marker = new(editor.Entity, canManage);

        ulong previous = command.MarkDiffBase.Previous;
        if (marker.IsMarked(volume.GetSnapshot(previous)))
        {
            volume = volume.WithSnapshot(previous, marker.Release);
        }

        ulong newBase = editor.FindSnapshot(volume, command.Snapshot);

        volume = ReleaseExcessBases(volume, marker, newBase);
        editor.Put(volume.WithSnapshot(newBase, marker.Mark));
        return "";
    }

    /// <summary>Releases the caller's oldest diff bases, to make room for a new one within the limit.</summary>
    private static CatalogVolume ReleaseExcessBases(CatalogVolume volume, DiffBaseMarker marker, ulong newBase)
    {
        // The bases are ordered by snapshot ID, oldest first.
        SnapshotRecord[] otherBases =
        [
            .. volume.Snapshots.Values.Where(s => marker.IsMarked(s) && s.Snapshot != newBase),
        ];
        const int MaxOtherBases = MaxDiffBases - 1;
        foreach (SnapshotRecord excess in otherBases.SkipLast(MaxOtherBases))
        {
            volume = volume.WithSnapshot(excess.Snapshot, marker.Release);
        }

        return volume;
    }

    /// <summary>
    /// Removes the snapshots that a schedule no longer retains, except for those that are still needed.
    /// </summary>
    /// <param name="created">The snapshot that this run has created, for the cluster log.</param>
    public static void RemoveExpired(Draft draft, CatalogVolume volume, ulong created, IEnumerable<ulong> expired)
    {
        CatalogEditor.RunAsMonitor(draft, editor =>
        {
            ulong[] removed = [.. expired.Where(snapshot => CanExpire(editor, volume, snapshot))];
            editor.RemoveSnapshots(volume, removed);
            ClusterLogRecorder.RecordScheduledSnapshot(draft, editor.GetPath(volume), created, removed);
        });
    }

    public static bool IsDiffBase(SnapshotRecord snapshot) => snapshot.DiffBase || snapshot.DiffBaseClients.Count > 0;

    /// <summary>
    /// Whether clients can list and name the snapshot. Temporary and removed snapshots are hidden, and so are the
    /// copies of an unfinished move.
    /// </summary>
    public static bool IsVisible(SnapshotRecord snapshot) => !snapshot.Temporary && snapshot.CopyOf == 0;

    /// <summary>Returns the volume's schedule with these rules, or a new schedule if it has none.</summary>
    private static SnapshotSchedule BuildSchedule(
        CatalogEditor editor,
        CatalogVolume volume,
        ImmutableArray<RetentionRule> rules
    )
    {
        NamespaceId id = volume.Key.Namespace;
        SnapshotSchedule? schedule = editor.Map.SnapshotSchedules.GetValueOrDefault(id);
        if (schedule is null)
        {
            editor.RequireSnapshotCapacity([volume.Pool]);

            // A new schedule adopts the snapshots that an earlier one has left.
            IEnumerable<SnapshotRecord> adopted = volume.Snapshots.Values.Where(static s => s.Scheduled);
            schedule = new SnapshotSchedule(id, rules) { SnapshotIds = [.. adopted.Select(static s => s.Snapshot)] };
        }
        else
        {
            schedule = schedule with { Rules = rules };
        }

        return schedule;
    }

    private static void RequireRecordsFitInReply(CatalogVolume[] volumes)
    {
        // The reply will include the record of each volume, so they must fit into it with room to spare.
        long recordBytes = volumes.Sum(static v => (long)v.Record.CalculateSize());
        if (recordBytes > VolumeService.MaxReplyBytes / 2)
        {
            throw new VolumeRefusedException(
                ErrorCode.LimitExceeded,
                "the records of these volumes are too large for one group snapshot"
            );
        }
    }

    /// <summary>Requires that no snapshot has this name, and that no unfinished import has reserved it.</summary>
    private static void RequireNameAvailable(CatalogEditor editor, CatalogVolume volume, string name)
    {
        // An unfinished import will give this name to its end snapshot, so RequireConsistent refuses the command
        // with a description of that import.
        bool isNameReserved = name.Length > 0 && volume.Record.Job?.NewSnapshot == name;
        if (isNameReserved)
        {
            editor.RequireConsistent(volume);
        }

        editor.RequireSnapshotName(volume, name);
    }

    /// <summary>
    /// A backup service may remove its own snapshots with read access. Any other removal needs a manager.
    /// </summary>
    private static VolumeAccess GetAccessForRemoval(
        CatalogEditor editor,
        VolumeCommand command,
        IReadOnlyList<string> labels
    )
    {
        VolumeTarget target = command.Volumes[0];
        bool isDeferred = command.SnapshotRemoveDeferred is not null;
        bool isPlainRemoval = !command.Force && !isDeferred && labels.Count > 0;
        bool isBackup = isPlainRemoval && labels.All(label => editor.IsBackupSnapshot(target, label));
        return isBackup ? VolumeAccess.Read : VolumeAccess.Manage;
    }

    /// <summary>Removes the volume's schedule, and marks its snapshots so that a future schedule adopts them.</summary>
    private static void StopSchedule(CatalogEditor editor, CatalogVolume volume)
    {
        NamespaceId id = volume.Key.Namespace;
        SnapshotSet live = editor.GetSnapshots(volume);
        ImmutableArray<ulong> scheduled = editor.Map.SnapshotSchedules.GetValueOrDefault(id)?.SnapshotIds ?? [];
        foreach (ulong snapshot in scheduled.Where(live.Contains))
        {
            volume = volume.WithSnapshot(snapshot, static record => record.Scheduled = true);
        }

        editor.Put(volume);
        editor.EditMap(map => map with { SnapshotSchedules = map.SnapshotSchedules.Remove(id) });
    }

    /// <summary>
    /// Requires that no job, clone or handle needs a snapshot. A deferred removal ignores the clones, and a forced one
    /// counts the handles as evicted instead.
    /// </summary>
    private static void RequireRemovable(CatalogEditor editor, VolumeCommand command, CatalogVolume volume, ulong id)
    {
        bool isDeferred = command.SnapshotRemoveDeferred is not null;
        string action = $"remove snapshot '{editor.GetPath(volume, id)}'";
        if (volume.IsUsedByJob(id))
        {
            editor.RequireConsistent(volume);
        }

        if (!isDeferred)
        {
            editor.RequireNoClones([new VolumeSnapshotKey(volume.Key, id)], action);
        }

        editor.RequireClosed(volume, h => h.Snapshot == id, command.Force, action);
    }

    /// <summary>
    /// Returns the snapshots that the schedule's next run will expire, allowing for the snapshot that it will create.
    /// </summary>
    private static ImmutableArray<ulong> PredictExpired(
        CatalogEditor editor,
        SnapshotSchedule schedule,
        SnapshotSet live
    )
    {
        long nowMs = editor.Draft.StampUnixMs;
        long shortestPeriodSeconds = schedule.Rules.Min(static r =>
            r.PeriodSeconds + (r.PeriodMonths * LongestMonthSeconds)
        );
        long nextRunMs = schedule.IsDue(nowMs) ? nowMs : nowMs + (shortestPeriodSeconds * MsPerSecond);

        Snapshot next = new(editor.Map.NewestSnapshot + 1, nextRunMs);
        SnapshotSchedule afterRun = schedule with { SnapshotIds = schedule.SnapshotIds.Add(next.Id) };
        return afterRun.FindExpired(live.With(next));
    }

    private static bool CanExpire(CatalogEditor editor, CatalogVolume volume, ulong snapshot) =>
        !editor.IsSnapshotNeeded(volume, snapshot) && !IsKeptAsDiffBase(editor, volume, snapshot);

    private static bool IsKeptAsDiffBase(CatalogEditor editor, CatalogVolume volume, ulong snapshot)
    {
        SnapshotRecord record = volume.GetSnapshot(snapshot);
        if (!IsDiffBase(record))
        {
            return false;
        }

        // A manager's mark does not expire, and neither did any mark in release 0.1.
        if (record.DiffBase || editor.Draft.IsFromRelease01)
        {
            return true;
        }

        long createdUnixMs = editor.GetSnapshots(volume).All.First(s => s.Id == snapshot).CreatedUnixMs;
        return editor.Draft.StampUnixMs - createdUnixMs <= MaxDiffBaseAgeMs;
    }

    /// <summary>
    /// Finds the command's targets, without duplicates. The snapshot of a backup needs only read access.
    /// </summary>
    private static CatalogVolume[] FindAll(
        CatalogEditor editor,
        VolumeCommand command,
        string name,
        VolumeAccess needed
    )
    {
        List<CatalogVolume> volumes = [];
        foreach (VolumeTarget target in command.Volumes)
        {
            VolumeAccess access = editor.IsBackupSnapshot(target, name) ? VolumeAccess.Read : needed;
            volumes.Add(editor.Find(target, access, "create a snapshot of this volume"));
        }

        return [.. volumes.DistinctBy(static volume => volume.Key)];
    }

    /// <summary>
    /// Sets and releases diff bases for one caller. A caller that can manage the volume sets a common mark, and
    /// releases the marks of all clients. Any other caller sets and releases only its own mark.
    /// </summary>
    private sealed class DiffBaseMarker(string entity, bool canManage)
    {
        public bool IsMarked(SnapshotRecord snapshot) =>
            canManage ? IsDiffBase(snapshot) : snapshot.DiffBaseClients.Contains(entity);

        public void Mark(SnapshotRecord snapshot)
        {
            if (canManage)
            {
                snapshot.DiffBase = true;
            }
            else if (!snapshot.DiffBaseClients.Contains(entity))
            {
                snapshot.DiffBaseClients.Add(entity);
            }
        }

        public void Release(SnapshotRecord snapshot)
        {
            if (canManage)
            {
                snapshot.DiffBase = false;
                snapshot.DiffBaseClients.Clear();
                return;
            }

            string[] others = [.. snapshot.DiffBaseClients.Where(client => client != entity)];
            snapshot.DiffBaseClients.Clear();
            snapshot.DiffBaseClients.AddRange(others);
        }
    }
}
