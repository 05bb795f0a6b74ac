namespace Cairn.Backups;

/// <summary>
/// Backs up a volume to a standby copy in another cluster, or fetches the changes of that copy after a failover.
/// </summary>
internal static class ClusterBackup
{
    public static async Task CheckAsync(TargetRecord target, CancellationToken token)
    {
        await using CairnClient remote = await ConnectAsync(target, token);
        await (await VolumePool.OpenAsync(remote, target.ClusterPool, token)).ListAsync(token).AnyAsync(token);
    }

    /// <param name="schedules">
    /// The standby keeps the snapshots that any of them retains, or all if there are none.
    /// </param>
    public static async Task<BackupResult> RunAsync(
        VolumePool pool,
        VolumeInfo volume,
        string name,
        TargetRecord target,
        BackupSchedule[] schedules,
        IProgress<long>? progress,
        TimeProvider time,
        CancellationToken token
    )
    {
        await using CairnClient remote = await ConnectAsync(target, token);
        using DutyCycle pace = new(Math.Max(target.DutyCycle, 1), time);
        MirrorOptions options = new()
        {
            Progress = progress,
            Pace = read =>
                pace.RunAsync(
                    async () =>
                    {
                        await read();
                        return 0;
                    },
                    token
                ),
            FindExpired = times =>
                schedules.Aggregate(
                    Enumerable.Range(0, schedules.Length == 0 ? 0 : times.Length),
                    (expired, schedule) =>
                        expired.Intersect(
                            schedule.FindExpired([.. Enumerable.Range(0, times.Length)], i =>
                                times[i].ToUnixTimeMilliseconds()
                            )
                        )
                ),
        };
        VolumePool remotePool = await VolumePool.OpenAsync(remote, target.ClusterPool, token);
        MirrorResult result = await pool.Mirrors.SynchronizeAsync(volume, remotePool, name, options, token);
        BackupInfo backup = new(result.Snapshot, IsComplete: true)
        {
            Record = new()
            {
                Pool = volume.Pool,
                Volume = volume.Name,
                Size = result.Source.Size,
                Snapshot = result.Snapshot,
                CreatedUnixMs = result.Destination.Synchronized?.ToUnixTimeMilliseconds() ?? 0,
            },
        };
        string cluster = result.Destination.MirrorName == "" ? $"cluster {name}" : "this cluster";
        return new BackupResult(backup, result.IsFull, IsResumed: false, result.Bytes, result.Bytes)
        {
            Standby =
                $"{result.Destination} in {cluster}"
                + (result.Destination.MirrorRole == MirrorRole.Ready ? ", which can be promoted" : ""),
        };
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
