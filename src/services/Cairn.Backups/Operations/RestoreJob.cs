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
        CancellationToken token
    )
    {
        BackupRepository.RequireRestorable(backup);
        VolumeCommand create = VolumeImporter.CreateCommand(
            backup.Size,
            backup.Record!.ObjectSize,
            newSnapshot: null,
            force: false
        );
        create.Operation = request;

        RunningJob job = await pool.BeginJobAsync(name, create, token);
        job.Run.ClassifyError = e => IsBadInput(request, e) ? OperationPhase.Aborted : RunningJob.ClassifyError(e);
        return job;
    }

    /// <summary>Copies what earlier attempts have not, and records how the attempt has ended.</summary>
    public static Task<VolumeReply> RunAsync(
        RunningJob job,
        BackupRepository repository,
        BackupInfo backup,
        IProgress<CopyProgress>? progress,
        CancellationToken token
    )
    {
        return job.RunAsync(FillAsync, token);

        Task<VolumeReply> FillAsync(CancellationToken stopping)
        {
            ExtentSource source = repository.CreateSource(backup, job.StartOffset);
            if (source.Size != job.Volume.Size)
            {
                throw new BackupException(
                    ErrorCode.DataCorrupt,
                    $"backup {backup.Id} has {source.Size} bytes, but its restore began with {job.Volume.Size}"
                );
            }

            return VolumeOperations.FillAsync(job, source, progress, stopping);
        }
    }

    /// <summary>Resuming cannot help if the backup is damaged, or if only the caller knows its location.</summary>
    private static bool IsBadInput(OperationRequest request, Exception error) =>
        error is BackupException failure && (failure.Code == ErrorCode.DataCorrupt || request.BackupTarget == "");
}
