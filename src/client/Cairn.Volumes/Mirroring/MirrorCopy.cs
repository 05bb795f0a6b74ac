using Cairn.Maps.Volumes;
using Cairn.Volumes.Transfer;

namespace Cairn.Volumes.Mirroring;

/// <summary>
/// One of the two copies of a mirrored volume, as last seen. A change of its role fails if another has come first.
/// </summary>
internal sealed class MirrorCopy(VolumePool pool, VolumeDescription description, CancellationToken token)
{
    public const string SnapshotPrefix = "cairn-mirror-";

    private VolumeDescription _description = description;

    public VolumePool Pool => pool;

    public VolumeInfo Info => VolumeInfo.From(pool.Context, _description);

    /// <summary>The state, to be modified and passed to <see cref="SetAsync"/>.</summary>
    public VolumeMirrorState State => _description.Record.Mirror?.Clone() ?? new();

    public VolumeMirrorRole Role => State.Role;

    /// <summary>Whether it can be promoted without force.</summary>
    public bool HasRight => Role is VolumeMirrorRole.Primary or VolumeMirrorRole.Demoted or VolumeMirrorRole.Ready;

    /// <summary>The mirror's snapshots, oldest first.</summary>
    public SnapshotDescription[] Snapshots { get; } = [.. description.Snapshots.Where(static s => IsReserved(s.Name))];

    /// <summary>
    /// Snapshots with the same name in both copies are taken to have the same content, so only mirrors may create them.
    /// </summary>
    public static bool IsReserved(string? name) => name?.StartsWith(SnapshotPrefix, StringComparison.Ordinal) == true;

    public static async Task<MirrorCopy> GetAsync(VolumePool pool, VolumeReference volume, CancellationToken token) =>
        new(pool, await pool.Snapshots.DescribeAsync(volume, token).NoContext(), token);

    /// <summary>
    /// A process that has stalled must not act on what it saw before another one changed the role or the snapshots.
    /// </summary>
    public async Task RequireUnchangedAsync()
    {
        MirrorCopy now = await GetAsync(pool, Info, token).NoContext();
        if (
            now.State.Version != State.Version
            || !now.Snapshots.Select(static s => s.Id).SequenceEqual(Snapshots.Select(static s => s.Id))
        )
        {
            throw CreateOvertakenError();
        }
    }

    public VolumeException CreateOvertakenError() =>
        new(
            ErrorCode.ConcurrentChange,
            $"another process has changed the mirror of volume {Info} in the meantime; try again"
        );

    public Task SetRoleAsync(VolumeMirrorRole role, bool force = false) => SetAsync(new(State) { Role = role }, force);

    public async Task SetAsync(VolumeMirrorState state, bool force = false)
    {
        VolumeCommand command = new()
        {
            SetMirror = new VolumeSetMirror { Mirror = state },
            Force = force,
        };
        VolumeDescription now = VolumePool.GetDescription(await pool.SendAsync(Info, command, token).NoContext());

        // The description is taken after the command, and so may show a later change.
        _description =
            (now.Record.Mirror?.Role ?? VolumeMirrorRole.None) == state.Role
                ? now
                : throw new VolumeException(ErrorCode.ConcurrentChange, $"the role of volume {Info} has just changed");
    }

    public Task UndoInterruptedAsync(bool force) =>
        new VolumeImporter(pool).UndoInterruptedAsync(_description.Record, force, token);

    /// <summary>Removes snapshots, except those that are open or have clones.</summary>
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
                // The next synchronization tries again.
            }
        }
    }
}
