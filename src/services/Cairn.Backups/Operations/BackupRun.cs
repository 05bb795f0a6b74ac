using Cairn.Backups.Archives;
using Cairn.Backups.Locking;
using Cairn.Backups.Recovery;
using Cairn.Backups.Verification;
using Cairn.Buckets;
using Cairn.Buckets.Records;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;

namespace Cairn.Backups.Operations;

/// <summary>Carries out one order: it backs up, removes what has expired, and has the result checked.</summary>
/// <remarks>The caller holds the locks.</remarks>
/// <param name="run">Receives the progress, the reason for a wait and the outcome.</param>
internal sealed class BackupRun(BackupCatalog catalog, BackupOrder order, OperationRun run)
{
    /// <returns>The new backups, preceded by the interrupted ones that were completed first.</returns>
    public async Task<IReadOnlyList<BackupResult>> RunAsync(CancellationToken token)
    {
        if (BackupCatalog.IsCluster(order.Record))
        {
            return await MirrorAsync(token);
        }

        using BackupRepository repository = await catalog.OpenTargetAsync(order.Target, order.Record, token);
        if (order.Bucket is not null)
        {
            BucketBackup bucket = await CreateBucketBackupAsync(repository, order.Bucket, token);
            var results = await RunAndPruneAsync(repository, bucket.RunAsync, bucket.PruneAsync, token);
            bucket.RequireNoOmission();
            return results;
        }

        GroupBackup backup = await CreateGroupBackupAsync(repository, token);
        run.GetWaitReason = () => backup.WaitReason;

        return await RunAndPruneAsync(repository, backup.RunAsync, backup.PruneAsync, token);
    }

    /// <summary>
    /// Returns the percentage of time that a backup may spend reading. It is limited only if the reads compete with a
    /// client that has one of the volumes open for writing.
    /// </summary>
    private int GetDutyCyclePercent()
    {
        bool hasWriter = order.Volumes.SelectMany(static volume => volume.Users).Any(static user => user.IsWritable);
        return hasWriter ? Math.Max(order.Record.DutyCycle, 1) : Pacer.UnlimitedPercent;
    }

    /// <summary>Updates the volumes' copies in another cluster, whose snapshots are the backups.</summary>
    private async Task<IReadOnlyList<BackupResult>> MirrorAsync(CancellationToken token)
    {
        List<(VolumePool Pool, VolumeInfo Volume)> members = [];
        foreach (VolumeInfo volume in order.Volumes)
        {
            members.Add((await OpenPoolAsync(volume, token), volume));
        }

        IReadOnlyList<BackupResult> results = await ClusterBackup.RunAsync(members, order, run, token);
        run.Outcome = $"updated {string.Join(" and ", results.Select(static result => result.Standby))}";
        order.OnCompleted(results);
        return results;
    }

    private Task<VolumePool> OpenPoolAsync(VolumeInfo volume, CancellationToken token)
    {
        string name = catalog.Client.OpenPool(volume.PoolId).PoolName;
        return VolumePool.OpenAsync(catalog.Client, name, token);
    }

    private async Task<GroupBackup> CreateGroupBackupAsync(BackupRepository repository, CancellationToken token)
    {
        // The next attempt finds the finished segments in the target, unless it may use nothing that is there. The
        // checkpoints only show the monitors that interrupted attempts have achieved something.
        OperationProgress progress = new(run, order.Progress) { SetsCheckpoints = !order.IsFull };
        CopyEngine engine = new(progress, new Pacer(GetDutyCyclePercent(), catalog.Time));

        List<VolumeBackup> members = [];
        foreach (VolumeInfo volume in order.Volumes)
        {
            members.Add(await CreateVolumeBackupAsync(repository, volume, engine, token));
        }

        return new GroupBackup(members)
        {
            Policy = order.Policy,
            IsFull = order.IsFull,
            ExistingSnapshot = order.ExistingSnapshot,
            AroundSnapshot = order.AroundSnapshot,
        };
    }

    private async Task<VolumeBackup> CreateVolumeBackupAsync(
        BackupRepository repository,
        VolumeInfo volume,
        CopyEngine engine,
        CancellationToken token
    )
    {
        VolumePool pool = await OpenPoolAsync(volume, token);
        BackupChain chain = repository.GetChain(volume.OriginalId);
        chain.OnStep = run.ReportStep;

        ChainEntry lastCheck = await catalog.Chains.ReadAsync(GetKey(chain.Id), token);
        return new VolumeBackup(chain, pool, volume, order.Target, engine)
        {
            Findings = lastCheck.Record,
            Origin = DescribeOrigin(volume.PoolId),
        };
    }

    private async Task<BucketBackup> CreateBucketBackupAsync(
        BackupRepository repository,
        BucketRecord bucket,
        CancellationToken token
    )
    {
        // The target may have been replaced since the grant. The description of the cluster would then lack the users.
        bool needsSecrets = order.Policy != "" && TargetSealing.IsEncrypted(order.Record);
        if (needsSecrets && !ServiceKeyOwner.S3.IsAccessibleTo(catalog.Client.Map, ClientCaps.BackupService))
        {
            throw new BackupException(
                ErrorCode.PermissionDenied,
                "the service cannot read the S3 secret keys; repeat 'cairn backup policy add' with --replace"
            );
        }

        BackupChain chain = repository.GetChain(BucketPath.GetChainId(bucket));
        chain.OnStep = run.ReportStep;

        StartRecord origin = DescribeOrigin(bucket.DataPool);
        origin.Target = order.Target;
        origin.Policy = order.Policy;
        origin.CreatedUnixMs = catalog.Time.GetUtcNow().ToUnixTimeMilliseconds();

        BucketStore store = await catalog.Buckets.OpenAsync(token);
        ChainEntry lastCheck = await catalog.Chains.ReadAsync(GetKey(chain.Id), token);
        return new BucketBackup(chain, store, bucket, origin)
        {
            IsFull = order.IsFull,
            Findings = lastCheck.Record,
            GetMasterKeysAsync = TargetSealing.IsEncrypted(order.Record) ? catalog.Buckets.GetMasterKeysAsync : null,
            Progress = new OperationProgress(run, order.Progress),
        };
    }

    /// <summary>Returns what a recovery must know if no service has described the cluster.</summary>
    private StartRecord DescribeOrigin(long poolId)
    {
        OsdMap map = catalog.Client.Map;
        Pool? pool = map.Pools.GetValueOrDefault(poolId);
        return new StartRecord
        {
            Cluster = $"{map.Fsid}",
            PoolSettings = pool is null ? null : ClusterDescriber.DescribePool(pool, map),
        };
    }

    private ChainKey GetKey(string chain) => ChainKey.Of(order.Target, order.Record, chain);

    private async Task<IReadOnlyList<BackupResult>> RunAndPruneAsync(
        BackupRepository repository,
        Func<CancellationToken, Task<IReadOnlyList<BackupResult>>> backUp,
        Func<ExpiryRules, CancellationToken, Task> prune,
        CancellationToken token
    )
    {
        IReadOnlyList<BackupResult> results;
        try
        {
            results = await backUp(token);
        }
        catch (BackupException)
        {
            // The target may be full of backups that have expired, so they are removed even after a failure.
            await PruneAfterFailureAsync(prune, token);
            throw;
        }

        run.Outcome = $"created backup {string.Join(" and ", results.Select(static result => result.Backup.Id))}";
        order.OnCompleted(results);

        try
        {
            await PruneAsync(prune, token);
            await ExtendLocksAsync(repository, token);
        }
        finally
        {
            // The check follows the removals, because a backup that is being removed looks damaged.
            foreach (string chain in order.Chains)
            {
                await catalog.Chains.RequestCheckAsync(GetKey(chain), token);
            }
        }

        return results;
    }

    /// <summary>The service also does this by itself, but a cluster need not have one.</summary>
    private async Task ExtendLocksAsync(BackupRepository repository, CancellationToken token)
    {
        LockRule? rule = order.Record.LockRule;
        if (rule is null)
        {
            return;
        }

        foreach (string chain in order.Chains)
        {
            await LockScheduler.ExtendAsync(catalog, repository, GetKey(chain), rule, token, run.ReportStep);
        }
    }

    private async Task PruneAsync(Func<ExpiryRules, CancellationToken, Task> prune, CancellationToken token)
    {
        // The policy is read only now, because it may have changed during a long backup.
        ExpiryRules? rules = await catalog.ReadExpiryRulesAsync(order.Target, order.Policy, token);
        if (rules is not null)
        {
            await prune(rules, token);
        }
    }

    private async Task PruneAfterFailureAsync(Func<ExpiryRules, CancellationToken, Task> prune, CancellationToken token)
    {
        try
        {
            await PruneAsync(prune, token);
        }
        catch (Exception e) when (e is not InvariantException)
        {
            // The error is ignored, so that the backup's own error is reported.
        }
    }
}
