using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Applying;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Moves a volume to another pool. A client copies it into an import while it is in use, pauses it, and copies the last
/// changes. One command then makes the copy the volume. Until that command the source is complete, and the pause lasts
/// only as long as the client's handle, so the client can be killed at any point.
/// </summary>
internal static class VolumeMoveHandler
{
    private const int MaxFormer = 64;

    /// <summary>
    /// The old data outlasts the time that the volume directory of the new pool normally needs to record the move.
    /// </summary>
    private const ulong RetentionMs = 60_000;

    public static string Pace(CatalogEditor editor, VolumeCommand command)
    {
        (CatalogVolume source, VolumeMovePace pace) = (
            FindSource(editor, command.Volumes[0], command.Volumes[1].Pool),
            command.MovePace
        );
        source = editor.DropHandles(source, h => VolumeOpenHandler.IsSame(editor, command, h));
        VolumeRefusedException.ThrowIf(
            source.Pace is null ? null : $"volume '{editor.GetPath(source)}' is already being moved",
            ErrorCode.VolumeBusy
        );
        VolumeRefusedException.ThrowIf(
            Math.Max(pace.OperationsPerSecond, pace.BytesPerSecond) > long.MaxValue
                ? "I/O limits must not be negative"
                : null
        );
        if (pace.Paused)
        {
            RequireMovable(editor, source, command.Volumes[1].Pool, h => !IsOwnCopySource(editor, command, h));
            VolumeCommandHandler.RequireUnusedName(editor, command.Volumes[1].Pool, command.Volumes[1].Name);
            NamespaceState state = editor.GetLock(source);
            editor.SetLock(
                state with
                {
                    Writers = [.. state.Writers.Select(static w => w with { Since = NamespaceWriter.Suspended })],
                }
            );
            editor.FenceReaders(source);
        }

        pace = new()
        {
            Paused = pace.Paused,
            OperationsPerSecond = pace.OperationsPerSecond,
            BytesPerSecond = pace.BytesPerSecond,
        };
        VolumeOpenHandler.Register(editor, command, source, new VolumeHandle { RunsJob = true, Pace = pace });
        return "";
    }

    public static string Begin(CatalogEditor editor, VolumeCommand command, string id)
    {
        (long pool, string name) = (command.Volumes[0].Pool, command.Volumes[0].Name);
        CatalogVolume source = FindSource(editor, command.Volumes[1], pool);
        RequireMovable(editor, source, pool, openSnapshots: static _ => false);
        editor.RequireReadable(source, 0);
        VolumeCommandHandler.RequireUnusedName(editor, pool, name);

        // These include the certificates of NBD clients, and the hosts to which a virtual machine may migrate.
        // The backup service is given access afterward, if a policy needs that.
        IEnumerable<string> clients = editor.Map.Auth.Keys.Where(client =>
            !command.Force && client != ClientCaps.BackupService
        );
        RequireAccess(editor, source, pool, clients, ", or use --force if they do not need it");

        VolumeCommand import = new()
        {
            Volumes =
            {
                new VolumeTarget { Pool = pool, Name = $"moving-{source.Record.Id}" },
            },
            Client = command.Client,
            Handle = command.Handle,
            Create = new VolumeCreate
            {
                Size = source.Record.Size,
                ObjectSize = source.Record.ObjectSize,
                Import = new(),
            },
        };
        VolumeCommandHandler.Create(editor, import, import.Create, id);
        VolumeTarget replaced = new()
        {
            Pool = source.Pool,
            Id = source.Key.Id,
            Name = name,
        };
        editor.Update(editor.Catalog.Find(new(pool, id))!, r => r.Job.MoveSource = replaced);
        return $"started to move volume '{editor.GetPath(source)}'";
    }

    public static string Step(CatalogEditor editor, VolumeCommand command)
    {
        (CatalogVolume copy, CatalogVolume source) = FindMove(editor, command);
        (ulong size, ulong original) = (Math.Max(command.MoveStep.Size, copy.Record.Size), command.MoveStep.Snapshot);
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(size));
        copy = editor.Update(copy, r => r.Size = VolumeNames.AlignSize(size));
        if (editor.GetSnapshots(source).All.Where(s => s.Id == original).ToArray() is [var snapshot])
        {
            editor.RequireSnapshotCapacity([copy.Pool]);
            SnapshotSet earlier = editor.GetSnapshots(copy);
            ulong id = editor.AddSnapshot([copy]);
            SnapshotSet backdated = earlier.With(snapshot with { Id = id });
            editor.EditMap(map => map with { Snapshots = map.Snapshots.SetItem(copy.Key.Namespace, backdated) });
            editor.Put(copy.WithSnapshot(id, s => s.CopyOf = original));
        }

        return "";
    }

    public static string Commit(CatalogEditor editor, VolumeCommand command)
    {
        (CatalogVolume copy, CatalogVolume source) = FindMove(editor, command);
        (string path, string name) = (editor.GetPath(source), copy.Record.Job.MoveSource.Name);
        VolumeRefusedException.ThrowIf(
            editor.GetLock(copy).FindWriter(editor.Entity, command.Client.Id)?.Since.Value
            == command.MoveCommit.LockEpoch
                ? null
                : $"the lock of volume '{editor.GetPath(copy)}' has been broken",
            ErrorCode.VolumeFenced
        );
        RequireMovable(editor, source, copy.Pool, h => !IsOwnCopySource(editor, command, h));
        ILookup<ulong, ulong> copies = copy.Snapshots.Values.ToLookup(static s => s.CopyOf, static s => s.Snapshot);
        (ulong Old, ulong New)[] snapshots =
        [
            .. editor
                .GetSnapshots(source)
                .All.Where(s => !source.GetSnapshot(s.Id).Temporary)
                .Select(s => (s.Id, copies[s.Id].FirstOrDefault())),
        ];
        bool isPaused = source.LiveHandles.Any(h => h.Pace is { Paused: true } && IsOwn(editor, command, h));
        VolumeRefusedException.ThrowIf(
            isPaused && snapshots.All(static s => s.New != 0) ? null : $"volume '{path}' has just changed",
            ErrorCode.ConcurrentChange
        );

        VolumeCommandHandler.ClaimName(editor, copy.Pool, name);
        source = editor.DropHandles(editor.Catalog.Find(source.Key)!, static h =>
            h.Pace is not null || h.Snapshot != 0
        );
        editor.RemoveSnapshots(copy, [.. copy.Snapshots.Keys.Except(snapshots.Select(static s => s.New))]);

        // The handles keep their versions, so the new pool's must not be lower.
        ulong version = editor.Catalog.Pools[source.Pool].Version;
        editor.EditCatalog(c => c.WithPool(copy.Pool, p => p with { Version = Math.Max(p.Version, version) }));
        NamespaceState state = editor.GetLock(source);
        editor.SetLock(
            new NamespaceState(copy.Key.Namespace) { Writers = state.Writers, PreviousServers = state.PreviousServers }
        );
        MoveSchedule(editor, source.Key.Namespace, copy.Key.Namespace, snapshots);
        VolumeTrashHandler.MoveToTrash(
            editor,
            editor.Update(source with { Handles = [] }, static r => r.Former.Clear()),
            RetentionMs
        );
        CatalogVolume moved = editor.Update(CreateMoved(source, copy.Key, snapshots), record =>
        {
            record.Name = name;
            record.Former.Add(
                new FormerVolume
                {
                    Pool = source.Pool,
                    Id = source.Key.Id,
                    Path = path,
                }
            );
            SizeHistory.Prune(record, editor.GetSnapshots(copy));
        });
        editor.Reply.Id = moved.Key.Id;
        return $"moved volume '{path}' to '{editor.GetPath(moved)}'";
    }

    private static CatalogVolume CreateMoved(CatalogVolume source, VolumeKey key, (ulong Old, ulong New)[] snapshots)
    {
        VolumeRecord record = new(source.Record) { Id = key.Id, Parent = null };
        if (record.Former.Count >= MaxFormer)
        {
            record.Former.RemoveAt(1);
        }

        record.SizeHistory.Clear();
        record.SizeHistory.AddRange(
            snapshots.Select(s => new SizeHistoryEntry
            {
                UpTo = s.New,
                Size = SizeHistory.GetAtSnapshot(source.Record, s.Old).Size,
            })
        );
        return CatalogVolume.FromWire(
            new VolumeState
            {
                Pool = key.Pool,
                Record = record,
                Handles = { source.Handles },
                Snapshots =
                {
                    from ids in snapshots
                    let old = source.Snapshots.GetValueOrDefault(ids.Old)
                    where old is not null
                    let isFirstMove = old is { Original: 0, Name.Length: > 0 }
                    select new SnapshotRecord(old)
                    {
                        Snapshot = ids.New,
                        Original = isFirstMove ? ids.Old : old.Original,
                    },
                },
            }
        );
    }

    private static void MoveSchedule(
        CatalogEditor editor,
        NamespaceId from,
        NamespaceId to,
        (ulong Old, ulong New)[] snapshots
    )
    {
        editor.EditMap(map => map with { SnapshotSchedules = map.SnapshotSchedules.Remove(to) });
        if (editor.Map.SnapshotSchedules.GetValueOrDefault(from) is { } old)
        {
            SnapshotSchedule schedule = old with
            {
                Id = to,
                SnapshotIds =
                [
                    .. snapshots.Where(s => old.SnapshotIds.Contains(s.Old)).Select(static s => s.New).Order(),
                ],
            };
            editor.EditMap(map =>
                map with
                {
                    SnapshotSchedules = map.SnapshotSchedules.Remove(from).Add(to, schedule),
                }
            );
        }
    }

    /// <summary>A move bypasses the trash in one pool, and sets limits and a schedule in the other.</summary>
    private static CatalogVolume FindSource(CatalogEditor editor, VolumeTarget target, long destination)
    {
        editor.GetPool(destination);
        editor.Require(VolumeAccess.Manage, target.Pool, null, "move volumes");
        editor.Require(VolumeAccess.Manage, destination, null, "move volumes");
        VolumeRefusedException.ThrowIf(
            target.Pool == destination ? "the volume is already in that pool; use 'cairn volume rename'" : null
        );
        return editor.Find(target, VolumeAccess.Manage, "move volumes");
    }

    private static (CatalogVolume Copy, CatalogVolume Source) FindMove(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume copy = editor.Find(command.Volumes[0], VolumeAccess.Manage, "move volumes");
        VolumeTarget source = copy.Record.Job?.MoveSource
            ?? throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the volume has no such job");
        return (copy, FindSource(editor, source, copy.Pool));
    }

    private static bool IsOwn(CatalogView view, VolumeCommand command, VolumeHandle handle) =>
        VolumeSession.Of(handle) == new VolumeSession(view.Entity, command.Client.Id);

    private static bool IsOwnCopySource(CatalogView view, VolumeCommand command, VolumeHandle handle) =>
        handle.OwnsSnapshot && IsOwn(view, command, handle);

    /// <param name="openSnapshots">
    /// Selects the handles on snapshots that prevent the move, because they cannot follow it.
    /// </param>
    private static void RequireMovable(
        CatalogEditor editor,
        CatalogVolume source,
        long pool,
        Func<VolumeHandle, bool> openSnapshots
    )
    {
        string action = $"move volume '{editor.GetPath(source)}'";
        editor.RequireKnownUsers(source.Pool);
        VolumeRefusedException.ThrowIf(
            source.Record.Job is null ? null : editor.DescribeJob(source),
            ErrorCode.VolumeIncomplete
        );
        editor.RequireNoClones([.. editor.GetSnapshots(source).All.Select(s => (source.Key, s.Id))], action);
        editor.RequireUnpublished(source, force: false, action);
        VolumeRefusedException.ThrowIf(
            editor.Map.Pools[pool].Flags.HasFlag(PoolFlags.Full)
                ? $"cannot {action}: pool '{editor.GetPoolName(pool)}' is full"
                : null,
            ErrorCode.QuotaExceeded
        );
        VolumeHandle[] users = [.. editor.GetUsers(source).Where(static h => h.Snapshot == 0)];
        VolumeHandle[] readers = [.. source.LiveHandles.Where(h => h.Snapshot != 0 && openSnapshots(h))];
        VolumeRefusedException.ThrowIf(
            readers.Length > 0
                ? $"cannot {action}: a snapshot of it is open on {CatalogView.FormatUsers(readers)}"
                : null,
            ErrorCode.VolumeInUse
        );
        RequireAccess(editor, source, pool, users.Select(static h => h.Entity), "");
    }

    private static void RequireAccess(
        CatalogEditor editor,
        CatalogVolume source,
        long pool,
        IEnumerable<string> clients,
        string advice
    )
    {
        (string from, string to) = (editor.GetPoolName(source.Pool), editor.GetPoolName(pool));
        bool LosesAccess(string client)
        {
            ClientCaps caps = ClientCaps.Get(editor.Map, client);
            (MonCaps mon, OsdCaps osd) = (MonCaps.Parse(caps.Mon), OsdCaps.Parse(caps.Osd));
            return new[] { (VolumeAccess.Read, Access.Read), (VolumeAccess.Use, Access.Write) }.Any(level =>
                osd.Allows(level.Item2, from, source.Key.Namespace.Name, "")
                && (
                    !osd.Allows(level.Item2, to, VolumeNamespace.Prefix, "")
                    || (
                        mon.GetVolumeAccess(from, source.Key.Id) >= level.Item1
                        && mon.GetVolumeAccess(to, null) < level.Item1
                    )
                )
            );
        }

        string[] losing = [.. clients.Distinct().Where(LosesAccess)];
        VolumeRefusedException.ThrowIf(
            losing.Length == 0
                ? null
                : $"cannot move volume '{editor.GetPath(source)}': {CatalogView.FormatList(losing, losing.Length)} would lose access; "
                    + $"grant access to pool '{to}' with 'cairn host grant' or 'cairn auth caps'{advice}",
            ErrorCode.VolumeInUse
        );
    }
}
