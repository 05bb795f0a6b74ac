using Cairn.Backups.Archives;
using Cairn.Backups.Conversion;
using Cairn.Backups.Locking;
using Cairn.Backups.Operations;
using Cairn.Backups.Verification;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Maps.Losses;
using Cairn.Messaging;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Catalog;

namespace Cairn.Backups;

/// <summary>The targets and policies of a cluster, and the backups to its targets. Thread-safe.</summary>
/// <remarks>
/// A record is in effect only while it is approved (see <see cref="BackupApprovals"/>). Its approval is added before
/// the record is written, and that of its predecessor is withdrawn afterward, so a kill leaves one of them in effect.
/// </remarks>
/// <param name="pool">The pool <see cref="PoolName"/>.</param>
/// <param name="keyring">Provides the key with which the targets' credentials and keys are sealed.</param>
public sealed class BackupCatalog(CairnClient client, PoolContext pool, ServiceKeyring keyring, TimeProvider time)
{
    public const string PoolName = "cairn-backup";

    /// <summary>Leaves guests about 90 % of their rate if the backup competes with them for everything.</summary>
    public const int DefaultDutyCycle = 10;

    private const int MaxNameLength = 32;

    /// <summary>It takes the place of the target in the name of a hook's lock, and is not a valid name for one.</summary>
    private const string HookLockPrefix = ".hooks";

    /// <summary>How often the service reads all data in a target, as Proxmox Backup Server suggests.</summary>
    public static readonly TimeSpan DefaultVerifyPeriod = TimeSpan.FromDays(30);

    private static readonly string ConfigObject = ServiceObject.BackupConfig.Name;
    private static readonly string LocksObject = ServiceObject.BackupLocks.Name;
    private static readonly TimeSpan LockLease = TimeSpan.FromSeconds(10);

    /// <summary>A target that does not respond must not keep a policy from being added.</summary>
    private static readonly TimeSpan PreviewTimeout = TimeSpan.FromSeconds(10);

    internal OperationChannel Operations => CatalogClient.For(client).Operations;

    internal CairnClient Client => client;

    internal TimeProvider Time => time;

    internal ChainRecordTable Chains { get; } = new(pool);

    internal BucketSources Buckets => field ??= new BucketSources(client, keyring);

    /// <summary>
    /// Checks that a target can be used with these credentials and this key, prepares it if it is new, and records it.
    /// This requires the mon capability <c>allow *</c>.
    /// </summary>
    /// <param name="name">1 to 32 letters, digits, '-' and '_'.</param>
    public async Task<BackupTarget> AddTargetAsync(
        string name,
        BackupLocation location,
        TargetOptions? options = null,
        bool replace = false,
        CancellationToken token = default
    )
    {
        options ??= new TargetOptions();
        TargetRecord target = location.ToRecord();
        target.DutyCycle = options.DutyCycle;
        if (options.VerifyPeriod is not null)
        {
            ArgumentOutOfRangeException.ThrowIfLessThan(options.VerifyPeriod.Value, TimeSpan.Zero);
            target.VerifyPeriodMs = (long)options.VerifyPeriod.Value.TotalMilliseconds;
        }

        TargetSecrets secrets = location.GetSecrets();
        if (!TargetSealing.IsEmpty(secrets))
        {
            ServiceKey key = await keyring.GetCurrentAsync(token);
            TargetSealing.Seal(name, target, secrets, key);
        }

        return await AddTargetAsync(name, target, replace, PrepareAsync, token);

        async Task PrepareAsync()
        {
            target.LockRule = await BucketInspector.InspectAsync(location, options, time, token);

            BackupRepository repository = await BackupRepository.OpenAsync(location, time, create: true, token);
            repository.Dispose();
        }
    }

    /// <summary>
    /// Checks and records a target that is a pool of another cluster, in which each volume gets a standby copy.
    /// </summary>
    /// <param name="configFile">
    /// That cluster's configuration file. Every host that runs backups needs it, and the client's key.
    /// </param>
    /// <param name="entity">
    /// The client to authenticate as, which needs the profiles volumes and volumes-backup for the pool.
    /// </param>
    /// <param name="dutyCycle">See <see cref="BackupTarget.DutyCycle"/>: 1 to 100.</param>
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

    public async Task<IReadOnlyList<BackupTarget>> ListTargetsAsync(CancellationToken token = default)
    {
        BackupConfig config = await ReadAsync(token);
        List<BackupTarget> targets = [];
        foreach ((string name, TargetRecord target) in config.Targets)
        {
            bool isApproved = await IsApprovedAsync(name, target, token);
            targets.Add(Describe(name, target) with { IsApproved = isApproved });
        }

        return [.. targets.OrderBy(static target => target.Name)];
    }

    /// <summary>Forgets a target that no policy uses, and cancels its idle operations. Its backups stay.</summary>
    /// <param name="pools">The pools in which to remove the snapshots that were kept for it.</param>
    public async Task RemoveTargetAsync(string name, IEnumerable<string> pools, CancellationToken token = default)
    {
        BackupConfig initial = await ReadAsync(token);
        ResourceReference target = new(name, RequireTarget(initial, name).Id);
        RequireUnusedTarget(initial, target);

        if (IsCluster(initial.Targets[name]))
        {
            var mirrored = await ClusterBackup.ListMirrorsToEndAsync(client, name, pools, token);
            RequireUnusedTarget(await ReadAsync(token), target);
            foreach ((VolumePool volumes, VolumeInfo volume) in mirrored)
            {
                await volumes.Mirrors.DisableAsync(volume, token);
            }
        }

        foreach (string poolName in pools)
        {
            VolumePool volumes = await VolumePool.OpenAsync(client, poolName, token);
            List<VolumeSnapshot> snapshots = await volumes
                .Snapshots.ListNamedAsync(cancellationToken: token)
                .Where(snapshot => VolumeBackup.IsSnapshotFor(name, snapshot))
                .ToListAsync(token);

            // Snapshots are named after their target, so those in the list could belong to a successor of this one.
            RequireUnusedTarget(await ReadAsync(token), target);
            await VolumeBackup.RemoveSnapshotsAsync(volumes, snapshots, token);
        }

        if (!IsCluster(initial.Targets[name]))
        {
            await Buckets.DropFollowersAsync(name, token);
        }

        List<OperationRecord> operations = await ListOperationsAsync(token);
        RequireUnusedTarget(await ReadAsync(token), target);
        await CancelIdleAsync(operations.Where(operation => operation.Request.BackupTarget == name), token);

        BackupConfig latest = await ReadAsync(token);
        RequireUnusedTarget(latest, target);
        await WithdrawAsync(BackupApprovals.GetDigest(name, latest.Targets[name]), token);

        // The record is removed last, so that an interrupted removal can be repeated.
        await ChangeAsync(Remove, token);

        void Remove(BackupConfig config)
        {
            RequireUnusedTarget(config, target);
            config.Targets.Remove(name);
        }
    }

    /// <summary>Opens the backups in a target. The caller disposes the result.</summary>
    public async Task<BackupRepository> OpenTargetAsync(string name, CancellationToken token = default)
    {
        TargetRecord target = await ReadTargetAsync(name, token);
        return await OpenTargetAsync(name, target, token);
    }

    /// <summary>Returns the encryption key of a target, even of one that a lockout has suspended.</summary>
    /// <exception cref="BackupException">The target does not exist, is not encrypted, or has lost its key.</exception>
    public async Task<byte[]> GetEncryptionKeyAsync(string name, CancellationToken token = default)
    {
        TargetRecord target = RequireTarget(await ReadAsync(token), name);
        BackupLocation location = await GetLocationAsync(name, target, token);
        return location.Key ?? throw new BackupException(ErrorCode.NotFound, $"target '{name}' is not encrypted");
    }

    /// <summary>Lists the targets that are not approved, or whose credentials and key are unreadable.</summary>
    public async Task<IReadOnlyList<BackupTarget>> ListUnusableTargetsAsync(CancellationToken token = default)
    {
        BackupConfig config = await ReadAsync(token);
        BackupApprovals approvals = await GetApprovalsAsync(token);
        List<BackupTarget> unusable = [];
        foreach ((string name, TargetRecord target) in config.Targets)
        {
            if (!approvals.Includes(name, target))
            {
                unusable.Add(Describe(name, target) with { IsApproved = false });
            }
            else if (await TargetSealing.TryReadAsync(name, target, keyring, token) is null)
            {
                unusable.Add(Describe(name, target));
            }
        }

        return unusable;
    }

    /// <summary>Returns the command that makes a target usable again.</summary>
    /// <remarks>
    /// A writer of the pool may have changed the location. The command therefore contains neither that location, which
    /// would receive the secrets, nor anything that a shell would interpret.
    /// </remarks>
    public static string FormatRemedy(BackupTarget target)
    {
        string name = IsValidName(target.Name) ? target.Name : "NAME";
        string options = $"--replace --duty-cycle {target.DutyCycle}";
        string caution =
            $"if the target is not yours, remove its policies and run 'cairn backup target rm {name}'; "
            + "the record may have been altered, so verify its location before you use it: "
            + PrintableText.Sanitize(target.Url);
        if (target.Pool != "")
        {
            return $"run 'cairn backup target add-cluster {name} CONF CLIENT POOL {options}', "
                + $"after a lockout with a new key for that client; {caution}";
        }

        if (target.VerifyPeriodSeconds != DefaultVerifyPeriod.TotalSeconds)
        {
            options += $" --verify-period {target.VerifyPeriodSeconds}s";
        }

        string keyOption = target.IsEncrypted ? " --key-file FILE" : "";
        string credentials = target.IsApproved ? "the credentials" : "new credentials";
        return $"run 'cairn backup target add {name} LOCATION {options}{keyOption}', "
            + $"for S3 with {credentials} and any AWS_REGION and AWS_CA_BUNDLE in the environment; {caution}";
    }

    /// <summary>Returns the commands that remove or replace a policy that is not approved.</summary>
    public static string FormatRemedy(BackupPolicy policy)
    {
        string name = IsValidName(policy.Name) ? policy.Name : "NAME";
        return $"run 'cairn backup policy rm {name}', or if the policy is yours, "
            + $"'cairn backup policy add {name} TARGET RULE --from SOURCE --replace'";
    }

    /// <summary>
    /// Approves the existing records, and makes all later ones need an approval, unless that has been done before. This
    /// requires the mon capability <c>allow *</c>.
    /// </summary>
    /// <returns>A description of each record that has been adopted.</returns>
    public async Task<IReadOnlyList<string>> AdoptAsync(CancellationToken token = default)
    {
        BackupApprovals approvals = await GetApprovalsAsync(token);
        if (approvals.IsAdopted)
        {
            return [];
        }

        // Sealing changes the digests, so it comes first.
        await ConvertAsync(token);

        BackupConfig config = await ReadAsync(token);
        ServiceApprove adoption = new() { Adopts = true };
        List<string> descriptions = [];
        foreach ((string name, TargetRecord target) in config.Targets)
        {
            adoption.Targets.Add(BackupApprovals.GetDigest(name, target));
            descriptions.Add($"target {name} at {target.Url}");
        }

        foreach ((string name, PolicyRecord policy) in config.Policies)
        {
            adoption.Policies.Add(BackupApprovals.GetDigest(name, policy));
            descriptions.Add($"policy {name} for target {policy.Target}");
        }

        await keyring.ApproveAsync(adoption, token);
        return [.. descriptions.Select(PrintableText.Sanitize)];
    }

    /// <summary>
    /// Removes what a thief has written and no other command can remove: a configuration that is unreadable, or records
    /// with invalid names.
    /// </summary>
    /// <returns>Whether the whole configuration was removed.</returns>
    public async Task<bool> RemoveUnreadableAsync(CancellationToken token = default)
    {
        try
        {
            BackupConfig config = await ReadAsync(token);
            if (!config.Targets.Keys.Concat(config.Policies.Keys).All(IsValidName))
            {
                await ChangeAsync(RemoveInvalidNames, token);
            }

            return false;
        }
        catch (BackupException e) when (e.InnerException is InvalidProtocolBufferException)
        {
            await pool.RemoveAsync(ConfigObject, token);
            return true;
        }

        static void RemoveInvalidNames(BackupConfig config)
        {
            string[] names = [.. config.Targets.Keys, .. config.Policies.Keys];
            foreach (string name in names.Where(static name => !IsValidName(name)))
            {
                config.Targets.Remove(name);
                config.Policies.Remove(name);
            }
        }
    }

    /// <summary>
    /// Resets the state that no approval covers, and with which a thief could keep a policy from running: the locks, the
    /// status, and the IDs under which the policies store their status.
    /// </summary>
    public async Task ResetUnapprovedStateAsync(CancellationToken token = default)
    {
        await ChangeAsync(static config => RenewIds(config.Policies.Values), token);
        await RemoveIfExistsAsync(LocksObject, token);
        await RemoveIfExistsAsync(BackupScheduler.StatusObject, token);
    }

    /// <summary>Withdraws the approvals of records that do not exist, so that nobody can put those back.</summary>
    public async Task WithdrawUnusedApprovalsAsync(CancellationToken token = default)
    {
        // The approvals are read first, so that they do not include those of the records that are added meanwhile.
        BackupApprovals approvals = await GetApprovalsAsync(token);
        BackupConfig config = await ReadAsync(token);
        ServiceApprove change = new() { Withdrawn = { approvals.FindUnused(config) } };
        if (change.Withdrawn.Count > 0)
        {
            await keyring.ApproveAsync(change, token);
        }
    }

    /// <summary>Seals the secrets that release 0.1 stored in plain text, if there are any, in one write.</summary>
    public async Task ConvertAsync(CancellationToken token = default)
    {
        BackupConfig current = await ReadAsync(token);
        if (current.Targets.Values.Any(PlainTargets.IsPlain))
        {
            ServiceKey key = await keyring.GetCurrentAsync(token);
            await ChangeAsync(config => PlainTargets.Convert(config, key), token);
        }
    }

    /// <summary>Checks a policy, and records it.</summary>
    /// <param name="grant">
    /// Called once the policy is known to be valid, to give the service access to these pools. Its second argument is
    /// whether an administrator has approved the target as a cluster, in which case the access includes writing.
    /// </param>
    public async Task AddPolicyAsync(
        BackupPolicy policy,
        bool replace,
        Func<IEnumerable<string>, bool, Task> grant,
        CancellationToken token = default
    )
    {
        PolicyRecord record = await CreatePolicyRecordAsync(policy, token);

        // The change is tried on a copy of the configuration first, so that nothing is granted for an invalid policy.
        BackupConfig trial = await ReadAsync(token);
        PolicyRecord? old = trial.Policies.GetValueOrDefault(policy.Name);
        Add(trial);
        TargetRecord target = await RequireApprovedAsync(policy.Target, trial.Targets[policy.Target], token);

        BucketSources.RequireSupported(policy, target);

        // A source of volumes is POOL or POOL/NAME.
        IEnumerable<string> pools = policy
            .Sources.Where(static source => !BucketPath.IsBucket(source))
            .Select(static source => source.Split('/')[0])
            .Distinct();
        BackupApprovals approvals = await GetApprovalsAsync(token);
        await grant(pools, approvals.IsAdopted && IsCluster(target));

        ByteString digest = BackupApprovals.GetDigest(policy.Name, record);
        await keyring.ApproveAsync(new ServiceApprove { Policies = { digest } }, token);
        await ChangeAsync(Add, token);
        if (old is not null)
        {
            await WithdrawUnlessSameAsync(BackupApprovals.GetDigest(policy.Name, old), digest, token);
        }

        void Add(BackupConfig config)
        {
            RequireTarget(config, policy.Target);
            RequireValidName("policy", policy.Name);
            SetPolicy(config, policy, record, replace);
        }
    }

    /// <summary>
    /// Returns a warning if a policy would remove existing backups, which an earlier policy of its name has created, or
    /// if that cannot be determined within 10 seconds. Otherwise it returns null. It changes nothing.
    /// </summary>
    /// <exception cref="BackupException">The policy is invalid, or its target does not exist or is not approved.</exception>
    public async Task<string?> PreviewExpiryAsync(BackupPolicy policy, CancellationToken token = default)
    {
        PolicyRecord record = await CreatePolicyRecordAsync(policy, token);
        TargetRecord target = await ReadTargetAsync(policy.Target, token);

        // The rules of a standby can only grow.
        if (IsCluster(target))
        {
            return null;
        }

        using TimeoutSource limit = new(PreviewTimeout, time, token);
        int count;
        try
        {
            count = await CountExpiringAsync(policy.Name, record, target, limit.Token);
        }
        catch (Exception e) when (e is IOException or OperationCanceledException && !token.IsCancellationRequested)
        {
            string reason = limit.IsCancellationRequested ? "it takes too long" : PrintableText.Sanitize(e.Message);
            return $"target '{policy.Target}' cannot be read from here ({reason}); if it has backups of a policy named "
                + $"'{policy.Name}', those that the new rules do not retain will be removed";
        }

        if (count == 0)
        {
            return null;
        }

        return $"the rules of policy '{policy.Name}' do not retain {count} existing backup(s) in target "
            + $"'{policy.Target}', which will be removed with the next backups; "
            + "to keep them, choose longer rules or another name for the policy";
    }

    public async Task<IReadOnlyList<BackupPolicy>> ListPoliciesAsync(CancellationToken token = default)
    {
        BackupConfig config = await ReadAsync(token);
        var sorted = config.Policies.OrderBy(static entry => entry.Key, StringComparer.Ordinal);
        BackupApprovals approvals = await GetApprovalsAsync(token);
        List<BackupPolicy> policies = [];
        foreach ((string name, PolicyRecord record) in sorted)
        {
            List<string> sources = [];
            foreach (PolicyRecord.Types.Source source in record.Sources)
            {
                sources.Add(await GetPresentNameAsync(source, token));
            }

            policies.Add(Describe(name, record, sources) with { IsApproved = approvals.Includes(name, record) });
        }

        return policies;
    }

    /// <summary>Returns the pools in which the volumes of the approved policies are now.</summary>
    public async Task<IReadOnlySet<string>> ListPoolsAsync(CancellationToken token = default)
    {
        BackupConfig config = await ReadAsync(token);
        BackupApprovals approvals = await GetApprovalsAsync(token);

        HashSet<string> pools = [];
        foreach ((_, PolicyRecord policy) in config.Policies.Where(entry => approvals.Includes(entry.Key, entry.Value)))
        {
            foreach (PolicyRecord.Types.Source source in policy.Sources)
            {
                string? poolName = await FindPoolNameAsync(source, token);
                if (poolName is not null)
                {
                    pools.Add(poolName);
                }
            }
        }

        return pools;
    }

    /// <summary>Returns a reference to the policy that has a name now.</summary>
    public async Task<ResourceReference> ResolvePolicyAsync(string name, CancellationToken token = default)
    {
        BackupConfig config = await ReadAsync(token);
        return new ResourceReference(name, RequirePolicy(config, name).Id);
    }

    /// <summary>Stops a policy. Its backups are kept, until a policy of the same name expires them.</summary>
    /// <param name="policy">A name, or the result of <see cref="ResolvePolicyAsync"/>.</param>
    public async Task RemovePolicyAsync(ResourceReference policy, CancellationToken token = default)
    {
        PolicyRecord record = RequirePolicy(await ReadAsync(token), policy.Name);
        RequireIdentity("policy", policy, record.Id);
        await WithdrawAsync(BackupApprovals.GetDigest(policy.Name, record), token);

        // The record is removed last, so that an interrupted removal can be repeated.
        await ChangeAsync(Remove, token);

        void Remove(BackupConfig config)
        {
            RequireIdentity("policy", policy, RequirePolicy(config, policy.Name).Id);
            config.Policies.Remove(policy.Name);
        }
    }

    /// <summary>Returns whether a target is a pool of another cluster, rather than a directory or a bucket.</summary>
    internal static bool IsCluster(TargetRecord target) => target.ClusterPool != "";

    /// <summary>Returns whether a target can be used without any local file.</summary>
    internal static bool IsBucket(TargetRecord target)
    {
        bool isHttp = target.Url.StartsWith("http://", StringComparison.OrdinalIgnoreCase);
        bool isHttps = target.Url.StartsWith("https://", StringComparison.OrdinalIgnoreCase);
        return (isHttp || isHttps) && !IsCluster(target);
    }

    /// <summary>Throws unless a target is a directory or a bucket.</summary>
    internal static void RequireRepository(string name, TargetRecord target)
    {
        if (IsCluster(target))
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                $"target '{name}' is a cluster; "
                    + $"its backups are the snapshots of the volumes in its pool {target.ClusterPool}"
            );
        }
    }

    internal async Task<BackupRepository> OpenTargetAsync(string name, TargetRecord target, CancellationToken token)
    {
        RequireRepository(name, target);
        BackupLocation location = await GetLocationAsync(name, target, token);
        BackupRepository repository = await BackupRepository.OpenAsync(location, time, create: false, token);
        repository.ListBusyChainsAsync = listToken => ListLockedChainsAsync(name, listToken);
        repository.ListRestoresAsync = ListRestoresAsync;
        repository.ReportRemovalAsync = (chain, reportToken) =>
            ReportRemovalAsync(ChainKey.Of(name, target, chain), reportToken);
        return repository;
    }

    /// <summary>Lists the unfinished operations that name a target, oldest first.</summary>
    internal async Task<List<OperationRecord>> ListOperationsAsync(CancellationToken token)
    {
        List<OperationStatus> all = await Operations.ListAsync(new OperationQuery { Unfinished = true }, token);
        IEnumerable<OperationRecord> records = all.Select(static status => status.Record);
        return [.. records.Where(static record => !string.IsNullOrEmpty(record.Request?.BackupTarget))];
    }

    /// <summary>Starts an operation, or returns null if one with its key is running.</summary>
    internal async Task<OperationRun?> TryStartAsync(OperationRequest request, CancellationToken token)
    {
        try
        {
            return await Operations.StartAsync(request, token);
        }
        catch (VolumeException e) when (e.Reason == ErrorCode.InUse)
        {
            return null;
        }
    }

    /// <summary>Finds the volume of an operation, even if it has been renamed or moved.</summary>
    internal Task<(VolumePool Pool, VolumeInfo Volume)> FindVolumeAsync(
        OperationRequest request,
        CancellationToken token
    )
    {
        OperationVolume volume = request.Volume
            ?? throw new BackupException(ErrorCode.InvalidArgument, "the operation does not name a volume");
        return VolumePool.FindAsync(client, volume.Pool, volume.Id, token);
    }

    /// <summary>Returns the order that an operation describes, with the volumes as they are now.</summary>
    internal async Task<BackupOrder> ReadOrderAsync(
        OperationRequest request,
        TargetRecord target,
        CancellationToken token
    )
    {
        string? bucket = request.FindOption(OperationRequest.BucketOption);
        if (bucket is not null)
        {
            return new BackupOrder(request.BackupTarget, target, Volumes: [])
            {
                Bucket = await Buckets.GetAsync(bucket, token),
                IsFull = BackupRequests.IsFull(request),
            };
        }

        List<VolumeInfo> volumes = [];
        foreach (OperationVolume member in BackupRequests.GetVolumes(request))
        {
            (_, VolumeInfo volume) = await VolumePool.FindAsync(client, member.Pool, member.Id, token);
            volumes.Add(volume);
        }

        BackupOrder order = new(request.BackupTarget, target, volumes)
        {
            IsFull = BackupRequests.IsFull(request),
            ExistingSnapshot = BackupRequests.GetExistingSnapshot(request),
        };
        BackupRequests.RequireValid(order);
        return order;
    }

    /// <summary>Takes the locks of some chains in a target, or returns null if one of them is held.</summary>
    internal async Task<ChainLocks?> TryLockAsync(string target, IEnumerable<string> chains, CancellationToken token)
    {
        string scope = await ReadLockScopeAsync(target, token);
        return await ChainLocks.TakeAsync(chains, chain => TryLockChainAsync(scope, chain, token));
    }

    /// <summary>Takes the locks of an order.</summary>
    /// <param name="onWaiting">Receives the reason if that has to wait.</param>
    internal async Task<ChainLocks> LockAsync(BackupOrder order, Action<string> onWaiting, CancellationToken token)
    {
        string scope = await ReadLockScopeAsync(order.Target, token);
        ChainLocks? locks = await ChainLocks.TakeAsync(order.Chains, LockChainAsync);
        Invariant.Require(locks is not null, "waiting for a lock must yield it");
        return locks;

        async Task<IObjectLock?> LockChainAsync(string chain)
        {
            IObjectLock? held = await TryLockChainAsync(scope, chain, token);
            if (held is not null)
            {
                return held;
            }

            onWaiting(
                $"waiting for another backup of {order.GetName(chain)} to {order.Target}; see 'cairn operation ls'"
            );
            return await pool.LockAsync(LocksObject, GetLock(scope, chain), token);
        }
    }

    /// <summary>Takes the lock of a hook. The caller holds that of a chain, so their object exists.</summary>
    internal Task<IObjectLock> LockHookAsync(string hook, CancellationToken token) =>
        pool.LockAsync(LocksObject, GetLock(HookLockPrefix, hook), token);

    /// <summary>Returns which backups of a policy expire, or null if nothing may be removed at present.</summary>
    internal async Task<ExpiryRules?> ReadExpiryRulesAsync(string target, string policy, CancellationToken token)
    {
        RemovalGuard guard = new(client, pool.PoolId);
        BackupConfig config = await ReadAsync(token);
        if (!await guard.AllowsRemovalAsync(token))
        {
            return null;
        }

        PolicyRecord? current = config.Policies.GetValueOrDefault(policy);
        BackupApprovals approvals = await GetApprovalsAsync(token);

        BackupSchedule? schedule = null;
        if (current?.Target == target && approvals.Includes(policy, current))
        {
            schedule = new BackupSchedule(current.Rules);
        }

        return new ExpiryRules(policy, schedule) { ListRestoredAsync = ListRestoredIdsAsync };
    }

    /// <summary>Returns a target, or throws if it does not exist or is not approved.</summary>
    internal async Task<TargetRecord> ReadTargetAsync(string name, CancellationToken token)
    {
        BackupConfig config = await ReadAsync(token);
        return await RequireApprovedAsync(name, RequireTarget(config, name), token);
    }

    /// <summary>Returns the same target, or throws if it is not approved.</summary>
    internal async Task<TargetRecord> RequireApprovedAsync(string name, TargetRecord target, CancellationToken token)
    {
        bool isApproved = await IsApprovedAsync(name, target, token);
        if (!isApproved)
        {
            BackupTarget described = Describe(name, target) with { IsApproved = false };
            throw new BackupException(
                ErrorCode.Refused,
                $"target '{name}' is not approved, because it was altered or the service was locked out; "
                    + FormatRemedy(described)
            );
        }

        return target;
    }

    /// <summary>
    /// Returns the approvals in the latest map, which has those of all records that were read before.
    /// </summary>
    internal async Task<BackupApprovals> GetApprovalsAsync(CancellationToken token)
    {
        await client.RefreshMapAsync(token);
        return new BackupApprovals(client.Map);
    }

    /// <summary>
    /// Records a manual update of a standby (the volume's copy in another cluster) as a success of the target's
    /// policies.
    /// </summary>
    internal async Task RecordStandbyStatusAsync(
        string target,
        VolumeInfo volume,
        BackupResult result,
        CancellationToken token
    )
    {
        BackupConfig config = await ReadAsync(token);

        // Even a policy that does not select the volume gets a record. The scheduler removes those later.
        StatusRecord status = new()
        {
            Backup = result.Backup.Id,
            SuccessUnixMs = result.Backup.Record!.CreatedUnixMs,
            Pool = volume.PoolId,
            VolumeId = volume.Id,
        };
        List<KeyValuePair<string, ReadOnlyMemory<byte>>> records = [];
        foreach (PolicyRecord policy in config.Policies.Values.Where(policy => policy.Target == target))
        {
            string key = BackupScheduler.GetStatusKey(policy, volume);
            records.Add(new(key, status.ToByteArray()));
        }

        if (records.Count > 0)
        {
            await pool.SetOmapAsync(BackupScheduler.StatusObject, records, token);
        }
    }

    /// <summary>Reads the targets and the policies. The result is a copy that the caller can change.</summary>
    internal async Task<BackupConfig> ReadAsync(CancellationToken token)
    {
        try
        {
            byte[] content = await pool.ReadAsync(ConfigObject, cancellationToken: token);
            return BackupConfig.Parser.ParseFrom(content);
        }
        catch (ObjectNotFoundException)
        {
            return new BackupConfig();
        }
        catch (InvalidProtocolBufferException e)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"the backup configuration is unreadable, because a client has overwritten the object '{ConfigObject}' "
                    + $"in the pool {PoolName}; run 'cairn backup revoke --yes-i-really-mean-it', "
                    + "and add the targets and policies again",
                e
            );
        }
    }

    private static BackupTarget Describe(string name, TargetRecord target) =>
        new(name, target.Url, TargetSealing.IsEncrypted(target), target.DutyCycle)
        {
            Pool = target.ClusterPool,
            LockDays = target.LockRule?.Days ?? 0,
            VerifyPeriodSeconds = IsCluster(target) ? 0 : CheckScheduler.GetPeriodMs(target) / 1000,
        };

    private static BackupPolicy Describe(string name, PolicyRecord policy, List<string> sources) =>
        new(name, policy.Target, policy.Rules, sources, policy.Labels)
        {
            IsGroup = policy.IsGroup,
            GroupLabel = policy.GroupLabel,
            Hook = policy.Hook,
        };

    /// <summary>Returns the options for the lock of a chain in a target. Its name is SCOPE/CHAIN.</summary>
    private static LockOptions GetLock(string scope, string chain) =>
        new()
        {
            Name = $"{scope}/{chain}",
            Description = Environment.MachineName,
            Lease = LockLease,
        };

    /// <summary>Returns a target, or throws if it does not exist.</summary>
    private static TargetRecord RequireTarget(BackupConfig config, string name)
    {
        if (!config.Targets.TryGetValue(name, out TargetRecord? target))
        {
            throw new BackupException(
                ErrorCode.NotFound,
                $"target '{name}' does not exist; see 'cairn backup target ls'"
            );
        }

        return target;
    }

    /// <summary>Returns a policy, or throws if it does not exist.</summary>
    private static PolicyRecord RequirePolicy(BackupConfig config, string name) =>
        config.Policies.GetValueOrDefault(name)
        ?? throw new BackupException(ErrorCode.NotFound, $"policy '{name}' does not exist");

    /// <summary>Throws unless the record that has a name now is the one that a reference was resolved to.</summary>
    private static void RequireIdentity(string kind, ResourceReference reference, string currentId)
    {
        if (!reference.RefersTo(currentId))
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"the name '{reference}' now refers to another {kind}, which was not changed"
            );
        }
    }

    private static void RequireUnusedTarget(BackupConfig config, ResourceReference target)
    {
        RequireIdentity("target", target, RequireTarget(config, target.Name).Id);
        foreach ((string policyName, PolicyRecord policy) in config.Policies)
        {
            if (policy.Target == target.Name)
            {
                throw new BackupException(
                    ErrorCode.InUse,
                    $"policy '{policyName}' uses the target; run 'cairn backup policy rm {policyName}' first"
                );
            }
        }
    }

    private static bool IsValidName(string name)
    {
        bool hasValidLength = name.Length is > 0 and <= MaxNameLength;
        bool hasValidCharacters = name.All(static c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_');
        return hasValidLength && hasValidCharacters;
    }

    internal static void RequireValidName(string kind, string name)
    {
        if (!IsValidName(name))
        {
            throw new BackupException(
                ErrorCode.InvalidName,
                $"invalid {kind} name '{name}': expected 1 to 32 letters, digits, '-' and '_'"
            );
        }
    }

    /// <summary>Refuses to replace a target with one of another kind, or with one that would drop its key.</summary>
    private static void RequireReplaceable(string name, TargetRecord old, TargetRecord replacement)
    {
        if (IsCluster(old) != IsCluster(replacement))
        {
            throw new BackupException(ErrorCode.AlreadyExists, $"target '{name}' is of another kind; remove it first");
        }

        if (TargetSealing.IsEncrypted(old) && !TargetSealing.IsEncrypted(replacement))
        {
            throw new BackupException(
                ErrorCode.WrongKey,
                $"target '{name}' is encrypted; specify --key-file, or remove it first"
            );
        }
    }

    private static BackupException CreateAlreadyExists(string kind, string name) =>
        new(ErrorCode.AlreadyExists, $"{kind} '{name}' already exists; use --replace to change it");

    /// <summary>
    /// Stores a copy of a policy's record in a configuration, or throws if it may not replace an existing one.
    /// </summary>
    private static void SetPolicy(BackupConfig config, BackupPolicy policy, PolicyRecord record, bool replace)
    {
        PolicyRecord? old = config.Policies.GetValueOrDefault(policy.Name);
        if (old is not null && !replace)
        {
            throw CreateAlreadyExists("policy", policy.Name);
        }

        // The status records are stored under the policy's ID, so they are kept unless the target changes.
        PolicyRecord added = record.Clone();
        if (old is not null && old.Target == policy.Target)
        {
            added.Id = old.Id;
        }

        config.Policies[policy.Name] = added;
    }

    /// <summary>
    /// Stores a target in a configuration, or throws if its name is invalid or it may not replace an existing one.
    /// </summary>
    private static void SetTarget(BackupConfig config, string name, TargetRecord target, bool replace)
    {
        TargetRecord? old = config.Targets.GetValueOrDefault(name);
        RequireValidName("target", name);

        if (old is not null)
        {
            if (!replace)
            {
                throw CreateAlreadyExists("target", name);
            }

            RequireReplaceable(name, old, target);
        }

        // New credentials or settings do not make it another target, so its failed operations can be resumed.
        TargetRecord added = target.Clone();
        if (old is not null && BackupLocation.AreSame(old.Url, target.Url) && old.ClusterPool == target.ClusterPool)
        {
            added.Id = old.Id;
        }

        config.Targets[name] = added;

        // The status of a policy is stored under its ID, and is about the old location. The configuration file of a
        // cluster can name another one although its path is the same.
        bool mayHaveMoved = old is not null && (added.Id != old.Id || IsCluster(added));
        if (mayHaveMoved)
        {
            RenewIds(config.Policies.Values.Where(policy => policy.Target == name));
        }
    }

    /// <summary>Gives policies new IDs, which makes them start without a status. Their approvals stay valid.</summary>
    private static void RenewIds(IEnumerable<PolicyRecord> policies)
    {
        foreach (PolicyRecord policy in policies)
        {
            policy.Id = $"{Guid.NewGuid():N}";
        }
    }

    /// <summary>Returns a target's location with its secrets. The first use of a target of 0.1 seals them.</summary>
    private async Task<BackupLocation> GetLocationAsync(string name, TargetRecord target, CancellationToken token)
    {
        if (PlainTargets.IsPlain(target))
        {
            await ConvertAsync(token);
        }

        TargetSecrets? secrets = await TargetSealing.TryReadAsync(name, target, keyring, token);
        if (secrets is null)
        {
            throw new BackupException(
                ErrorCode.SecretLost,
                $"the secrets of target '{name}' are unreadable; {FormatRemedy(Describe(name, target))}"
            );
        }

        return BackupLocation.From(target, secrets);
    }

    /// <summary>Validates a target, checks that it is usable, and stores it in the configuration.</summary>
    /// <param name="checkAccess">Accesses the target, and throws if it cannot be used.</param>
    private async Task<BackupTarget> AddTargetAsync(
        string name,
        TargetRecord target,
        bool replace,
        Func<Task> checkAccess,
        CancellationToken token
    )
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(target.DutyCycle, 1);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(target.DutyCycle, 100);
        target.Id = $"{Guid.NewGuid():N}";

        // The change is tried on a copy of the configuration first, so that an invalid request prepares no target.
        BackupConfig trial = await ReadAsync(token);
        TargetRecord? old = trial.Targets.GetValueOrDefault(name);
        SetTarget(trial, name, target, replace);

        await checkAccess();

        ByteString digest = BackupApprovals.GetDigest(name, target);
        await keyring.ApproveAsync(new ServiceApprove { Targets = { digest } }, token);
        await ChangeAsync(config => SetTarget(config, name, target, replace), token);
        if (old is not null)
        {
            await WithdrawUnlessSameAsync(BackupApprovals.GetDigest(name, old), digest, token);

            // Even the same location can be empty now, for example because its disk has been replaced.
            await Chains.RequestRechecksAsync(name, trial.Targets[name].Id, token);
        }

        return Describe(name, target);
    }

    private async Task<bool> IsApprovedAsync(string name, TargetRecord target, CancellationToken token)
    {
        // The client's map is tried first, so that an approved target can be listed and read without a quorum.
        BackupApprovals known = new(client.Map);
        if (known.IsAdopted && known.Includes(name, target))
        {
            return true;
        }

        BackupApprovals latest = await GetApprovalsAsync(token);
        return latest.Includes(name, target);
    }

    private Task WithdrawAsync(ByteString digest, CancellationToken token) =>
        keyring.ApproveAsync(new ServiceApprove { Withdrawn = { digest } }, token);

    /// <summary>Withdraws the approval of a record that has been replaced, unless its successor is identical.</summary>
    private async Task WithdrawUnlessSameAsync(ByteString replaced, ByteString successor, CancellationToken token)
    {
        if (replaced != successor)
        {
            await WithdrawAsync(replaced, token);
        }
    }

    /// <summary>Validates the rules of a policy, and resolves the names of its sources.</summary>
    private async Task<PolicyRecord> CreatePolicyRecordAsync(BackupPolicy policy, CancellationToken token)
    {
        _ = new BackupSchedule(policy.Rules); // This throws if the rules are invalid.

        PolicyRecord record = new()
        {
            Id = $"{Guid.NewGuid():N}",
            Target = policy.Target,
            Rules = { policy.Rules },
            Labels = { policy.Labels.ToDictionary() },
            IsGroup = policy.IsGroup,
            GroupLabel = policy.GroupLabel,
            Hook = policy.Hook,
            CreatedUnixMs = time.GetUtcNow().ToUnixTimeMilliseconds(),
        };
        if (policy.Hook != "")
        {
            RequireValidName("hook", policy.Hook);
        }

        if (policy.IsGroup && policy.GroupLabel != "")
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                "a policy is either one group, or has groups by a label"
            );
        }

        if (policy.Sources.Count == 0)
        {
            throw new BackupException(ErrorCode.InvalidArgument, "a policy needs at least one pool or volume");
        }

        foreach (string path in policy.Sources.Distinct())
        {
            PolicyRecord.Types.Source source = await ResolveSourceAsync(path, token);
            record.Sources.Add(source);
        }

        return record;
    }

    /// <summary>Counts the backups of the volumes and buckets that a policy selects, and that its rules do not retain.</summary>
    private async Task<int> CountExpiringAsync(
        string name,
        PolicyRecord policy,
        TargetRecord target,
        CancellationToken token
    )
    {
        BackupScheduler scheduler = new(client, pool, keyring, time);
        List<string[]> runs = await scheduler.ListChainsByRunAsync(name, policy, target, token);
        ExpiryRules rules = new(name, new BackupSchedule(policy.Rules));
        using BackupRepository repository = await OpenTargetAsync(policy.Target, target, token);

        int count = 0;
        foreach (string[] chains in runs)
        {
            BackupInfo[] expired = await ChainPruner.FindExpiredAsync([.. chains.Select(GetChain)], rules, token);
            count += expired.Length;
        }

        return count;

        // A backup that is being restored, or is the newest to have been read back, only expires later, so it counts.
        PrunedChain GetChain(string id) => new(repository.GetChain(id), VerifiedBackup: "", HasUncollectedData: false);
    }

    /// <summary>Looks up the IDs for POOL or POOL/NAME, so that the policy follows them if they are renamed.</summary>
    private async Task<PolicyRecord.Types.Source> ResolveSourceAsync(string path, CancellationToken token)
    {
        // A policy follows the name of a bucket. The listing only shows that it exists.
        if (BucketPath.IsBucket(path))
        {
            await Buckets.ListAsync(path, token);
            return new PolicyRecord.Types.Source { Name = path };
        }

        string[] parts = path.Split('/', 2);
        string poolName = parts[0];
        VolumePool volumes = await VolumePool.OpenAsync(client, poolName, token);

        // A source with an empty volume ID is the entire pool.
        string volumeId = "";
        bool hasVolumeName = parts.Length == 2;
        if (hasVolumeName)
        {
            VolumeInfo volume = await volumes.GetAsync(parts[1], token);
            volumeId = volume.Id;
        }

        PoolContext sourcePool = await client.OpenPoolAsync(poolName, token);
        return new PolicyRecord.Types.Source
        {
            Pool = sourcePool.PoolId,
            VolumeId = volumeId,
            Name = path,
        };
    }

    /// <summary>Returns the name that a source has now, or had when it was added if it cannot be found.</summary>
    private async Task<string> GetPresentNameAsync(PolicyRecord.Types.Source source, CancellationToken token)
    {
        if (BucketPath.IsBucket(source.Name))
        {
            return source.Name;
        }

        try
        {
            if (source.VolumeId == "")
            {
                return client.OpenPool(source.Pool).PoolName;
            }

            (_, VolumeInfo volume) = await VolumePool.FindAsync(client, source.Pool, source.VolumeId, token);
            return $"{volume}";
        }
        catch (CairnException e) when (e is VolumeException or PoolNotFoundException)
        {
            // The policy's status reports why.
            return source.Name;
        }
    }

    /// <summary>Returns the name of the pool that a source is in now, or null if the source no longer exists.</summary>
    private async Task<string?> FindPoolNameAsync(PolicyRecord.Types.Source source, CancellationToken token)
    {
        if (BucketPath.IsBucket(source.Name))
        {
            return null;
        }

        try
        {
            if (source.VolumeId == "")
            {
                return client.OpenPool(source.Pool).PoolName;
            }

            (VolumePool volumes, _) = await VolumePool.FindAsync(client, source.Pool, source.VolumeId, token);
            return volumes.Name;
        }
        catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
        {
            // The policy's status reports the missing source.
            return null;
        }
    }

    /// <summary>
    /// Returns what the names of a target's locks start with. Targets with the same location share their chains, so
    /// all of them use the first of their names.
    /// </summary>
    private async Task<string> ReadLockScopeAsync(string name, CancellationToken token)
    {
        BackupConfig config = await ReadAsync(token);
        TargetRecord? target = config.Targets.GetValueOrDefault(name);

        // A volume can be mirrored to only one target.
        if (target is null || IsCluster(target))
        {
            return name;
        }

        IEnumerable<string> aliases = config
            .Targets.Where(other => IsValidName(other.Key) && BackupLocation.AreSame(other.Value.Url, target.Url))
            .Select(static other => other.Key);
        return aliases.Min(StringComparer.Ordinal) ?? name;
    }

    /// <summary>Returns the IDs of the chains for which a backup to a target holds the lock.</summary>
    private async Task<IEnumerable<string>> ListLockedChainsAsync(string target, CancellationToken token)
    {
        IReadOnlyList<LockInfo> locks;
        try
        {
            locks = await pool.ListLocksAsync(LocksObject, token);
        }
        catch (ObjectNotFoundException)
        {
            return [];
        }

        string scope = await ReadLockScopeAsync(target, token);
        List<string> chains = [];
        foreach (LockInfo held in locks)
        {
            string[] parts = held.Name.Split('/');
            if (parts[0] == scope)
            {
                chains.Add(parts[^1]);
            }
        }

        return chains;
    }

    /// <summary>Has the service bring the status of a chain up to date, from which backups were removed by hand.</summary>
    private async Task ReportRemovalAsync(ChainKey key, CancellationToken token)
    {
        try
        {
            await Chains.RequestRecheckAsync(key, token);
        }
        catch (CairnException e) when (ErrorCodes.FromName(e.Code) == ErrorCode.PermissionDenied)
        {
            // A client that can only read this pool may still be able to write the target. Its removal has happened,
            // and the chain's next check finds that, as it does for a removal without the cluster.
        }
    }

    /// <summary>Cancels those of the operations that have no runner.</summary>
    private async Task CancelIdleAsync(IEnumerable<OperationRecord> operations, CancellationToken token)
    {
        foreach (OperationRecord operation in operations.Where(static o => o.Phase != OperationPhase.Running))
        {
            try
            {
                await Operations.SendAsync(new OperationCommand { Cancel = operation.Id }, token);
            }
            catch (VolumeException e) when (e.Reason is ErrorCode.Refused or ErrorCode.PermissionDenied)
            {
                // The operation has ended since it was listed, or is left to its owner and to the health check.
            }
        }
    }

    private async Task<IObjectLock?> TryLockChainAsync(string scope, string chain, CancellationToken token)
    {
        try
        {
            return await pool.TryLockAsync(LocksObject, GetLock(scope, chain), token);
        }
        catch (ObjectNotFoundException)
        {
            // This is the cluster's first backup, or the object has been lost.
            await pool.CreateAsync(LocksObject, exclusive: false, token);
            return await pool.TryLockAsync(LocksObject, GetLock(scope, chain), token);
        }
    }

    private async Task<HashSet<string>> ListRestoredIdsAsync(CancellationToken token)
    {
        List<OperationRecord> restores = await ListRestoresAsync(token);
        return [.. restores.Select(static restore => restore.Request.Backup)];
    }

    /// <summary>Lists the unfinished restores from all targets. The ID of a backup is unique among them.</summary>
    private async Task<List<OperationRecord>> ListRestoresAsync(CancellationToken token)
    {
        List<OperationStatus> all = await Operations.ListAsync(new OperationQuery { Unfinished = true }, token);
        IEnumerable<OperationRecord> records = all.Select(static status => status.Record);
        return [.. records.Where(static record => record.Kind == OperationKind.BackupRestore)];
    }

    private async Task RemoveIfExistsAsync(string name, CancellationToken token)
    {
        try
        {
            await pool.RemoveAsync(name, token);
        }
        catch (ObjectNotFoundException)
        {
            // The service has not created the object yet.
        }
    }

    /// <summary>Changes the configuration with one conditional write.</summary>
    /// <param name="change">Throws if the change is invalid. It can be called several times.</param>
    private async Task ChangeAsync(Action<BackupConfig> change, CancellationToken token)
    {
        await pool.CreateAsync(ConfigObject, exclusive: false, token);
        while (true)
        {
            // A change between these two reads fails the assertion.
            ObjectInfo info = await pool.StatAsync(ConfigObject, token);
            BackupConfig config = await ReadAsync(token);
            change(config);

            ObjectOperation write = new ObjectOperation().AssertVersion(info.Version).WriteFull(config.ToByteArray());
            try
            {
                await pool.ExecuteAsync(ConfigObject, write, token);
                return;
            }
            catch (ConditionFailedException)
            {
                // Another change came first, so this one is repeated on the new configuration.
            }
        }
    }
}
