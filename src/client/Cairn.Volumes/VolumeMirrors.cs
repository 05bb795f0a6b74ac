using Cairn.Maps.Volumes;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Mirroring;

namespace Cairn.Volumes;

/// <summary>The role of one of the two copies of a mirrored volume. Only the primary copy can be written.</summary>
public enum MirrorRole
{
    /// <summary>The volume is not mirrored.</summary>
    None,

    /// <summary>This copy is the one that is in use.</summary>
    Primary,

    /// <summary>
    /// The next synchronization sends this copy's last changes, and makes the other copy ready. Until then, this copy
    /// can be promoted.
    /// </summary>
    Demoted,

    /// <summary>
    /// A synchronization has sent this copy's last changes, but was interrupted. The next one makes this copy a
    /// standby.
    /// </summary>
    Released,

    /// <summary>This copy receives the changes of the other copy.</summary>
    Standby,

    /// <summary>
    /// This copy has received all changes of the other copy, which is now a standby, and can be promoted.
    /// </summary>
    Ready,
}

/// <summary>
/// Mirrors the volumes of a pool to another cluster by snapshots, like <c>rbd mirror</c>. It is thread-safe.
/// </summary>
/// <remarks>
/// One cluster synchronizes both copies, in whichever direction is needed. Promotion and demotion involve only the
/// cluster of that copy. Two copies can become primary only if a promotion is forced.
/// </remarks>
public sealed class VolumeMirrors
{
    private readonly VolumePool _pool;

    internal VolumeMirrors(VolumePool pool) => _pool = pool;

    /// <summary>
    /// Sends the changes of a volume to its other copy, or fetches them if that is the primary one. The first call
    /// creates the other copy. Calls for the same volume should not overlap. If one is interrupted, the next one undoes
    /// what it had applied.
    /// </summary>
    /// <param name="remote">The pool in the other cluster, in which a new copy gets the same name.</param>
    /// <param name="mirror">The name of the mirror. A volume can have only one.</param>
    /// <exception cref="VolumeException">
    /// With the code VOLUME_SPLIT_BRAIN: both copies are primary, or the one that should receive changes has changes of
    /// its own.
    /// </exception>
    public Task<MirrorResult> SynchronizeAsync(
        VolumeReference volume,
        VolumePool remote,
        string mirror,
        MirrorOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(mirror);
        MirrorSynchronizer synchronizer = new(remote, mirror, options ?? new MirrorOptions(), cancellationToken);
        return synchronizer.RunAsync(_pool, volume);
    }

    /// <summary>Makes a copy read-only, so that the next synchronization hands over to the other copy.</summary>
    /// <param name="force">Whether to demote it even if it is open.</param>
    /// <exception cref="VolumeException">The volume is open or published, or is not mirrored.</exception>
    public async Task<VolumeInfo> DemoteAsync(
        VolumeReference volume,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        MirrorCopy copy = await GetAsync(volume, cancellationToken).NoContext();
        if (copy.HasRightToWrite)
        {
            await copy.SetRoleAsync(VolumeMirrorRole.Demoted, force).NoContext();
        }

        return copy.Info;
    }

    /// <summary>
    /// Makes one of the two copies of a mirrored volume the primary, which is the only writable one. If it is still
    /// receiving changes, it is rolled back to its last complete snapshot.
    /// </summary>
    /// <param name="force">
    /// Whether to promote a standby, although the other copy may have newer data and may still be in use.
    /// </param>
    /// <exception cref="VolumeException">
    /// The volume is a standby, has not received a snapshot yet, or is not mirrored.
    /// </exception>
    public async Task<VolumeInfo> PromoteAsync(
        VolumeReference volume,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        MirrorCopy copy = await GetAsync(volume, cancellationToken).NoContext();
        if (copy.Info.Operation == VolumeOperation.Import)
        {
            throw new VolumeException(
                ErrorCode.VolumeIncomplete,
                $"cannot promote volume {copy.Info}: its first copy is incomplete"
            );
        }

        // The right to write passes from a demoted primary to the other copy with the last changes, which makes that
        // copy "ready". A copy without the right, such as a standby, may lack the latest data.
        if (!copy.HasRightToWrite && !force)
        {
            throw new VolumeException(
                ErrorCode.ConfirmationRequired,
                $"cannot promote volume {copy.Info}: its other copy is primary or ready, and may have newer data; "
                    + "demote that one and wait for the next backup or, if its cluster is lost, use --force"
            );
        }

        if (!force)
        {
            copy.RequireIntactIfReady();
        }

        await copy.SetRoleAsync(VolumeMirrorRole.Primary).NoContext();

        // Partly received changes are rolled back. With force, that happens even if the receiver has the volume open.
        await copy.UndoInterruptedAsync(force).NoContext();
        return copy.Info;
    }

    /// <summary>
    /// Ends the mirroring of a primary copy, and removes its mirror snapshots. The other copy is unaffected.
    /// </summary>
    /// <exception cref="VolumeException">The volume is not the primary copy.</exception>
    public async Task<VolumeInfo> DisableAsync(VolumeReference volume, CancellationToken cancellationToken = default)
    {
        MirrorCopy copy = await GetAsync(volume, cancellationToken).NoContext();
        if (copy.Role != VolumeMirrorRole.Primary)
        {
            throw new VolumeException(
                ErrorCode.Refused,
                $"volume {copy.Info} is not the primary copy; promote it first, or remove it"
            );
        }

        await copy.RemoveSnapshotsAsync(copy.Snapshots).NoContext();
        await copy.SetRoleAsync(VolumeMirrorRole.None).NoContext();
        return copy.Info;
    }

    private async Task<MirrorCopy> GetAsync(VolumeReference volume, CancellationToken cancellationToken)
    {
        MirrorCopy? copy = await MirrorCopy.GetAsync(_pool, volume, cancellationToken).NoContext();
        if (copy is null || copy.Role == VolumeMirrorRole.None)
        {
            throw new VolumeException(ErrorCode.InvalidArgument, $"volume '{volume}' is not mirrored");
        }

        return copy;
    }
}

/// <summary>Options for <see cref="VolumeMirrors.SynchronizeAsync"/>.</summary>
public sealed record MirrorOptions
{
    /// <summary>Receives the progress.</summary>
    public IProgress<CopyProgress>? Progress { get; init; }

    /// <summary>
    /// The percentage of the time that may be spent reading from a copy that is open for writing. The default is 100.
    /// </summary>
    /// <exception cref="ArgumentOutOfRangeException">The value is not between 1 and 100.</exception>
    public int DutyCycle
    {
        get;
        init
        {
            ArgumentOutOfRangeException.ThrowIfLessThan(value, 1);
            ArgumentOutOfRangeException.ThrowIfGreaterThan(value, Pacer.UnlimitedPercent);
            field = value;
        }
    } = Pacer.UnlimitedPercent;

    /// <summary>
    /// Given the times of the remote copy's mirror snapshots, oldest first, returns the positions of those to remove.
    /// The newest snapshot is always kept, and by default it is the only one.
    /// </summary>
    public Func<DateTimeOffset[], IEnumerable<int>>? FindExpired { get; init; }

    /// <summary>The operation that the synchronization is part of, which reports why the copy waits.</summary>
    internal OperationRun? Run { get; init; }
}

/// <summary>The result of a synchronization.</summary>
/// <param name="Source">The copy that sent its changes, as it is afterward.</param>
/// <param name="Destination">The copy that received them, as it is afterward.</param>
/// <param name="Snapshot">The name of the snapshot that both now have.</param>
/// <param name="IsFull">Whether the destination was created.</param>
/// <param name="Bytes">The data that was copied.</param>
public sealed record MirrorResult(VolumeInfo Source, VolumeInfo Destination, string Snapshot, bool IsFull, long Bytes);
