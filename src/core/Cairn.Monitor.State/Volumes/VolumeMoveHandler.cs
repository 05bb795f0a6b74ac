using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Monitor.State.Attachments;
using Cairn.Monitor.State.Conversion;
using Cairn.Monitor.State.Operations;

namespace Cairn.Monitor.State.Volumes;

/// <summary>
/// Moves a volume to another pool. A client copies it into an import while it is in use, pauses it, and copies the last
/// changes. One command then makes the copy the volume. Until that command the source is complete, and the pause lasts
/// only as long as the client's handle, so the client can be killed at any point.
/// </summary>
internal static class VolumeMoveHandler
{
    private const int MaxFormerLocations = 64;

    /// <summary>
    /// The old data outlasts the time that the volume directory of the new pool normally needs to record the move.
    /// </summary>
    private const ulong RetentionMs = 60_000;

    /// <summary>
    /// Sets the pace of a volume that is being moved, which throttles or pauses its clients. The pace is stored in a
    /// handle (open-volume record) of the moving process, and ends with that handle. The command's targets are the
    /// source and the destination.
    /// </summary>
    /// <returns>An empty result message.</returns>
    public static string Pace(CatalogEditor editor, VolumeCommand command)
    {
        VolumeMovePace requested = command.MovePace;
        VolumeTarget destination = command.Volumes[1];
        CatalogVolume source = FindSource(editor, command.Volumes[0], destination.Pool);

        // Once the mover's own earlier handle has been dropped, any remaining pace belongs to another move.
        source = editor.Detach(source, h => AttachHandler.IsSame(editor, command, h));
        if (source.Pace is not null)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeBusy,
                $"volume '{editor.GetPath(source)}' is already being moved"
            );
        }

        VolumeCommandHandler.RequireValidLimits(requested.OperationsPerSecond, requested.BytesPerSecond);

        if (requested.Paused)
        {
            source = Pause(editor, command, source, destination);
        }

        // A read lease lets a client read from its cache. It must end before the volume is written in another pool.
        if (requested.EndsReadLeases)
        {
            source = HandleLeases.EndForMove(editor, source);
        }

        Attachment moverHandle = new() { RunsJob = true, Pace = CopyKnownFields(requested) };
        AttachHandler.Register(editor, command, source, moverHandle);
        return "";
    }

    /// <summary>Stops all I/O to the source. That is refused if the move could not be committed afterward.</summary>
    private static CatalogVolume Pause(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume source,
        VolumeTarget destination
    )
    {
        RequireMovable(editor, source, destination.Pool, isBlockingHandle: h =>
            !IsCallersTemporarySnapshot(editor, command, h)
        );
        VolumeCreateHandler.RequireUnusedName(editor, destination.Pool, destination.Name);
        return SuspendClients(editor, source);
    }

    /// <summary>Copies a pace, so that unknown fields in the caller's message do not enter the catalog.</summary>
    private static VolumeMovePace CopyKnownFields(VolumeMovePace requested) =>
        new()
        {
            Paused = requested.Paused,
            OperationsPerSecond = requested.OperationsPerSecond,
            BytesPerSecond = requested.BytesPerSecond,
        };

    /// <summary>
    /// Begins a move by creating the copy: an import under a temporary name that records which volume it will replace.
    /// The command's targets are the destination and the source.
    /// </summary>
    /// <param name="id">The ID of the copy.</param>
    /// <returns>The result message.</returns>
    public static string Begin(CatalogEditor editor, VolumeCommand command, string id)
    {
        long pool = command.Volumes[0].Pool;
        string name = command.Volumes[0].Name;
        CatalogVolume source = FindSource(editor, command.Volumes[1], pool);

        // Open snapshots do not block the start of a move. Snapshot 0 means the current content.
        RequireMovable(editor, source, pool, isBlockingHandle: static _ => false);
        editor.RequireReadable(source, snapshot: 0);
        VolumeCreateHandler.RequireUnusedName(editor, pool, name);

        if (!command.Force)
        {
            RequireAllClientsKeepAccess(editor, source, pool);
        }

        RequireNoMoveToOtherPool(editor, source, pool);
        CatalogVolume copy = CreateCopy(editor, command, source, pool, id);

        // This target has two purposes: Pool and Id identify the source, and Name is the copy's name after the commit.
        VolumeTarget replaced = new()
        {
            Pool = source.Pool,
            Id = source.Key.Id,
            Name = name,
        };
        editor.Update(copy, record => record.Job.MoveSource = replaced);
        return $"started to move volume '{editor.GetPath(source)}'";
    }

    /// <summary>A move has chosen the volume's future name when it began, and would silently undo a rename.</summary>
    public static void RequireCanRename(CatalogEditor editor, CatalogVolume volume)
    {
        OperationRecord? move = FindMovesOf(editor, volume).FirstOrDefault();
        if (move is not null)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot rename volume '{editor.GetPath(volume)}': it is being moved to '{move.Request.Volume.Path}'; "
                    + OperationAdvice.WaitOrCancel(move.Id)
            );
        }
    }

    private static IEnumerable<OperationRecord> FindMovesOf(CatalogEditor editor, CatalogVolume source) =>
        editor.Operations.Active.Where(operation =>
            operation.Kind == OperationKind.Move && OperationTable.GetKey(operation.Request.Source) == source.Key
        );

    /// <summary>A move to the same pool is not refused here, because a new move replaces it if it is abandoned.</summary>
    private static void RequireNoMoveToOtherPool(CatalogEditor editor, CatalogVolume source, long pool)
    {
        foreach (OperationRecord other in FindMovesOf(editor, source))
        {
            if (other.Request.Volume.Pool != pool)
            {
                throw new VolumeRefusedException(
                    ErrorCode.VolumeInUse,
                    $"volume '{editor.GetPath(source)}' is already being moved to '{other.Request.Volume.Path}'; "
                        + OperationAdvice.WaitOrCancel(other.Id)
                );
            }
        }
    }

    /// <summary>Grows the copy, and records if it now has the content of a snapshot of the source.</summary>
    public static string Step(CatalogEditor editor, VolumeCommand command)
    {
        (CatalogVolume copy, CatalogVolume source) = FindMove(editor, command);
        ulong size = Math.Max(command.MoveStep.Size, copy.Record.Size);
        VolumeRefusedException.ThrowIf(VolumeNames.ValidateSize(size));
        copy = editor.Update(copy, record => record.Size = VolumeNames.AlignSize(size));

        SnapshotSet originals = editor.GetSnapshots(source);

        // An attempt that continues from a checkpoint repeats the last step of the previous one.
        bool isRepeated =
            command.Attempt is not null && copy.Snapshots.Values.Any(s => s.CopyOf == command.MoveStep.Snapshot);
        if (originals.Contains(command.MoveStep.Snapshot) && !isRepeated)
        {
            Snapshot original = originals.All.First(s => s.Id == command.MoveStep.Snapshot);
            CopySnapshot(editor, copy, original);
        }

        return "";
    }

    /// <summary>
    /// Completes the move of a volume to another pool, once a client has paused the source and copied all of its data.
    /// The copy takes the place of the source, which is moved to the trash. All steps are one transaction.
    /// </summary>
    /// <returns>The result message.</returns>
    public static string Commit(CatalogEditor editor, VolumeCommand command)
    {
        (CatalogVolume copy, CatalogVolume source) = FindMove(editor, command);
        VolumeJobHandler.RequireNoLossDuringJob(editor, copy);
        SnapshotCopy[] snapshots = MatchSnapshots(editor, source, copy);
        RequireCanCommit(editor, command, source, copy, snapshots);

        // Claiming the name can change the source's record, if the source had that name before an earlier move.
        string oldPath = editor.GetPath(source);
        source = ClaimDestinationName(editor, source, copy);
        source = EndAttachmentsThatCannotFollow(editor, source);
        RemoveUnmatchedSnapshots(editor, copy, snapshots);

        // The source's handles stay open on the copy. The new pool's catalog version must therefore not be below the
        // versions at which they were opened, and their lock must move with them.
        RaisePoolVersion(editor, newPool: copy.Pool, oldPool: source.Pool);
        if (editor.Draft.IsFromRelease01)
        {
            LegacyCatalogEdits.CopyLock(editor, source, copy);
        }

        MoveSchedule(editor, source.Key.Namespace, copy.Key.Namespace, snapshots);

        TrashSource(editor, source);
        CatalogVolume moved = ReplaceCopyRecord(editor, source, copy, snapshots, oldPath);
        AttachmentProjection.Update(editor, moved);
        editor.Reply.Id = moved.Key.Id;

        string message = $"moved volume '{oldPath}' to '{editor.GetPath(moved)}'";
        JobOperations.Complete(editor, moved.Key, message);
        return message;
    }

    /// <summary>Claims the name that the volume will have in its new pool. The copy's job has recorded it.</summary>
    /// <returns>The stored source, whose record has changed if it had that name before an earlier move.</returns>
    private static CatalogVolume ClaimDestinationName(CatalogEditor editor, CatalogVolume source, CatalogVolume copy)
    {
        VolumeCreateHandler.ClaimName(editor, copy.Pool, copy.Record.Job.MoveSource.Name);

        CatalogVolume? stored = editor.Catalog.Find(source.Key);
        Invariant.Require(stored is not null, "claiming a name must not remove a volume");
        return stored;
    }

    /// <summary>Ends the attachments to snapshots, and the mover's own, which is the one with a pace.</summary>
    private static CatalogVolume EndAttachmentsThatCannotFollow(CatalogEditor editor, CatalogVolume source)
    {
        source = editor.Detach(source, static a => a.Pace is not null);
        return editor.RevokeSnapshotReaders(source, static _ => true);
    }

    /// <summary>
    /// Requires that no client loses access by the move, even if it does not have the volume open, such as an NBD
    /// client or a host to which a virtual machine may migrate. The backup service is exempt, because it is given
    /// access afterward if a policy needs that.
    /// </summary>
    private static void RequireAllClientsKeepAccess(CatalogEditor editor, CatalogVolume source, long pool)
    {
        IEnumerable<string> clients = editor.Map.Auth.Keys.Where(static client => client != ClientCaps.BackupService);
        RequireClientsKeepAccess(editor, source, pool, clients, advice: ", or use --force if they do not need it");
    }

    /// <summary>
    /// Moves the source to the trash without its handles and former locations, which the moved volume gets.
    /// </summary>
    private static void TrashSource(CatalogEditor editor, CatalogVolume source)
    {
        // The leases pass to the moved volume too, so this removal must not make the commit wait for them.
        CatalogVolume remains = editor.Update(source with { Attachments = [], LeaseEndsMs = 0 }, static record =>
            record.Former.Clear()
        );
        VolumeTrashHandler.MoveToTrash(editor, remains, RetentionMs);
    }

    /// <summary>
    /// Stores the source's record and handles in place of the copy's, under the new name. The record lists the old
    /// location, so that clients can follow the move.
    /// </summary>
    private static CatalogVolume ReplaceCopyRecord(
        CatalogEditor editor,
        CatalogVolume source,
        CatalogVolume copy,
        SnapshotCopy[] snapshots,
        string oldPath
    )
    {
        FormerVolume former = new()
        {
            Pool = source.Pool,
            Id = source.Key.Id,
            Path = oldPath,
        };

        // Despite its name, MoveSource.Name is the name in the new pool. Pruning drops the size history entries that
        // none of the copy's snapshots needs.
        CatalogVolume moved = CreateMoved(source, copy.Key, snapshots);
        return editor.Update(moved, record =>
        {
            record.Name = copy.Record.Job.MoveSource.Name;
            record.Former.Add(former);
            SizeHistory.Prune(record, editor.GetSnapshots(copy));
        });
    }

    /// <summary>Makes all I/O wait. The writers keep the lock, but must claim it again before they can write.</summary>
    /// <returns>The stored source.</returns>
    private static CatalogVolume SuspendClients(CatalogEditor editor, CatalogVolume source)
    {
        if (editor.Draft.IsFromRelease01)
        {
            LegacyCatalogEdits.SuspendClients(editor, source);
            return source;
        }

        editor.FenceReaders(source);
        return editor.ChangeAttachments(source, static a => a.IsWriter, AttachmentChanges.AsSuspended);
    }

    /// <summary>Creates an empty volume with the geometry of the source, and begins an import into it.</summary>
    private static CatalogVolume CreateCopy(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume source,
        long pool,
        string id
    )
    {
        VolumeTarget temporary = new() { Pool = pool, Name = $"moving-{source.Record.Id}" };
        VolumeCreate create = new()
        {
            Size = source.Record.Size,
            ObjectSize = source.Record.ObjectSize,
            Import = new VolumeBeginJob(),
        };
        VolumeCommand import = new()
        {
            Volumes = { temporary },
            Client = command.Client,
            Handle = command.Handle,
            Create = create,
        };
        VolumeCreateHandler.Create(editor, import, create, id);

        CatalogVolume? copy = editor.Catalog.Find(new VolumeKey(pool, id));
        Invariant.Require(copy is not null, "a volume that has just been created must be in the catalog");
        return copy;
    }

    /// <summary>Creates a hidden snapshot of the copy that has the creation time of the original.</summary>
    private static void CopySnapshot(CatalogEditor editor, CatalogVolume copy, Snapshot original)
    {
        editor.RequireSnapshotCapacity([copy.Pool]);
        SnapshotSet earlier = editor.GetSnapshots(copy);
        ulong id = editor.AddSnapshot([copy]);

        SnapshotSet backdated = earlier.With(original with { Id = id });
        editor.EditMap(map => map with { Snapshots = map.Snapshots.SetItem(copy.Key.Namespace, backdated) });
        editor.Put(copy.WithSnapshot(id, s => s.CopyOf = original.Id));
    }

    /// <summary>Pairs each snapshot of the source, except for the temporary ones, with its copy.</summary>
    private static SnapshotCopy[] MatchSnapshots(CatalogView view, CatalogVolume source, CatalogVolume copy)
    {
        ILookup<ulong, ulong> copies = copy.Snapshots.Values.ToLookup(static s => s.CopyOf, static s => s.Snapshot);
        return view.GetSnapshots(source)
            .All.Where(s => !source.GetSnapshot(s.Id).Temporary)
            .Select(s => new SnapshotCopy(s.Id, copies[s.Id].FirstOrDefault()))
            .ToArray();
    }

    /// <summary>
    /// Requires that the caller still has the copy locked and the source paused, and has copied every snapshot.
    /// </summary>
    private static void RequireCanCommit(
        CatalogEditor editor,
        VolumeCommand command,
        CatalogVolume source,
        CatalogVolume copy,
        SnapshotCopy[] snapshots
    )
    {
        // A lock that was broken and acquired again has a different epoch.
        NamespaceWriter? writer = editor.GetLock(copy).FindWriter(editor.Entity, command.Client.Id);
        bool hasKeptLock = writer is not null && writer.Since.Value == command.MoveCommit.LockEpoch;
        if (!hasKeptLock)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeFenced,
                $"the lock of volume '{editor.GetPath(copy)}' has been broken"
            );
        }

        // Any open snapshot blocks the commit, except for the temporary ones from which the caller has been copying.
        RequireMovable(editor, source, copy.Pool, isBlockingHandle: h =>
            !IsCallersTemporarySnapshot(editor, command, h)
        );

        bool isPaused = source.Attended.Any(h => h.Pace is { Paused: true } && BelongsToCaller(editor, command, h));
        bool hasAllSnapshots = snapshots.All(static s => s.IsCopied);
        if (!isPaused || !hasAllSnapshots)
        {
            throw new VolumeRefusedException(
                ErrorCode.ConcurrentChange,
                $"volume '{editor.GetPath(source)}' has just changed"
            );
        }
    }

    /// <summary>Removes the snapshots of the copy that no longer have an original in the source.</summary>
    private static void RemoveUnmatchedSnapshots(CatalogEditor editor, CatalogVolume copy, SnapshotCopy[] matched)
    {
        ulong[] unmatched = [.. copy.Snapshots.Keys.Except(matched.Select(static s => s.Copy))];
        editor.RemoveSnapshots(copy, unmatched);
    }

    /// <summary>
    /// Raises the catalog version of the new pool to at least that of the old one, because the moved handles keep the
    /// versions at which they were opened.
    /// </summary>
    private static void RaisePoolVersion(CatalogEditor editor, long newPool, long oldPool)
    {
        ulong version = Math.Max(editor.Catalog.Pools[oldPool].Version, editor.Catalog.Pools[newPool].Version);
        editor.EditCatalog(catalog => catalog.WithPool(newPool, p => p with { Version = version }));
    }

    /// <summary>
    /// Builds the volume as it is after the move: the source's record, handles and snapshot records under the key of
    /// the copy. The copy has all of the data, so the result has no parent.
    /// </summary>
    private static CatalogVolume CreateMoved(CatalogVolume source, VolumeKey key, SnapshotCopy[] snapshots)
    {
        VolumeRecord record = new(source.Record)
        {
            Id = key.Id,
            Parent = null,
            Job = null,
        };

        // The record has a bounded list of the volume's earlier locations, to which the caller adds one.
        MakeRoomForFormerLocation(record);

        // The copies of the snapshots that are older than a loss have its effects, and must not pass for later ones.
        if (record.LastLoss is not null)
        {
            SnapshotCopy newestBeforeLoss = snapshots.LastOrDefault(s => source.Record.MayHaveLostDataSince(s.Source));
            record.LastLoss.NewestSnapshot = newestBeforeLoss.Copy;
        }

        // Each snapshot has a new ID (Copy) in place of its old one (Source), so the size history and the snapshot
        // records are rebuilt. A history entry gives the size of the snapshots up to the ID in UpTo.
        record.SizeHistory.Clear();
        VolumeState moved = new()
        {
            Pool = key.Pool,
            Record = record,
            Attachments = { source.Attachments },
            LeaseEndsMs = source.LeaseEndsMs,
            ReaderLeaseEndsMs = source.ReaderLeaseEndsMs,
            LastRevocation = source.LastRevocation,
        };
        foreach (SnapshotCopy snapshot in snapshots)
        {
            ulong size = SizeHistory.GetAtSnapshot(source.Record, snapshot.Source).Size;
            record.SizeHistory.Add(new SizeHistoryEntry { UpTo = snapshot.Copy, Size = size });

            if (source.Snapshots.TryGetValue(snapshot.Source, out SnapshotRecord? old))
            {
                moved.Snapshots.Add(CreateMovedSnapshot(old, snapshot));
            }
        }

        return CatalogVolume.FromWire(moved);
    }

    /// <summary>
    /// Drops the second-oldest former location if the list is full. The oldest is never dropped, because it identifies
    /// the volume permanently.
    /// </summary>
    private static void MakeRoomForFormerLocation(VolumeRecord record)
    {
        if (record.Former.Count >= MaxFormerLocations)
        {
            record.Former.RemoveAt(1);
        }
    }

    /// <summary>Returns a snapshot's record under the ID of its copy.</summary>
    private static SnapshotRecord CreateMovedSnapshot(SnapshotRecord old, SnapshotCopy snapshot)
    {
        // A named snapshot remembers the ID with which it was created.
        bool isFirstMove = old.Original == 0 && old.Name.Length > 0;
        ulong original = isFirstMove ? snapshot.Source : old.Original;
        return new SnapshotRecord(old) { Snapshot = snapshot.Copy, Original = original };
    }

    private static void MoveSchedule(CatalogEditor editor, NamespaceId from, NamespaceId to, SnapshotCopy[] snapshots)
    {
        var schedules = editor.Map.SnapshotSchedules.Remove(to);
        if (schedules.TryGetValue(from, out SnapshotSchedule? old))
        {
            IEnumerable<SnapshotCopy> scheduled = snapshots.Where(s => old.SnapshotIds.Contains(s.Source));
            SnapshotSchedule moved = old with
            {
                Id = to,
                SnapshotIds = [.. scheduled.Select(static s => s.Copy).Order()],
            };
            schedules = schedules.Remove(from).Add(to, moved);
        }

        editor.EditMap(map => map with { SnapshotSchedules = schedules });
    }

    /// <summary>
    /// Finds the volume to move. The caller must be allowed to manage both pools, because a move bypasses the trash in
    /// one, and sets limits and a schedule in the other.
    /// </summary>
    private static CatalogVolume FindSource(CatalogEditor editor, VolumeTarget target, long destination)
    {
        editor.RequireLoaded(destination);
        editor.Require(VolumeAccess.Manage, target.Pool, id: null, "move volumes");
        editor.Require(VolumeAccess.Manage, destination, id: null, "move volumes");
        if (target.Pool == destination)
        {
            throw new VolumeRefusedException(
                ErrorCode.InvalidArgument,
                "the volume is already in that pool; use 'cairn volume rename'"
            );
        }

        return editor.Find(target, VolumeAccess.Manage, "move volumes");
    }

    /// <summary>Finds the copy that the command names, and the volume that the copy is to replace.</summary>
    private static (CatalogVolume Copy, CatalogVolume Source) FindMove(CatalogEditor editor, VolumeCommand command)
    {
        CatalogVolume copy = editor.Find(command.Volumes[0], VolumeAccess.Manage, "move volumes");
        VolumeTarget source = copy.Record.Job?.MoveSource
            ?? throw new VolumeRefusedException(ErrorCode.InvalidArgument, "the volume has no such job");
        return (copy, FindSource(editor, source, copy.Pool));
    }

    /// <summary>Whether the handle belongs to the process that sent the command.</summary>
    private static bool BelongsToCaller(CatalogView view, VolumeCommand command, Attachment handle) =>
        VolumeSession.Of(handle) == new VolumeSession(view.Entity, command.Client.Id);

    /// <summary>Whether the handle is on a temporary snapshot from which the mover copies.</summary>
    private static bool IsCallersTemporarySnapshot(CatalogView view, VolumeCommand command, Attachment handle) =>
        handle.OwnsSnapshot && BelongsToCaller(view, command, handle);

    /// <summary>
    /// Requires that nothing prevents moving the volume to a pool: an unfinished job, clones, publications, a full
    /// pool, an open snapshot, or a user that would lose access.
    /// </summary>
    /// <param name="isBlockingHandle">
    /// Selects the handles on snapshots that prevent the move, because they cannot follow it.
    /// </param>
    private static void RequireMovable(
        CatalogEditor editor,
        CatalogVolume source,
        long pool,
        Func<Attachment, bool> isBlockingHandle
    )
    {
        string action = $"move volume '{editor.GetPath(source)}'";
        editor.RequireKnownUsers(source.Pool);

        // A flatten that only the clone's depth has started is superfluous, because the copy is flat.
        bool isJobExpendable = editor.Operations.FindByJob(source.Key)?.Request.Expendable == true;
        if (source.Record.Job is not null && !isJobExpendable)
        {
            throw new VolumeRefusedException(ErrorCode.VolumeIncomplete, editor.DescribeJob(source));
        }

        RequireNotManagedByKubernetes(editor, source, action);
        editor.RequireNoClones(source, action);
        editor.RequireUnpublished(source, force: false, action);
        if (editor.Map.Pools[pool].Flags.HasFlag(PoolFlags.Full))
        {
            throw new VolumeRefusedException(
                ErrorCode.QuotaExceeded,
                $"cannot {action}: pool '{editor.GetPoolName(pool)}' is full"
            );
        }

        // A volume has only one move, which must not wait for its own checkpoint.
        IEnumerable<Attachment> absent = JobOperations
            .GetAbsentReaders(editor.Operations, source)
            .Where(reader => editor.Operations.Records[reader.Operation].Kind != OperationKind.Move);
        IEnumerable<Attachment> readers = source.Attended.Concat(absent);
        Attachment[] snapshotReaders = [.. readers.Where(h => h.Snapshot != 0 && isBlockingHandle(h))];
        if (snapshotReaders.Length > 0)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot {action}: a snapshot of it is open on {CatalogView.FormatUsers(snapshotReaders)}"
            );
        }

        IEnumerable<Attachment> users = editor.GetUsers(source).Where(static h => h.Snapshot == 0);
        RequireClientsKeepAccess(editor, source, pool, users.Select(static h => h.Entity), advice: "");
    }

    /// <summary>
    /// The driver does not follow a move, so the pod could not start, and deleting the claim would leave the volume
    /// behind. In release 0.1, only the command line checked this.
    /// </summary>
    private static void RequireNotManagedByKubernetes(CatalogEditor editor, CatalogVolume source, string action)
    {
        bool isManaged = source.Record.Labels.Any(static label => label.Name == VolumeLabels.CsiRequest);
        if (isManaged && editor.Draft.FeatureLevel >= FeatureLevel.Release02)
        {
            throw new VolumeRefusedException(
                ErrorCode.VolumeInUse,
                $"cannot {action}: Kubernetes manages it; clone its claim instead"
            );
        }
    }

    /// <summary>
    /// Requires that none of these clients has less access to the volume after it is moved to the pool.
    /// </summary>
    /// <param name="advice">The text to append to the refusal.</param>
    private static void RequireClientsKeepAccess(
        CatalogEditor editor,
        CatalogVolume source,
        long pool,
        IEnumerable<string> clients,
        string advice
    )
    {
        string[] losing = [.. clients.Distinct().Where(client => LosesAccess(editor, client, source, pool))];
        if (losing.Length == 0)
        {
            return;
        }

        string names = CatalogView.FormatList(losing, losing.Length);
        string poolName = editor.GetPoolName(pool);
        throw new VolumeRefusedException(
            ErrorCode.VolumeInUse,
            $"cannot move volume '{editor.GetPath(source)}': {names} would lose access; "
                + $"grant access to pool '{poolName}' with 'cairn host grant' or 'cairn auth caps'{advice}"
        );
    }

    /// <summary>
    /// Whether a client that can read or write the source could not do so in the destination pool. A client needs both
    /// its OSD and its monitor capabilities, so losing either counts.
    /// </summary>
    private static bool LosesAccess(CatalogView view, string client, CatalogVolume source, long destination)
    {
        string from = view.GetPoolName(source.Pool);
        string to = view.GetPoolName(destination);
        ClientCaps caps = ClientCaps.Get(view.Map, client);
        MonCaps mon = MonCaps.Parse(caps.Mon);
        OsdCaps osd = OsdCaps.Parse(caps.Osd);

        return LosesAccessLevel(mon, osd, source.Key, from, to, VolumeAccess.Read, Access.Read)
            || LosesAccessLevel(mon, osd, source.Key, from, to, VolumeAccess.Use, Access.Write);
    }

    /// <summary>
    /// Whether a client that has a level of access to a volume would lose it, on the OSDs or on the monitors, if the
    /// volume moved to another pool.
    /// </summary>
    private static bool LosesAccessLevel(
        MonCaps mon,
        OsdCaps osd,
        VolumeKey volume,
        string oldPool,
        string newPool,
        VolumeAccess neededOnMonitors,
        Access neededOnOsds
    )
    {
        bool hasOsdAccessNow = osd.Allows(neededOnOsds, oldPool, volume.Namespace.Name, "");
        if (!hasOsdAccessNow)
        {
            return false;
        }

        // The volume gets a new ID, so only grants for all volumes of the new pool count. The bare namespace prefix and
        // the null ID stand for any volume, and the empty name for any object.
        bool keepsOsdAccess = osd.Allows(neededOnOsds, newPool, VolumeNamespace.Prefix, "");
        if (!keepsOsdAccess)
        {
            return true;
        }

        bool hasMonitorAccessNow = mon.GetVolumeAccess(oldPool, volume.Id) >= neededOnMonitors;
        return hasMonitorAccessNow && mon.GetVolumeAccess(newPool, id: null) < neededOnMonitors;
    }

    /// <summary>
    /// The IDs of a snapshot of the source and of its copy. The latter is 0 if it has not been copied.
    /// </summary>
    private readonly record struct SnapshotCopy(ulong Source, ulong Copy)
    {
        public bool IsCopied => Copy != 0;
    }
}
