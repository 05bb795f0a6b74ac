using System.Collections.Concurrent;

namespace Cairn.Backups;

/// <summary>
/// Carries out the policies. Any number of schedulers can run: a lock on each volume and target divides the work.
/// </summary>
/// <param name="pool">The pool <see cref="BackupCatalog.PoolName"/>.</param>
public sealed class BackupScheduler(CairnClient client, PoolContext pool, TimeProvider time)
{
    internal const string Status = "status";

    private const int MaxErrorLength = 1000;

    /// <summary>The monitors forget a report after a minute.</summary>
    private const long MaxIntervalMs = 20_000;

    private readonly BackupCatalog _catalog = new(client, pool, time);

    /// <summary>By target. Each has workers of its own, so that one that does not respond delays no other.</summary>
    private volatile Dictionary<string, ConcurrentQueue<Job>> _due = [];

    /// <summary>Receives each completed backup.</summary>
    public Action<BackupResult> OnCompleted { get; init; } = static _ => { };

    /// <summary>Receives each failure, with what was attempted.</summary>
    public Action<string, Exception> OnFailed { get; init; } = static (_, _) => { };

    private long NowMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Returns the state of every volume that a policy selects. It lists the volumes of their pools.</summary>
    public async Task<IReadOnlyList<BackupStatus>> GetStatusAsync(CancellationToken token = default) =>
        [.. (await ListJobsAsync(token)).Jobs.Select(Describe)];

    /// <summary>Runs until it is canceled, or the pool is removed.</summary>
    /// <param name="concurrency">The number of volumes to back up to each target at the same time.</param>
    /// <param name="report">Receives the status at least every 20 seconds while the cluster is available.</param>
    public async Task RunAsync(int concurrency, Func<IReadOnlyList<BackupStatus>, Task> report, CancellationToken token)
    {
        List<(string Target, Task Task)> workers = [];
        try
        {
            for (long intervalMs = 1000; ; await Task.Delay(TimeSpan.FromMilliseconds(intervalMs), time, token))
            {
                try
                {
                    (List<Job> jobs, string[] obsolete) = await ListJobsAsync(token);
                    intervalMs =
                        jobs.Count == 0
                            ? 2000
                            : Math.Min(MaxIntervalMs, jobs.Min(static j => j.Schedule.ShortestPeriodMs) / 10);
                    var schedules = jobs.ToLookup(
                        static job => (job.Policy.Target, job.Volume?.Id),
                        static job => job.Schedule
                    );
                    _due = jobs.Where(job => job.Volume is not null && job.IsDue(job.Status, NowMs))
                        .Select(job => job with { Retention = [.. schedules[(job.Policy.Target, job.Volume!.Id)]] })
                        .OrderBy(static job => Math.Max(job.Status.SuccessUnixMs, job.Status.FailureUnixMs))
                        .GroupBy(static job => job.Policy.Target)
                        .ToDictionary(static g => g.Key, static g => new ConcurrentQueue<Job>(g));
                    workers.RemoveAll(static worker => worker.Task.IsCompleted);
                    foreach (string target in _due.Keys)
                    {
                        int idle = concurrency - workers.Count(worker => worker.Target == target);
                        workers.AddRange(Enumerable.Range(0, idle).Select(_ => (target, WorkAsync(target, token))));
                    }

                    await report([.. jobs.Select(Describe)]);
                    await (
                        obsolete.Length == 0
                            ? Task.CompletedTask
                            : pool.RemoveOmapKeysAsync(Status, obsolete.Take(1000), token)
                    );
                }
                catch (IOException e) when (!token.IsCancellationRequested && pool.PoolExists)
                {
                    OnFailed("evaluate the policies", e);
                    intervalMs = Math.Min(2 * intervalMs, MaxIntervalMs);
                }
            }
        }
        finally
        {
            await Task.WhenAll(workers.Select(static worker => worker.Task))
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    internal static string GetStatusKey(PolicyRecord policy, VolumeInfo? volume) => $"{policy.Id}/{volume?.OriginalId}";

    private BackupStatus Describe(Job job) =>
        new(
            job.Name,
            job.Policy.Target,
            job.Path,
            job.Status.SuccessUnixMs == 0 ? null : DateTimeOffset.FromUnixTimeMilliseconds(job.Status.SuccessUnixMs),
            job.Status.Backup,
            job.Schedule.IsLate(
                job.Status.SuccessUnixMs > 0
                    ? job.Status.SuccessUnixMs
                    : Math.Max(job.Policy.CreatedUnixMs, job.Volume?.Created.ToUnixTimeMilliseconds() ?? 0),
                NowMs
            ),
            job.Status.Error
        )
        {
            LagSeconds = job.Status.SuccessUnixMs == 0 ? null : Math.Max(0, NowMs - job.Status.SuccessUnixMs) / 1000,
        };

    /// <returns>The jobs, and the keys of status records that belong to none.</returns>
    private async Task<(List<Job> Jobs, string[] Obsolete)> ListJobsAsync(CancellationToken token)
    {
        // These are read first, so that each is older than the list of volumes that makes it obsolete.
        Dictionary<string, byte[]> records = await ReadStatusAsync(null, token);
        List<Job> jobs = [];
        HashSet<string> uncertain = [];
        Dictionary<long, Task<List<VolumeInfo>>> pools = [];
        BackupConfig config = await _catalog.ReadAsync(token);
        await client.RefreshMapAsync(token); // A new policy may refer to a new pool.
        foreach ((string name, PolicyRecord policy) in config.Policies)
        {
            Job template = new(name, policy, new(policy.Rules), "", null, new());
            foreach (PolicyRecord.Types.Source source in policy.Sources)
            {
                try
                {
                    jobs.AddRange(
                        from volume in source.VolumeId != ""
                            ? [await GetVolumeAsync(source, token)]
                            : await (
                                pools[source.Pool] = pools.GetValueOrDefault(source.Pool)
                                    ?? ListVolumesAsync(source.Pool, token)
                            )
                        where
                            volume.Operation != VolumeOperation.Import
                            && policy.Labels.All(volume.Labels.Contains)
                            && !(
                                volume is { MirrorRole: not MirrorRole.None, MirrorName: "" }
                                && config.Targets[policy.Target].ClusterPool != ""
                            )
                        let job = template with
                        {
                            Path = $"{volume}",
                            Volume = volume,
                        }
                        select job with
                        {
                            Status = StatusRecord.Parser.ParseFrom(records.GetValueOrDefault(job.Key, [])),
                        }
                    );
                }
                catch (CairnException e)
                {
                    string error = e is VolumeNotFoundException or PoolNotFoundException
                        ? "it no longer exists; replace or remove the policy"
                        : e.Message;
                    jobs.Add(
                        template with
                        {
                            Path = source.Name,
                            Status = new() { Error = error },
                        }
                    );
                    uncertain.Add(policy.Id);
                }
            }
        }

        return (
            [
                .. jobs.DistinctBy(static job => (job.Name, job.Path, job.Key))
                    .OrderBy(static job => (job.Name, job.Path)),
            ],
            [
                .. records
                    .Keys.Except(jobs.Select(static job => job.Key))
                    .Where(key => !uncertain.Contains(key.Split('/')[0])),
            ]
        );
    }

    private Task<VolumePool> OpenPoolAsync(long id, CancellationToken token) =>
        VolumePool.OpenAsync(client, client.OpenPool(id).PoolName, token);

    private async Task<VolumeInfo> GetVolumeAsync(PolicyRecord.Types.Source source, CancellationToken token) =>
        (await VolumePool.FindAsync(client, source.Pool, source.VolumeId, token)).Volume;

    private async Task<List<VolumeInfo>> ListVolumesAsync(long id, CancellationToken token) =>
        await (await OpenPoolAsync(id, token)).ListAsync(token).ToListAsync(token);

    /// <param name="key">The record to read, or null for all.</param>
    private async Task<Dictionary<string, byte[]>> ReadStatusAsync(string? key, CancellationToken token)
    {
        try
        {
            return key is null
                ? await pool.EnumerateOmapAsync(Status, token).ToDictionaryAsync(cancellationToken: token)
                : new(await pool.GetOmapAsync(Status, [key], token));
        }
        catch (ObjectNotFoundException)
        {
            return [];
        }
    }

    private async Task WorkAsync(string target, CancellationToken token)
    {
        while (_due.TryGetValue(target, out ConcurrentQueue<Job>? queue) && queue.TryDequeue(out Job? job))
        {
            try
            {
                await using IObjectLock? held = await _catalog.TryLockAsync(job.Policy.Target, job.Volume!, token);
                StatusRecord status = StatusRecord.Parser.ParseFrom(
                    (await ReadStatusAsync(job.Key, token)).GetValueOrDefault(job.Key, [])
                );
                if (held is not null && job.IsDue(status, NowMs))
                {
                    await pool.SetOmapAsync(
                        Status,
                        [new(job.Key, (await RunAsync(job, status, token)).ToByteArray())],
                        token
                    );
                }
            }
            catch (IOException e) when (!token.IsCancellationRequested)
            {
                OnFailed($"schedule the backup of {job.Path}", e);
            }
        }
    }

    private async Task<StatusRecord> RunAsync(Job job, StatusRecord status, CancellationToken token)
    {
        long startedMs = NowMs;
        void Complete(IReadOnlyList<BackupResult> results)
        {
            status = new() { SuccessUnixMs = startedMs, Backup = results[^1].Backup.Id };
            results.ToList().ForEach(OnCompleted);
        }

        try
        {
            await _catalog.RunAsync(
                job.Policy.Target,
                job.Volume!,
                job.Name,
                job.Retention,
                isFull: false,
                progress: null,
                Complete,
                token
            );
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // No failure of one volume may stop the backups of the others.
            (status.FailureUnixMs, status.Failures) = (NowMs, status.Failures + 1);
            status.Error = string.Concat(e.Message.Take(MaxErrorLength));
            OnFailed($"back up {job.Path} to {job.Policy.Target}", e);
        }

        return status;
    }

    /// <param name="Volume">Null for a source that cannot be listed.</param>
    private sealed record Job(
        string Name,
        PolicyRecord Policy,
        BackupSchedule Schedule,
        string Path,
        VolumeInfo? Volume,
        StatusRecord Status
    )
    {
        public string Key => GetStatusKey(Policy, Volume);

        /// <summary>The rules of all policies that back up this volume to this target.</summary>
        public BackupSchedule[] Retention { get; init; } = [];

        /// <summary>
        /// A demoted volume is waiting for its last backup, but not for another if that has run since it was listed.
        /// </summary>
        public bool IsDue(StatusRecord status, long nowMs) =>
            Schedule.IsDue(
                Volume is { MirrorRole: MirrorRole.Demoted or MirrorRole.Released }
                && Volume.MirrorName == Policy.Target
                && status.SuccessUnixMs == Status.SuccessUnixMs
                    ? new(status) { SuccessUnixMs = 0 }
                    : status,
                nowMs
            );
    }
}
