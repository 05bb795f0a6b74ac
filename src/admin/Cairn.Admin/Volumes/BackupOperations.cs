using Cairn.Admin.Operations;
using Cairn.Admin.Status;
using Cairn.Backups;
using Cairn.Backups.Operations;
using Cairn.Backups.Records;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Transfer;
using Cairn.Volumes;
using Cairn.Volumes.Operations;

namespace Cairn.Admin.Volumes;

/// <summary>Begins the manual operations on one backup target, and chooses their successors.</summary>
internal sealed class BackupOperations(
    MonitorConnection monitors,
    BackupCatalog catalog,
    string target,
    TargetRecord record
)
{
    public const string NotATarget = "it needs the name of a target instead of a location";

    /// <summary>Whether to refuse an operation that the cluster cannot continue.</summary>
    public bool NeedsSuccessor { get; init; }

    /// <summary>Returns the order for a backup of some volumes to this target.</summary>
    public BackupOrder CreateOrder(IReadOnlyList<VolumeInfo> volumes) => new(target, record, volumes);

    /// <summary>Refuses an operation that has no successor, if the caller needs one.</summary>
    public static void RefuseIfSuccessorIsNeeded(bool isNeeded, string obstacle)
    {
        if (isNeeded)
        {
            throw new AdminException(
                ErrorCode.NotSupported,
                $"the cluster cannot do this by itself: {obstacle}. Nothing was started; omit --no-wait"
            );
        }
    }

    public async Task<StartedOperation<IReadOnlyList<BackupResult>>> BeginBackupAsync(
        BackupOrder order,
        CancellationToken token
    )
    {
        OperationRequest request = BackupRequests.ForBackup(order);
        request.Successor = await ChooseBackupSuccessorAsync(order, token);

        BackupStarter starter = new(catalog, request, monitors.Notify);
        (OperationRun run, ChainLocks held) = await starter.StartBackupAsync(order, token);

        // Each attempt takes a new snapshot.
        string names = string.Join(' ', order.Chains.Select(order.GetName));
        string warning = $"the backup can include later writes to {names}, so wait for it before a risky change";
        return new(run.Id, RunAsync, LeaveAsync)
        {
            HasSuccessor = request.Successor != OperationSuccessor.None,
            WarningIfLeft = order.ExistingSnapshot == "" ? warning : null,
        };

        async Task<IReadOnlyList<BackupResult>> RunAsync(TransferCounter count, CancellationToken stopping)
        {
            await using (held)
            {
                BackupAttempt attempt = new(catalog, request, run, BackupRunner.Caller);
                return await attempt.BackUpAsync(order with { Progress = count.CountData() }, stopping);
            }
        }

        async Task LeaveAsync()
        {
            await run.DisposeAsync();
            await held.DisposeAsync();
        }
    }

    public async Task<StartedOperation<IReadOnlyList<BackupVerification>>> BeginVerifyAsync(
        IReadOnlyCollection<string> ids,
        CancellationToken token
    )
    {
        if (ids.Count > BackupRequests.MaxVerifiedIds)
        {
            return BeginUnrecordedVerify(ids, $"an operation can name at most {BackupRequests.MaxVerifiedIds} backups");
        }

        OperationRequest request = BackupRequests.ForVerification(target, record, ids);
        request.Successor = await ChooseSuccessorAsync(volume: null, token);
        OperationRun run;
        try
        {
            run = await new BackupStarter(catalog, request, monitors.Notify).StartVerificationAsync(token);
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.PermissionDenied)
        {
            // A client that can only read may verify backups, but must not be able to raise a warning.
            return BeginUnrecordedVerify(ids, e.Message);
        }

        BackupAttempt attempt = new(catalog, request, run, BackupRunner.Caller);
        return new(run.Id, attempt.VerifyAsync, () => run.DisposeAsync().AsTask())
        {
            HasSuccessor = request.Successor != OperationSuccessor.None,
        };
    }

    public async Task<StartedOperation<VolumeInfo>> BeginRestoreAsync(
        string id,
        VolumePool pool,
        string name,
        RestoreOptions options,
        CancellationToken token
    )
    {
        // The backup service is never the successor, because it may not create volumes.
        OperationRequest request = BackupRequests.ForRestore(target, record, id);
        if (options.SkippedDamage is not null)
        {
            RefuseIfSuccessorIsNeeded(NeedsSuccessor, "only this command can list the ranges that are skipped");
        }
        else if (BackupCatalog.IsBucket(record))
        {
            request.Successor = OperationSuccessor.Worker;
        }
        else
        {
            RefuseIfSuccessorIsNeeded(NeedsSuccessor, $"target '{target}' is not a bucket");
        }

        BackupRepository source = await catalog.OpenTargetAsync(target, record, token);
        BackupInfo backup;
        RunningJob job;
        try
        {
            backup = await source.GetAsync(id, token);
            job = await RestoreJob.BeginAsync(request, backup, pool, name, options, token);
        }
        catch
        {
            source.Dispose();
            throw;
        }

        return new(job.Run.Id, RunAsync, LeaveAsync) { HasSuccessor = request.Successor != OperationSuccessor.None };

        async Task<VolumeInfo> RunAsync(TransferCounter count, CancellationToken stopping)
        {
            using (source)
            {
                return pool.ToInfo(
                    await RestoreJob.RunAsync(job, pool, source, backup, options, count.CountData(), stopping)
                );
            }
        }

        Task LeaveAsync()
        {
            source.Dispose();
            return job.CloseAsync();
        }
    }

    /// <summary>Begins and runs an operation again, which replaces the earlier one.</summary>
    public async Task RepeatAsync(OperationRequest request, TransferCounter count, CancellationToken token)
    {
        BackupRequests.RequireSameTarget(request, record);
        if (request.Kind == OperationKind.BackupVerify)
        {
            await RepeatVerifyAsync(BackupRequests.GetVerifiedIds(request), count, token);
            return;
        }

        if (request.Kind == OperationKind.BackupRestore)
        {
            (VolumePool pool, VolumeInfo volume) = await catalog.FindVolumeAsync(request, token);
            RestoreOptions options = new() { Notify = monitors.Notify };
            StartedOperation<VolumeInfo> restore = await BeginRestoreAsync(
                request.Backup,
                pool,
                volume.Name,
                options,
                token
            );
            await restore.RunAsync(count, token);
            return;
        }

        if (request.Kind is not (OperationKind.Backup or OperationKind.Mirror))
        {
            throw new AdminException(ErrorCode.InvalidArgument, "this kind of operation cannot have a backup target");
        }

        BackupOrder order = await catalog.ReadOrderAsync(request, record, token);
        var backup = await BeginBackupAsync(order, token);
        await backup.RunAsync(count, token);
    }

    private async Task RepeatVerifyAsync(string[] ids, TransferCounter count, CancellationToken token)
    {
        var verification = await BeginVerifyAsync(ids, token);
        IReadOnlyList<BackupVerification> results = await verification.RunAsync(count, token);
        if (results.Count == 0)
        {
            throw new AdminException(ErrorCode.NotFound, $"target '{target}' has no backups");
        }

        BackupVerification? failure = results.FirstOrDefault(static result => result.Problem != "");
        if (failure is not null)
        {
            throw new AdminException(ErrorCode.DataCorrupt, $"backup {failure.Backup.Id}: {failure.Problem}");
        }
    }

    private StartedOperation<IReadOnlyList<BackupVerification>> BeginUnrecordedVerify(
        IReadOnlyCollection<string> ids,
        string reason
    )
    {
        RefuseIfSuccessorIsNeeded(NeedsSuccessor, reason);
        return new(id: 0, RunAsync, static () => Task.CompletedTask) { HasSuccessor = false };

        async Task<IReadOnlyList<BackupVerification>> RunAsync(TransferCounter count, CancellationToken token)
        {
            using BackupRepository source = await catalog.OpenTargetAsync(target, record, token);
            return await source.VerifyAsync(ids, count, token).ToListAsync(token);
        }
    }

    private async Task<OperationSuccessor> ChooseBackupSuccessorAsync(BackupOrder order, CancellationToken token)
    {
        // A worker cannot get the keys for SSE-S3, and the service would lend its rights to an unchecked request.
        if (order.Bucket is not null)
        {
            RefuseIfSuccessorIsNeeded(NeedsSuccessor, "it backs up buckets only for policies");
            return OperationSuccessor.None;
        }

        if (order.Volumes.Count == 1)
        {
            return await ChooseSuccessorAsync(order.Volumes[0], token);
        }

        // A worker acts with the owner's rights. The service would lend its own to a request that nobody has checked.
        if (BackupCatalog.IsBucket(record))
        {
            return OperationSuccessor.Worker;
        }

        RefuseIfSuccessorIsNeeded(NeedsSuccessor, $"target '{target}' is not a bucket, and this is a group");
        return OperationSuccessor.None;
    }

    /// <param name="volume">The volume to back up, or null for a verification.</param>
    private async Task<OperationSuccessor> ChooseSuccessorAsync(VolumeInfo? volume, CancellationToken token)
    {
        if (BackupCatalog.IsBucket(record))
        {
            return OperationSuccessor.Worker;
        }

        string? obstacle = await FindServiceObstacleAsync(volume, token);
        if (obstacle is null)
        {
            return OperationSuccessor.Service;
        }

        RefuseIfSuccessorIsNeeded(NeedsSuccessor, $"target '{target}' is not a bucket, and {obstacle}");
        return OperationSuccessor.None;
    }

    /// <summary>Returns why an operation cannot be left to the backup service, or null if it can.</summary>
    private async Task<string?> FindServiceObstacleAsync(VolumeInfo? volume, CancellationToken token)
    {
        IReadOnlyList<ServiceInfo> services;
        try
        {
            services = await new ClusterAdmin(monitors).ListServicesAsync(token);
        }
        catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied)
        {
            return "this client is not allowed to see whether a backup service is running";
        }

        if (!services.Any(static service => service is { Entity: BackupAdmin.Client, DownSinceUnixMs: null }))
        {
            return "no backup service is running";
        }

        if (volume is null)
        {
            return null;
        }

        OsdMap map = await monitors.GetMapAsync(token);
        MonCaps caps = MonCaps.Parse(ClientCaps.Get(map, BackupAdmin.Client).Mon);
        VolumeAccess needed = BackupCatalog.IsCluster(record) ? VolumeAccess.Use : VolumeAccess.Read;
        bool hasAccess =
            caps.CanBackUp(volume.Pool, volume.Id) && caps.GetVolumeAccess(volume.Pool, volume.Id) >= needed;
        return hasAccess
            ? null
            : $"no policy has given the backup service the necessary access to pool '{volume.Pool}'";
    }
}
