using Cairn.Backups;
using Cairn.Simulation.VolumeLosses;
using Cairn.Volumes;

namespace Cairn.Simulation.Backups;

/// <summary>Ends a history: once the faults are over, backups must work again, and all garbage must be freed.</summary>
/// <param name="createCommand">Returns a command that is not killed.</param>
internal sealed class BackupAuditor(BackupWorld world, BackupChecker checker, Func<BackupCommand> createCommand)
{
    private const string Recovery = "the next backup works after the faults";
    private const string NoGarbage = "no garbage remains";

    private BackupRepository Stored => world.Open(world.Target.Stored);

    public async Task RunAsync()
    {
        await checker.CheckStoredFilesAsync();
        List<BackupInfo> newest = await BackUpAfterScrubAsync();
        await checker.CheckWrittenFilesAsync();

        await RemoveBackupsAsync(newest);
        await checker.CheckWrittenFilesAsync();
        await RequireNoGarbageAsync();

        // A killed process keeps its snapshots open until its session expires, which may be after the last backup.
        if (world.Scenario.KillShare == 0)
        {
            await RequireOneSnapshotEachAsync();
        }
    }

    private async Task RequireOneSnapshotEachAsync()
    {
        foreach (BackupGuest guest in world.Guests)
        {
            IReadOnlyList<VolumeSnapshot> snapshots = await guest.ListSnapshotsAsync();
            int count = snapshots.Count(static snapshot =>
                VolumeBackup.IsSnapshotFor(BackupCommand.TargetName, snapshot)
            );
            if (count != 1)
            {
                throw new ViolationException(NoGarbage, $"{guest.Info} has {count} snapshots for the target");
            }
        }
    }

    /// <summary>Backs up all volumes, and returns their new backups, which restore exactly.</summary>
    private async Task<List<BackupInfo>> BackUpAfterScrubAsync()
    {
        foreach (BackupGuest guest in world.Guests)
        {
            await createCommand().CheckAsync(BackupModel.GetChain(guest), isScrub: true);
        }

        List<BackupResult> results = await BackUpAsync();
        List<BackupInfo> newest = [.. results.TakeLast(world.Guests.Count).Select(static result => result.Backup)];
        foreach (BackupInfo backup in newest)
        {
            string? error = await world.Model.RestoreAsync(Stored, backup);
            if (error is null)
            {
                continue;
            }

            // A check does not read interrupted backups, so their damage is found only after they have been resumed.
            bool isResumed = results.Any(result => result.IsResumed && result.Backup.Chain == backup.Chain);
            if (!isResumed || !world.Target.HasPermanentDamage)
            {
                throw new ViolationException(Recovery, $"{backup.Id}: {error}");
            }

            world.Count("checked", "second backup after a damaged one was resumed");
            return await BackUpAfterScrubAsync();
        }

        return newest;
    }

    private async Task<List<BackupResult>> BackUpAsync(bool isFull = false)
    {
        BackupCommand command = createCommand();
        try
        {
            await command.BackUpAsync(new BackupRequest(world.Guests, Policy: "") { IsFull = isFull });
        }
        catch (BackupException) when (command.Results.Count > 0)
        {
            // Only the pruning has failed. The removals below must deal with its cause.
        }
        catch (BackupException e) when (!isFull && e.Message.Contains("--full", StringComparison.Ordinal))
        {
            world.Count("checked", "remedy: a full backup");
            return await BackUpAsync(isFull: true);
        }
        catch (BackupException e)
        {
            throw new ViolationException(Recovery, e.Message);
        }

        return command.Results;
    }

    /// <summary>Removes the backups that cannot be restored and some others, and adopts the rest if necessary.</summary>
    private async Task RemoveBackupsAsync(List<BackupInfo> newest)
    {
        HashSet<string> restorable = await checker.CheckStoredFilesAsync();
        IEnumerable<string> retained = world.Model.Retained.Select(static backup => backup.Id);
        foreach (string id in retained.Except(restorable))
        {
            world.Model.Release(id);
        }

        List<string> listed = await Stored.ListAsync().Select(static backup => backup.Id).ToListAsync();
        IEnumerable<string> older = listed.Except(newest.Select(static backup => backup.Id));
        string[] removed = [.. listed.Except(restorable).Union(world.Random.PickSome(older, 0.5))];
        try
        {
            await createCommand().RemoveAsync(removed);
            await CollectAsync();
        }
        catch (BackupException e) when (e.Message.Contains("cairn backup adopt", StringComparison.Ordinal))
        {
            world.Count("checked", "remedy: an adoption");
            await createCommand().AdoptAsync();
            await CollectAsync();
        }
    }

    /// <summary>Frees space as each volume's next removal would.</summary>
    private async Task CollectAsync()
    {
        foreach (BackupGuest guest in world.Guests)
        {
            await createCommand().CollectAsync(BackupModel.GetChain(guest));
        }
    }

    /// <summary>Requires that restoring all backups reads every file, apart from tombstones and their own markers.</summary>
    private async Task RequireNoGarbageAsync()
    {
        TargetFiles files = world.Target.Stored;
        files.ReadPaths.Clear();
        List<string> markers = [];
        await foreach (BackupInfo backup in Stored.ListAsync())
        {
            string? error = await world.Model.RestoreAsync(Stored, backup);
            if (error is not null)
            {
                throw new ViolationException("removals damage no other backup", $"{backup.Id}: {error}");
            }

            markers.Add($"data/{backup.Chain}/{backup.Name}/{ChainState.Marker}");
        }

        IEnumerable<string> unread = files.Paths.Except(files.ReadPaths).Except(markers);
        string? garbage = unread.FirstOrDefault(static path => Path.GetExtension(path) != ChainState.Tombstone);
        if (garbage is not null)
        {
            throw new ViolationException(NoGarbage, garbage);
        }
    }
}
