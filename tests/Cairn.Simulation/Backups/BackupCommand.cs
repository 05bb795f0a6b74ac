using Cairn.Backups;
using Cairn.Backups.Records;
using Cairn.Backups.Verification;
using Cairn.Simulation.VolumeLosses;
using Cairn.Volumes;
using Cairn.Volumes.Copying;

namespace Cairn.Simulation.Backups;

/// <summary>What a backup is asked to do.</summary>
/// <param name="Policy">The policy's name, or an empty string for a manual backup.</param>
internal sealed record BackupRequest(IReadOnlyList<BackupGuest> Members, string Policy)
{
    public bool IsFull { get; init; }

    public string ExistingSnapshot { get; init; } = "";

    /// <summary>Is called once the new snapshot exists.</summary>
    public Action OnSnapshot { get; init; } = static () => { };
}

/// <summary>Runs the product's code for one command, as the command line and the service do, and updates the model.</summary>
internal sealed class BackupCommand(BackupWorld world, VolumePool pool, TargetConnection connection)
{
    public const string TargetName = "target";

    private BackupRepository Repository => world.Open(connection);

    /// <summary>The backups that this command has reported as created.</summary>
    public List<BackupResult> Results { get; } = [];

    /// <summary>Backs up and then prunes, in the order of the product's <c>BackupRun</c>.</summary>
    public async Task BackUpAsync(BackupRequest request)
    {
        List<VolumeBackup> members = [];
        foreach (BackupGuest guest in request.Members)
        {
            members.Add(await CreateMemberAsync(guest, request.Policy));
        }

        GroupBackup group = new(members)
        {
            Policy = request.Policy,
            IsFull = request.IsFull,
            ExistingSnapshot = request.ExistingSnapshot,
            AroundSnapshot = async (create, token) =>
            {
                await create(token);
                request.OnSnapshot();
            },
        };

        try
        {
            Results.AddRange(await group.RunAsync(CancellationToken.None));
        }
        catch (BackupException)
        {
            await PruneAfterFailureAsync(group, members);
            throw;
        }

        foreach (BackupResult result in Results)
        {
            world.Model.Acknowledge(result.Backup);
            world.Cluster.Trace($"created {result.Backup.Id}");
            world.Count("done", Describe(result));
        }

        await PruneAsync(group, members);
    }

    public async Task CheckAsync(string chain, bool isScrub)
    {
        VerificationProgress progress = new(caller: null, static (_, _, _) => { });
        ChainRecord record = await ChainCheck.RunAsync(
            Repository.GetChain(chain),
            world.GetFindings(chain),
            isScrub,
            progress,
            CancellationToken.None
        );
        world.Findings[chain] = record;
        world.Count("done", record.DamagedBackups.Count > 0 ? "check that finds damage" : "check");
    }

    public async Task RemoveSomeAsync()
    {
        List<BackupInfo> listed = await Repository.ListAsync().ToListAsync();
        List<BackupInfo> chosen = world.Random.PickSome(listed, 0.3);
        await RemoveAsync([.. chosen.Select(static backup => backup.Id)]);
    }

    public async Task RemoveAsync(IReadOnlyCollection<string> ids)
    {
        foreach (string id in ids)
        {
            world.Cluster.Trace($"removing {id}");
            world.Model.Release(id);
        }

        await Repository.RemoveAsync(ids);
        world.Cluster.Coverage.Count("done", "removal", ids.Count);
    }

    public Task CollectAsync(string chain) => Repository.GetChain(chain).CollectAsync(CancellationToken.None);

    /// <summary>Adopts backups as the guide says: only if none is missing from the list.</summary>
    public async Task AdoptAsync()
    {
        BackupAdoption plan = await Repository.PlanAdoptionAsync();
        IEnumerable<BackupInfo> expected = world.Model.Retained.Where(backup => plan.Chains.Contains(backup.Chain));
        bool isAnyMissing = expected.Any(backup => plan.Backups.All(listed => listed.Id != backup.Id));
        if (plan.Chains.Count == 0 || isAnyMissing)
        {
            return;
        }

        foreach (string id in plan.Lost)
        {
            world.Model.Release(id);
        }

        await Repository.AdoptAsync(plan.Code);
        world.Count("done", "adoption");
    }

    /// <summary>Restores a backup that the target lists, or all members of its group.</summary>
    public async Task RestoreSomeAsync()
    {
        List<BackupInfo> listed = await Repository.ListAsync().ToListAsync();
        if (listed.Count == 0)
        {
            return;
        }

        BackupInfo backup = world.Random.Pick(listed);
        IReadOnlyList<BackupInfo> members =
            backup.Group.Count > 0 ? await Repository.GetGroupAsync(backup.Id) : [backup];
        foreach (BackupInfo member in members)
        {
            LostRanges? skipped = world.Random.NextBool(0.5) ? new LostRanges() : null;
            string? error = await world.Model.RestoreAsync(Repository, member, skipped);
            world.Count(error is null ? "done" : "failed", "restore during faults");
        }
    }

    public async Task VerifyAsync()
    {
        List<BackupVerification> results = await Repository.VerifyAsync([]).ToListAsync();
        world.Cluster.Coverage.Count("done", "verification during faults", results.Count);
    }

    private static string Describe(BackupResult result)
    {
        string kind = result.IsFull ? "full" : "incremental";
        string group = result.Backup.Group.Count > 0 ? ", in a group" : "";
        string existing = result.Backup.Record!.IsOfExistingSnapshot ? ", of an existing snapshot" : "";
        string resumed = result.IsResumed ? ", resumed" : "";
        return $"backup, {kind}{group}{existing}{resumed}";
    }

    private async Task<VolumeBackup> CreateMemberAsync(BackupGuest guest, string policy)
    {
        BackupChain chain = new(connection, world.Codec, BackupModel.GetChain(guest))
        {
            CreateRandomDigits = CreateDigits,
        };
        VolumeInfo volume = await pool.GetAsync(guest.Info);
        return new VolumeBackup(chain, pool, volume, TargetName, new CopyEngine())
        {
            Findings = world.GetFindings(chain.Id),
        };

        // The digits may be for the name of a snapshot. No guest writes until that snapshot exists.
        string CreateDigits(int count)
        {
            string digits = world.CreateDigits(count);
            world.Model.AddInstant(digits, policy, world.Round);
            return digits;
        }
    }

    private async Task PruneAfterFailureAsync(GroupBackup group, List<VolumeBackup> members)
    {
        try
        {
            await PruneAsync(group, members);
        }
        catch (BackupException)
        {
            // The error of the backup is reported instead.
        }
    }

    private Task PruneAsync(GroupBackup group, List<VolumeBackup> members)
    {
        BackupSchedule? schedule = group.Policy == "" ? null : new BackupSchedule([world.Scenario.Rule]);
        connection.OnDeleted = path => RecordExpiry(path, members);
        return group.PruneAsync(new ExpiryRules(group.Policy, schedule), CancellationToken.None);
    }

    /// <summary>Pruning expires a backup by deleting its manifest, backups/CHAIN/NAME.manifest.</summary>
    private void RecordExpiry(string path, List<VolumeBackup> members)
    {
        if (Path.GetExtension(path) != ChainState.Manifest)
        {
            return;
        }

        string chain = path.Split('/')[1];
        string name = Path.GetFileNameWithoutExtension(path);
        string id = $"{chain}-{name}";
        if (members.Any(member => member.Chain.Id == chain && member.Findings.VerifiedBackup == name))
        {
            throw new ViolationException("the newest verified backup does not expire", id);
        }

        world.Expired.AddRange(world.Model.Retained.Where(backup => backup.Id == id));
        world.Model.Release(id);
        world.Count("done", "expiry");
    }
}
