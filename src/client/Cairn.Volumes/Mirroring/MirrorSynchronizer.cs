using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Mirroring;

/// <summary>
/// Synchronizes the two copies of a mirrored volume once. The copy that has the right to write sends the changes since
/// the newest snapshot that both have. The other one receives them only if it still equals that snapshot, so nothing
/// that was written is ever discarded.
/// </summary>
/// <remarks>
/// A demoted copy passes on the right to write in three steps: it becomes Released, the other copy becomes Ready, and
/// the first becomes Standby. It gives up the right before the other receives it, so a crash cannot duplicate the
/// right. The next synchronization completes a handover that it finds in the Released state.
/// </remarks>
internal sealed class MirrorSynchronizer(
    VolumePool remotePool,
    string mirror,
    MirrorOptions options,
    CancellationToken token
)
{
    /// <summary>
    /// Synchronizes the local and the remote copy of a mirrored volume once. The copy that has the right to write (the
    /// source) sends a new snapshot to the other (the standby). Old snapshots are then removed.
    /// </summary>
    public async Task<MirrorResult> RunAsync(VolumePool pool, VolumeReference volume)
    {
        // The remote copy does not exist before the first transfer, which is therefore a full one.
        (MirrorCopy local, MirrorCopy? remote) = await GetCopiesOrEnableAsync(pool, volume).NoContext();
        RequireLossesAcknowledged(local);
        RequireLossesAcknowledged(remote);

        MirrorCopy source = await ChooseSourceAsync(local, remote).NoContext();
        bool isSourceLocal = source == local;
        MirrorCopy? standby = isSourceLocal ? remote : local;
        bool isFullTransfer = standby is null;

        SentSnapshot sent = await SendAsync(source, standby).NoContext();
        VolumeSnapshot snapshot = sent.Snapshot;

        // The destination is the standby, read again because the transfer has changed or created it.
        MirrorCopy destination = await GetDestinationAsync(standby?.Pool ?? remotePool, sent).NoContext();

        // The destination is no longer a standby if it has been promoted by force in the meantime.
        if (destination.Role == VolumeMirrorRole.Standby)
        {
            await RecordSynchronizationAsync(source, destination, snapshot).NoContext();
        }

        // Either copy can be the source. The remaining steps need the copies by location rather than by role.
        MirrorCopy currentLocal = isSourceLocal ? source : destination;
        MirrorCopy currentRemote = isSourceLocal ? destination : source;
        await RecordPeerAsync(currentLocal, currentRemote).NoContext();
        await RemoveOldSnapshotsAsync(currentLocal, currentRemote, snapshot).NoContext();
        return new MirrorResult(source.Info, destination.Info, snapshot.Name, isFullTransfer, sent.Bytes);
    }

    /// <summary>
    /// Leaves the local copy with only the newest mirror snapshot. The remote copy also keeps the unexpired ones.
    /// </summary>
    private async Task RemoveOldSnapshotsAsync(MirrorCopy local, MirrorCopy remote, VolumeSnapshot newest)
    {
        await local.RemoveSnapshotsAsync(GetSnapshotsBefore(local, newest)).NoContext();
        await remote.RemoveSnapshotsAsync(FindExpiredSnapshots(remote, newest)).NoContext();
    }

    /// <summary>Whether a copy is in the cluster that runs the synchronization. Only that copy has a target.</summary>
    private static bool IsLocal(MirrorCopy copy) => copy.State.Target != "";

    private static string Describe(MirrorCopy copy)
    {
        string cluster = IsLocal(copy) ? "this" : "the other";
        return $"{copy.Info} in {cluster} cluster";
    }

    /// <summary>The transfer would fail too, but could not say in which cluster the loss is.</summary>
    private static void RequireLossesAcknowledged(MirrorCopy? copy)
    {
        if (copy is not null && copy.Info.MayHaveLostData)
        {
            throw new VolumeException(
                ErrorCode.DataCorrupt,
                $"cannot synchronize: {Describe(copy)} may have lost data; run 'cairn loss ls' in that cluster, "
                    + "and then the 'cairn loss ack' command that it prints. "
                    + "The next backup then overwrites the whole standby, so first copy that if it has the intact data"
            );
        }
    }

    /// <summary>
    /// Records which snapshot the standby has received. A demoted source has then sent its last changes, so it passes
    /// on the right to write.
    /// </summary>
    private static async Task RecordSynchronizationAsync(MirrorCopy source, MirrorCopy standby, VolumeSnapshot snapshot)
    {
        VolumeMirrorState state = standby.State;
        state.SynchronizedUnixMs = snapshot.Created.ToUnixTimeMilliseconds();
        await standby.SetAsync(state).NoContext();

        if (source.Role == VolumeMirrorRole.Demoted)
        {
            await source.SetRoleAsync(VolumeMirrorRole.Released).NoContext();
            await HandOverAsync(source, standby).NoContext();
        }
    }

    /// <summary>Gives the right to write, which one copy has released, to the other copy.</summary>
    private static async Task HandOverAsync(MirrorCopy released, MirrorCopy other)
    {
        if (!other.HasRightToWrite)
        {
            await other.SetRoleAsync(VolumeMirrorRole.Ready).NoContext();
        }

        await released.SetRoleAsync(VolumeMirrorRole.Standby).NoContext();
    }

    /// <summary>Stores the pool and ID of the remote copy in the local copy's state, if they have changed.</summary>
    private static async Task RecordPeerAsync(MirrorCopy local, MirrorCopy remote)
    {
        VolumeTarget peer = new() { Pool = remote.Info.PoolId, Id = remote.Info.Id };
        VolumeMirrorState state = local.State;
        if (!peer.Equals(state.Peer))
        {
            state.Peer = peer;
            await local.SetAsync(state).NoContext();
        }
    }

    private static SnapshotDescription[] GetSnapshotsBefore(MirrorCopy copy, VolumeSnapshot snapshot) =>
        [.. copy.Snapshots.TakeWhile(s => s.Name != snapshot.Name)];

    /// <summary>Returns a copy's newest snapshot that the other copy has too.</summary>
    private static SnapshotDescription FindBase(MirrorCopy copy, MirrorCopy other)
    {
        HashSet<string> otherNames = [.. other.Snapshots.Select(static s => s.Name)];
        SnapshotDescription? common = copy.Snapshots.LastOrDefault(s => otherNames.Contains(s.Name));
        if (common is null)
        {
            string advice = DescribeHowToStartOver(copy, other);
            throw new VolumeException(
                ErrorCode.DiffMismatch,
                $"{Describe(copy)} and {Describe(other)} have no snapshot in common; to start over, {advice}"
            );
        }

        return common;
    }

    private static string DescribeHowToStartOver(MirrorCopy copy, MirrorCopy other)
    {
        MirrorCopy[] copies = [copy, other];
        MirrorCopy? standby = copies.FirstOrDefault(static c => c.Role == VolumeMirrorRole.Standby);
        if (standby is null)
        {
            return "promote and unmirror both, and rename the one that you give up";
        }

        string advice = $"remove the standby, {Describe(standby)}";
        if (IsLocal(standby))
        {
            advice += ", then unmirror the other copy and mirror it from its own cluster";
        }

        return advice;
    }

    private static VolumeException CreateDivergenceError(MirrorCopy copy, MirrorCopy other) =>
        new(
            ErrorCode.VolumeSplitBrain,
            $"split brain: {Describe(copy)} has changes that {Describe(other)} lacks; "
                + "to set them aside in a snapshot and continue, "
                + $"run 'cairn volume restore {copy.Info}@{FindBase(copy, other).Name}' in its cluster"
        );

    /// <summary>Creates the error for two copies that both have the right to write.</summary>
    private static VolumeException CreateSplitBrainError(MirrorCopy local, MirrorCopy remote)
    {
        if (local.Role != VolumeMirrorRole.Primary)
        {
            return CreateDivergenceError(local, remote);
        }

        if (remote.Role != VolumeMirrorRole.Primary)
        {
            return CreateDivergenceError(remote, local);
        }

        return new VolumeException(
            ErrorCode.VolumeSplitBrain,
            $"split brain: {Describe(local)} and {Describe(remote)} are both primary; "
                + "run 'cairn volume demote' on the one to give up"
        );
    }

    /// <summary>Returns a name for a mirror snapshot, which contains the time and part of this client's ID.</summary>
    private static string CreateSnapshotName(CatalogClient catalog)
    {
        DateTimeOffset now = catalog.Time.GetUtcNow();
        ushort shortClientId = (ushort)catalog.Client.Id;
        return string.Create(
            CultureInfo.InvariantCulture,
            $"{MirrorCopy.SnapshotPrefix}{now:yyyy-MM-dd'T'HH.mm.ss.fff'Z'}-{shortClientId:x4}"
        );
    }

    /// <summary>
    /// Reads the copy that has just received a snapshot, and throws unless that is still its newest one.
    /// </summary>
    private async Task<MirrorCopy> GetDestinationAsync(VolumePool pool, SentSnapshot sent)
    {
        MirrorCopy destination = await MirrorCopy.GetAsync(pool, sent.Destination, token).NoContext();
        if (destination.Snapshots.LastOrDefault()?.Name != sent.Snapshot.Name)
        {
            throw destination.CreateOvertakenError();
        }

        return destination;
    }

    /// <summary>Returns the remote copy's snapshots that are to be removed. The newest is never among them.</summary>
    private IEnumerable<SnapshotDescription> FindExpiredSnapshots(MirrorCopy remote, VolumeSnapshot newest)
    {
        SnapshotDescription[] older = GetSnapshotsBefore(remote, newest);
        DateTimeOffset[] times =
        [
            .. older.Select(static s => DateTimeOffset.FromUnixTimeMilliseconds(s.CreatedUnixMs)),
            newest.Created,
        ];
        if (options.FindExpired is null)
        {
            return older;
        }

        IEnumerable<int> expiredIndexes = options.FindExpired(times);
        return expiredIndexes.Where(i => i < older.Length).Select(i => older[i]);
    }

    /// <summary>
    /// Returns both copies as they were at one moment. A volume that is not mirrored yet becomes the primary.
    /// </summary>
    private async Task<(MirrorCopy Local, MirrorCopy? Remote)> GetCopiesOrEnableAsync(
        VolumePool pool,
        VolumeReference volume
    )
    {
        MirrorCopy local = await MirrorCopy.GetAsync(pool, volume, token).NoContext();
        bool isMirrored = local.Role != VolumeMirrorRole.None;
        if (isMirrored)
        {
            RequireThisMirror(local);
        }

        MirrorCopy? remote = await FindRemoteAsync(local).NoContext();
        if (isMirrored)
        {
            // The copies were read one after the other. They show one moment only if the first has not changed since.
            await local.RequireUnchangedAsync().NoContext();
        }
        else
        {
            // SetAsync stores this state in the cluster, and also updates the local object that is returned.
            VolumeMirrorState primary = new()
            {
                Id = local.Info.OriginalId,
                Role = VolumeMirrorRole.Primary,
                Target = mirror,
            };
            await local.SetAsync(primary).NoContext();
        }

        return (local, remote);
    }

    /// <summary>Throws unless the mirror state of a volume belongs to that volume and to this target.</summary>
    private void RequireThisMirror(MirrorCopy local)
    {
        // The state names the mirror target that the volume is synchronized with, or is empty if the other cluster runs
        // the synchronization. The mirror field is the name of this synchronizer's target.
        string target = local.State.Target;
        if (target != mirror)
        {
            string owner = target == "" ? "is synchronized by the other cluster" : $"is mirrored to '{target}'";
            throw new VolumeException(
                ErrorCode.InUse,
                $"volume {local.Info} {owner}; see 'cairn volume unmirror --help'"
            );
        }

        // A user could forge the mirror state to reach another volume's remote copy, but cannot choose the volume's ID.
        if (local.State.Id != local.Info.OriginalId)
        {
            throw new VolumeException(
                ErrorCode.PermissionDenied,
                $"volume {local.Info} claims the mirror of another volume; see 'cairn volume unmirror --help'"
            );
        }
    }

    /// <summary>
    /// Finds the volume's copy in the other cluster: first where the local copy has recorded it, and then under the
    /// same name.
    /// </summary>
    /// <returns>Null if it does not exist, or if its first transfer is incomplete.</returns>
    private async Task<MirrorCopy?> FindRemoteAsync(MirrorCopy local)
    {
        VolumeTarget? recordedPeer = local.State.Peer;
        VolumeTarget sameName = remotePool.GetTarget(local.Info.Name);

        // The recorded peer is just a hint, because any user of the volume can write it.
        RemoteVolume? recorded = recordedPeer is null ? null : await FindVolumeAsync(recordedPeer).NoContext();
        if (recorded is not null && IsMirrorOf(recorded.Copy, local))
        {
            return recorded.IsFirstTransferIncomplete ? null : recorded.Copy;
        }

        RemoteVolume? named = await FindVolumeAsync(sameName).NoContext();
        if (named is null)
        {
            return null;
        }

        if (!IsMirrorOf(named.Copy, local))
        {
            throw new VolumeExistsException(
                $"volume {named.Info} exists in the other cluster, but does not mirror {local.Info}; "
                    + "it may have the newer data, so check that, and then rename one of the two"
            );
        }

        return named.IsFirstTransferIncomplete ? null : named.Copy;
    }

    /// <summary>Looks up a volume in the other cluster. Returns null if it or its pool does not exist.</summary>
    private async Task<RemoteVolume?> FindVolumeAsync(VolumeTarget target)
    {
        try
        {
            (VolumePool pool, VolumeInfo found) = await VolumePool
                .FindAsync(remotePool.Catalog.Client, target, formerPath: "", token)
                .NoContext();
            MirrorCopy copy = await MirrorCopy.GetAsync(pool, found, token).NoContext();
            return new RemoteVolume(found, copy);
        }
        catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
        {
            return null;
        }
    }

    private static bool IsMirrorOf(MirrorCopy candidate, MirrorCopy local) =>
        !IsLocal(candidate) && candidate.State.Id == local.Info.OriginalId;

    /// <summary>
    /// Returns the copy of a mirrored volume that sends its changes to the other. That is the one with the right to
    /// write (<see cref="MirrorCopy.HasRightToWrite"/>), which exactly one copy must have.
    /// </summary>
    private async Task<MirrorCopy> ChooseSourceAsync(MirrorCopy local, MirrorCopy? remote)
    {
        if (remote is null)
        {
            if (!local.HasRightToWrite)
            {
                throw new VolumeNotFoundException(
                    $"the primary copy of {local.Info} no longer exists; "
                        + $"run 'cairn volume promote {local.Info} --force' to use this one"
                );
            }

            return local;
        }

        // An interrupted handover or a forced promotion can leave the right to write with the wrong copies. Each
        // call corrects this for its first argument, and may change the role, and so HasRightToWrite, of both copies.
        await CompleteHandoverOrDropDuplicateRightAsync(local, remote).NoContext();
        await CompleteHandoverOrDropDuplicateRightAsync(remote, local).NoContext();

        if (local.HasRightToWrite && remote.HasRightToWrite)
        {
            throw CreateSplitBrainError(local, remote);
        }

        if (!local.HasRightToWrite && !remote.HasRightToWrite)
        {
            throw new VolumeException(
                ErrorCode.Refused,
                $"both copies of volume {local.Info} are standbys; run 'cairn volume promote --force' on one of them"
            );
        }

        return local.HasRightToWrite ? local : remote;
    }

    /// <summary>
    /// Completes an interrupted handover from a copy. If both copies have the right to write, it takes the right from
    /// this copy, provided that it is not primary and has no changes of its own.
    /// </summary>
    private async Task CompleteHandoverOrDropDuplicateRightAsync(MirrorCopy copy, MirrorCopy other)
    {
        if (copy.Role == VolumeMirrorRole.Released)
        {
            await HandOverAsync(copy, other).NoContext();
            return;
        }

        bool isRightDuplicated = copy.HasRightToWrite && other.HasRightToWrite;
        if (!isRightDuplicated || copy.Role == VolumeMirrorRole.Primary)
        {
            return;
        }

        bool isUnchanged = await IsUnchangedAsync(copy, other).NoContext();
        if (isUnchanged)
        {
            await copy.SetRoleAsync(VolumeMirrorRole.Standby).NoContext();
        }
    }

    /// <summary>Whether a copy still equals the newest snapshot that both copies have.</summary>
    private async Task<bool> IsUnchangedAsync(MirrorCopy copy, MirrorCopy other)
    {
        SnapshotDescription common = FindBase(copy, other);
        await copy.UndoInterruptedAsync(force: false).NoContext();
        Volume now = await copy.Pool.Snapshots.OpenTemporaryAsync(copy.Info, token).NoContext();
        await using (now.NoContext())
        {
            try
            {
                await VolumeImporter.VerifyBaseAsync(now, copy.Info, common.Name, common.Id, token).NoContext();
                return true;
            }
            catch (VolumeException e) when (e.Reason == ErrorCode.DiffMismatch)
            {
                await copy.RequireUnchangedAsync().NoContext();
                return false;
            }
        }
    }

    /// <summary>
    /// Creates a snapshot of the source, and imports it into the other copy of the mirrored volume (the standby): in
    /// full the first time, and otherwise as a diff.
    /// </summary>
    /// <param name="destination">The standby, or null to create it.</param>
    private async Task<SentSnapshot> SendAsync(MirrorCopy source, MirrorCopy? destination)
    {
        // An existing standby needs only the changes since the newest snapshot that both copies have.
        SnapshotDescription? commonBase = null;
        if (destination is not null)
        {
            source.RequireIntactIfReady();
            commonBase = FindBase(source, destination);
            await destination.UndoInterruptedAsync(force: false).NoContext();
            await destination.FinishShrinkAsync().NoContext();
        }

        string name = CreateSnapshotName(source.Pool.Catalog);
        IReadOnlyList<VolumeSnapshot> created = await VolumeSnapshots
            .CreateAndCommitAsync([(source.Pool, source.Info)], name, token)
            .NoContext();
        VolumeSnapshot snapshot = created[0];

        SnapshotTransfer transfer = new(source, destination, commonBase, snapshot);
        try
        {
            // The job opens or creates the standby, and TransferAsync copies the changes, or all data if it is new.
            RunningJob job = destination is null
                ? await BeginFullImportAsync(source, snapshot).NoContext()
                : await BeginDiffImportAsync(source, destination, snapshot).NoContext();
            VolumeImporter importer = new(destination?.Pool ?? remotePool);
            VolumeInfo received = await importer
                .RunAsync(job, stopping => TransferAsync(transfer, job, stopping), token)
                .NoContext();
            return new SentSnapshot(snapshot, received, transfer.CopiedBytes);
        }
        catch (CairnException) when (!transfer.IsDataCopied)
        {
            // TransferAsync sets IsDataCopied once it has copied everything. An error before that makes the snapshot
            // useless. After a later error it is kept, because the standby may have received it.
            await source.RemoveSnapshotsAsync([new SnapshotDescription { Name = name }]).NoContext();
            throw;
        }
    }

    /// <summary>Copies a snapshot's data into the volume of an import job, and records that in the transfer.</summary>
    private async Task TransferAsync(SnapshotTransfer transfer, RunningJob import, CancellationToken stopping)
    {
        MirrorCopy source = transfer.Source;
        if (transfer.Standby is not null)
        {
            await RequireStandbyUnchangedAsync(import, transfer.Standby, source).NoContext();
        }

        // The source's snapshots after the common base are left over from failed attempts. They can be removed only
        // now, when it is certain that the standby has none of them.
        ulong baseId = transfer.CommonBase?.Id ?? 0;
        await source.RemoveSnapshotsAsync(source.Snapshots.Where(s => s.Id > baseId)).NoContext();

        long? since = await KeepBaseOrEraseStandbyAsync(transfer, import, stopping).NoContext();
        transfer.CopiedBytes = await CopyAsync(source, since, until: transfer.Snapshot.Id, import, stopping)
            .NoContext();
        transfer.IsDataCopied = true;
    }

    /// <summary>
    /// Erases a standby that may have lost data since it received the common base, because the changes would not repair
    /// it. The import has begun, so the monitors refuse to complete it after any later loss.
    /// </summary>
    /// <returns>The source's snapshot whose changes are to be sent, or null to send everything.</returns>
    private static async Task<long?> KeepBaseOrEraseStandbyAsync(
        SnapshotTransfer transfer,
        RunningJob import,
        CancellationToken stopping
    )
    {
        if (transfer.Standby is null)
        {
            return null;
        }

        if (!import.Volume.Record.MayHaveLostDataSince(import.Job.Snapshot))
        {
            return (long?)transfer.CommonBase?.Id;
        }

        await import.Volume.WriteZeroesAsync(0, import.Volume.Size, allocate: false, stopping).NoContext();
        return null;
    }

    /// <summary>Copies the changes between two snapshots, and returns the number of bytes of data.</summary>
    /// <param name="since">The base snapshot, or null to copy everything.</param>
    private async Task<long> CopyAsync(
        MirrorCopy source,
        long? since,
        long until,
        RunningJob import,
        CancellationToken stopping
    )
    {
        // The base is not read, but must not be removed in the meantime.
        Volume held = await source.Pool.Snapshots.OpenAsync(source.Info, $"{since ?? until}", token).NoContext();
        await using (held.NoContext())
        {
            Volume content = await source.Pool.Snapshots.OpenAsync(source.Info, $"{until}", token).NoContext();
            await using (content.NoContext())
            {
                options.Run?.GetWaitReason = () => content.WaitReason ?? import.Volume.WaitReason;
                bool hasWriters = source.Info.Users.Any(static user => user.IsWritable);
                Pacer pacer = hasWriters ? new Pacer(options.DutyCycle, source.Pool.Catalog.Time) : Pacer.Unlimited;
                CopyEngine engine = new(new OperationProgress(import.Run, options.Progress), pacer);
                ExtentSource changes = SnapshotSource.InBatches(content, since);
                CopyTotals copied = await engine.RunAsync(changes, new VolumeSink(import.Volume), stopping).NoContext();

                // The standby's monitors do not see the losses of the source's cluster.
                await content.RequireNoLossSinceSnapshotAsync(stopping).NoContext();
                return copied.DataBytes;
            }
        }
    }

    /// <summary>Creates the standby, and begins the job that imports its first snapshot.</summary>
    private Task<RunningJob> BeginFullImportAsync(MirrorCopy source, VolumeSnapshot snapshot)
    {
        VolumeInfo volume = snapshot.Volume;
        VolumeMirrorState standby = new() { Id = source.State.Id, Role = VolumeMirrorRole.Standby };
        VolumeCommand import = VolumeImporter.CreateCommand(
            volume.Size,
            volume.ObjectSize,
            snapshot.Name,
            force: false
        );
        VolumeCommand command = new()
        {
            SetMirror = new VolumeSetMirror { Mirror = standby, Create = import.Create },
        };
        return remotePool.BeginJobAsync(volume.Name, command, token);
    }

    /// <summary>Begins the job that brings an existing standby from the common snapshot to the new one.</summary>
    private async Task<RunningJob> BeginDiffImportAsync(
        MirrorCopy source,
        MirrorCopy destination,
        VolumeSnapshot snapshot
    )
    {
        VolumeBeginJob begin = new()
        {
            Kind = VolumeJobKind.ImportDiff,
            Size = (ulong)snapshot.Volume.Size,
            NewSnapshot = snapshot.Name,
            MirrorId = source.State.Id,
        };
        VolumeCommand command = new() { BeginJob = begin, Snapshot = FindBase(destination, source).Name };
        try
        {
            return await destination.Pool.BeginJobAsync(destination.Info, command, token).NoContext();
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.VolumeInUse)
        {
            string advice = $"see 'cairn volume status {destination.Info}' there, and read a snapshot instead";
            throw new VolumeException(e.Reason, $"the standby, {Describe(destination)}, is in use; {advice}", e);
        }
    }

    /// <summary>Throws if the standby was changed between the base snapshot and the import.</summary>
    private async Task RequireStandbyUnchangedAsync(RunningJob job, MirrorCopy destination, MirrorCopy source)
    {
        await destination.RequireUnchangedAsync().NoContext();

        // A loss can make a standby differ from its snapshot without any write. It then receives the whole volume.
        if (job.Volume.Record.MayHaveLostDataSince(job.Job.Snapshot))
        {
            return;
        }

        try
        {
            Volume before = job.Volume.AtSnapshot((long)job.Job.UndoSnapshot);
            await VolumeImporter.VerifyBaseAsync(before, destination.Info, "", job.Job.Snapshot, token).NoContext();
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.DiffMismatch)
        {
            throw CreateDivergenceError(destination, source);
        }
    }

    /// <param name="Snapshot">The source's new snapshot.</param>
    /// <param name="Destination">The volume that has received it.</param>
    /// <param name="Bytes">The number of bytes of data that were copied.</param>
    private readonly record struct SentSnapshot(VolumeSnapshot Snapshot, VolumeInfo Destination, long Bytes);

    /// <summary>A volume in the other cluster, which may or may not mirror the local one.</summary>
    private sealed record RemoteVolume(VolumeInfo Info, MirrorCopy Copy)
    {
        public bool IsFirstTransferIncomplete => Info.Operation == VolumeOperation.Import;
    }

    /// <summary>The transfer of one snapshot, and its progress. The first one has no standby and no base.</summary>
    private sealed record SnapshotTransfer(
        MirrorCopy Source,
        MirrorCopy? Standby,
        SnapshotDescription? CommonBase,
        VolumeSnapshot Snapshot
    )
    {
        public bool IsDataCopied { get; set; }

        public long CopiedBytes { get; set; }
    }
}
