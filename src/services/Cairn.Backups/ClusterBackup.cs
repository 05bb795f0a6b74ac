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
    /// Backs up volumes from one snapshot to another cluster (the target), by updating their copies there (the
    /// standbys). If a copy is the primary one after a failover, its changes are fetched instead.
    /// </summary>
    /// <param name="volumes">The volumes of the order, with their pools.</param>
    /// <returns>The result for each volume, in their order.</returns>
    public static async Task<IReadOnlyList<BackupResult>> RunAsync(
        IReadOnlyList<(VolumePool Pool, VolumeInfo Volume)> volumes,
        BackupOrder order,
        OperationRun run,
        CancellationToken token
    )
    {
        TargetRecord target = order.Record;
        await using CairnClient remote = await ConnectAsync(target, token);

        // The duty cycle is the percentage of time spent on reading a copy that is open for writing. It cannot be 0.
        var rules = order.Retention.SelectMany(static schedule => schedule.Rules);
        MirrorOptions options = new()
        {
            Progress = new OperationProgress(run, order.Progress),
            Run = run,
            DutyCycle = Math.Max(target.DutyCycle, 1),
            Retention = [.. rules.Select(static rule => SnapshotRule.Parse($"{rule}"))],
            AroundSnapshot = order.AroundSnapshot.Invoke,
        };

        // The mirror has the name of its target.
        VolumePool remotePool = await VolumePool.OpenAsync(remote, target.ClusterPool, token);
        IReadOnlyList<MirrorResult> results = await VolumeMirrors.SynchronizeGroupAsync(
            [.. volumes.Select(static member => (member.Pool, (VolumeReference)member.Volume))],
            remotePool,
            order.Target,
            options,
            token
        );
        return [.. results.Zip(volumes, (result, member) => ToBackupResult(result, member.Volume, order.Target))];
    }

    /// <summary>Lists the volumes that are mirrored to a target that is about to be removed.</summary>
    /// <exception cref="BackupException">One of them is not the primary copy, and so could never be written again.</exception>
    public static async Task<List<(VolumePool Pool, VolumeInfo Volume)>> ListMirrorsToEndAsync(
        CairnClient client,
        string target,
        IEnumerable<string> poolNames,
        CancellationToken token
    )
    {
        List<(VolumePool, VolumeInfo)> mirrored = [];
        foreach (string poolName in poolNames)
        {
            VolumePool pool = await VolumePool.OpenAsync(client, poolName, token);
            await foreach (VolumeInfo volume in pool.ListAsync(token).Where(volume => volume.MirrorName == target))
            {
                if (volume.MirrorRole != MirrorRole.Primary)
                {
                    throw new BackupException(
                        ErrorCode.InUse,
                        $"cannot remove target '{target}': volume {volume} has been demoted or has failed over to it; "
                            + "fail back, promote this copy, or remove it"
                    );
                }

                mirrored.Add((pool, volume));
            }
        }

        return mirrored;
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
