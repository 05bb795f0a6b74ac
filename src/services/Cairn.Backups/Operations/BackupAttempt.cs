using Cairn.Backups.Verification;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Operations;

namespace Cairn.Backups.Operations;

/// <summary>Who runs an attempt.</summary>
internal enum BackupRunner
{
    /// <summary>The process of the command, whose user receives any error.</summary>
    Caller,

    Service,

    /// <summary>A child process of a monitor. It could read that monitor's files, so it may use only buckets.</summary>
    Worker,
}

/// <summary>
/// One attempt at a backup, a verification or a restore that a user has asked for. Each public method records how the
/// attempt has ended. <see cref="BackupScheduler"/> runs the backups of policies.
/// </summary>
internal sealed class BackupAttempt(
    BackupCatalog catalog,
    OperationRequest request,
    OperationRun run,
    BackupRunner runner
)
{
    /// <summary>Whether the error that is being thrown leaves nothing for a person to do.</summary>
    private bool _aborts;

    /// <inheritdoc cref="BackupOrder.OnCompleted"/>
    public Action<IReadOnlyList<BackupResult>> OnCompleted { get; init; } = static _ => { };

    /// <summary>Runs an operation that this process has claimed.</summary>
    public Task ContinueAsync(CancellationToken token) =>
        request.Kind switch
        {
            OperationKind.Backup or OperationKind.Mirror => RunAsync(LockAndBackUpAsync, token),
            OperationKind.BackupVerify => RunAsync(stopping => VerifyIntoAsync([], progress: null, stopping), token),
            OperationKind.BackupRestore => RunAsync(stopping => ContinueRestoreAsync(stopping, token), token),
            _ => throw new InvalidOperationException($"an operation of kind {request.Kind} does not concern backups"),
        };

    /// <summary>Carries out an order whose locks the caller holds.</summary>
    /// <returns>The new backup, preceded by an interrupted one if that was completed first.</returns>
    public async Task<IReadOnlyList<BackupResult>> BackUpAsync(BackupOrder order, CancellationToken token)
    {
        IReadOnlyList<BackupResult> results = [];
        await RunAsync(async stopping => results = await BackUpLockedAsync(order, stopping), token);
        return results;
    }

    /// <summary>Verifies backups. Damage makes the operation fail, but the caller receives it as a result.</summary>
    public async Task<IReadOnlyList<BackupVerification>> VerifyAsync(IProgress<long>? progress, CancellationToken token)
    {
        List<BackupVerification> results = [];
        try
        {
            await RunAsync(stopping => VerifyIntoAsync(results, progress, stopping), token);
        }
        catch (VerdictException)
        {
            // The results say the same in more detail.
        }

        return results;
    }

    /// <summary>Whether a cluster has refused the request. Errors of a directory or a bucket have another type.</summary>
    private static bool IsRefusal(Exception error) =>
        ErrorCodes.FromName((error as CairnException)?.Code)
            is ErrorCode.PermissionDenied
                or ErrorCode.Refused
                or ErrorCode.InUse
                or ErrorCode.VolumeNotFound
                or ErrorCode.VolumeExists
                or ErrorCode.VolumeInUse
                or ErrorCode.VolumeBusy
                or ErrorCode.VolumeIncomplete
                or ErrorCode.VolumeSplitBrain
                or ErrorCode.DiffMismatch;

    private Task RunAsync(Func<CancellationToken, Task> work, CancellationToken token)
    {
        run.ClassifyError = ClassifyError;
        return run.RunAsync(work, token);
    }

    private OperationPhase ClassifyError(Exception error)
    {
        bool isCallerRefused = runner == BackupRunner.Caller && IsRefusal(error);
        return _aborts || isCallerRefused ? OperationPhase.Aborted : RunningJob.ClassifyError(error);
    }

    /// <summary>Returns the target's record if this runner may use it. An attempt opens no other record.</summary>
    private async Task<TargetRecord> ReadTargetAsync(CancellationToken token)
    {
        BackupConfig config = await catalog.ReadAsync(token);
        if (!config.Targets.TryGetValue(request.BackupTarget, out TargetRecord? target))
        {
            _aborts = true;
            throw new BackupException(ErrorCode.NotFound, $"target '{request.BackupTarget}' has been removed");
        }

        BackupRequests.RequireSameTarget(request, target);
        if (runner == BackupRunner.Worker && !BackupCatalog.IsBucket(target))
        {
            throw new BackupException(
                ErrorCode.PermissionDenied,
                $"target '{request.BackupTarget}' is not a bucket, so a worker cannot use it; repeat the command"
            );
        }

        return await catalog.RequireApprovedAsync(request.BackupTarget, target, token);
    }

    private async Task<BackupRepository> OpenTargetAsync(CancellationToken token)
    {
        TargetRecord target = await ReadTargetAsync(token);
        return await catalog.OpenTargetAsync(request.BackupTarget, target, token);
    }

    private async Task LockAndBackUpAsync(CancellationToken token)
    {
        BackupOrder order = await catalog.ReadOrderAsync(request, await ReadTargetAsync(token), token);

        // The monitors have checked the owner's access only to the first volume, and the service has its own rights.
        if (runner == BackupRunner.Service && order.Volumes.Count != 1)
        {
            throw new BackupException(ErrorCode.PermissionDenied, "the service continues only backups of one volume");
        }

        await using ChainLocks held = await catalog.LockAsync(order, SetWaitReason, token);
        SetWaitReason(null);
        await BackUpLockedAsync(order, token);

        void SetWaitReason(string? reason) => run.GetWaitReason = () => reason;
    }

    private async Task<IReadOnlyList<BackupResult>> BackUpLockedAsync(BackupOrder order, CancellationToken token)
    {
        // The target may have been changed during the wait for the locks.
        order = order with { Record = await ReadTargetAsync(token), OnCompleted = OnCompleted };
        IReadOnlyList<BackupResult> results = await new BackupRun(catalog, order, run).RunAsync(token);

        if (BackupCatalog.IsCluster(order.Record))
        {
            foreach ((VolumeInfo volume, BackupResult result) in order.Volumes.Zip(results))
            {
                await catalog.RecordStandbyStatusAsync(order.Target, volume, result, token);
            }
        }

        return results;
    }

    /// <exception cref="VerdictException">A backup cannot be restored, or there is none.</exception>
    private async Task VerifyIntoAsync(
        List<BackupVerification> results,
        IProgress<long>? progress,
        CancellationToken token
    )
    {
        TargetRecord target = await ReadTargetAsync(token);
        using BackupRepository repository = await catalog.OpenTargetAsync(request.BackupTarget, target, token);
        string[] ids = BackupRequests.GetVerifiedIds(request);
        try
        {
            VerificationProgress tracked = new(progress, run.Report);
            results.AddRange(await repository.VerifyAndTrackAsync(ids, tracked, token).ToListAsync(token));
        }
        catch (BackupException e) when (e.Code == ErrorCode.NotFound)
        {
            // The target has been opened, so it is one of the IDs that is wrong.
            _aborts = runner == BackupRunner.Caller;
            throw;
        }

        if (results.Count == 0)
        {
            _aborts = runner == BackupRunner.Caller;
            throw new VerdictException(ErrorCode.NotFound, "the target has no backups");
        }

        List<BackupVerification> failures = results.FindAll(static result => result.Problem != "");
        run.Outcome = $"{results.Count - failures.Count} of {results.Count} backup(s) can be restored";
        if (failures.Count > 0)
        {
            await RequestScrubsAsync(target, failures, token);
            BackupVerification first = failures[0];
            throw new VerdictException(ErrorCode.DataCorrupt, $"{run.Outcome}; {first.Backup.Id}: {first.Problem}");
        }
    }

    /// <summary>Has the service read the chains with damage that it does not know of, so that it can repair them.</summary>
    private async Task RequestScrubsAsync(
        TargetRecord target,
        List<BackupVerification> failures,
        CancellationToken token
    )
    {
        IEnumerable<BackupInfo> damaged = failures
            .Select(static failure => failure.Backup)
            .Where(static backup => backup.IsComplete);
        foreach (var backups in damaged.GroupBy(backup => ChainKey.Of(request.BackupTarget, target, backup.Id)))
        {
            ChainEntry entry = await catalog.Chains.ReadAsync(backups.Key, token);
            IEnumerable<string> known = entry.Record.DamagedBackups.Select(static backup => backup.Name);
            if (backups.Select(static backup => backup.Name).Except(known).Any())
            {
                await catalog.Chains.RequestScrubAsync(entry.Key, token);
            }
        }
    }

    /// <param name="stopping">Is also canceled when the attempt is dismissed.</param>
    /// <param name="token">The token of this process, which distinguishes its stop from a dismissal.</param>
    private async Task ContinueRestoreAsync(CancellationToken stopping, CancellationToken token)
    {
        using BackupRepository repository = await OpenTargetAsync(stopping);
        BackupInfo backup = await repository.GetAsync(request.Backup, stopping);
        (VolumePool pool, _) = await catalog.FindVolumeAsync(request, stopping);
        RunningJob job = await RunningJob.ContinueAsync(pool, request.Volume, run, stopping);
        await RestoreJob.RunAsync(job, pool, repository, backup, new RestoreOptions(), progress: null, token);
    }

    /// <summary>A verification has read everything, and its result is negative.</summary>
    private sealed class VerdictException(ErrorCode code, string message) : IOException(message), IHasErrorCode
    {
        public ErrorCode Code => code;
    }
}
