using Cairn.Client;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Catalog;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Mirroring;

/// <summary>
/// Synchronizes the two copies of a mirrored volume once. The copy that has the right to write sends the changes since
/// the newest snapshot that both have. The other one receives them only if it still equals that snapshot, so nothing
/// that was written is ever discarded.
/// </summary>
internal sealed class MirrorSynchronizer(
    VolumePool remotePool,
    string mirror,
    MirrorOptions options,
    CancellationToken token
)
{
    public async Task<MirrorResult> RunAsync(VolumePool pool, VolumeReference volume)
    {
        (MirrorCopy local, MirrorCopy? remote) = await GetCopiesAsync(pool, volume).NoContext();
        (MirrorCopy source, MirrorCopy? destination) =
            remote is not null ? await SettleRolesAsync(local, remote).NoContext()
            : local.HasRight ? (local, null)
            : throw new VolumeNotFoundException(
                $"the primary copy of {local.Info} no longer exists; run 'cairn volume promote {local.Info} --force' to use this one"
            );
        (VolumeSnapshot snapshot, VolumeInfo received, long bytes) = await SendAsync(source, destination).NoContext();
        bool isFull = destination is null;
        destination = await MirrorCopy.GetAsync(destination?.Pool ?? remotePool, received, token).NoContext();
        if (destination.Snapshots.LastOrDefault()?.Name != snapshot.Name)
        {
            throw destination.CreateOvertakenError();
        }

        (local, remote) = source == local ? (source, destination) : (destination, source);

        // A forced promotion may have come in between.
        if (destination.Role == VolumeMirrorRole.Standby)
        {
            long createdMs = snapshot.Created.ToUnixTimeMilliseconds();
            await destination.SetAsync(new(destination.State) { SynchronizedUnixMs = createdMs }).NoContext();
            if (source.Role == VolumeMirrorRole.Demoted)
            {
                await source.SetRoleAsync(VolumeMirrorRole.Released).NoContext();
                await HandOverAsync(source, destination).NoContext();
            }
        }

        VolumeTarget peer = new() { Pool = remote.Info.PoolId, Id = remote.Info.Id };
        await (
            peer.Equals(local.State.Peer) ? Task.CompletedTask : local.SetAsync(new(local.State) { Peer = peer })
        ).NoContext();
        await local.RemoveSnapshotsAsync(local.Snapshots.TakeWhile(s => s.Name != snapshot.Name)).NoContext();
        SnapshotDescription[] older = [.. remote.Snapshots.TakeWhile(s => s.Name != snapshot.Name)];
        DateTimeOffset[] times =
        [
            .. older.Select(static s => DateTimeOffset.FromUnixTimeMilliseconds(s.CreatedUnixMs)),
            snapshot.Created,
        ];
        await remote
            .RemoveSnapshotsAsync(
                options.FindExpired?.Invoke(times).Where(i => i < older.Length).Select(i => older[i]) ?? older
            )
            .NoContext();
        return new MirrorResult(source.Info, destination.Info, snapshot.Name, isFull, bytes);
    }

    private static string Describe(MirrorCopy copy) =>
        $"{copy.Info} in {(copy.State.Target == "" ? "the other" : "this")} cluster";

    private static async Task HandOverAsync(MirrorCopy released, MirrorCopy other)
    {
        await (other.HasRight ? Task.CompletedTask : other.SetRoleAsync(VolumeMirrorRole.Ready)).NoContext();
        await released.SetRoleAsync(VolumeMirrorRole.Standby).NoContext();
    }

    /// <summary>Returns a copy's newest snapshot that the other copy has too.</summary>
    private static SnapshotDescription FindBase(MirrorCopy copy, MirrorCopy other) =>
        copy.Snapshots.IntersectBy(other.Snapshots.Select(static s => s.Name), static s => s.Name).LastOrDefault()
        ?? throw new VolumeException(
            ErrorCode.DiffMismatch,
            $"{Describe(copy)} and {Describe(other)} have no snapshot in common; to start over, "
                + (
                    new[] { copy, other }.FirstOrDefault(static c => c.Role == VolumeMirrorRole.Standby) is { } standby
                        ? $"remove the standby, {Describe(standby)}"
                            + (
                                standby.State.Target == ""
                                    ? ""
                                    : ", then unmirror the other copy and mirror it from its own cluster"
                            )
                        : "promote and unmirror both, and rename the one that you give up"
                )
        );

    private static VolumeException CreateDivergence(MirrorCopy copy, MirrorCopy other) =>
        new(
            ErrorCode.VolumeSplitBrain,
            $"split brain: {Describe(copy)} has changes that {Describe(other)} lacks; to set them aside in a snapshot and continue, "
                + $"run 'cairn volume restore {copy.Info}@{FindBase(copy, other).Name}' in its cluster"
        );

    /// <summary>
    /// Returns both copies as they were at one moment. A volume that is not mirrored yet becomes the primary.
    /// </summary>
    private async Task<(MirrorCopy Local, MirrorCopy? Remote)> GetCopiesAsync(VolumePool pool, VolumeReference volume)
    {
        MirrorCopy local = await MirrorCopy.GetAsync(pool, volume, token).NoContext();
        if (local.Role != VolumeMirrorRole.None && local.State.Target != mirror)
        {
            string owner =
                local.State.Target == ""
                    ? "is synchronized by the other cluster"
                    : $"is mirrored to '{local.State.Target}'";
            throw new VolumeException(
                ErrorCode.InUse,
                $"volume {local.Info} {owner}; see 'cairn volume unmirror --help'"
            );
        }

        // Any user of the volume can write this state, but cannot choose the volume's ID.
        if (local.Role != VolumeMirrorRole.None && local.State.Id != local.Info.OriginalId)
        {
            throw new VolumeException(
                ErrorCode.PermissionDenied,
                $"volume {local.Info} claims the mirror of another volume; see 'cairn volume unmirror --help'"
            );
        }

        MirrorCopy? remote = await FindRemoteAsync(local).NoContext();
        await (
            local.Role != VolumeMirrorRole.None
                ? local.RequireUnchangedAsync()
                : local.SetAsync(
                    new()
                    {
                        Id = local.Info.OriginalId,
                        Role = VolumeMirrorRole.Primary,
                        Target = mirror,
                    }
                )
        ).NoContext();
        return (local, remote);
    }

    /// <returns>Null if it does not exist, or its first copy is incomplete.</returns>
    private async Task<MirrorCopy?> FindRemoteAsync(MirrorCopy local)
    {
        VolumeTarget?[] candidates = [local.State.Peer, remotePool.GetTarget(local.Info.Name)];
        foreach (VolumeTarget target in candidates.OfType<VolumeTarget>())
        {
            try
            {
                (VolumePool pool, VolumeInfo found) = await VolumePool
                    .FindAsync(remotePool.Catalog.Client, target, "", token)
                    .NoContext();
                MirrorCopy remote = await MirrorCopy.GetAsync(pool, found, token).NoContext();
                if (remote.State is { Target: "" } state && state.Id == local.Info.OriginalId)
                {
                    return found.Operation == VolumeOperation.Import ? null : remote;
                }

                // The recorded peer is only a hint, because any user of the volume can write it.
                if (ReferenceEquals(target, candidates[^1]))
                {
                    throw new VolumeExistsException(
                        $"volume {found} exists in the other cluster, but does not mirror {local.Info}; rename or remove it there"
                    );
                }
            }
            catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
            {
                // It has been removed, or has not been recorded yet.
            }
        }

        return null;
    }

    /// <summary>Leaves the right to write with exactly one copy, and makes the other a standby.</summary>
    private async Task<(MirrorCopy Source, MirrorCopy? Destination)> SettleRolesAsync(
        MirrorCopy local,
        MirrorCopy remote
    )
    {
        (MirrorCopy Copy, MirrorCopy Other)[] pairs = [(local, remote), (remote, local)];
        foreach ((MirrorCopy copy, MirrorCopy other) in pairs)
        {
            if (copy.Role == VolumeMirrorRole.Released)
            {
                await HandOverAsync(copy, other).NoContext();
            }
            else if (
                copy.HasRight
                && other.HasRight
                && copy.Role != VolumeMirrorRole.Primary
                && await IsUnchangedAsync(copy, other).NoContext()
            )
            {
                await copy.SetRoleAsync(VolumeMirrorRole.Standby).NoContext();
            }
        }

        return (local.HasRight, remote.HasRight) switch
        {
            (true, false) => (local, remote),
            (false, true) => (remote, local),
            (false, false) => throw new VolumeException(
                ErrorCode.Refused,
                $"both copies of volume {local.Info} are standbys; run 'cairn volume promote --force' on one of them"
            ),
            _ when local.Role != VolumeMirrorRole.Primary => throw CreateDivergence(local, remote),
            _ when remote.Role != VolumeMirrorRole.Primary => throw CreateDivergence(remote, local),
            _ => throw new VolumeException(
                ErrorCode.VolumeSplitBrain,
                $"split brain: {Describe(local)} and {Describe(remote)} are both primary; run 'cairn volume demote' on the one to give up"
            ),
        };
    }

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

    /// <param name="destination">The standby, or null to create it.</param>
    private async Task<(VolumeSnapshot Snapshot, VolumeInfo Received, long Bytes)> SendAsync(
        MirrorCopy source,
        MirrorCopy? destination
    )
    {
        SnapshotDescription? since = destination is null ? null : FindBase(source, destination);
        await (destination?.UndoInterruptedAsync(force: false) ?? Task.CompletedTask).NoContext();
        CatalogClient catalog = source.Pool.Catalog;
        string name = FormattableString.Invariant(
            $"{MirrorCopy.SnapshotPrefix}{catalog.Time.GetUtcNow():yyyy-MM-dd'T'HH.mm.ss.fff'Z'}-{(ushort)catalog.Client.Id:x4}"
        );
        VolumeSnapshot snapshot = (
            await VolumeSnapshots.CreateAndCommitAsync([(source.Pool, source.Info)], name, token).NoContext()
        )[0];
        long? bytes = null;
        try
        {
            VolumeInfo received = await new VolumeImporter(destination?.Pool ?? remotePool)
                .RunAsync(
                    await BeginImportAsync(source, destination, snapshot).NoContext(),
                    async job =>
                    {
                        await (
                            destination is null ? Task.CompletedTask : VerifyAsync(job, destination, source)
                        ).NoContext();

                        // Only now is it certain that these are from failed attempts, and that the standby has none of
                        // them.
                        await source
                            .RemoveSnapshotsAsync(source.Snapshots.Where(s => s.Id > (since?.Id ?? 0)))
                            .NoContext();
                        bytes = await CopyAsync(source, (long?)since?.Id, snapshot.Id, job.Volume).NoContext();
                    },
                    token
                )
                .NoContext();
            return (snapshot, received, bytes!.Value);
        }
        catch (CairnException) when (bytes is null)
        {
            // After the copy, the standby may have received the snapshot despite the error.
            await source.RemoveSnapshotsAsync([new() { Name = name }]).NoContext();
            throw;
        }
    }

    private async Task<long> CopyAsync(MirrorCopy source, long? since, long until, Volume destination)
    {
        // The base is not read, but must not be removed in the meantime.
        Volume held = await source.Pool.Snapshots.OpenAsync(source.Info, $"{since ?? until}", token).NoContext();
        await using (held.NoContext())
        {
            Volume content = await source.Pool.Snapshots.OpenAsync(source.Info, $"{until}", token).NoContext();
            await using (content.NoContext())
            {
                VolumeCopier copier = new(
                    options.Progress,
                    source.Info.Users.Any(static u => u.IsWritable) ? options.Pace : null
                );
                return (await copier.CopyAsync(content, since, destination, token).NoContext()).Bytes;
            }
        }
    }

    private async Task<RunningJob> BeginImportAsync(MirrorCopy source, MirrorCopy? destination, VolumeSnapshot snapshot)
    {
        (string id, VolumeInfo volume) = (source.State.Id, snapshot.Volume);
        VolumeCommand command = destination is null
            ? new()
            {
                SetMirror = new VolumeSetMirror
                {
                    Mirror = new VolumeMirrorState { Id = id, Role = VolumeMirrorRole.Standby },
                    Create = VolumeImporter
                        .CreateCommand(volume.Size, volume.ObjectSize, snapshot.Name, force: false)
                        .Create,
                },
            }
            : new()
            {
                BeginJob = new()
                {
                    Kind = VolumeJobKind.ImportDiff,
                    Size = (ulong)volume.Size,
                    NewSnapshot = snapshot.Name,
                    MirrorId = id,
                },
                Snapshot = FindBase(destination, source).Name,
            };
        try
        {
            return await (
                destination?.Pool.BeginJobAsync(destination.Info, command, token)
                ?? remotePool.BeginJobAsync(volume.Name, command, token)
            ).NoContext();
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.VolumeInUse && destination is not null)
        {
            string advice = $"see 'cairn volume status {destination.Info}' there, and read a snapshot instead";
            throw new VolumeException(e.Reason, $"the standby, {Describe(destination)}, is in use; {advice}", e);
        }
    }

    private async Task VerifyAsync(RunningJob job, MirrorCopy destination, MirrorCopy source)
    {
        await destination.RequireUnchangedAsync().NoContext();
        try
        {
            Volume before = job.Volume.AtSnapshot((long)job.Job.UndoSnapshot);
            await VolumeImporter.VerifyBaseAsync(before, destination.Info, "", job.Job.Snapshot, token).NoContext();
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.DiffMismatch)
        {
            throw CreateDivergence(destination, source);
        }
    }
}
