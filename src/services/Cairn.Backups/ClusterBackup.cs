using Cairn.Backups.Operations;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Operations;

namespace Cairn.Backups;

/// <summary>
/// Backs up a volume to a standby copy in another cluster, or fetches the changes of that copy after a failover.
/// </summary>
internal static class ClusterBackup
{
    /// <summary>Checks that the other cluster can be reached, and that the volumes in its pool can be listed.</summary>
    public static async Task CheckAsync(TargetRecord target, CancellationToken token)
    {
        await using CairnClient remote = await ConnectAsync(target, token);
        VolumePool remotePool = await VolumePool.OpenAsync(remote, target.ClusterPool, token);
        await remotePool.ListAsync(token).AnyAsync(token);
    }

    /// <summary>
    /// Backs up a volume to another cluster (the target), by updating the volume's copy there (the standby). If that
    /// copy is the primary one after a failover, its changes are fetched instead.
    /// </summary>
    public static async Task<BackupResult> RunAsync(
        VolumePool pool,
        BackupOrder order,
        OperationRun run,
        CancellationToken token
    )
    {
        // The mirror has the name of its target.
        (string name, TargetRecord target, VolumeInfo volume) = (order.Target, order.Record, order.Volumes[0]);
        await using CairnClient remote = await ConnectAsync(target, token);

        // The duty cycle is the percentage of time spent on reading a copy that is open for writing. It cannot be 0.
        MirrorOptions options = new()
        {
            Progress = new OperationProgress(run, order.Progress),
            Run = run,
            DutyCycle = Math.Max(target.DutyCycle, 1),
            FindExpired = times => FindExpired(times, order.Retention),
        };

        VolumePool remotePool = await VolumePool.OpenAsync(remote, target.ClusterPool, token);
        MirrorResult result = await pool.Mirrors.SynchronizeAsync(volume, remotePool, name, options, token);
        return ToBackupResult(result, volume, name);
    }

    /// <summary>
    /// Returns the positions of the snapshots that no schedule retains. Without a schedule, none expires.
    /// </summary>
    /// <param name="times">The times of the snapshots, oldest first.</param>
    private static IEnumerable<int> FindExpired(DateTimeOffset[] times, BackupSchedule[] schedules)
    {
        if (schedules.Length == 0)
        {
            return [];
        }

        int[] positions = [.. Enumerable.Range(0, times.Length)];
        IEnumerable<int> expiredByAll = positions;
        foreach (BackupSchedule schedule in schedules)
        {
            IEnumerable<int> expired = schedule.FindExpired(positions, i => times[i].ToUnixTimeMilliseconds());
            expiredByAll = expiredByAll.Intersect(expired);
        }

        return expiredByAll;
    }

    /// <summary>
    /// Reports the synchronization of a volume with its copy in another cluster in the form of an ordinary backup. The
    /// name of the snapshot that was sent serves as the backup's ID.
    /// </summary>
    private static BackupResult ToBackupResult(MirrorResult result, VolumeInfo volume, string targetName)
    {
        BackupInfo backup = new(result.Snapshot, IsComplete: true) { Record = ToStartRecord(result, volume) };
        return new BackupResult(
            backup,
            result.IsFull,
            IsResumed: false,
            ReadBytes: result.Bytes,
            StoredBytes: result.Bytes
        )
        {
            Standby = DescribeUpdatedCopy(result.Destination, targetName),
        };
    }

    /// <summary>Describes the snapshot that was sent, under the name that the volume has in this cluster.</summary>
    private static StartRecord ToStartRecord(MirrorResult result, VolumeInfo volume)
    {
        return new StartRecord
        {
            Pool = volume.Pool,
            Volume = volume.Name,
            Size = result.Source.Size,
            Snapshot = result.Snapshot,
            CreatedUnixMs = result.Destination.Synchronized?.ToUnixTimeMilliseconds() ?? 0,
        };
    }

    /// <summary>Describes the copy that has received the changes. After a failover, that is the local one.</summary>
    private static string DescribeUpdatedCopy(VolumeInfo copy, string targetName)
    {
        // Only the copy in this cluster records the name of the mirror.
        bool isRemote = copy.MirrorName == "";
        string cluster = isRemote ? $"cluster {targetName}" : "this cluster";
        string readiness = copy.MirrorRole == MirrorRole.Ready ? ", which can be promoted" : "";
        return $"{copy} in {cluster}{readiness}";
    }

    private static async Task<CairnClient> ConnectAsync(TargetRecord target, CancellationToken token)
    {
        try
        {
            return await CairnClient.ConnectAsync(CairnClientOptions.FromFile(target.Url, target.ClusterClient), token);
        }
        catch (CairnException e)
        {
            throw new BackupException(
                ErrorCodes.FromName(e.Code) ?? ErrorCode.Unavailable,
                $"cannot connect to the cluster in {target.Url}: {e.Message}",
                e
            );
        }
    }
}
