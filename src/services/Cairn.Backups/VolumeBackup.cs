using System.Security.Cryptography;
using Cairn.Backups.Verification;
using Cairn.Common;
using Cairn.Maps.Commands;
using Cairn.Volumes.Copying;

namespace Cairn.Backups;

/// <summary>Backs up one volume to one target, and maintains the snapshot that the next increment needs.</summary>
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

    /// <summary>Whether the last run found unfinished backups, whose data may now be garbage.</summary>
    private bool _hasUncollectedData;

    /// <summary>The snapshot that is being read, or was read last.</summary>
    private volatile Volume? _source;

    /// <summary>Why reading from the cluster is waiting, or null. Any thread may ask.</summary>
    public string? WaitReason => _source?.WaitReason;

    /// <summary>Returns the cluster's unfinished restores, whose backups stay even if they have expired.</summary>
    public Func<CancellationToken, Task<List<OperationRecord>>>? ListRestoresAsync { get; set; }

    /// <summary>What the service has found by reading the volume's backups.</summary>
    public ChainRecord Findings { get; init; } = new();

    /// <summary>Returns whether the name of a snapshot shows that a backup to a target has created it.</summary>
    public static bool IsSnapshotFor(string target, VolumeSnapshot snapshot)
    {
        string name = snapshot.Name;
        if (name is not { Length: > SuffixDigits })
        {
            return false;
        }

        return name[..^SuffixDigits] == GetPrefix(target) && name[^SuffixDigits..].All(char.IsAsciiHexDigitLower);
    }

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

    /// <summary>Completes an interrupted backup, if there is one, and then backs up the present content.</summary>
    /// <param name="isFull">Whether to use nothing of earlier backups.</param>
    /// <returns>The backups that were completed.</returns>
    public async Task<IReadOnlyList<BackupResult>> RunAsync(string policy, bool isFull, CancellationToken token)
    {
        List<BackupInfo> backups = [.. await chain.ListAsync(token)];
        IReadOnlyList<VolumeSnapshot> snapshots = await pool.Snapshots.ListAsync(volume, token);

        // An incremental backup stores the changes since its parent's snapshot, so the volume must still have that.
        BackupInfo? newestUsableParent = backups.LastOrDefault(backup =>
            backup.CanBeParent
            && HasSnapshot(backup, snapshots)
            && !CheckPolicy.HasDamagedRecords(Findings, backup.Name)
        );

        // At most one interrupted backup is resumed.
        BackupInfo[] unfinished = [.. backups.Where(static backup => backup.IsUnfinished)];
        BackupInfo? resumable = isFull ? null : FindResumable(unfinished, newestUsableParent, snapshots);
        await RemoveUnfinishedAsync(unfinished, except: resumable, token);

        List<BackupResult> results = [];
        if (resumable is not null)
        {
            BackupResult resumed = await ResumeAsync(backups, snapshots, resumable, newestUsableParent, token);
            results.Add(resumed);
            backups.Add(resumed.Backup);
            newestUsableParent = resumed.Backup;
        }

        // Each attempt creates a snapshot. Removing the old ones first keeps them from piling up if attempts keep
        // failing early.
        await RemoveOtherSnapshotsAsync(kept: newestUsableParent, token);

        BackupInfo? parent = isFull ? null : newestUsableParent;
        BackupResult result = await BackUpNewSnapshotAsync(backups, snapshots, policy, parent, token);
        results.Add(result);

        // The next increment needs only the snapshot of the new backup.
        await RemoveOtherSnapshotsAsync(kept: result.Backup, token);
        return results;
    }

    /// <summary>
    /// Removes a policy's expired backups, and frees their space. A damaged backup stays as long as it would if intact.
    /// </summary>
    /// <param name="schedule">The policy's rules, or null if no backup expires.</param>
    public async Task PruneAsync(string policy, BackupSchedule? schedule, CancellationToken token)
    {
        BackupInfo[] expired = [];
        if (schedule is not null)
        {
            BackupInfo[] backups = await chain.ListAsync(token);
            expired = schedule.FindExpiredBackups(backups, policy);
        }

        // The newer backups may all be damaged, so the newest one that has been read back stays until another has been.
        expired = [.. expired.Where(backup => backup.Name != Findings.VerifiedBackup)];

        if (expired.Length > 0 && ListRestoresAsync is not null)
        {
            List<OperationRecord> restores = await ListRestoresAsync(token);
            HashSet<string> neededIds = [.. restores.Select(static restore => restore.Request.Backup)];
            expired = [.. expired.Where(backup => !neededIds.Contains(backup.Id))];
        }

        foreach (BackupInfo backup in expired)
        {
            await chain.RemoveAsync(backup.Name, token);
        }

        // Collecting reads every manifest, so it is skipped if nothing can have become garbage.
        if (expired.Length == 0 && !_hasUncollectedData)
        {
            return;
        }

        // CollectAsync deletes unused data. If an object that a backup needs is missing, it returns that path.
        string? missingPath = await chain.CollectAsync(token);
        if (missingPath is not null)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"backups are damaged: {missingPath} is missing; "
                    + $"run 'cairn backup create {target} {volume} --full' unless you have, and "
                    + $"remove those that fail 'cairn backup verify {target}'"
            );
        }
    }

    private static string GetPrefix(string target) => $"cairn-backup-{target}-";

    private static bool IsStillNeeded(VolumeException refusal) =>
        ErrorCodes.FromName(refusal.Code)
            is ErrorCode.VolumeInUse
                or ErrorCode.VolumeHasClones
                or ErrorCode.VolumeIncomplete;

    /// <summary>Returns whether the volume still has the snapshot that a backup was taken from.</summary>
    private static bool HasSnapshot(BackupInfo backup, IReadOnlyList<VolumeSnapshot> snapshots)
    {
        StartRecord? record = backup.Record;
        if (record is null)
        {
            return false;
        }

        // The original ID is compared, because neither the volume's ID nor the snapshot's present ID survives a move.
        return snapshots.Any(snapshot =>
            snapshot.Name == record.Snapshot
            && snapshot.OriginalId == record.SnapshotId
            && snapshot.Created == backup.Created
        );
    }

    /// <summary>
    /// Returns the last interrupted backup if its snapshot and its parent are still usable, or else null.
    /// </summary>
    /// <param name="newest">The newest backup that can be a parent.</param>
    private static BackupInfo? FindResumable(
        BackupInfo[] unfinished,
        BackupInfo? newest,
        IReadOnlyList<VolumeSnapshot> snapshots
    )
    {
        BackupInfo? last = unfinished.LastOrDefault(static backup => backup.CanBeResumed);
        if (last is null || !HasSnapshot(last, snapshots))
        {
            return null;
        }

        // The part that was stored before a loss would not match the rest.
        VolumeSnapshot snapshot = snapshots.First(candidate => candidate.Name == last.Snapshot);
        if (snapshot.Volume.IsOlderThanLoss)
        {
            return null;
        }

        string parentName = last.Record!.Parent;
        bool hasUsableParent = parentName == "" || parentName == newest?.Name;
        return hasUsableParent ? last : null;
    }

    private StartRecord CreateStartRecord(VolumeSnapshot snapshot, string policy, BackupInfo? parent)
    {
        return new StartRecord
        {
            Pool = volume.Pool,
            Volume = volume.Name,
            VolumeId = volume.Id,
            Size = snapshot.Volume.Size,
            ObjectSize = volume.ObjectSize,
            SnapshotId = snapshot.Id,
            Snapshot = snapshot.Name,
            CreatedUnixMs = snapshot.Created.ToUnixTimeMilliseconds(),
            Policy = policy,
            Parent = parent?.Name ?? "",
            Labels = { volume.Labels.ToDictionary() },
            OperationsPerSecond = volume.Limits.OperationsPerSecond,
            BytesPerSecond = volume.Limits.BytesPerSecond,
            StrictLock = volume.HasStrictLock,
        };
    }

    /// <summary>Removes interrupted backups. The next pruning frees their space.</summary>
    private async Task RemoveUnfinishedAsync(BackupInfo[] unfinished, BackupInfo? except, CancellationToken token)
    {
        _hasUncollectedData = unfinished.Length > 0;
        foreach (BackupInfo abandoned in unfinished.Where(backup => backup != except))
        {
            await chain.RemoveAsync(abandoned.Name, token);
        }
    }

    /// <summary>Removes the volume's snapshots for this target, except that of one backup.</summary>
    private async Task RemoveOtherSnapshotsAsync(BackupInfo? kept, CancellationToken token)
    {
        IReadOnlyList<VolumeSnapshot> snapshots = await pool.Snapshots.ListAsync(volume, token);
        var others = snapshots.Where(snapshot => IsSnapshotFor(target, snapshot) && snapshot.Name != kept?.Snapshot);
        await RemoveSnapshotsAsync(pool, others, token);
    }

    /// <summary>Creates a snapshot of the volume, and backs it up.</summary>
    /// <param name="parent">The backup to build on, or null for a full one.</param>
    private async Task<BackupResult> BackUpNewSnapshotAsync(
        List<BackupInfo> backups,
        IReadOnlyList<VolumeSnapshot> snapshots,
        string policy,
        BackupInfo? parent,
        CancellationToken token
    )
    {
        string snapshotName = GetPrefix(target) + RandomNumberGenerator.GetHexString(SuffixDigits, lowercase: true);
        VolumeSnapshot snapshot = await pool.Snapshots.CreateAsync(volume, snapshotName, token);

        StartRecord start = CreateStartRecord(snapshot, policy, parent);
        return await WriteAsync(backups, [snapshot, .. snapshots], start, parent, interrupted: null, token);
    }

    /// <summary>Completes an interrupted backup under a new name.</summary>
    private Task<BackupResult> ResumeAsync(
        List<BackupInfo> backups,
        IReadOnlyList<VolumeSnapshot> snapshots,
        BackupInfo interrupted,
        BackupInfo? newest,
        CancellationToken token
    )
    {
        // The writer fills the list again, with the attempts whose segments it adopts.
        StartRecord record = interrupted.Record!.Clone();
        record.Resumes.Clear();

        BackupInfo? parent = record.Parent == "" ? null : newest;
        return WriteAsync(backups, snapshots, record, parent, interrupted, token);
    }

    /// <summary>Opens the snapshots that a start record needs, and writes its backup.</summary>
    /// <param name="backups">The existing backups, after which the new name must sort.</param>
    /// <param name="parent">The backup to build on, or null for a full one.</param>
    /// <param name="interrupted">The attempt to resume, or null.</param>
    private async Task<BackupResult> WriteAsync(
        List<BackupInfo> backups,
        IReadOnlyList<VolumeSnapshot> snapshots,
        StartRecord record,
        BackupInfo? parent,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        // The parent's snapshot is read only to repair packs, but must not be removed in the meantime.
        await using Volume? parentSnapshot = parent is null
            ? null
            : await OpenSnapshotAsync(snapshots, parent.Snapshot, token);
        await using Volume source = await OpenSnapshotAsync(snapshots, record.Snapshot, token);
        _source = source;
        try
        {
            BackupWriter writer = new(chain, source, parent, engine)
            {
                ParentSnapshot = parentSnapshot,
                Suspects = new SuspectObjects(Findings),
            };
            string name = BackupChain.CreateName(backups);
            return await writer.RunAsync(name, record, interrupted, token);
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
    private Task<Volume> OpenSnapshotAsync(
        IReadOnlyList<VolumeSnapshot> snapshots,
        string snapshotName,
        CancellationToken token
    )
    {
        VolumeSnapshot snapshot = snapshots.First(candidate => candidate.Name == snapshotName);
        return pool.Snapshots.OpenAsync(volume, $"{snapshot.Id}", token);
    }
}
