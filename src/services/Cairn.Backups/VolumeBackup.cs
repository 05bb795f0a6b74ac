using Cairn.Backups.Verification;
using Cairn.Common;
using Cairn.Volumes.Copying;

namespace Cairn.Backups;

/// <summary>
/// Backs up snapshots of one volume to one target, and maintains the snapshot that the next increment needs.
/// <see cref="GroupBackup"/> calls the steps in order.
/// </summary>
/// <remarks>
/// That snapshot has a name, so schedules do not remove it. If a user does, the next backup is a full one.
/// </remarks>
/// <param name="target">The target's name, which marks its snapshots.</param>
internal sealed class VolumeBackup(
    BackupChain chain,
    VolumePool pool,
    VolumeInfo volume,
    string target,
    CopyEngine engine
)
{
    /// <summary>The number of random hexadecimal digits at the end of a snapshot's name.</summary>
    private const int SuffixDigits = 8;

    /// <summary>The backups that the target has shown, and those that have been written since.</summary>
    private readonly List<BackupInfo> _backups = [];

    /// <summary>The snapshots that the volume had at the start, and those that have been backed up since.</summary>
    private readonly List<VolumeSnapshot> _snapshots = [];

    /// <summary>The snapshot that is being read, or was read last.</summary>
    private volatile Volume? _source;

    public BackupChain Chain => chain;

    public VolumePool Pool => pool;

    public VolumeInfo Volume => volume;

    /// <summary>Why reading from the cluster is waiting, or null. Any thread may ask.</summary>
    public string? WaitReason => _source?.WaitReason;

    /// <summary>What the service has found by reading the volume's backups.</summary>
    public ChainRecord Findings { get; init; } = new();

    /// <summary>What each new start record says about the cluster.</summary>
    public StartRecord Origin { get; init; } = new();

    /// <summary>Whether this run has found unfinished backups, whose data may now be garbage.</summary>
    public bool HasUncollectedData { get; private set; }

    /// <summary>The newest backup that has both of its records, or null.</summary>
    public BackupInfo? Newest => _backups.LastOrDefault(static backup => backup.CanBeParent);

    /// <summary>Returns whether the name of a snapshot shows that a backup to a target has created it.</summary>
    public static bool IsSnapshotFor(string target, VolumeSnapshot snapshot) => IsSnapshotFor(target, snapshot.Name);

    /// <summary>Removes snapshots, except those that are open or have clones. The next backup tries again.</summary>
    public static async Task RemoveSnapshotsAsync(
        VolumePool pool,
        IEnumerable<VolumeSnapshot> snapshots,
        CancellationToken token
    )
    {
        foreach (VolumeSnapshot snapshot in snapshots)
        {
            try
            {
                await pool.Snapshots.RemoveAsync(snapshot.Volume, [snapshot.Name], cancellationToken: token);
            }
            catch (VolumeException e) when (e is VolumeNotFoundException || IsStillNeeded(e))
            {
                // The snapshot has already been removed, or it is still needed.
            }
        }
    }

    /// <summary>Returns a new name for a snapshot that only this target uses.</summary>
    public string CreateSnapshotName() => GetPrefix(target) + chain.CreateRandomDigits(SuffixDigits);

    /// <summary>Reads the volume's backups and snapshots. It must precede the other steps.</summary>
    public async Task LoadAsync(CancellationToken token)
    {
        _backups.AddRange(await chain.ListAsync(token));
        _snapshots.AddRange(await pool.Snapshots.ListAsync(volume, token));
    }

    /// <summary>Removes all interrupted backups.</summary>
    public Task DiscardInterruptedAsync(CancellationToken token) => RemoveUnfinishedAsync(except: null, token);

    /// <summary>Completes the last interrupted backup under a new name if it can, and removes the others.</summary>
    /// <returns>The completed backup, or null.</returns>
    public async Task<BackupResult?> ResumeInterruptedAsync(CancellationToken token)
    {
        BackupInfo? interrupted = FindResumable();
        await RemoveUnfinishedAsync(except: interrupted, token);
        if (interrupted is null)
        {
            return null;
        }

        // The writer fills the list again, with the attempts whose segments it adopts.
        StartRecord record = interrupted.Record!.Clone();
        record.Resumes.Clear();

        VolumeSnapshot snapshot = FindSnapshot(interrupted)!;
        return await WriteAsync(snapshot, record, FindParent(snapshot), interrupted, token);
    }

    /// <summary>
    /// Returns the snapshot with which this volume belongs to another volume's backup, if it has not been backed up.
    /// </summary>
    public VolumeSnapshot? FindOmittedSnapshot(BackupInfo other)
    {
        bool isMember = other.Record is not null && other.Record.Group.ContainsKey(chain.Id);
        if (!isMember || _backups.Any(backup => backup.CanBeParent && backup.IsInGroupOf(other)))
        {
            return null;
        }

        VolumeSnapshot? snapshot = FindSnapshot(other);
        return snapshot is { Volume.IsOlderThanLoss: false } ? snapshot : null;
    }

    /// <summary>Backs up a snapshot of the volume.</summary>
    /// <param name="plan">The policy, the group and whether to use nothing of earlier backups.</param>
    public Task<BackupResult> BackUpAsync(VolumeSnapshot snapshot, BackupPlan plan, CancellationToken token)
    {
        _snapshots.Add(snapshot);

        BackupInfo? parent = plan.IsFull ? null : FindParent(snapshot);
        StartRecord record = CreateStartRecord(snapshot, plan, parent);
        return WriteAsync(snapshot, record, parent, interrupted: null, token);
    }

    /// <summary>Removes the volume's snapshots for this target, except the newest on which a backup can build.</summary>
    /// <remarks>That one stays even after the backup of a user's newer snapshot, which the user may remove.</remarks>
    public async Task RemoveObsoleteSnapshotsAsync(CancellationToken token)
    {
        IEnumerable<VolumeSnapshot> bases = ListParents().Select(static parent => parent.Snapshot);
        VolumeSnapshot? kept = bases.LastOrDefault(snapshot => IsSnapshotFor(target, snapshot));

        IReadOnlyList<VolumeSnapshot> snapshots = await pool.Snapshots.ListAsync(volume, token);
        var obsolete = snapshots.Where(snapshot => IsSnapshotFor(target, snapshot) && snapshot.Name != kept?.Name);
        await RemoveSnapshotsAsync(pool, obsolete, token);

        // The backup of a user's older snapshot would otherwise build on one of those that have just been removed.
        _snapshots.RemoveAll(snapshot => IsSnapshotFor(target, snapshot) && snapshot.Name != kept?.Name);
    }

    private static string GetPrefix(string target) => $"cairn-backup-{target}-";

    private static bool IsSnapshotFor(string target, string name)
    {
        if (name.Length <= SuffixDigits)
        {
            return false;
        }

        return name[..^SuffixDigits] == GetPrefix(target) && name[^SuffixDigits..].All(char.IsAsciiHexDigitLower);
    }

    private static bool IsStillNeeded(VolumeException refusal) =>
        ErrorCodes.FromName(refusal.Code)
            is ErrorCode.VolumeInUse
                or ErrorCode.VolumeHasClones
                or ErrorCode.VolumeIncomplete;

    /// <summary>Returns the snapshot that a backup was taken from, or null if the volume no longer has it.</summary>
    private VolumeSnapshot? FindSnapshot(BackupInfo backup) => _snapshots.Find(backup.IsOf);

    /// <summary>Lists the backups on which a new one can build, in the order of their snapshots.</summary>
    /// <remarks>An increment stores the changes since its parent's snapshot, so the volume must still have that.</remarks>
    private IEnumerable<(BackupInfo Backup, VolumeSnapshot Snapshot)> ListParents()
    {
        List<(BackupInfo Backup, VolumeSnapshot Snapshot)> parents = [];
        foreach (BackupInfo backup in _backups.Where(static backup => backup.CanBeParent))
        {
            VolumeSnapshot? snapshot = FindSnapshot(backup);
            if (snapshot is not null && !CheckPolicy.HasDamagedRecords(Findings, backup.Name))
            {
                parents.Add((backup, snapshot));
            }
        }

        return parents.OrderBy(static parent => parent.Snapshot.Id);
    }

    /// <summary>Returns the backup on which that of a snapshot builds. Changes can only be listed forward in time.</summary>
    private BackupInfo? FindParent(VolumeSnapshot snapshot) =>
        ListParents()
            .Where(parent => parent.Snapshot.Id <= snapshot.Id)
            .Select(static parent => parent.Backup)
            .LastOrDefault();

    /// <summary>
    /// Returns the last interrupted backup if its snapshot is still usable, and its parent is the one that a new backup
    /// would have. A full backup that does not fit into the target therefore does not block the increments.
    /// </summary>
    private BackupInfo? FindResumable()
    {
        BackupInfo? last = _backups.LastOrDefault(static backup => backup.CanBeResumed);
        VolumeSnapshot? snapshot = last is null ? null : FindSnapshot(last);
        if (last is null || snapshot is null)
        {
            return null;
        }

        // The part that was stored before a loss would not match the rest.
        if (snapshot.Volume.IsOlderThanLoss)
        {
            return null;
        }

        string parentName = FindParent(snapshot)?.Name ?? "";
        return last.Record!.Parent == parentName ? last : null;
    }

    private StartRecord CreateStartRecord(VolumeSnapshot snapshot, BackupPlan plan, BackupInfo? parent)
    {
        return new StartRecord(Origin)
        {
            Pool = volume.Pool,
            Volume = volume.Name,
            VolumeId = volume.Id,
            OriginalPool = volume.Identity.Pool,
            OriginalId = volume.Identity.Id,
            Size = snapshot.Volume.Size,
            ObjectSize = volume.ObjectSize,
            SnapshotId = snapshot.OriginalId,
            Snapshot = snapshot.Name,
            CreatedUnixMs = snapshot.Created.ToUnixTimeMilliseconds(),
            IsOfExistingSnapshot = !IsSnapshotFor(target, snapshot),
            Target = target,
            Policy = plan.Policy,
            Group = { plan.Group },
            Parent = parent?.Name ?? "",
            Labels = { volume.Labels.ToDictionary() },
            OperationsPerSecond = volume.Limits.OperationsPerSecond,
            BytesPerSecond = volume.Limits.BytesPerSecond,
            StrictLock = volume.HasStrictLock,
        };
    }

    /// <summary>Removes interrupted backups. The next pruning frees their space.</summary>
    private async Task RemoveUnfinishedAsync(BackupInfo? except, CancellationToken token)
    {
        BackupInfo[] unfinished = [.. _backups.Where(static backup => backup.IsUnfinished)];
        HasUncollectedData = unfinished.Length > 0;

        foreach (BackupInfo abandoned in unfinished.Where(backup => backup != except))
        {
            await chain.SupersedeAsync(abandoned.Name, token);

            // A full backup may have filled the target. No other backup can have used its data.
            if (except is null && abandoned.Record?.Parent == "" && Newest is not null)
            {
                await chain.TryCollectAsync(token);
            }
        }
    }

    /// <summary>Opens the snapshots that a start record needs, and writes its backup.</summary>
    /// <param name="parent">The backup to build on, or null for a full one.</param>
    /// <param name="interrupted">The attempt to resume, or null.</param>
    private async Task<BackupResult> WriteAsync(
        VolumeSnapshot snapshot,
        StartRecord record,
        BackupInfo? parent,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        // The parent's snapshot is read only to repair packs, but must not be removed in the meantime.
        await using Volume? parentSnapshot = parent is null ? null : await OpenAsync(FindSnapshot(parent)!, token);
        await using Volume source = await OpenAsync(snapshot, token);
        _source = source;

        try
        {
            BackupWriter writer = new(chain, source, parent, engine)
            {
                ParentSnapshot = parentSnapshot,
                Suspects = new SuspectObjects(Findings),
            };
            BackupResult result = await writer.RunAsync(chain.CreateName(_backups), record, interrupted, token);

            _backups.Add(result.Backup with { CanBeParent = true });
            return result;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            throw new BackupException(
                e.Code,
                $"the previous backup is damaged: {e.Message}; run 'cairn backup create {target} {volume} --full'",
                e
            );
        }
    }

    /// <summary>
    /// Opens a snapshot by its ID, because its name may have been given to another one since it was checked.
    /// </summary>
    private Task<Volume> OpenAsync(VolumeSnapshot snapshot, CancellationToken token) =>
        pool.Snapshots.OpenAsync(volume, $"{snapshot.Id}", token);
}

/// <summary>What the backups of all members of a group have in common.</summary>
/// <param name="Policy">The name of the policy, or an empty string for a backup that is created by hand.</param>
/// <param name="Group">The POOL/NAME of each member by the ID of its chain. It is empty for a single volume.</param>
/// <param name="IsFull">Whether to use nothing of earlier backups.</param>
internal sealed record BackupPlan(string Policy, IDictionary<string, string> Group, bool IsFull);
