namespace Cairn.Backups;

/// <summary>Backs up one or more volumes at one instant. Each has a chain of its own.</summary>
/// <remarks>
/// The start record of each member names all members. A group's restore point is complete when all of them have a backup
/// of its snapshot, so it needs no record of its own. After a kill, the next run first completes that point.
/// </remarks>
internal sealed class GroupBackup(IReadOnlyList<VolumeBackup> members)
{
    /// <summary>The most volumes in a group. The IDs of more would not fit into the request of an operation.</summary>
    public const int MaxVolumes = 100;

    /// <inheritdoc cref="BackupPlan" path="/param[@name='Policy']"/>
    public string Policy { get; init; } = "";

    /// <summary>Whether to use nothing of earlier backups.</summary>
    public bool IsFull { get; init; }

    /// <summary>The name or ID of the snapshot to back up, or an empty string to create one.</summary>
    public string ExistingSnapshot { get; init; } = "";

    /// <summary>Runs the creation of the snapshot, for example while the guests' file systems are frozen.</summary>
    public SnapshotWrapper AroundSnapshot { get; init; } = static (create, token) => create(token);

    /// <summary>Why reading from the cluster is waiting, or null. Any thread may ask.</summary>
    public string? WaitReason =>
        members.Select(static member => member.WaitReason).FirstOrDefault(static reason => reason is not null);

    /// <summary>Finds a snapshot that all volumes have, and that one command has created for all of them.</summary>
    /// <exception cref="BackupException">The volumes' snapshots are from different instants.</exception>
    public static async Task<IReadOnlyList<VolumeSnapshot>> FindSnapshotsAsync(
        IEnumerable<(VolumePool Pool, VolumeInfo Volume)> volumes,
        string name,
        CancellationToken token
    )
    {
        List<VolumeSnapshot> snapshots = [];
        foreach ((VolumePool pool, VolumeInfo volume) in volumes)
        {
            snapshots.Add(await pool.Snapshots.GetAsync(volume, name, token));
        }

        VolumeSnapshot? other = snapshots.Find(snapshot => snapshot.OriginalId != snapshots[0].OriginalId);
        if (other is not null)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"{snapshots[0].Volume} and {other.Volume} were not created by one command, so they are not a group; "
                    + "back them up separately"
            );
        }

        return snapshots;
    }

    /// <summary>Completes what an interrupted run has left, and then backs up the snapshot.</summary>
    /// <returns>The backups that were completed, in that order.</returns>
    public async Task<IReadOnlyList<BackupResult>> RunAsync(CancellationToken token)
    {
        foreach (VolumeBackup member in members)
        {
            await member.LoadAsync(token);
        }

        List<BackupResult> results = [];
        if (IsFull)
        {
            await DiscardInterruptedAsync(token);
        }
        else
        {
            await ResumeInterruptedAsync(results, token);
            await CompleteRestorePointsAsync(results, token);
        }

        // Each attempt creates a snapshot. Removing the old ones first keeps them from piling up if attempts keep
        // failing early.
        await RemoveObsoleteSnapshotsAsync(token);

        IReadOnlyList<VolumeSnapshot> snapshots = await GetSnapshotsAsync(token);
        BackupPlan plan = new(Policy, DescribeGroup(), IsFull);
        foreach ((VolumeBackup member, VolumeSnapshot snapshot) in members.Zip(snapshots))
        {
            // The interrupted backup that has just been completed may be the one that is asked for.
            bool isDone = results.Any(result => IsBackupOf(result.Backup, member, snapshot, plan));
            if (!isDone)
            {
                results.Add(await member.BackUpAsync(snapshot, plan, token));
            }
        }

        await RemoveObsoleteSnapshotsAsync(token);
        return results;
    }

    /// <summary>Removes the expired backups of the policy, and frees space.</summary>
    public Task PruneAsync(ExpiryRules rules, CancellationToken token)
    {
        IEnumerable<PrunedChain> chains = members.Select(static member => new PrunedChain(
            member.Chain,
            member.Findings.VerifiedBackup,
            member.HasUncollectedData
        ));
        return ChainPruner.RunAsync([.. chains], rules, token);
    }

    private static bool IsBackupOf(BackupInfo backup, VolumeBackup member, VolumeSnapshot snapshot, BackupPlan plan) =>
        backup.Chain == member.Chain.Id
        && backup.IsOf(snapshot)
        && backup.Record!.Group.Keys.ToHashSet().SetEquals(plan.Group.Keys);

    private Dictionary<string, string> DescribeGroup()
    {
        if (members.Count == 1)
        {
            return [];
        }

        return members.ToDictionary(static member => member.Chain.Id, static member => $"{member.Volume}");
    }

    private async Task DiscardInterruptedAsync(CancellationToken token)
    {
        foreach (VolumeBackup member in members)
        {
            await member.DiscardInterruptedAsync(token);
        }
    }

    private async Task ResumeInterruptedAsync(List<BackupResult> results, CancellationToken token)
    {
        foreach (VolumeBackup member in members)
        {
            BackupResult? resumed = await member.ResumeInterruptedAsync(token);
            if (resumed is not null)
            {
                results.Add(resumed);
            }
        }
    }

    /// <summary>
    /// Backs up the members that an earlier run has not reached. A member that keeps failing thus stops the group here,
    /// instead of letting the others pile up backups that belong to no complete restore point.
    /// </summary>
    private async Task CompleteRestorePointsAsync(List<BackupResult> results, CancellationToken token)
    {
        BackupInfo[] newest = [.. members.Select(static member => member.Newest).OfType<BackupInfo>()];
        foreach (BackupInfo point in newest)
        {
            foreach (VolumeBackup member in members)
            {
                VolumeSnapshot? omitted = member.FindOmittedSnapshot(point);
                if (omitted is not null)
                {
                    BackupPlan plan = new(point.Policy, point.Record!.Group, IsFull: false);
                    BackupResult result = await member.BackUpAsync(omitted, plan, token);
                    results.Add(result with { IsResumed = true });
                }
            }
        }
    }

    private async Task RemoveObsoleteSnapshotsAsync(CancellationToken token)
    {
        foreach (VolumeBackup member in members)
        {
            await member.RemoveObsoleteSnapshotsAsync(token);
        }
    }

    /// <summary>Finds or creates the snapshot of each member.</summary>
    private async Task<IReadOnlyList<VolumeSnapshot>> GetSnapshotsAsync(CancellationToken token)
    {
        if (ExistingSnapshot != "")
        {
            var described = members.Select(static member => (member.Pool, member.Volume));
            return await FindSnapshotsAsync(described, ExistingSnapshot, token);
        }

        (VolumePool, VolumeReference)[] volumes =
        [
            .. members.Select(static member => (member.Pool, (VolumeReference)member.Volume)),
        ];
        string name = members[0].CreateSnapshotName();

        IReadOnlyList<VolumeSnapshot> snapshots = [];
        await AroundSnapshot(CreateAsync, token);
        return snapshots;

        async Task CreateAsync(CancellationToken stopping) =>
            snapshots = await VolumeSnapshots.CreateGroupAsync(volumes, name, stopping);
    }
}

/// <summary>Runs the function that creates a snapshot exactly once, with any steps before and after it.</summary>
internal delegate Task SnapshotWrapper(Func<CancellationToken, Task> create, CancellationToken token);
