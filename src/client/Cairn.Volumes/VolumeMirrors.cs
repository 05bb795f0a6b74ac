using Cairn.Client;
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
    /// <param name="remote">
    /// The pool in the other cluster, in which a new copy gets the same name, or POOL.NAME if the copy of a volume of
    /// another pool has that. A standby follows the renames of its source.
    /// </param>
    /// <param name="mirror">The name of the mirror. A volume can have only one.</param>
    /// <exception cref="VolumeException">
    /// With the code VOLUME_SPLIT_BRAIN: both copies are primary, or the one that should receive changes has changes of
    /// its own.
    /// </exception>
    public async Task<MirrorResult> SynchronizeAsync(
        VolumeReference volume,
        VolumePool remote,
        string mirror,
        MirrorOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        IReadOnlyList<MirrorResult> results = await SynchronizeGroupAsync(
                [(_pool, volume)],
                remote,
                mirror,
                options,
                cancellationToken
            )
            .NoContext();
        return results[0];
    }

    /// <summary>
    /// Synchronizes several volumes from one group snapshot, one after the other. Each standby records the group, so
    /// that <see cref="PromoteGroupAsync"/> finds an instant that all of them have, even after an interruption.
    /// </summary>
    /// <param name="volumes">1 to 1,000 distinct volumes with their pools. All pools must belong to the same client.</param>
    /// <returns>The result for each volume, in their order.</returns>
    /// <remarks>While only some of the volumes have failed over, those in each cluster form a group of their own.</remarks>
    /// <inheritdoc cref="SynchronizeAsync"/>
    public static async Task<IReadOnlyList<MirrorResult>> SynchronizeGroupAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        VolumePool remote,
        string mirror,
        MirrorOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentException.ThrowIfNullOrEmpty(mirror);
        ArgumentOutOfRangeException.ThrowIfZero(volumes.Count);
        MirrorSynchronizer synchronizer = new(remote, mirror, options ?? new MirrorOptions(), cancellationToken);
        return await synchronizer.RunAsync(volumes).NoContext();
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
    /// receiving changes, it is rolled back to its last complete snapshot, whatever the rest of its group has. The
    /// copy that another cluster synchronizes gets the labels, limits and lock mode of its source, and can be promoted
    /// only by a client that manages volumes.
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
        await new MirrorPromoter(force, cancellationToken).PromoteAloneAsync(copy).NoContext();
        return copy.Info;
    }

    /// <summary>
    /// Promotes several copies like <see cref="PromoteAsync"/>, but rolls the standbys of a group back to the newest
    /// snapshot that all of its members have. If it is interrupted, repeat it with the same volumes.
    /// </summary>
    /// <returns>The result for each distinct volume, in their order.</returns>
    /// <exception cref="VolumeException">
    /// A copy cannot be promoted, or the members of a group would have the content of different instants, for example
    /// because one that is ahead is not among the volumes. Or the rollback would undo more than one interrupted round,
    /// or a backup that was made without the group. Nothing was changed.
    /// </exception>
    public static async Task<IReadOnlyList<MirrorPromotion>> PromoteGroupAsync(
        IReadOnlyList<(VolumePool Pool, VolumeReference Volume)> volumes,
        bool force = false,
        CancellationToken cancellationToken = default
    )
    {
        List<MirrorCopy> copies = [];
        foreach ((VolumePool pool, VolumeReference volume) in volumes)
        {
            copies.Add(await pool.Mirrors.GetAsync(volume, cancellationToken).NoContext());
        }

        MirrorPromoter promoter = new(force, cancellationToken);
        return await promoter.PromoteTogetherAsync([.. copies.DistinctBy(static copy => copy.Info.Id)]).NoContext();
    }

    /// <summary>Returns the rules by which the mirror snapshots of a copy expire.</summary>
    /// <exception cref="VolumeException">The volume is not a copy that another cluster synchronizes.</exception>
    public async Task<MirrorRetention> GetRetentionAsync(
        VolumeReference volume,
        CancellationToken cancellationToken = default
    )
    {
        MirrorCopy copy = await GetRemoteCopyAsync(volume, cancellationToken).NoContext();
        VolumeMirrorState state = copy.State;
        SnapshotRule[] rules = [.. state.GetRules().Select(static rule => SnapshotRule.Parse($"{rule}"))];
        int exempt = copy.Snapshots.Count(snapshot => snapshot.CreatedUnixMs <= state.RetentionSinceUnixMs);
        return new MirrorRetention(rules, exempt);
    }

    /// <summary>
    /// Replaces the rules by which the mirror snapshots of a copy expire, which needs a client that manages volumes. They
    /// apply to all of those snapshots, from the next synchronization on. That also adds its own rules again.
    /// </summary>
    /// <param name="rules">Up to 16 rules. Without any, no snapshot expires.</param>
    /// <inheritdoc cref="GetRetentionAsync" path="/exception"/>
    public async Task SetRetentionAsync(
        VolumeReference volume,
        IEnumerable<SnapshotRule> rules,
        CancellationToken cancellationToken = default
    )
    {
        MirrorCopy copy = await GetRemoteCopyAsync(volume, cancellationToken).NoContext();
        await copy.ReplaceRetentionAsync([.. rules.Select(VolumeSnapshots.ToRetentionRule)]).NoContext();
    }

    /// <summary>
    /// Ends the mirroring of a primary copy. The other copy is unaffected. In the cluster that synchronizes them, the
    /// mirror snapshots are removed. In the other one, they become ordinary snapshots, named "mirrored-...".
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

        if (!copy.IsRemote)
        {
            await copy.RemoveSnapshotsAsync(copy.Snapshots).NoContext();
        }

        await copy.SetRoleAsync(VolumeMirrorRole.None).NoContext();
        return copy.Info;
    }

    private async Task<MirrorCopy> GetRemoteCopyAsync(VolumeReference volume, CancellationToken cancellationToken)
    {
        MirrorCopy copy = await GetAsync(volume, cancellationToken).NoContext();
        if (!copy.IsRemote)
        {
            throw new VolumeException(
                ErrorCode.InvalidArgument,
                $"volume {copy.Info} has no restore points in this cluster; use its copy in '{copy.State.Target}'"
            );
        }

        return copy;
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
    /// The rules to add to those by which the other cluster expires the remote copy's snapshots. They never shorten
    /// that retention. While the copy has no rules, all of its snapshots are kept, unless this is null (the default) and
    /// the client manages the remote pool, which then keeps only the newest.
    /// </summary>
    public IReadOnlyList<SnapshotRule>? Retention { get; init; }

    /// <summary>
    /// Runs around the creation of the snapshot, for example to freeze and thaw file systems. It must call its first
    /// argument once. It is not used for sources in the other cluster, and an exception ends the synchronization.
    /// </summary>
    public Func<Func<CancellationToken, Task>, CancellationToken, Task>? AroundSnapshot { get; init; }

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

/// <summary>The result of the promotion of one copy.</summary>
/// <param name="Volume">The copy, as it is afterward.</param>
/// <param name="RolledBackTo">
/// The snapshot to which it was rolled back because it was ahead of its group, or an empty string.
/// </param>
public sealed record MirrorPromotion(VolumeInfo Volume, string RolledBackTo);

/// <summary>How the mirror snapshots of a copy expire.</summary>
/// <param name="Rules">The rules. Without any, no snapshot expires.</param>
/// <param name="ExemptSnapshots">The number of snapshots that are older than the first rule, and so never expire.</param>
public sealed record MirrorRetention(IReadOnlyList<SnapshotRule> Rules, int ExemptSnapshots);
