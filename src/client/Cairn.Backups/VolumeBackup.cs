using System.Security.Cryptography;

namespace Cairn.Backups;

/// <summary>Backs up one volume to one target, and maintains the snapshot that the next increment needs.</summary>
/// <remarks>
/// That snapshot has a name, so schedules do not remove it. If a user does, the next backup is a full one.
/// </remarks>
/// <param name="target">The target's name, which marks its snapshots.</param>
internal sealed class VolumeBackup(BackupChain chain, VolumePool pool, VolumeInfo volume, string target, DutyCycle pace)
{
    private bool _hasGarbage;

    public IProgress<long>? Progress { get; init; }

    public static bool IsSnapshotFor(string target, VolumeSnapshot snapshot) =>
        snapshot.Name is { Length: > 8 } name
        && name[..^8] == GetPrefix(target)
        && name[^8..].All(char.IsAsciiHexDigitLower);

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
            catch (VolumeException e)
                when (e is VolumeNotFoundException
                    || ErrorCodes.FromName(e.Code)
                        is ErrorCode.VolumeInUse
                            or ErrorCode.VolumeHasClones
                            or ErrorCode.VolumeIncomplete
                )
            {
                // It has been removed, or is still needed.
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

        // Neither the volume's ID nor the snapshot's present ID survives a move.
        bool HasSnapshot(BackupInfo backup) =>
            backup.Record is { } record
            && snapshots.Any(s =>
                s.Name == record.Snapshot && s.OriginalId == record.SnapshotId && s.Created == backup.Created
            );
        BackupInfo? newest = backups.LastOrDefault(backup => backup.CanBeParent && HasSnapshot(backup));
        BackupInfo[] unfinished = [.. backups.Where(static backup => backup.IsUnfinished)];
        BackupInfo? last = unfinished.LastOrDefault(static backup => backup.CanBeResumed);
        bool HasBase(BackupInfo backup) => backup.Record!.Parent == "" || backup.Record.Parent == newest?.Name;
        BackupInfo? resumable = last is not null && !isFull && HasSnapshot(last) && HasBase(last) ? last : null;
        _hasGarbage = unfinished.Length > 0;
        foreach (BackupInfo abandoned in unfinished.Where(backup => backup != resumable))
        {
            await chain.RemoveAsync(abandoned.Name, token);
        }

        List<BackupResult> results = [];
        if (resumable is not null)
        {
            StartRecord resumed = resumable.Record!.Clone();
            resumed.Resumes.Clear();
            results.Add(
                await WriteAsync(backups, snapshots, resumed, resumed.Parent == "" ? null : newest, resumable, token)
            );
            backups.Add(newest = results[0].Backup);
        }

        // This also keeps attempts that fail early from leaving a snapshot each.
        await RemoveOtherSnapshotsAsync(newest, token);
        VolumeSnapshot snapshot = await pool.Snapshots.CreateAsync(
            volume,
            GetPrefix(target) + RandomNumberGenerator.GetHexString(8, lowercase: true),
            token
        );
        StartRecord start = new()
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
            Parent = isFull ? "" : newest?.Name ?? "",
        };
        results.Add(
            await WriteAsync(backups, [snapshot, .. snapshots], start, isFull ? null : newest, interrupted: null, token)
        );
        await RemoveOtherSnapshotsAsync(results[^1].Backup, token);
        return results;
    }

    /// <summary>
    /// Removes a policy's expired backups, and frees their space. A damaged backup stays as long as it would if intact.
    /// </summary>
    public async Task PruneAsync(string policy, BackupSchedule? schedule, CancellationToken token)
    {
        BackupInfo[] expired = [];
        if (schedule is not null)
        {
            BackupInfo[] backups = await chain.ListAsync(token);
            expired = FindExpired(backups, policy, schedule);
        }

        foreach (BackupInfo backup in expired)
        {
            await chain.RemoveAsync(backup.Name, token);
        }

        // Collecting reads every manifest, so it is skipped if nothing can have become garbage.
        if ((expired.Length > 0 || _hasGarbage) && await chain.CollectAsync(token) is { } missing)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"backups are damaged: {missing} is missing; run 'cairn backup create {target} {volume} --full' unless you have, and "
                    + $"remove those that fail 'cairn backup verify {target}'"
            );
        }
    }

    private static string GetPrefix(string target) => $"cairn-backup-{target}-";

    /// <summary>
    /// An incomplete backup may never have been finished, so it must not take the place of any other.
    /// </summary>
    private static BackupInfo[] FindExpired(BackupInfo[] backups, string policy, BackupSchedule schedule)
    {
        static long GetTimeMs(BackupInfo backup) => backup.Record!.CreatedUnixMs;

        BackupInfo[] managed = [.. backups.Where(backup => !backup.IsUnfinished && backup.Record?.Policy == policy)];
        BackupInfo[] complete = [.. managed.Where(static backup => backup.IsComplete)];
        List<BackupInfo> expired = [.. schedule.FindExpired(complete, GetTimeMs)];
        foreach (BackupInfo incomplete in managed.Except(complete))
        {
            BackupInfo[] rivals = [.. managed.Where(backup => backup.IsComplete || backup == incomplete)];
            if (schedule.FindExpired(rivals, GetTimeMs).Contains(incomplete))
            {
                expired.Add(incomplete);
            }
        }

        return [.. expired];
    }

    private async Task RemoveOtherSnapshotsAsync(BackupInfo? kept, CancellationToken token) =>
        await RemoveSnapshotsAsync(
            pool,
            (await pool.Snapshots.ListAsync(volume, token)).Where(s =>
                IsSnapshotFor(target, s) && s.Name != kept?.Snapshot
            ),
            token
        );

    private async Task<BackupResult> WriteAsync(
        List<BackupInfo> backups,
        IReadOnlyList<VolumeSnapshot> snapshots,
        StartRecord record,
        BackupInfo? parent,
        BackupInfo? interrupted,
        CancellationToken token
    )
    {
        // By ID, because the name may have been given to another snapshot since it was checked.
        Task<Volume> OpenAsync(string name) =>
            pool.Snapshots.OpenAsync(volume, $"{snapshots.First(s => s.Name == name).Id}", token);

        // The parent's snapshot is not read, but must not be removed in the meantime.
        await using Volume? held = parent is null ? null : await OpenAsync(parent.Snapshot);
        await using Volume source = await OpenAsync(record.Snapshot);
        try
        {
            return await new BackupWriter(chain, source, parent, pace, Progress) { ParentSnapshot = held }.RunAsync(
                BackupChain.CreateName(backups),
                record,
                interrupted,
                token
            );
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
}
