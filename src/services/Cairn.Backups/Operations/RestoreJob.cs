using Cairn.Maps.Commands;
using Cairn.Maps.Volumes;
using Cairn.Volumes.Copying;
using Cairn.Volumes.Operations;
using Cairn.Volumes.Transfer;

namespace Cairn.Backups.Operations;

/// <summary>The job that fills a new volume from a backup. Nobody can open the volume until it has completed.</summary>
internal static class RestoreJob
{
    /// <summary>Creates the volume. It replaces that of an interrupted restore or import of the same name.</summary>
    public static async Task<RunningJob> BeginAsync(
        OperationRequest request,
        BackupInfo backup,
        VolumePool pool,
        string name,
        RestoreOptions options,
        CancellationToken token
    )
    {
        BackupRepository.RequireRestorable(backup);
        VolumeCommand create = VolumeImporter.CreateCommand(
            backup.Size,
            backup.Record!.ObjectSize,
            options.NewSnapshot,
            force: false
        );
        create.Operation = request;
        if (options.KeepsIdentity)
        {
            create.Create.Import.Origin = GetOrigin(backup, pool);
            create.Create.Import.NewSnapshot = backup.Snapshot;
        }

        RunningJob job = await pool.BeginJobAsync(name, create, token);
        job.Run.ClassifyError = e => IsBadInput(request, e) ? OperationPhase.Aborted : RunningJob.ClassifyError(e);
        return job;
    }

    /// <summary>Copies what earlier attempts have not, and records how the attempt has ended.</summary>
    public static Task<VolumeReply> RunAsync(
        RunningJob job,
        VolumePool pool,
        BackupRepository repository,
        BackupInfo backup,
        RestoreOptions options,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        return job.RunAsync(FillAsync, token);

        async Task<VolumeReply> FillAsync(CancellationToken stopping)
        {
            ExtentSource source = repository.CreateSource(backup, job.StartOffset, options.SkippedDamage);
            if (source.Size != job.Volume.Size)
            {
                throw new BackupException(
                    ErrorCode.DataCorrupt,
                    $"backup {backup.Id} has {source.Size} bytes, but its restore began with {job.Volume.Size}"
                );
            }

            // The settings come first, so that no kill can leave a usable volume that its policy does not select.
            await RestoreSettingsAsync(pool, job.Volume.Info, backup.Record!, options, stopping);
            return await VolumeOperations.FillAsync(job, source, progress, stopping);
        }
    }

    private static VolumeOrigin GetOrigin(BackupInfo backup, VolumePool pool)
    {
        StartRecord record = backup.Record!;

        // Release 0.1 stored only the volume's present ID. If it had been moved, the chain has the original's first half.
        string storedId = record.OriginalId != "" ? record.OriginalId : record.VolumeId;
        return new VolumeOrigin
        {
            Pool = record.OriginalPool > 0 ? record.OriginalPool : pool.Context.PoolId,
            Id = backup.Chain + string.Concat(storedId.Skip(BackupChain.IdLength)),
            Snapshot = (ulong)record.SnapshotId,
            SnapshotCreatedUnixMs = record.CreatedUnixMs,
        };
    }

    /// <summary>Gives a volume the labels, the limits and the lock mode that are stored in a backup.</summary>
    private static async Task RestoreSettingsAsync(
        VolumePool pool,
        VolumeInfo volume,
        StartRecord record,
        RestoreOptions options,
        CancellationToken token
    )
    {
        if (record.Labels.Count > 0)
        {
            await pool.UpdateAsync(volume, new VolumeSettings { Labels = record.Labels }, token);
        }

        if (record is { OperationsPerSecond: 0, BytesPerSecond: 0, StrictLock: false })
        {
            return;
        }

        VolumeSettings limitsAndLockMode = new()
        {
            OperationsPerSecond = record.OperationsPerSecond,
            BytesPerSecond = record.BytesPerSecond,
            HasStrictLock = record.StrictLock,
        };
        try
        {
            await pool.UpdateAsync(volume, limitsAndLockMode, token);
        }
        catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied)
        {
            // A client that may create volumes but not manage them must still get its data back.
            options.Notify($"the limits and the lock mode of the backup are not restored: {e.Message}");
        }
    }

    /// <summary>Resuming cannot help if the backup is damaged, or if only the caller knows its location.</summary>
    private static bool IsBadInput(OperationRequest request, Exception error) =>
        error is BackupException failure && (failure.Code == ErrorCode.DataCorrupt || request.BackupTarget == "");
}
