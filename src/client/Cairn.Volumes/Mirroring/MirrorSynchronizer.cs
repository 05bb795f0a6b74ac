using System.Globalization;
using Cairn.Client;
using Cairn.Maps.Snapshots;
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
    private IEnumerable<RetentionRule> WantedRules => (options.Retention ?? []).Select(VolumeSnapshots.ToRetentionRule);

    /// <summary>
    /// Synchronizes the local and the remote copies of mirrored volumes once. The copies that have the right to write
    /// (the sources) send one new group snapshot to the others (the standbys). Old snapshots are then removed.
    /// </summary>
    /// <returns>The result for each volume, in their order.</returns>
    public async Task<MirrorResult[]> RunAsync(IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes)
    {
        List<Member> members = [];
        foreach ((VolumePool pool, VolumeReference volume) in volumes)
        {
            members.Add(await FindMemberAsync(pool, volume, members).NoContext());
        }

        // One snapshot cannot span both clusters. During a handover, the sources in each therefore form a group.
        Dictionary<Member, MirrorResult> results = [];
        foreach (IGrouping<bool, Member> side in members.GroupBy(static member => member.IsSourceLocal))
        {
            Member[] group = [.. side];
            Delivery[] deliveries = await SendGroupAsync(group).NoContext();
            foreach ((Member member, Delivery delivery) in group.Zip(deliveries))
            {
                results[member] = delivery.Result;
            }
        }

        return [.. members.Select(member => results[member])];
    }

    /// <summary>Reads both copies of a volume, and decides which one sends.</summary>
    /// <param name="earlier">The members of its group that have been found so far.</param>
    private async Task<Member> FindMemberAsync(VolumePool pool, VolumeReference volume, List<Member> earlier)
    {
        // The remote copy does not exist before the first transfer, which is therefore a full one.
        (MirrorCopy local, RemoteLocation location) = await GetCopiesOrEnableAsync(pool, volume, earlier).NoContext();
        MirrorCopy? remote = location.Copy;
        RequireLossesAcknowledged(local);
        RequireLossesAcknowledged(remote);

        MirrorCopy source = await ChooseSourceAsync(local, remote).NoContext();
        return new Member(local, remote, source, location.Name);
    }

    /// <summary>Sends one snapshot of sources that are all in the same cluster.</summary>
    private async Task<Delivery[]> SendGroupAsync(Member[] members)
    {
        string[] group = members.Length > 1 ? [.. members.Select(static member => member.Source.State.Id)] : [];
        foreach (Member member in members)
        {
            await PrepareAsync(member, group).NoContext();
        }

        IReadOnlyList<VolumeSnapshot> snapshots = await CreateSnapshotsAsync(members).NoContext();
        List<Delivery> deliveries = [];
        try
        {
            foreach ((Member member, VolumeSnapshot snapshot) in members.Zip(snapshots))
            {
                deliveries.Add(await DeliverAsync(member, snapshot, group).NoContext());
            }
        }
        catch (CairnException)
        {
            // The member that has failed deals with its own snapshot. Those of the later ones will never be sent.
            foreach (Member unsent in members.Skip(deliveries.Count + 1))
            {
                await unsent.Source.RemoveSnapshotsAsync([new() { Name = snapshots[0].Name }]).NoContext();
            }

            // The monitors keep the snapshot that all members have, so a failing member need not stop the expiry.
            foreach (Delivery delivery in deliveries.Where(static delivery => delivery.Destination.HasRetention))
            {
                await RemoveOldSnapshotsAsync(delivery.Destination, delivery.Result.Snapshot).NoContext();
            }

            throw;
        }

        // The standbys need their previous snapshot until all of them have the new one.
        foreach (Delivery delivery in deliveries)
        {
            await RemoveOldSnapshotsAsync(delivery.Destination, delivery.Result.Snapshot).NoContext();
        }

        foreach (Delivery delivery in deliveries)
        {
            RequireNameFollowed(delivery);
        }

        return [.. deliveries];
    }

    /// <summary>Makes an existing standby ready to receive, and records the rules and the group before it does.</summary>
    private async Task PrepareAsync(Member member, string[] group)
    {
        MirrorCopy? standby = member.Standby;
        if (standby is null || member.Remote is null)
        {
            return;
        }

        member.Source.RequireIntactIfReady();
        FindBase(member.Source, standby);

        VolumeMirrorState extended = member.Remote.State;
        extended.SetRules(extended.ExtendRules(WantedRules));
        if (!extended.Equals(member.Remote.State))
        {
            await member.Remote.SetAsync(extended).NoContext();
        }

        await standby.UndoInterruptedAsync(force: false).NoContext();
        await standby.FinishShrinkAsync().NoContext();

        VolumeMirrorState state = standby.State;
        if (!state.Group.SequenceEqual(group))
        {
            state.Group.Clear();
            state.Group.AddRange(group);
            await standby.SetAsync(state).NoContext();
        }
    }

    /// <summary>Creates one snapshot of the sources, and returns it for each of them.</summary>
    private async Task<IReadOnlyList<VolumeSnapshot>> CreateSnapshotsAsync(Member[] members)
    {
        (VolumePool, VolumeReference)[] sources =
        [
            .. members.Select(static member => (member.Source.Pool, (VolumeReference)member.Source.Info)),
        ];
        IReadOnlyList<VolumeSnapshot>? created = null;

        // After a failover, the users of the volumes are in the other cluster, where the caller cannot pause them.
        if (options.AroundSnapshot is null || !members[0].IsSourceLocal)
        {
            await CreateAsync(token).NoContext();
        }
        else
        {
            await options.AroundSnapshot(CreateAsync, token).NoContext();
        }

        return created ?? throw new InvalidOperationException("AroundSnapshot has returned without a snapshot");

        async Task CreateAsync(CancellationToken stopping)
        {
            string name = CreateSnapshotName(members[0].Source.Pool.Catalog);
            created = await VolumeSnapshots.CreateAndCommitAsync(sources, name, stopping).NoContext();
        }
    }

    /// <summary>Sends the snapshot of one member, records that in both copies, and removes the source's old ones.</summary>
    private async Task<Delivery> DeliverAsync(Member member, VolumeSnapshot snapshot, string[] group)
    {
        MirrorCopy source = member.Source;
        SentSnapshot sent = await SendAsync(member, snapshot, group).NoContext();

        // The destination is the standby, read again because the transfer has changed or created it.
        MirrorCopy destination = await GetDestinationAsync(member.Standby?.Pool ?? remotePool, sent).NoContext();

        // Either copy can be the source. The peer is recorded first, because a rename hides the remote copy otherwise.
        MirrorCopy currentLocal = member.IsSourceLocal ? source : destination;
        MirrorCopy currentRemote = member.IsSourceLocal ? destination : source;
        await RecordPeerAsync(currentLocal, currentRemote).NoContext();

        // The destination is no longer a standby if it has been promoted by force in the meantime.
        if (destination.Role == VolumeMirrorRole.Standby)
        {
            if (member.IsSourceLocal)
            {
                await FollowRenameAsync(source.Info, destination).NoContext();
            }

            await RecordSynchronizationAsync(source, destination, snapshot).NoContext();
        }

        await RemoveOldSnapshotsAsync(source, snapshot.Name).NoContext();
        bool isFullTransfer = member.Standby is null;
        MirrorResult result = new(source.Info, destination.Info, snapshot.Name, isFullTransfer, sent.Bytes);
        return new Delivery(destination, result);
    }

    /// <summary>
    /// Gives a standby the new name of its source. If that is taken, the standby still gives up its old name, which
    /// now misleads, and which another standby needs if two volumes have swapped their names.
    /// </summary>
    private async Task FollowRenameAsync(VolumeInfo source, MirrorCopy standby)
    {
        string current = standby.Info.Name;
        string interim = StandbyNames.GetInterimName(source);
        bool isRenamed = standby.State.Source?.Name != source.Name;
        if (current == source.Name || !(isRenamed || current == interim))
        {
            return;
        }

        string wanted = source.Name;
        RemoteVolume? holder = await FindVolumeAsync(standby.Pool.GetTarget(wanted)).NoContext();
        if (holder is not null && IsStandbyOfOtherPool(holder.Copy, source))
        {
            wanted = StandbyNames.GetQualifiedName(source);
            holder = await FindVolumeAsync(standby.Pool.GetTarget(wanted)).NoContext();
        }

        bool isTaken = holder is not null && holder.Info.Id != standby.Info.Id;
        string name = isTaken ? interim : wanted;
        if (name != current)
        {
            await standby.Pool.RenameAsync(standby.Info, name, token).NoContext();
        }
    }

    /// <summary>Reports that the name of a source belongs to another volume in the cluster of its standby.</summary>
    private static void RequireNameFollowed(Delivery delivery)
    {
        VolumeInfo source = delivery.Result.Source;
        VolumeInfo standby = delivery.Result.Destination;
        if (delivery.Destination.IsRemote && standby.Name == StandbyNames.GetInterimName(source))
        {
            throw new VolumeExistsException(
                $"the changes of {source} were sent to {standby} in the other cluster, which cannot be renamed, because "
                    + $"another volume there has the name '{source.Name}'; if that is the standby of a renamed volume, "
                    + "back up that volume first, and otherwise rename one of the two there"
            );
        }
    }

    private static bool IsStandbyOfOtherPool(MirrorCopy candidate, VolumeInfo local)
    {
        VolumeMirrorSource? source = candidate.State.Source;
        return source is not null && source.Pool != local.Pool && candidate.State.Id != local.OriginalId;
    }

    /// <summary>Returns what a standby records about its source.</summary>
    private static VolumeMirrorSource DescribeSource(VolumeInfo source)
    {
        VolumeSettings settings = new()
        {
            Labels = source.Labels,
            OperationsPerSecond = source.Limits.OperationsPerSecond,
            BytesPerSecond = source.Limits.BytesPerSecond,
            HasStrictLock = source.HasStrictLock,
        };
        return new VolumeMirrorSource
        {
            Pool = source.Pool,
            Name = source.Name,
            Settings = settings.ToWire(),
        };
    }

    /// <summary>
    /// Leaves a local copy with only the newest mirror snapshot. For a remote copy, its own monitors decide.
    /// </summary>
    private async Task RemoveOldSnapshotsAsync(MirrorCopy copy, string newest)
    {
        SnapshotDescription[] older = [.. copy.Snapshots.TakeWhile(snapshot => snapshot.Name != newest)];
        if (copy.HasRetention)
        {
            await copy.ExpireSnapshotsAsync(older).NoContext();
        }
        else if (IsLocal(copy) || options.Retention is null)
        {
            await copy.RemoveSnapshotsAsync(older).NoContext();
        }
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
        state.Source = standby.IsRemote ? DescribeSource(source.Info) : null;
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

        // After a recovery from a backup, the standby can have the newest data that is left.
        string advice =
            $"remove the standby, {Describe(standby)} (to keep its data, promote, unmirror and rename it instead)";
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

    /// <summary>
    /// Returns both copies as they were at one moment. A volume that is not mirrored yet becomes the primary.
    /// </summary>
    private async Task<(MirrorCopy Local, RemoteLocation Remote)> GetCopiesOrEnableAsync(
        VolumePool pool,
        VolumeReference volume,
        List<Member> earlier
    )
    {
        MirrorCopy local = await MirrorCopy.GetAsync(pool, volume, token).NoContext();
        if (earlier.Exists(member => member.Local.Info.Id == local.Info.Id))
        {
            throw new VolumeException(ErrorCode.InvalidArgument, $"volume {local.Info} is in the group twice");
        }

        bool isMirrored = local.Role != VolumeMirrorRole.None;
        if (isMirrored)
        {
            RequireThisMirror(local);
        }

        RemoteLocation remote = await FindRemoteAsync(local, earlier).NoContext();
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
    /// same name. If a volume of another pool has that name there, the copy's name includes its pool.
    /// </summary>
    /// <param name="earlier">The other members of its group, whose standbys may be about to take a name.</param>
    private async Task<RemoteLocation> FindRemoteAsync(MirrorCopy local, List<Member> earlier)
    {
        VolumeTarget? recordedPeer = local.State.Peer;

        // The recorded peer is just a hint, because any user of the volume can write it.
        RemoteVolume? recorded = recordedPeer is null ? null : await FindVolumeAsync(recordedPeer).NoContext();
        if (recorded is not null && IsMirrorOf(recorded.Copy, local))
        {
            return recorded.Location;
        }

        string name = local.Info.Name;
        RemoteVolume? named = await FindVolumeAsync(remotePool.GetTarget(name)).NoContext();
        bool isClaimedInGroup = named is null && earlier.Exists(member => member.RemoteName == name);
        if (isClaimedInGroup || (named is not null && IsStandbyOfOtherPool(named.Copy, local.Info)))
        {
            name = StandbyNames.GetQualifiedName(local.Info);
            named = await FindVolumeAsync(remotePool.GetTarget(name)).NoContext();
        }

        if (named is null)
        {
            return new RemoteLocation(name, Copy: null);
        }

        if (!IsMirrorOf(named.Copy, local))
        {
            throw new VolumeExistsException(
                $"volume {named.Info} exists in the other cluster, but does not mirror {local.Info}; "
                    + "it may have the newer data, so check that, and then rename one of the two"
            );
        }

        return named.Location;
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
    /// Imports a snapshot of the source into the other copy of the mirrored volume (the standby): in full the first
    /// time, and otherwise as a diff.
    /// </summary>
    private async Task<SentSnapshot> SendAsync(Member member, VolumeSnapshot snapshot, string[] group)
    {
        MirrorCopy source = member.Source;
        MirrorCopy? destination = member.Standby;

        // An existing standby needs only the changes since the newest snapshot that both copies have.
        SnapshotDescription? commonBase = destination is null ? null : FindBase(source, destination);
        SnapshotTransfer transfer = new(source, destination, commonBase, snapshot);
        try
        {
            // The job opens or creates the standby, and TransferAsync copies the changes, or all data if it is new.
            RunningJob job = destination is null
                ? await BeginFullImportAsync(member, snapshot, group).NoContext()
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
            await source.RemoveSnapshotsAsync([new SnapshotDescription { Name = snapshot.Name }]).NoContext();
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
    private Task<RunningJob> BeginFullImportAsync(Member member, VolumeSnapshot snapshot, string[] group)
    {
        VolumeInfo volume = snapshot.Volume;
        VolumeMirrorState standby = new()
        {
            Id = member.Source.State.Id,
            Role = VolumeMirrorRole.Standby,
            Source = DescribeSource(member.Source.Info),
            Group = { group },
        };
        standby.SetRules(standby.ExtendRules(WantedRules));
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
        return remotePool.BeginJobAsync(member.RemoteName, command, token);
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
        public RemoteLocation Location => new(Info.Name, Info.Operation == VolumeOperation.Import ? null : Copy);
    }

    /// <param name="Name">The name that the remote copy has, or is to get.</param>
    /// <param name="Copy">Null if it does not exist, or if its first transfer is incomplete.</param>
    private sealed record RemoteLocation(string Name, MirrorCopy? Copy);

    /// <summary>One volume of a run.</summary>
    /// <param name="Remote">Null before the first transfer.</param>
    /// <param name="Source">The one of the two copies that sends its changes.</param>
    /// <param name="RemoteName">The name that the remote copy has, or is to get.</param>
    private sealed record Member(MirrorCopy Local, MirrorCopy? Remote, MirrorCopy Source, string RemoteName)
    {
        public bool IsSourceLocal => Source == Local;

        public MirrorCopy? Standby => IsSourceLocal ? Remote : Local;
    }

    /// <summary>A snapshot that has been sent, and the copy that has received it, as it is afterward.</summary>
    private sealed record Delivery(MirrorCopy Destination, MirrorResult Result);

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
