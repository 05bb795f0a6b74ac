using Cairn.Client;
using Cairn.Maps.Snapshots;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Mirroring;

/// <summary>
/// One of the two copies of a mirrored volume, as last seen. A change of its mirror state fails if another process has
/// changed that state in the meantime.
/// </summary>
internal sealed class MirrorCopy(VolumePool pool, VolumeDescription description, CancellationToken token)
{
    public const string SnapshotPrefix = VolumeNames.MirrorSnapshotPrefix;

    /// <summary>The monitors' limit for one command.</summary>
    private const int MaxReleasedSnapshots = 10_000;

    private VolumeDescription _description = description;

    public VolumePool Pool => pool;

    public VolumeInfo Info => VolumeInfo.From(pool.Context, _description);

    /// <summary>A copy of the mirror state, which can be modified and passed to <see cref="SetAsync"/>.</summary>
    public VolumeMirrorState State => _description.Record.Mirror?.Clone() ?? new();

    public VolumeMirrorRole Role => State.Role;

    /// <summary>Whether the other cluster synchronizes this copy, whose monitors then protect its snapshots.</summary>
    public bool IsRemote => _description.Record.IsRemoteCopy;

    /// <summary>Whether this copy's monitors have rules by which its snapshots expire.</summary>
    public bool HasRetention => State.Retention.Count > 0;

    /// <summary>Whether an unfinished transfer or restore has left a mixture of old and new data.</summary>
    public bool IsInconsistent => _description.Record.IsInconsistent;

    /// <summary>Whether this copy holds the right to write, so that it can be promoted without force.</summary>
    public bool HasRightToWrite =>
        Role is VolumeMirrorRole.Primary or VolumeMirrorRole.Demoted or VolumeMirrorRole.Ready;

    /// <summary>The mirror's snapshots, oldest first.</summary>
    public SnapshotDescription[] Snapshots { get; } = [.. description.Snapshots.Where(static s => IsReserved(s.Name))];

    private IEnumerable<ulong> SnapshotIds => Snapshots.Select(static s => s.Id);

    /// <summary>
    /// Snapshots with the same name in both copies are taken to have the same content, so only mirrors may create them.
    /// </summary>
    public static bool IsReserved(string? name) => name?.StartsWith(SnapshotPrefix, StringComparison.Ordinal) == true;

    public static async Task<MirrorCopy> GetAsync(VolumePool pool, VolumeReference volume, CancellationToken token)
    {
        VolumeDescription description = await pool.Snapshots.DescribeAsync(volume, token).NoContext();
        return new MirrorCopy(pool, description, token);
    }

    /// <summary>
    /// Throws if another process has changed the mirror state or the snapshots. A process that has stalled must not act
    /// on what it saw before such a change.
    /// </summary>
    public async Task RequireUnchangedAsync()
    {
        MirrorCopy current = await GetAsync(pool, Info, token).NoContext();
        if (current.State.Version != State.Version || !current.SnapshotIds.SequenceEqual(SnapshotIds))
        {
            throw CreateOvertakenError();
        }
    }

    /// <summary>
    /// Throws if this copy has received the right to write, and may have lost data since. The other copy still has that
    /// data, and must not be overwritten.
    /// </summary>
    public void RequireIntactIfReady()
    {
        if (Role != VolumeMirrorRole.Ready || Snapshots.Length == 0)
        {
            return;
        }

        if (_description.Record.MayHaveLostDataSince(Snapshots[^1].Id))
        {
            throw new VolumeException(
                ErrorCode.DataCorrupt,
                $"volume {Info}, the copy that is ready, may have lost data since it was synchronized; "
                    + "run 'cairn volume promote --force' on the other copy, whose next backup repairs this one, "
                    + "or on this copy if the other is lost"
            );
        }
    }

    public VolumeException CreateOvertakenError() =>
        new(
            ErrorCode.ConcurrentChange,
            $"another process has changed the mirror of volume {Info} in the meantime; try again"
        );

    public Task SetRoleAsync(VolumeMirrorRole role, bool force = false)
    {
        VolumeMirrorState state = State;
        state.Role = role;
        return SetAsync(state, force);
    }

    /// <summary>Replaces the mirror state, and updates this object from the reply.</summary>
    public Task SetAsync(VolumeMirrorState state, bool force = false) =>
        ChangeAsync(new VolumeSetMirror { Mirror = state }, force);

    /// <summary>Replaces the rules by which the snapshots expire, which <see cref="SetAsync"/> can only add to.</summary>
    public Task ReplaceRetentionAsync(IReadOnlyCollection<RetentionRule> rules)
    {
        VolumeMirrorState state = State;
        state.SetRules(rules);
        return ChangeAsync(new VolumeSetMirror { Mirror = state, ReplacesRetention = true }, force: false);
    }

    private async Task ChangeAsync(VolumeSetMirror change, bool force)
    {
        VolumeCommand command = new() { SetMirror = change, Force = force };
        VolumeReply reply = await pool.SendAsync(Info, command, token).NoContext();
        VolumeDescription current = VolumePool.GetDescription(reply);

        // The description is taken after the command, and so may show a later change.
        VolumeMirrorRole currentRole = current.Record.Mirror?.Role ?? VolumeMirrorRole.None;
        if (currentRole != change.Mirror.Role)
        {
            throw new VolumeException(ErrorCode.ConcurrentChange, $"the role of volume {Info} has just changed");
        }

        _description = current;
    }

    public Task UndoInterruptedAsync(bool force) =>
        new VolumeImporter(pool).UndoInterruptedAsync(_description.Record, force, token);

    /// <summary>Removes the data that a loss may have left beyond the end. A diff could otherwise expose it.</summary>
    public async Task FinishShrinkAsync()
    {
        // If this copy had an interrupted job when it was last seen, undoing that job has already removed the data.
        bool hadInterruptedJob = _description.Record.IsInconsistent;
        if (Info.DataEnd > Info.Size && !hadInterruptedJob)
        {
            await pool.FinishShrinkAsync(Info, force: false, token).NoContext();
        }
    }

    /// <summary>Lets the monitors remove those of these snapshots that their rules no longer retain.</summary>
    public async Task ExpireSnapshotsAsync(IReadOnlyCollection<SnapshotDescription> snapshots)
    {
        foreach (string[] names in snapshots.Select(static s => s.Name).Chunk(MaxReleasedSnapshots))
        {
            VolumeSnapshotRemove expire = new() { Snapshots = { names }, OnlyExpired = true };
            await pool.SendAsync(Info, new VolumeCommand { SnapshotRemove = expire }, token).NoContext();
        }
    }

    /// <summary>Removes snapshots, except those that are open, have clones, or are protected from this client.</summary>
    public async Task RemoveSnapshotsAsync(IEnumerable<SnapshotDescription> snapshots)
    {
        foreach (SnapshotDescription snapshot in snapshots)
        {
            try
            {
                await pool.Snapshots.RemoveAsync(Info, [snapshot.Name], cancellationToken: token).NoContext();
            }
            catch (VolumeException e)
                when (e.Reason is ErrorCode.SnapshotNotFound or ErrorCode.VolumeInUse or ErrorCode.VolumeHasClones)
            {
                // If the snapshot still exists, the next synchronization will try to remove it again.
            }
            catch (CairnException e) when (IsRemote && ErrorCodes.FromName(e.Code) == ErrorCode.PermissionDenied)
            {
                // The snapshots are restore points, which stay until they expire by the rules of their cluster.
                return;
            }
        }
    }
}
