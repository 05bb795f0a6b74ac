namespace Cairn.Backups;

/// <summary>The targets and policies of a cluster, and the backups to its targets. Thread-safe.</summary>
/// <param name="pool">
/// The pool <see cref="PoolName"/>. A client that can read it gets the targets' credentials and keys.
/// </param>
public sealed class BackupCatalog(CairnClient client, PoolContext pool, TimeProvider time)
{
    public const string PoolName = "cairn-backup";

    /// <summary>Leaves guests about 90 % of their rate if the backup competes with them for everything.</summary>
    public const int DefaultDutyCycle = 10;

    private const string Config = "config";
    private const string Locks = "locks";

    /// <summary>
    /// Checks that a target can be used with these credentials and this key, prepares it if it is new, and records it.
    /// </summary>
    /// <param name="name">1 to 32 letters, digits, '-' and '_'.</param>
    /// <param name="dutyCycle">See <see cref="BackupTarget.DutyCycle"/>: 1 to 100.</param>
    public async Task<BackupTarget> AddTargetAsync(
        string name,
        BackupLocation location,
        int dutyCycle = DefaultDutyCycle,
        bool replace = false,
        CancellationToken token = default
    ) =>
        await AddTargetAsync(
            name,
            new(location.ToRecord()) { DutyCycle = dutyCycle },
            replace,
            async () => (await BackupRepository.OpenAsync(location, time, create: true, token)).Dispose(),
            token
        );

    /// <summary>
    /// Checks and records a target that is a pool of another cluster, in which each volume gets a standby copy.
    /// </summary>
    /// <param name="configFile">
    /// That cluster's configuration file. Every host that runs backups needs it, and the client's key.
    /// </param>
    /// <param name="entity">
    /// The client to authenticate as, which needs the profiles volumes and volumes-backup for the pool.
    /// </param>
    /// <inheritdoc cref="AddTargetAsync(string, BackupLocation, int, bool, CancellationToken)" path="/param"/>
    public Task<BackupTarget> AddClusterTargetAsync(
        string name,
        string configFile,
        string entity,
        string remotePool,
        int dutyCycle = DefaultDutyCycle,
        bool replace = false,
        CancellationToken token = default
    )
    {
        TargetRecord target = new()
        {
            Url = Path.GetFullPath(configFile),
            ClusterClient = entity,
            ClusterPool = remotePool,
            DutyCycle = dutyCycle,
        };
        return AddTargetAsync(name, target, replace, () => ClusterBackup.CheckAsync(target, token), token);
    }

    public async Task<IReadOnlyList<BackupTarget>> ListTargetsAsync(CancellationToken token = default) =>
        [.. (await ReadAsync(token)).Targets.Select(static t => Describe(t.Key, t.Value)).OrderBy(static t => t.Name)];

    /// <summary>Forgets a target that no policy uses. Its backups stay where they are.</summary>
    /// <param name="pools">The pools in which to remove the snapshots that were kept for it.</param>
    public async Task RemoveTargetAsync(string name, IEnumerable<string> pools, CancellationToken token = default)
    {
        void Remove(BackupConfig config)
        {
            GetTarget(config, name);
            config.Targets.Remove(
                config.Policies.FirstOrDefault(p => p.Value.Target == name).Key is not { } policy
                    ? name
                    : throw new BackupException(
                        ErrorCode.InUse,
                        $"policy '{policy}' uses the target; run 'cairn backup policy rm {policy}' first"
                    )
            );
        }

        // The record is removed last, so that an interrupted removal can be repeated.
        Remove(await ReadAsync(token));
        foreach (string poolName in pools)
        {
            VolumePool volumes = await VolumePool.OpenAsync(client, poolName, token);
            List<VolumeSnapshot> snapshots = await volumes
                .Snapshots.ListNamedAsync("", token)
                .Where(s => VolumeBackup.IsSnapshotFor(name, s))
                .ToListAsync(token);
            await VolumeBackup.RemoveSnapshotsAsync(volumes, snapshots, token);
        }

        await ChangeAsync(Remove, token);
    }

    /// <summary>Opens the backups in a target. The caller disposes the result.</summary>
    public async Task<BackupRepository> OpenTargetAsync(string name, CancellationToken token = default)
    {
        TargetRecord target = GetTarget(await ReadAsync(token), name);
        BackupLocation location =
            target.ClusterPool == ""
                ? BackupLocation.From(target)
                : throw new BackupException(
                    ErrorCode.NotSupported,
                    $"target '{name}' is a cluster; its backups are the snapshots of the volumes in its pool {target.ClusterPool}"
                );
        BackupRepository repository = await BackupRepository.OpenAsync(location, time, create: false, token);
        repository.ListBusyChainsAsync = async limit =>
            (await pool.ListLocksAsync(Locks, limit))
                .Select(static held => held.Name.Split('/'))
                .Where(parts => parts[0] == name)
                .Select(static parts => parts[^1]);
        return repository;
    }

    /// <summary>Checks a policy, and records it.</summary>
    /// <param name="grant">
    /// Called once the policy is known to be valid, to give the service access to these pools. If the target is a
    /// cluster, that includes writing, for a failback.
    /// </param>
    public async Task AddPolicyAsync(
        BackupPolicy policy,
        bool replace,
        Func<IEnumerable<string>, bool, Task> grant,
        CancellationToken token = default
    )
    {
        _ = new BackupSchedule(policy.Rules);
        PolicyRecord record = new()
        {
            Id = $"{Guid.NewGuid():N}",
            Target = policy.Target,
            Rules = { policy.Rules },
            Labels = { policy.Labels.ToDictionary() },
            CreatedUnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
        };
        foreach (
            string source in policy.Sources.Count > 0
                ? policy.Sources.Distinct()
                : throw new BackupException(ErrorCode.InvalidArgument, "a policy needs at least one pool or volume")
        )
        {
            string[] parts = source.Split('/', 2);
            VolumePool volumes = await VolumePool.OpenAsync(client, parts[0], token);
            string id = parts is [_, var name] ? (await volumes.GetAsync(name, token)).Id : "";
            long poolId = (await client.OpenPoolAsync(parts[0], token)).PoolId;
            record.Sources.Add(
                new PolicyRecord.Types.Source
                {
                    Pool = poolId,
                    VolumeId = id,
                    Name = source,
                }
            );
        }

        void Add(BackupConfig config)
        {
            GetTarget(config, policy.Target);
            PolicyRecord? old = config.Policies.GetValueOrDefault(policy.Name);
            RequireNewName("policy", policy.Name, !replace && old is not null);
            config.Policies[policy.Name] = old?.Target == policy.Target ? new(record) { Id = old.Id } : record;
        }

        BackupConfig before = await ReadAsync(token);
        Add(before);
        await grant(
            policy.Sources.Select(static source => source.Split('/')[0]).Distinct(),
            before.Targets[policy.Target].ClusterPool != ""
        );
        await ChangeAsync(Add, token);
    }

    public async Task<IReadOnlyList<BackupPolicy>> ListPoliciesAsync(CancellationToken token = default) =>
        [
            .. (await ReadAsync(token))
                .Policies.OrderBy(static p => p.Key, StringComparer.Ordinal)
                .Select(static p => new BackupPolicy(
                    p.Key,
                    p.Value.Target,
                    p.Value.Rules,
                    [.. p.Value.Sources.Select(static s => s.Name)],
                    p.Value.Labels
                )),
        ];

    /// <summary>
    /// Returns the pools in which the policies' volumes are now, each with whether the policy's target is a cluster.
    /// </summary>
    public async Task<IReadOnlySet<(string Pool, bool IsMirrored)>> ListPoolsAsync(CancellationToken token = default)
    {
        (BackupConfig config, HashSet<(string, bool)> pools) = (await ReadAsync(token), []);
        await client.RefreshMapAsync(token);
        foreach (
            (PolicyRecord policy, var source) in config.Policies.Values.SelectMany(static p =>
                p.Sources.Select(s => (p, s))
            )
        )
        {
            try
            {
                string name =
                    source.VolumeId == ""
                        ? client.OpenPool(source.Pool).PoolName
                        : (await VolumePool.FindAsync(client, source.Pool, source.VolumeId, token)).Pool.Name;
                pools.Add((name, GetTarget(config, policy.Target).ClusterPool != ""));
            }
            catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
            {
                // The policy's status reports that.
            }
        }

        return pools;
    }

    /// <summary>Stops a policy. Its backups are kept, until a policy of the same name expires them.</summary>
    public Task RemovePolicyAsync(string name, CancellationToken token = default) =>
        ChangeAsync(
            config =>
                _ = config.Policies.Remove(name)
                    ? 0
                    : throw new BackupException(ErrorCode.NotFound, $"policy '{name}' does not exist"),
            token
        );

    /// <summary>
    /// Backs up a volume now, after any running backup of it. The backup is kept until it is removed by hand.
    /// </summary>
    /// <param name="isFull">Whether to use nothing of earlier backups, for example because they are damaged.</param>
    /// <param name="progress">Receives the bytes that have been read.</param>
    /// <returns>The new backup, preceded by an interrupted one if that was completed first.</returns>
    public async Task<IReadOnlyList<BackupResult>> CreateAsync(
        string target,
        VolumeInfo volume,
        bool isFull = false,
        IProgress<long>? progress = null,
        CancellationToken token = default
    )
    {
        if (GetTarget(await ReadAsync(token), target).ClusterPool != "" && isFull)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"target '{target}' is a cluster; for a full copy, remove the standby there and omit --full"
            );
        }

        await using IObjectLock held = await pool.LockAsync(Locks, GetLock(target, volume), token);
        IReadOnlyList<BackupResult> results = [];
        await RunAsync(target, volume, "", retention: [], isFull, progress, completed => results = completed, token);

        // A standby has the same state for all policies. The service removes the records of policies that do not select
        // the volume.
        StatusRecord status = new()
        {
            Backup = results[^1].Backup.Id,
            SuccessUnixMs = results[^1].Backup.Record!.CreatedUnixMs,
        };
        KeyValuePair<string, ReadOnlyMemory<byte>>[] records =
        [
            .. (await ReadAsync(token))
                .Policies.Values.Where(p => p.Target == target && results[^1].Standby != "")
                .Select(p =>
                    KeyValuePair.Create(
                        BackupScheduler.GetStatusKey(p, volume),
                        (ReadOnlyMemory<byte>)status.ToByteArray()
                    )
                ),
        ];
        await (records.Length == 0 ? Task.CompletedTask : pool.SetOmapAsync(BackupScheduler.Status, records, token));
        return results;
    }

    /// <summary>The lock only avoids duplicate work, so its loss does not stop a backup.</summary>
    internal Task<IObjectLock?> TryLockAsync(string target, VolumeInfo volume, CancellationToken token) =>
        pool.TryLockAsync(Locks, GetLock(target, volume), token);

    /// <param name="onCompleted">Called before old backups are removed, which can fail by itself.</param>
    /// <param name="retention">
    /// For a cluster: the rules of all policies that select the volume. Without any, nothing expires.
    /// </param>
    internal async Task RunAsync(
        string target,
        VolumeInfo volume,
        string policy,
        BackupSchedule[] retention,
        bool isFull,
        IProgress<long>? progress,
        Action<IReadOnlyList<BackupResult>> onCompleted,
        CancellationToken token
    )
    {
        TargetRecord record = GetTarget(await ReadAsync(token), target);
        VolumePool volumes = await VolumePool.OpenAsync(client, client.OpenPool(volume.PoolId).PoolName, token);
        if (record.ClusterPool != "")
        {
            onCompleted([
                await ClusterBackup.RunAsync(volumes, volume, target, record, retention, progress, time, token),
            ]);
            return;
        }

        using BackupRepository repository = await BackupRepository.OpenAsync(
            BackupLocation.From(record),
            time,
            create: false,
            token
        );
        using DutyCycle pace = new(
            volume.Users.Any(static user => user.IsWritable) ? Math.Max(record.DutyCycle, 1) : 100,
            time
        );
        VolumeBackup backup = new(repository.GetChain(volume.OriginalId), volumes, volume, target, pace)
        {
            Progress = progress,
        };
        try
        {
            onCompleted(await backup.RunAsync(policy, isFull, token));
        }
        catch (BackupException)
        {
            // The target may be full of backups that have expired.
            await PruneAsync().ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            throw;
        }

        await PruneAsync();

        // The rules may have changed during a long backup.
        async Task PruneAsync()
        {
            PolicyRecord? current = (await ReadAsync(token)).Policies.GetValueOrDefault(policy);
            await backup.PruneAsync(policy, current?.Target == target ? new(current.Rules) : null, token);
        }
    }

    internal async Task<BackupConfig> ReadAsync(CancellationToken token)
    {
        try
        {
            return BackupConfig.Parser.ParseFrom(await pool.ReadAsync(Config, cancellationToken: token));
        }
        catch (ObjectNotFoundException)
        {
            return new();
        }
    }

    private static BackupTarget Describe(string name, TargetRecord target) =>
        new(name, target.Url, target.HasKey, target.DutyCycle) { Pool = target.ClusterPool };

    private static LockOptions GetLock(string target, VolumeInfo volume) =>
        new()
        {
            Name = $"{target}/{volume.OriginalId[..BackupChain.IdLength]}",
            Description = Environment.MachineName,
            Lease = TimeSpan.FromSeconds(10),
        };

    private static TargetRecord GetTarget(BackupConfig config, string name) =>
        config.Targets.GetValueOrDefault(name)
        ?? throw new BackupException(
            ErrorCode.NotFound,
            $"target '{name}' does not exist; see 'cairn backup target ls'"
        );

    private static void RequireNewName(string kind, string name, bool exists) =>
        _ =
            name.Length is 0 or > 32 || !name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_')
                ? throw new BackupException(
                    ErrorCode.InvalidName,
                    $"invalid {kind} name '{name}': expected 1 to 32 letters, digits, '-' and '_'"
                )
            : exists
                ? throw new BackupException(
                    ErrorCode.AlreadyExists,
                    $"{kind} '{name}' already exists; use --replace to change it"
                )
            : 0;

    private async Task<BackupTarget> AddTargetAsync(
        string name,
        TargetRecord target,
        bool replace,
        Func<Task> check,
        CancellationToken token
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(target.DutyCycle, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(target.DutyCycle, 100);
        void Add(BackupConfig config)
        {
            TargetRecord old = config.Targets.GetValueOrDefault(name, target);
            RequireNewName("target", name, !replace && config.Targets.ContainsKey(name));
            config.Targets[name] =
                old.ClusterPool == "" != (target.ClusterPool == "")
                    ? throw new BackupException(
                        ErrorCode.AlreadyExists,
                        $"target '{name}' is of another kind; remove it first"
                    )
                : target.HasKey || !old.HasKey ? target
                : throw new BackupException(
                    ErrorCode.WrongKey,
                    $"target '{name}' is encrypted; specify --key-file, or remove it first"
                );
        }

        Add(await ReadAsync(token));
        await pool.CreateAsync(Locks, exclusive: false, token);
        await check();
        await ChangeAsync(Add, token);
        return Describe(name, target);
    }

    /// <summary>Checks and applies a change in one step.</summary>
    private async Task ChangeAsync(Action<BackupConfig> change, CancellationToken token)
    {
        await pool.CreateAsync(Config, exclusive: false, token);
        while (true)
        {
            // A change between these two reads fails the assertion.
            ObjectVersion version = (await pool.StatAsync(Config, token)).Version;
            BackupConfig config = await ReadAsync(token);
            change(config);
            try
            {
                await pool.ExecuteAsync(
                    Config,
                    new ObjectOperation().AssertVersion(version).WriteFull(config.ToByteArray()),
                    token
                );
                return;
            }
            catch (ConditionFailedException)
            {
                // Another change came first.
            }
        }
    }
}
