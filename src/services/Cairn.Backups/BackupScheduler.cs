using System.Collections.Concurrent;
using Cairn.Backups.Archives;
using Cairn.Backups.Locking;
using Cairn.Backups.Operations;
using Cairn.Backups.Recovery;
using Cairn.Backups.Verification;
using Cairn.Buckets.Records;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Messaging.Operations;
using Google.Protobuf;

namespace Cairn.Backups;

/// <summary>
/// Carries out the policies. Any number of schedulers can run: a lock on each volume and target divides the work.
/// </summary>
/// <remarks>
/// The scheduler regularly lists a job for each policy and volume, and queues those that are due. A worker takes the
/// job's lock, checks that no other scheduler has run it meanwhile, runs it, and records the result. If the process
/// dies before that record, the job is still due, and its next run replaces the queued operation. The workers also
/// continue the manual operations that have been left to the service. Other workers read the backups back.
/// </remarks>
/// <param name="pool">The pool <see cref="BackupCatalog.PoolName"/>.</param>
/// <param name="keyring">Provides the key with which the targets' credentials and keys are sealed.</param>
public sealed class BackupScheduler(CairnClient client, PoolContext pool, ServiceKeyring keyring, TimeProvider time)
{
    public const string DefaultHookDirectory = "/etc/cairn/backup-hooks";

    private const int MaxErrorLength = 1000;

    /// <summary>The number of obsolete status records that one evaluation removes at most.</summary>
    private const int MaxRemovedRecords = 1000;

    private const long FirstIntervalMs = 1000;

    /// <summary>The interval between evaluations while there are no jobs.</summary>
    private const long IdleIntervalMs = 2000;

    /// <summary>The longest interval between evaluations. Health reports a gap of a minute.</summary>
    private const long MaxIntervalMs = 20_000;

    private const int EvaluationsPerPeriod = 10;

    /// <summary>The end of the name of the queue in which a target's description is updated.</summary>
    private const string DescriptionQueue = "/description";

    internal static readonly string StatusObject = ServiceObject.BackupStatus.Name;

    private readonly BackupCatalog _catalog = new(client, pool, keyring, time);

    /// <summary>
    /// The work that is due, by target. Each target has workers of its own, so that one that does not respond delays
    /// no other. Each evaluation replaces the dictionary.
    /// </summary>
    private volatile Dictionary<string, ConcurrentQueue<Work>> _due = [];

    private CheckScheduler Checks => field ??= new CheckScheduler(_catalog, time);

    private LockScheduler ObjectLocks => field ??= new LockScheduler(_catalog);

    private ClusterDescriber Describer => field ??= new ClusterDescriber(_catalog);

    /// <summary>The directory with the programs that policies can name as their hooks.</summary>
    public string HookDirectory { get; init; } = DefaultHookDirectory;

    /// <summary>Receives each completed backup.</summary>
    public Action<BackupResult> OnCompleted { get; init; } = static _ => { };

    /// <summary>Receives each failure, with what was attempted.</summary>
    public Action<string, Exception> OnFailed { get; init; } = static (_, _) => { };

    /// <summary>Receives the ID and the error of each manual operation that this process could not complete.</summary>
    public Action<ulong, Exception> OnOperationFailed { get; init; } = static (_, _) => { };

    private long NowMs => time.GetUtcNow().ToUnixTimeMilliseconds();

    /// <summary>Returns the state of every volume that a policy selects. It lists the volumes of their pools.</summary>
    public async Task<IReadOnlyList<BackupStatus>> GetStatusAsync(CancellationToken token = default)
    {
        Evaluation evaluation = await EvaluateAsync(token);
        return Describe(evaluation);
    }

    /// <summary>Runs until it is canceled, or the pool is removed.</summary>
    /// <param name="concurrency">The number of volumes to back up to each target at the same time.</param>
    /// <param name="report">Receives the status at least every 20 seconds while the cluster is available.</param>
    public async Task RunAsync(int concurrency, Func<IReadOnlyList<BackupStatus>, Task> report, CancellationToken token)
    {
        List<Worker> workers = [];
        long intervalMs = FirstIntervalMs;
        try
        {
            while (true)
            {
                try
                {
                    // Each pass evaluates the policies, and puts the due jobs in _due, from which background workers
                    // take them. A status record is obsolete if it belongs to no job.
                    RemovalGuard guard = new(client, pool.PoolId);
                    Evaluation evaluation = await EvaluateAsync(token);
                    List<Job> jobs = evaluation.Jobs;
                    intervalMs = GetIntervalMs(jobs);
                    List<OperationRecord> operations = await _catalog.ListOperationsAsync(token);
                    _due = QueueByTarget([
                        .. FindQueuedWork(operations),
                        .. FindDueWork(jobs, guard),
                        .. FindDueChecks(evaluation),
                        .. FindDueLocks(evaluation),
                        .. ListDescriptionUpdates(evaluation),
                    ]);
                    StartWorkers(workers, concurrency, token);

                    await report([.. Describe(evaluation), .. Describer.ListFailures(evaluation.Repositories)]);
                    await RemoveStatusRecordsAsync(evaluation.ObsoleteKeys, token);

                    // Release 0.1 stored the secrets of targets in plain text. This encrypts them, even if no policy
                    // uses them.
                    await _catalog.ConvertAsync(token);
                }
                catch (IOException e) when (!token.IsCancellationRequested && pool.PoolExists)
                {
                    // The failure may be temporary, so the evaluation is repeated with a growing delay. If the pool has
                    // been removed, the filter lets the exception end the loop instead.
                    OnFailed("evaluate the policies", e);
                    intervalMs = Math.Min(2 * intervalMs, MaxIntervalMs);
                }

                await Task.Delay(TimeSpan.FromMilliseconds(intervalMs), time, token);
            }
        }
        finally
        {
            // No worker may outlive this call. Their errors must not replace the one that has ended the loop.
            Task allWorkers = Task.WhenAll(workers.Select(static worker => worker.Task));
            await allWorkers.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    /// <summary>Returns the IDs of the chains that each run of a policy would write. The policy need not be stored.</summary>
    internal async Task<List<string[]>> ListChainsByRunAsync(
        string name,
        PolicyRecord record,
        TargetRecord target,
        CancellationToken token
    )
    {
        ActivePolicy policy = new(name, record, new BackupSchedule(record.Rules), target);
        List<Job> jobs = await ListJobsAsync(policy, records: [], poolListings: [], token);
        var groups = SortWithoutDuplicates(jobs).Where(static job => job.CanRun).GroupBy(static job => job.GroupKey);
        return [.. groups.Select(static group => group.Select(static job => job.ChainId).ToArray())];
    }

    /// <summary>Returns the omap key of the status of a policy for a volume.</summary>
    internal static string GetStatusKey(PolicyRecord policy, VolumeInfo? volume) => $"{policy.Id}/{volume?.OriginalId}";

    private static string GetPolicyId(string statusKey) => statusKey.Split('/')[0];

    /// <summary>
    /// Returns the status with a key. It is empty if the job has never run, and also if the record is invalid, so that
    /// one record from a thief cannot stop all backups. The job then runs, and replaces the record.
    /// </summary>
    internal static StatusRecord ParseStatus(IReadOnlyDictionary<string, byte[]> records, string key)
    {
        StatusRecord status;
        try
        {
            status = StatusRecord.Parser.ParseFrom(records.GetValueOrDefault(key, []));
        }
        catch (InvalidProtocolBufferException)
        {
            return new StatusRecord();
        }

        long[] times = [status.SuccessUnixMs, status.FailureUnixMs, status.CanceledUnixMs];
        long maxUnixMs = DateTimeOffset.MaxValue.ToUnixTimeMilliseconds();
        bool isValid = status.Failures >= 0 && times.All(unixMs => unixMs >= 0 && unixMs <= maxUnixMs);
        return isValid ? status : new StatusRecord();
    }

    /// <summary>Returns the time until the next evaluation.</summary>
    private static long GetIntervalMs(List<Job> jobs)
    {
        if (jobs.Count == 0)
        {
            return IdleIntervalMs;
        }

        long shortestPeriodMs = jobs.Min(static job => job.Schedule.ShortestPeriodMs);
        return Math.Min(MaxIntervalMs, shortestPeriodMs / EvaluationsPerPeriod);
    }

    /// <summary>Returns whether a policy is meant for a volume that is in one of its sources.</summary>
    private static bool IsSelected(VolumeInfo volume, PolicyRecord policy) =>
        volume.Operation != VolumeOperation.Import && policy.Labels.All(volume.Labels.Contains);

    /// <summary>A volume that another cluster synchronizes is backed up only to directories and buckets.</summary>
    private static bool CanBeBackedUp(VolumeInfo volume, TargetRecord target)
    {
        bool isMirroredByOtherCluster = volume.MirrorRole != MirrorRole.None && volume.MirrorName == "";
        return !isMirroredByOtherCluster || !BackupCatalog.IsCluster(target);
    }

    /// <summary>Returns a job that never runs, and only shows in the status why a volume is not backed up.</summary>
    private static Job CreateGap(ActivePolicy policy, string path, string reason) =>
        new(policy.Name, policy.Record, policy.Schedule, path, Volume: null, new StatusRecord()) { Gap = reason };

    private static DateTimeOffset? ToTime(long unixMs) => unixMs == 0 ? null : Timestamp.FromUnixMs(unixMs);

    /// <summary>Adds what the service has found by reading a volume's backups to its status.</summary>
    private static BackupStatus AddFindings(BackupStatus status, ChainEntry chain)
    {
        ChainRecord record = chain.Record;
        status = status with { LastVerified = ToTime(record.VerifiedCreatedUnixMs) };
        if (status.Error == "" && record.Error != "")
        {
            status = status with { Error = PrintableText.Sanitize($"cannot check its backups: {record.Error}") };
        }

        if (status.Error == "" && chain.Locks.Error != "")
        {
            status = status with { Error = PrintableText.Sanitize($"its object locks will end: {chain.Locks.Error}") };
        }

        if (record.DamagedBackups.Count == 0)
        {
            return status;
        }

        ChainRecord.Types.DamagedBackup newest = record.DamagedBackups[^1];
        string damage =
            $"{record.DamagedBackups.Count} backup(s) in {chain.Key.Target} cannot be restored completely, "
            + $"the newest being {chain.Key.Chain}-{newest.Name}: {newest.Problem}";
        return status with { Damage = PrintableText.Sanitize(damage) };
    }

    /// <summary>Returns the entries of the chains in the targets that exist.</summary>
    private static Dictionary<ChainKey, ChainEntry> ParseChains(Dictionary<string, byte[]> records, BackupConfig config)
    {
        IEnumerable<ChainKey> keys = records.Keys.Select(ChainKey.Parse).OfType<ChainKey>().Distinct();
        return keys.Where(HasRepository).ToDictionary(static key => key, Parse);

        // An error about locks is obsolete once the target has none.
        ChainEntry Parse(ChainKey key)
        {
            ChainEntry entry = ChainEntry.Parse(records, key);
            return config.Targets[key.Target].LockRule is null ? entry with { Locks = new LockStatus() } : entry;
        }

        bool HasRepository(ChainKey key)
        {
            TargetRecord? target = config.Targets.GetValueOrDefault(key.Target);
            return target is not null && target.Id == key.TargetId && !BackupCatalog.IsCluster(target);
        }
    }

    /// <summary>Records in a job that a check has not found its last backup in the target, if that is so.</summary>
    private static Job AddMissingBackup(Job job, Dictionary<ChainKey, ChainEntry> chains)
    {
        ChainEntry? chain = job.Chain is null ? null : chains.GetValueOrDefault(job.Chain.Value);
        if (chain is null || !CheckPolicy.IsMissing(chain, job.Status.Backup))
        {
            return job;
        }

        Job marked = job with { MissingBackup = job.Status.Backup };
        return marked with { Status = marked.WithoutMissingBackup(job.Status) };
    }

    private static bool IsRemoval(CairnException failure) =>
        failure is VolumeNotFoundException or PoolNotFoundException;

    /// <summary>Returns the status of a source whose volumes cannot be listed.</summary>
    private static StatusRecord CreateSourceFailure(CairnException failure)
    {
        string error = IsRemoval(failure) ? "it no longer exists; replace or remove the policy" : failure.Message;
        return new StatusRecord { Error = error };
    }

    /// <summary>Returns a job that never runs, and only shows in the status why a policy is suspended.</summary>
    private static Job CreateSuspendedJob(string name, PolicyRecord policy, string reason)
    {
        // Anyone who can write the pool may have written the record, so its rules are not even parsed.
        BackupSchedule unusedSchedule = new(["daily=1"]);
        string sources = string.Join(' ', policy.Sources.Select(static source => source.Name));
        StatusRecord status = new() { Error = reason };
        return new Job(name, policy, unusedSchedule, PrintableText.Sanitize(sources), Volume: null, status);
    }

    /// <summary>Returns the keys of the status records that belong to no job.</summary>
    private static string[] FindObsoleteKeys(IEnumerable<string> statusKeys, List<Job> jobs)
    {
        // If a source could not be listed, any record of its policy may still belong to one of its volumes.
        IEnumerable<Job> failedSources = jobs.Where(static job => !job.CanRun);
        HashSet<string> incompletePolicyIds = [.. failedSources.Select(static job => job.Policy.Id)];

        IEnumerable<string> unusedKeys = statusKeys.Except(jobs.Select(static job => job.Key));
        return [.. unusedKeys.Where(key => !incompletePolicyIds.Contains(GetPolicyId(key)))];
    }

    /// <summary>
    /// Returns the time of a job's last success or, if it has none, since when its first backup has been expected.
    /// </summary>
    private static long GetWaitingSinceMs(Job job)
    {
        // The first backup has been expected since both the policy and the volume have existed.
        long volumeCreatedMs = job.Volume?.Created.ToUnixTimeMilliseconds() ?? job.Bucket?.CreatedMs ?? 0;
        long firstExpectedMs = Math.Max(job.Policy.CreatedUnixMs, volumeCreatedMs);
        return job.Status.SuccessUnixMs > 0 ? job.Status.SuccessUnixMs : firstExpectedMs;
    }

    /// <summary>
    /// Sorts jobs by policy and volume. The sources of a policy can overlap, so a volume may have been listed twice.
    /// </summary>
    private static List<Job> SortWithoutDuplicates(List<Job> jobs)
    {
        IEnumerable<Job> distinct = jobs.DistinctBy(static job => (job.Name, job.Path, job.Key));
        return [.. distinct.OrderBy(static job => (job.Name, job.Path))];
    }

    /// <summary>Returns a job for each volume of a source that a policy selects, with its recorded status.</summary>
    private static IEnumerable<Job> CreateJobs(
        ActivePolicy policy,
        IEnumerable<VolumeInfo> volumes,
        Dictionary<string, byte[]> statusRecords
    )
    {
        foreach (VolumeInfo volume in volumes.Where(volume => IsSelected(volume, policy.Record)))
        {
            if (CanBeBackedUp(volume, policy.Target))
            {
                StatusRecord status = ParseStatus(statusRecords, GetStatusKey(policy.Record, volume));
                bool hasChain = !BackupCatalog.IsCluster(policy.Target);
                yield return new Job(policy.Name, policy.Record, policy.Schedule, Path: $"{volume}", volume, status)
                {
                    Chain = hasChain ? ChainKey.Of(policy.Record.Target, policy.Target, volume.OriginalId) : null,
                };
            }
            else if (volume.MirrorRole == MirrorRole.Primary)
            {
                // A standby is not reported, because its primary copy protects it.
                yield return CreateGap(policy, $"{volume}", ProtectionGaps.DescribeForeignMirror(volume));
            }
        }
    }

    private static Job CreateJob(ActivePolicy policy, BucketRecord bucket, Dictionary<string, byte[]> statusRecords)
    {
        string path = PrintableText.Sanitize(BucketPath.Format(bucket));
        string? restored = BucketRestore.FindUnfinished(bucket);
        if (restored is not null)
        {
            return CreateGap(
                policy,
                path,
                PrintableText.Sanitize(ProtectionGaps.DescribeUnfinishedRestore(bucket.Name, restored))
            );
        }

        Job job = new(policy.Name, policy.Record, policy.Schedule, path, Volume: null, new StatusRecord())
        {
            Bucket = bucket,
            Chain = ChainKey.Of(policy.Record.Target, policy.Target, BucketPath.GetChainId(bucket)),
        };
        return job with { Status = ParseStatus(statusRecords, job.Key) };
    }

    private static Dictionary<string, ConcurrentQueue<Work>> QueueByTarget(List<Work> all) =>
        all.GroupBy(static work => work.Queue)
            .ToDictionary(static group => group.Key, static group => new ConcurrentQueue<Work>(group));

    /// <summary>Returns the manual operations that are waiting for a backup service.</summary>
    private IEnumerable<Work> FindQueuedWork(List<OperationRecord> operations)
    {
        foreach (OperationRecord operation in operations.Where(static o => o.Phase == OperationPhase.Queued))
        {
            OperationRequest request = operation.Request;
            if (request is { Successor: OperationSuccessor.Service, Expendable: false })
            {
                yield return new Work(request.BackupTarget, $"claim operation {operation.Id}", token =>
                    ClaimAndContinueAsync(operation, token)
                );
            }
        }
    }

    /// <summary>Returns the due jobs. The one that has waited longest comes first.</summary>
    /// <param name="guard">The guard must have been created before the jobs were listed, and the map refreshed after that.</param>
    private IEnumerable<Work> FindDueWork(List<Job> jobs, RemovalGuard guard)
    {
        var schedules = jobs.ToLookup(static job => (job.Policy.Target, job.Volume?.Id), static job => job.Schedule);

        // A group that lacks a member would yield a restore point that looks complete.
        HashSet<string> incomplete = [.. jobs.Where(static job => job.MayHideMembers).Select(static job => job.Name)];
        jobs = jobs.FindAll(job => !incomplete.Contains(job.Name));

        // A group is due if any of its members is.
        IEnumerable<Job> runnable = jobs.Where(static job => job.CanRun);
        IEnumerable<Job[]> groups = runnable
            .GroupBy(static job => job.GroupKey)
            .Select(static group => group.ToArray());
        IEnumerable<Job[]> due = groups.Where(group => group.Any(job => job.IsDue(job.Status, NowMs)));

        foreach (Job[] group in due.OrderBy(static group => group.Min(static job => job.LastAttemptMs)))
        {
            // While a loss may have brought old rules back, they are not passed on to a standby.
            Job first = group[0];
            BackupSchedule[] retention = guard.IsSuspended
                ? []
                : [.. schedules[(first.Policy.Target, first.Volume?.Id)]];

            yield return new Work(first.Policy.Target, $"schedule the backup of {first.Path}", token =>
                RunIfStillDueAsync(group, retention, token)
            );
        }
    }

    /// <summary>Returns the object locks to extend. They have workers of their own, because a scrub can take days.</summary>
    private IEnumerable<Work> FindDueLocks(Evaluation evaluation)
    {
        foreach (ChainEntry entry in evaluation.Chains.Values.OrderBy(static entry => entry.Locks.DueUnixMs))
        {
            string name = entry.Key.Target;
            TargetRecord? target = evaluation.Repositories.GetValueOrDefault(name);
            if (target is not null && ObjectLocks.IsDue(entry, target))
            {
                yield return new Work($"{name}/locks", $"extend the locks of {entry.Key.Chain} in {name}", token =>
                    ObjectLocks.RunIfStillDueAsync(entry.Key, target, token)
                );
            }
        }
    }

    /// <summary>Returns the work that brings each target's description of the cluster up to date.</summary>
    private IEnumerable<Work> ListDescriptionUpdates(Evaluation evaluation)
    {
        Dictionary<string, string> names = [];
        HashSet<ChainKey> grouped = [];
        foreach (Job job in evaluation.Jobs.Where(static job => job.Chain is not null))
        {
            names[job.Chain!.Value.Chain] = job.Path;
            if (job.IsGrouped)
            {
                grouped.Add(job.Chain.Value);
            }
        }

        PolicySelection selection = new(names, grouped);

        foreach ((string name, TargetRecord target) in evaluation.Repositories)
        {
            ChainEntry[] chains = [.. evaluation.Chains.Values.Where(entry => entry.Key.Target == name)];
            yield return new Work(name + DescriptionQueue, $"describe the cluster in {name}", token =>
                Describer.UpdateAsync(name, target, selection, chains, token)
            );
        }
    }

    /// <summary>
    /// Forgets the workers that have ended, and fills the free slots of each target that has due jobs.
    /// </summary>
    private void StartWorkers(List<Worker> workers, int concurrency, CancellationToken token)
    {
        workers.RemoveAll(static worker => worker.Task.IsCompleted);
        foreach (string target in _due.Keys)
        {
            // Two descriptions that are written at the same time could end up in the wrong order.
            int slots = target.EndsWith(DescriptionQueue, StringComparison.Ordinal) ? 1 : concurrency;
            int running = workers.Count(worker => worker.Target == target);
            for (int i = running; i < slots; i++)
            {
                Task work = WorkAsync(target, token);
                workers.Add(new Worker(target, work));
            }
        }
    }

    /// <summary>Removes up to <see cref="MaxRemovedRecords"/> records. Later evaluations remove the rest.</summary>
    private async Task RemoveStatusRecordsAsync(string[] keys, CancellationToken token)
    {
        if (keys.Length > 0)
        {
            await pool.RemoveOmapKeysAsync(StatusObject, keys.Take(MaxRemovedRecords), token);
        }
    }

    /// <summary>Returns the checks that are due. They have workers of their own, so that they delay no backup.</summary>
    private IEnumerable<Work> FindDueChecks(Evaluation evaluation)
    {
        foreach ((string name, TargetRecord target) in evaluation.Repositories)
        {
            string queue = $"{name}/checks";
            if (Checks.IsSurveyDue(name, target))
            {
                yield return new Work(queue, $"list the backups in {name}", token =>
                    Checks.SurveyAsync(name, target, evaluation.Chains.Keys, token)
                );
            }

            // The chains that have no restore point yet come first.
            var due = evaluation.Chains.Values.Where(entry => entry.Key.Target == name && Checks.IsDue(entry, target));
            foreach (ChainEntry entry in due.OrderBy(static entry => entry.Record.VerifiedCreatedUnixMs))
            {
                yield return new Work(queue, $"read the backups {entry.Key.Chain} in {name}", token =>
                    Checks.RunIfStillDueAsync(entry.Key, target, token)
                );
            }
        }
    }

    /// <summary>Returns the status of each job, and of each other chain that is damaged or cannot be read.</summary>
    private List<BackupStatus> Describe(Evaluation evaluation)
    {
        List<BackupStatus> statuses = [];
        HashSet<ChainKey> described = [];
        foreach (Job job in evaluation.Jobs)
        {
            BackupStatus status = Describe(job);
            if (job.Chain is null)
            {
                statuses.Add(status with { LastVerified = status.LastSuccess });
                continue;
            }

            described.Add(job.Chain.Value);
            ChainEntry? chain = evaluation.Chains.GetValueOrDefault(job.Chain.Value);
            statuses.Add(chain is null ? status : AddFindings(status, chain));
        }

        foreach (ChainEntry chain in evaluation.Chains.Values.Where(entry => !described.Contains(entry.Key)))
        {
            string volume = chain.Record.Volume == "" ? chain.Key.Chain : PrintableText.Sanitize(chain.Record.Volume);
            BackupStatus status = new(
                Policy: "",
                chain.Key.Target,
                volume,
                LastSuccess: null,
                LastBackup: "",
                IsLate: false,
                Error: ""
            );
            status = AddFindings(status, chain);
            if (status.NeedsAttention)
            {
                statuses.Add(status);
            }
        }

        // Several removed volumes can have had the same name. The next one is reported once the first is dealt with.
        return [.. statuses.DistinctBy(static status => (status.Policy, status.Target, status.Volume))];
    }

    /// <summary>Returns the status of a job for users, including how long ago it last succeeded.</summary>
    private BackupStatus Describe(Job job)
    {
        StatusRecord status = job.Status;
        bool isLate = job.Gap == "" && job.Schedule.IsLate(GetWaitingSinceMs(job), NowMs);
        DateTimeOffset? lastSuccess = ToTime(status.SuccessUnixMs);
        long? lagSeconds = lastSuccess is null ? null : Math.Max(0, NowMs - status.SuccessUnixMs) / 1000;
        return new BackupStatus(job.Name, job.Policy.Target, job.Path, lastSuccess, status.Backup, isLate, status.Error)
        {
            LagSeconds = lagSeconds,
            Gap = job.Gap,
            LacksGroupLabel = job is { Policy.GroupLabel: not "", Volume: not null, IsGrouped: false },
        };
    }

    /// <summary>Reads the configuration and the status, and lists the volumes of the policies.</summary>
    private async Task<Evaluation> EvaluateAsync(CancellationToken token)
    {
        // The status records are read before the volumes. Otherwise the record of a volume that was created in between
        // would look obsolete.
        Dictionary<string, byte[]> records = await ReadAllStatusAsync(token);
        BackupConfig config = await _catalog.ReadAsync(token);

        // This also refreshes the map, which is needed because a new policy may refer to a new pool.
        BackupApprovals approvals = await _catalog.GetApprovalsAsync(token);
        List<Job> jobs = [];
        List<ActivePolicy> fullyListed = [];

        // Several sources can be in one pool, so the listing of each pool is cached by its ID.
        Dictionary<long, Task<List<VolumeInfo>>> poolListings = [];
        foreach ((string name, PolicyRecord record) in config.Policies)
        {
            string? suspension = approvals.GetSuspensionReason(config, name, record);
            if (suspension is not null)
            {
                jobs.Add(CreateSuspendedJob(name, record, suspension));
                continue;
            }

            ActivePolicy policy = new(name, record, new BackupSchedule(record.Rules), config.Targets[record.Target]);
            List<Job> policyJobs = await ListJobsAsync(policy, records, poolListings, token);
            jobs.AddRange(policyJobs);

            // The volumes of a source that cannot be listed have not left the policy.
            bool hasFailedSource = policyJobs.Any(static job => !job.CanRun && job.Gap == "");
            if (!hasFailedSource)
            {
                fullyListed.Add(policy);
            }
        }

        HashSet<string> selectedIds = [.. jobs.Select(static job => job.Volume?.OriginalId).OfType<string>()];
        foreach (ActivePolicy policy in fullyListed)
        {
            jobs.AddRange(await FindDeparturesAsync(policy, records, selectedIds, token));
        }

        Dictionary<ChainKey, ChainEntry> chains = ParseChains(records, config);
        jobs = jobs.ConvertAll(job => AddMissingBackup(job, chains));

        IEnumerable<string> chainKeys = chains.Keys.SelectMany(static key => key.All);
        string[] obsoleteKeys = FindObsoleteKeys(records.Keys.Except(chainKeys), jobs);
        Dictionary<string, TargetRecord> repositories = config
            .Targets.Where(entry => !BackupCatalog.IsCluster(entry.Value) && approvals.Includes(entry.Key, entry.Value))
            .ToDictionary();
        return new Evaluation(SortWithoutDuplicates(jobs), chains, repositories, obsoleteKeys);
    }

    /// <summary>Lists a job for each volume of a policy, for each source that cannot be listed, and for each gap.</summary>
    private async Task<List<Job>> ListJobsAsync(
        ActivePolicy policy,
        Dictionary<string, byte[]> records,
        Dictionary<long, Task<List<VolumeInfo>>> poolListings,
        CancellationToken token
    )
    {
        List<Job> jobs = [];
        List<(string Name, VolumeInfo Volume)> renamed = [];
        foreach (PolicyRecord.Types.Source source in policy.Record.Sources)
        {
            try
            {
                if (BucketPath.IsBucket(source.Name))
                {
                    List<BucketRecord> buckets = await _catalog.Buckets.ListAsync(source.Name, token);
                    jobs.AddRange(buckets.Select(bucket => CreateJob(policy, bucket, records)));
                    continue;
                }

                List<VolumeInfo> volumes = await ListSourceAsync(source, poolListings, token);
                jobs.AddRange(CreateJobs(policy, volumes, records));
                if (source.VolumeId != "" && $"{volumes[0]}" != source.Name)
                {
                    renamed.Add((source.Name, volumes[0]));
                }
            }
            catch (CairnException e)
            {
                // A job without a volume never runs. It only shows the failure in the status.
                StatusRecord failure = CreateSourceFailure(e);
                bool hasGroups = policy.Record.IsGroup || policy.Record.GroupLabel != "";
                Job failed = new(policy.Name, policy.Record, policy.Schedule, source.Name, Volume: null, failure);
                jobs.Add(failed with { MayHideMembers = hasGroups && !IsRemoval(e) });
            }
        }

        foreach ((string name, VolumeInfo followed) in renamed)
        {
            bool isReported = jobs.Any(job => job.Path == name);
            if (!isReported && await ExistsAsync(name, token))
            {
                jobs.Add(CreateGap(policy, name, ProtectionGaps.DescribeReusedName(followed)));
            }
        }

        if (jobs.Count == 0)
        {
            string sources = string.Join(' ', policy.Record.Sources.Select(static source => source.Name));
            jobs.Add(CreateGap(policy, sources, ProtectionGaps.DescribeEmptyPolicy(policy.Name)));
        }

        return jobs;
    }

    /// <summary>
    /// Returns a gap for each volume that a policy has backed up since it was last saved, and that no policy selects now.
    /// </summary>
    /// <param name="selectedIds">The original IDs of the volumes that some policy backs up.</param>
    private async Task<List<Job>> FindDeparturesAsync(
        ActivePolicy policy,
        Dictionary<string, byte[]> records,
        HashSet<string> selectedIds,
        CancellationToken token
    )
    {
        List<Job> gaps = [];
        string prefix = GetStatusKey(policy.Record, volume: null);
        foreach (string key in records.Keys.Where(key => key.StartsWith(prefix, StringComparison.Ordinal)))
        {
            if (selectedIds.Contains(key[prefix.Length..]))
            {
                continue;
            }

            StatusRecord status = ParseStatus(records, key);
            if (status.VolumeId == "" || status.SuccessUnixMs < policy.Record.CreatedUnixMs)
            {
                continue;
            }

            try
            {
                (_, VolumeInfo volume) = await VolumePool.FindAsync(client, status.Pool, status.VolumeId, token);
                gaps.Add(CreateGap(policy, $"{volume}", ProtectionGaps.DescribeDeparture()));
            }
            catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
            {
                // A volume that has been removed needs no more backups.
            }
            catch (CairnException e)
            {
                // The volume may have been moved to a pool that this client cannot read.
                string reason = $"{ProtectionGaps.DescribeDeparture()}; {e.Message}";
                gaps.Add(CreateGap(policy, PrintableText.Sanitize(status.VolumeId), PrintableText.Sanitize(reason)));
            }
        }

        return gaps;
    }

    /// <summary>Returns whether a volume with this POOL/NAME exists.</summary>
    private async Task<bool> ExistsAsync(string path, CancellationToken token)
    {
        string[] parts = path.Split('/', 2);
        try
        {
            VolumePool volumes = await VolumePool.OpenAsync(client, parts[0], token);
            VolumeInfo volume = await volumes.GetAsync(parts[1], token);

            // A volume that has been moved is still found under its former name.
            return $"{volume}" == path;
        }
        catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
        {
            return false;
        }
    }

    /// <summary>Returns the one volume of a source, or all volumes in its pool.</summary>
    /// <param name="poolListings">The listings so far, by pool ID, so that each pool is listed only once.</param>
    private async Task<List<VolumeInfo>> ListSourceAsync(
        PolicyRecord.Types.Source source,
        Dictionary<long, Task<List<VolumeInfo>>> poolListings,
        CancellationToken token
    )
    {
        if (source.VolumeId != "")
        {
            (_, VolumeInfo volume) = await VolumePool.FindAsync(client, source.Pool, source.VolumeId, token);
            return [volume];
        }

        if (!poolListings.TryGetValue(source.Pool, out Task<List<VolumeInfo>>? listing))
        {
            listing = ListPoolAsync(source.Pool, token);
            poolListings[source.Pool] = listing;
        }

        return await listing;
    }

    private async Task<List<VolumeInfo>> ListPoolAsync(long poolId, CancellationToken token)
    {
        string poolName = client.OpenPool(poolId).PoolName;
        VolumePool volumes = await VolumePool.OpenAsync(client, poolName, token);
        return await volumes.ListAsync(token).ToListAsync(token);
    }

    private async Task<Dictionary<string, byte[]>> ReadAllStatusAsync(CancellationToken token)
    {
        try
        {
            return await pool.EnumerateOmapAsync(StatusObject, token).ToDictionaryAsync(cancellationToken: token);
        }
        catch (ObjectNotFoundException)
        {
            return [];
        }
    }

    private async Task<StatusRecord> ReadStatusAsync(string key, CancellationToken token)
    {
        try
        {
            IReadOnlyDictionary<string, byte[]> records = await pool.GetOmapAsync(StatusObject, [key], token);
            return ParseStatus(records, key);
        }
        catch (ObjectNotFoundException)
        {
            return new StatusRecord();
        }
    }

    /// <summary>Runs the due jobs of a target, one at a time, until its queue is empty.</summary>
    private async Task WorkAsync(string target, CancellationToken token)
    {
        while (_due.TryGetValue(target, out ConcurrentQueue<Work>? queue) && queue.TryDequeue(out Work? work))
        {
            try
            {
                await work.RunAsync(token);
            }
            catch (Exception e) when (!token.IsCancellationRequested)
            {
                OnFailed(work.Description, e);
            }
        }
    }

    private async Task ClaimAndContinueAsync(OperationRecord operation, CancellationToken token)
    {
        await using OperationRun? run = await _catalog.Operations.TryClaimAsync(operation, token);
        if (run is null)
        {
            return;
        }

        try
        {
            BackupAttempt attempt = new(_catalog, operation.Request, run, BackupRunner.Service)
            {
                OnCompleted = ReportCompleted,
            };
            await attempt.ContinueAsync(token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            OnOperationFailed(operation.Id, e);
        }
    }

    /// <summary>
    /// Runs the jobs of a volume or a group and records the result, unless one of them is running elsewhere, or they
    /// have run since they were listed.
    /// </summary>
    private async Task RunIfStillDueAsync(Job[] group, BackupSchedule[] retention, CancellationToken token)
    {
        // A group that is too large fails without using a chain, and its locks could exceed the limit of their object.
        IEnumerable<string> chains = group.Take(GroupBackup.MaxVolumes).Select(static job => job.ChainId);
        await using ChainLocks? held = await _catalog.TryLockAsync(group[0].Policy.Target, chains, token);
        if (held is null)
        {
            return;
        }

        List<StatusRecord> statuses = [];
        foreach (Job job in group)
        {
            statuses.Add(await ReadStatusAsync(job.Key, token));
        }

        if (!group.Zip(statuses).Any(member => member.First.IsDue(member.Second, NowMs)))
        {
            return;
        }

        RunOutcome outcome = await RunJobsAsync(group, retention, token);
        foreach ((Job job, StatusRecord status) in group.Zip(statuses))
        {
            StatusRecord next = GetNextStatus(job, status, outcome);

            // A run that has ended early may not have requested its check, and an older listing lacks its backup.
            bool hasEndedEarly = outcome.IsCanceled || outcome.Failure is not null;
            if (hasEndedEarly && next.Backup != status.Backup && job.Chain is not null)
            {
                await _catalog.Chains.RequestCheckAsync(job.Chain.Value, token);
            }

            if (!next.Equals(status))
            {
                await pool.SetOmapAsync(StatusObject, [new(job.Key, next.ToByteArray())], token);
            }
        }
    }

    private async Task<RunOutcome> RunJobsAsync(Job[] group, BackupSchedule[] retention, CancellationToken token)
    {
        Job first = group[0];
        RunOutcome outcome = new(StartedMs: NowMs);
        try
        {
            TargetRecord target = await _catalog.ReadTargetAsync(first.Policy.Target, token);
            VolumeInfo[] volumes = [.. group.Select(static job => job.Volume).OfType<VolumeInfo>()];
            BackupOrder order = new(first.Policy.Target, target, volumes)
            {
                Bucket = first.Bucket,
                Policy = first.Name,
                Retention = retention,
                OnCompleted = RecordSuccess,
            };
            if (first.Policy.Hook != "")
            {
                order = order with
                {
                    AroundSnapshot = new HookRunner(_catalog, pool, HookDirectory, first.Policy.Hook, volumes).RunAsync,
                };
            }

            await RunAsOperationAsync(order, token);
            return outcome;
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.OperationCanceled)
        {
            return outcome with { IsCanceled = true };
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            // No failure of one volume or group may stop the backups of the others.
            OnFailed($"back up {string.Join(' ', group.Select(static job => job.Path))} to {first.Policy.Target}", e);
            return outcome with { Failure = e };
        }

        // This is called before old backups are removed.
        void RecordSuccess(IReadOnlyList<BackupResult> results)
        {
            outcome = outcome with { Results = results };
            ReportCompleted(results);
        }
    }

    /// <summary>
    /// Returns the status of a job after a run. If the backup has succeeded but the removal of old backups has then
    /// failed, the status records both.
    /// </summary>
    private StatusRecord GetNextStatus(Job job, StatusRecord status, RunOutcome outcome)
    {
        // A success clears all earlier failures.
        StatusRecord next = status.Clone();
        BackupResult? result = outcome.Results.LastOrDefault(result => result.Backup.Volume == job.Path);
        if (result is not null)
        {
            next = new StatusRecord
            {
                SuccessUnixMs = outcome.StartedMs,
                Backup = result.Backup.Id,
                Pool = job.Volume?.PoolId ?? 0,
                VolumeId = job.Volume?.Id ?? "",
            };
        }

        if (outcome.IsCanceled)
        {
            next.CanceledUnixMs = NowMs;
        }

        if (outcome.Failure is not null)
        {
            RecordFailure(next, outcome.Failure);
        }

        return next;
    }

    private async Task RunAsOperationAsync(BackupOrder order, CancellationToken token)
    {
        OperationRequest request = BackupRequests.ForPolicy(order);
        OperationRun? run = await _catalog.TryStartAsync(request, token);
        if (run is null)
        {
            // The previous runner has lost its lock, but not yet its operation. The job stays due.
            return;
        }

        // The status reports a failure, and the schedule repeats the run. A failed operation would be a second warning.
        run.ClassifyError = static _ => OperationPhase.Aborted;
        await run.RunAsync(new BackupRun(_catalog, order, run).RunAsync, token);
    }

    private void ReportCompleted(IReadOnlyList<BackupResult> results)
    {
        foreach (BackupResult result in results)
        {
            OnCompleted(result);
        }
    }

    /// <summary>Counts a failure in a status record, and stores its time and its message there.</summary>
    private void RecordFailure(StatusRecord status, Exception e)
    {
        status.FailureUnixMs = NowMs;
        status.Failures++;
        status.Error = e.Message.Length > MaxErrorLength ? e.Message[..MaxErrorLength] : e.Message;
    }

    /// <summary>A policy that is approved, with its parsed rules and its target.</summary>
    private sealed record ActivePolicy(string Name, PolicyRecord Record, BackupSchedule Schedule, TargetRecord Target);

    /// <summary>What one pass over the configuration, the status and the volumes has found.</summary>
    /// <param name="Repositories">The approved targets that are directories or buckets, by name.</param>
    /// <param name="ObsoleteKeys">The keys of the status records that belong to no job and no target.</param>
    private sealed record Evaluation(
        List<Job> Jobs,
        Dictionary<ChainKey, ChainEntry> Chains,
        Dictionary<string, TargetRecord> Repositories,
        string[] ObsoleteKeys
    );

    /// <summary>How the run of a volume or a group has ended. Without any of these, it was not started.</summary>
    private sealed record RunOutcome(long StartedMs)
    {
        public IReadOnlyList<BackupResult> Results { get; init; } = [];

        public bool IsCanceled { get; init; }

        public Exception? Failure { get; init; }
    }

    /// <summary>A task that runs the due jobs of one target.</summary>
    private readonly record struct Worker(string Target, Task Task);

    /// <summary>A due job, a due check or a queued operation.</summary>
    /// <param name="Queue">The name of its queue, which for a job or an operation is that of the target.</param>
    /// <param name="Description">What is attempted, for the message if it fails.</param>
    private sealed record Work(string Queue, string Description, Func<CancellationToken, Task> RunAsync);

    /// <summary>The work of one policy for one volume.</summary>
    /// <param name="Name">The name of the policy.</param>
    /// <param name="Path">The name of the volume or the source, for messages.</param>
    /// <param name="Volume">Null for a bucket, and for a source that cannot be listed.</param>
    /// <param name="Status">The status when the job was listed.</param>
    private sealed record Job(
        string Name,
        PolicyRecord Policy,
        BackupSchedule Schedule,
        string Path,
        VolumeInfo? Volume,
        StatusRecord Status
    )
    {
        public string Key => Bucket is null ? GetStatusKey(Policy, Volume) : $"{Policy.Id}/{ChainId}";

        /// <summary>The bucket that is backed up instead of a volume, or null.</summary>
        public BucketRecord? Bucket { get; init; }

        /// <summary>False if the job only shows a problem in the status.</summary>
        public bool CanRun => Volume is not null || Bucket is not null;

        /// <summary>The volume's backups in the target. Null if there is no volume, or the target is a cluster.</summary>
        public ChainKey? Chain { get; init; }

        /// <summary>Whether this is a source that cannot be listed, and whose volumes may belong to groups.</summary>
        public bool MayHideMembers { get; init; }

        /// <summary>See <see cref="BackupStatus.Gap"/>.</summary>
        public string Gap { get; init; } = "";

        /// <summary>The ID of its last backup if that is no longer in the target, and otherwise null.</summary>
        public string? MissingBackup { get; init; }

        public long LastAttemptMs => Math.Max(Status.SuccessUnixMs, Status.FailureUnixMs);

        /// <summary>The ID of the chain, which names the lock even if the target is a cluster.</summary>
        public string ChainId =>
            Bucket is null ? BackupChain.GetChainId(Volume!.OriginalId) : BucketPath.GetChainId(Bucket);

        /// <summary>Whether its policy puts it into a group, even one that has no other members.</summary>
        public bool IsGrouped => Policy.IsGroup || Volume?.Labels.ContainsKey(Policy.GroupLabel) == true;

        /// <summary>It is equal for the jobs that run together.</summary>
        public (string Policy, string Group) GroupKey
        {
            get
            {
                if (Policy.IsGroup)
                {
                    return (Name, "");
                }

                string? label = Volume?.Labels.GetValueOrDefault(Policy.GroupLabel);
                return (Name, label is null ? Key : $"label {label}");
            }
        }

        /// <summary>Returns whether the job should run, given its current status.</summary>
        public bool IsDue(StatusRecord status, long nowMs)
        {
            // A demoted volume is waiting for its last backup, whatever the rules say. It needs no other if that
            // backup has run since the volume was listed.
            bool isDemoted =
                Volume is { MirrorRole: MirrorRole.Demoted or MirrorRole.Released }
                && Volume.MirrorName == Policy.Target;
            bool hasRunSinceListed = status.SuccessUnixMs != Status.SuccessUnixMs;
            if (isDemoted && !hasRunSinceListed)
            {
                StatusRecord neverSucceeded = new(status) { SuccessUnixMs = 0, CanceledUnixMs = 0 };
                return Schedule.IsDue(neverSucceeded, nowMs);
            }

            return Schedule.IsDue(WithoutMissingBackup(status), nowMs);
        }

        /// <summary>Returns a status whose last success does not count if its backup is no longer in the target.</summary>
        public StatusRecord WithoutMissingBackup(StatusRecord status) =>
            status.Backup == MissingBackup ? new StatusRecord(status) { SuccessUnixMs = 0, Backup = "" } : status;
    }
}
