using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Encryption;
using Cairn.Admin.Operations;
using Cairn.Admin.Pools;
using Cairn.Admin.S3;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Backups.Operations;
using Cairn.Backups.Records;
using Cairn.Backups.Recovery;
using Cairn.Buckets;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Transfer;
using Cairn.Volumes;
using Cairn.Volumes.Operations;

namespace Cairn.Admin.Volumes;

/// <summary>
/// The backup workflows that are operations, or involve pools, capabilities or local files. All others are in
/// <see cref="BackupCatalog"/>.
/// </summary>
public sealed class BackupAdmin
{
    /// <summary>
    /// The client that the backup service authenticates as. While it exists, the monitors expect the service to run.
    /// </summary>
    public const string Client = ClientCaps.BackupService;

    private readonly MonitorConnection _monitors;

    internal BackupAdmin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Writes a backup to a file, device or stream, as a raw image. A file is replaced only when the image is complete.
    /// </summary>
    /// <param name="path">The file or device, which is used if there is no stream.</param>
    /// <param name="skippedDamage">If set, damaged data is written as zeros and recorded here.</param>
    public static async Task RestoreAsync(
        BackupRepository target,
        BackupInfo backup,
        string path,
        Stream? stream,
        TransferCounter count,
        LostRanges? skippedDamage = null,
        CancellationToken cancellationToken = default
    )
    {
        // Opening the destination can truncate it, or wait for the reader of a pipe, so the backup is checked first.
        BackupRepository.RequireRestorable(backup);

        count.TotalBytes = backup.Size;
        if (stream is not null)
        {
            await target.RestoreAsync(backup, stream, count.CountImage(), skippedDamage, cancellationToken);
            return;
        }

        await using ExportFileStream file = ExportFileStream.Open(path, backup.Size);
        await target.RestoreAsync(backup, file, count.CountImage(), skippedDamage, cancellationToken);
        file.Commit();
    }

    /// <summary>
    /// Begins to create a volume from a backup in a location that need not be a target of the cluster. Only this
    /// process can run that. If the backup cannot be read, the volume is removed.
    /// </summary>
    /// <param name="source">It must stay open until the operation has run.</param>
    public static async Task<StartedOperation<VolumeInfo>> BeginRestoreAsync(
        BackupRepository source,
        string backup,
        VolumePool pool,
        string name,
        RestoreOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new RestoreOptions();
        BackupOperations.RefuseIfSuccessorIsNeeded(options.NeedsSuccessor, BackupOperations.NotATarget);
        OperationRequest request = new() { Kind = OperationKind.BackupRestore, Backup = backup };
        BackupInfo found = await source.GetAsync(backup, cancellationToken);
        RunningJob job = await RestoreJob.BeginAsync(request, found, pool, name, options, cancellationToken);
        return new StartedOperation<VolumeInfo>(job.Run.Id, RunAsync, job.CloseAsync) { HasSuccessor = false };

        async Task<VolumeInfo> RunAsync(TransferCounter count, CancellationToken token) =>
            pool.ToInfo(await RestoreJob.RunAsync(job, pool, source, found, options, count.CountData(), token));
    }

    /// <summary>Prepares to verify the backups in a location. That needs no cluster, so its ID is 0.</summary>
    /// <param name="source">It must stay open until the verification has run.</param>
    /// <param name="ids">The backups, or none for all.</param>
    /// <param name="needsSuccessor">Whether to refuse unless the cluster can continue the operation.</param>
    public static StartedOperation<IReadOnlyList<BackupVerification>> BeginVerify(
        BackupRepository source,
        IReadOnlyCollection<string> ids,
        bool needsSuccessor = false
    )
    {
        BackupOperations.RefuseIfSuccessorIsNeeded(needsSuccessor, BackupOperations.NotATarget);
        return new(id: 0, RunAsync, static () => Task.CompletedTask) { HasSuccessor = false };

        async Task<IReadOnlyList<BackupVerification>> RunAsync(TransferCounter count, CancellationToken token) =>
            await source.VerifyAsync(ids, count, token).ToListAsync(token);
    }

    /// <summary>
    /// Waits for any running backup of a volume to a target, and begins a new one, which is kept until it is removed by
    /// hand. The result is that backup, preceded by an interrupted one if that was completed first.
    /// </summary>
    /// <param name="isFull">Whether to use nothing of earlier backups, for example because they are damaged.</param>
    /// <param name="needsSuccessor">Whether to refuse unless the cluster can continue the operation.</param>
    public async Task<StartedOperation<IReadOnlyList<BackupResult>>> BeginBackupAsync(
        string target,
        VolumeInfo volume,
        bool isFull = false,
        bool needsSuccessor = false,
        CancellationToken cancellationToken = default
    )
    {
        BackupOperations operations = await OpenOperationsAsync(target, needsSuccessor, cancellationToken);
        return await operations.BeginBackupAsync(
            operations.CreateOrder([volume]) with
            {
                IsFull = isFull,
            },
            cancellationToken
        );
    }

    /// <summary>Begins to back up several volumes at one instant, or an existing snapshot of one or more.</summary>
    /// <param name="volumes">1 to 100 volumes. If one of them names a snapshot, that snapshot of all is backed up.</param>
    /// <inheritdoc cref="BeginBackupAsync" path="/param"/>
    public async Task<StartedOperation<IReadOnlyList<BackupResult>>> BeginGroupBackupAsync(
        string target,
        IReadOnlyList<VolumePath> volumes,
        bool isFull = false,
        bool needsSuccessor = false,
        CancellationToken cancellationToken = default
    )
    {
        ArgumentOutOfRangeException.ThrowIfZero(volumes.Count);
        string[] snapshots = [.. volumes.Select(static path => path.Snapshot).OfType<string>().Distinct()];
        if (snapshots.Length > 1)
        {
            throw new AdminException(ErrorCode.Usage, "the volumes of a group must all have the same snapshot");
        }

        List<(VolumePool Pool, VolumeInfo Volume)> members = [];
        foreach (VolumePath path in volumes)
        {
            VolumePool pool = await new VolumeAdmin(_monitors).OpenPoolAsync(path.Pool, cancellationToken);
            members.Add((pool, await pool.GetAsync(path.Name, cancellationToken)));
        }

        BackupOperations operations = await OpenOperationsAsync(target, needsSuccessor, cancellationToken);
        BackupOrder order = operations.CreateOrder([.. members.Select(static member => member.Volume)]);
        if (snapshots.Length == 1)
        {
            // The ID keeps a later attempt from taking another snapshot of that name.
            var found = await GroupBackup.FindSnapshotsAsync(members, snapshots[0], cancellationToken);
            bool hasOneId = found.All(snapshot => snapshot.Id == found[0].Id);
            order = order with { ExistingSnapshot = hasOneId ? $"{found[0].Id}" : snapshots[0] };
        }

        return await operations.BeginBackupAsync(order with { IsFull = isFull }, cancellationToken);
    }

    /// <summary>Begins to back up a bucket. Only this process can run that.</summary>
    /// <param name="bucket">Its name, or s3://NAME.</param>
    /// <inheritdoc cref="BeginBackupAsync" path="/param"/>
    public async Task<StartedOperation<IReadOnlyList<BackupResult>>> BeginBucketBackupAsync(
        string target,
        string bucket,
        bool isFull = false,
        bool needsSuccessor = false,
        CancellationToken cancellationToken = default
    )
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        BackupOperations operations = await OpenOperationsAsync(target, needsSuccessor, cancellationToken);
        BackupOrder order = operations.CreateOrder(volumes: []) with
        {
            Bucket = await catalog.Buckets.GetAsync(bucket, cancellationToken),
            IsFull = isFull,
        };

        BucketSources.RequireSupported(target, order.Record);
        NotifyIfSecretsAreOmitted(target, order.Record);
        return await operations.BeginBackupAsync(order, cancellationToken);
    }

    /// <summary>
    /// Restores a backup to a new bucket, which is suspended until it is complete. It can be repeated after a failure or
    /// a kill, and then continues.
    /// </summary>
    /// <param name="bucket">Its name, or s3://NAME.</param>
    /// <param name="onLost">
    /// If set, damaged versions are left out, and it receives a description of each, possibly concurrently.
    /// </param>
    public async Task RestoreBucketAsync(
        BackupRepository source,
        string backup,
        string bucket,
        TransferCounter count,
        Action<string>? onLost = null,
        CancellationToken cancellationToken = default
    )
    {
        BackupInfo found = await source.GetAsync(backup, cancellationToken);
        count.TotalBytes = found.Size;

        string name = BucketPath.GetName(bucket);
        BucketRestorer restorer = new(_monitors) { OnLost = onLost };
        foreach (string note in await restorer.RestoreAsync(source, found, name, count, cancellationToken))
        {
            _monitors.Notify($"bucket '{name}': {note}");
        }
    }

    /// <summary>Restores all volumes of a backup's group from the same instant. It can be repeated after a kill.</summary>
    /// <param name="target">The name of the target that <paramref name="source"/> is, or null for a location.</param>
    /// <param name="getPath">Returns the new name of a volume from its old one.</param>
    /// <returns>The new POOL/NAME of each volume.</returns>
    public Task<IReadOnlyList<string>> RestoreGroupAsync(
        BackupRepository source,
        string? target,
        string backup,
        Func<VolumePath, VolumePath> getPath,
        TransferCounter count,
        CancellationToken cancellationToken = default
    ) => new VolumeRestorer(_monitors, source, target).RestoreGroupAsync(backup, getPath, count, cancellationToken);

    /// <summary>Plans the recovery of a cluster from a location into this one. The caller disposes the result.</summary>
    /// <exception cref="BackupException">The location cannot be read, or has no backups of that cluster.</exception>
    public Task<ClusterRecovery> PlanRecoveryAsync(
        BackupLocation location,
        RecoveryOptions options,
        CancellationToken cancellationToken = default
    ) => ClusterRecovery.PlanAsync(_monitors, location, options, cancellationToken);

    /// <summary>Begins to create a volume from a backup. If the backup is damaged, the volume is removed.</summary>
    public async Task<StartedOperation<VolumeInfo>> BeginRestoreAsync(
        string target,
        string backup,
        VolumePool pool,
        string name,
        RestoreOptions? options = null,
        CancellationToken cancellationToken = default
    )
    {
        options ??= new RestoreOptions();
        BackupOperations operations = await OpenOperationsAsync(target, options.NeedsSuccessor, cancellationToken);
        return await operations.BeginRestoreAsync(backup, pool, name, options, cancellationToken);
    }

    /// <summary>
    /// Begins to verify backups. Damage is part of the result, and leaves the operation failed. No operation is
    /// recorded, and the ID is 0, for a client that can only read the targets, or for more than 200 IDs.
    /// </summary>
    /// <param name="ids">The backups, or none for all.</param>
    /// <param name="needsSuccessor">Whether to refuse unless the cluster can continue the operation.</param>
    public async Task<StartedOperation<IReadOnlyList<BackupVerification>>> BeginVerifyAsync(
        string target,
        IReadOnlyCollection<string> ids,
        bool needsSuccessor = false,
        CancellationToken cancellationToken = default
    )
    {
        BackupOperations operations = await OpenOperationsAsync(target, needsSuccessor, cancellationToken);
        return await operations.BeginVerifyAsync(ids, cancellationToken);
    }

    /// <summary>
    /// Opens the targets and policies. The result is valid until the <see cref="CairnAdmin"/> is disposed.
    /// </summary>
    /// <param name="create">
    /// Whether to create their pool if it does not exist, and to adopt the records of release 0.1. Only an
    /// administrator can do that.
    /// </param>
    public async Task<BackupCatalog> OpenAsync(bool create = false, CancellationToken cancellationToken = default)
    {
        CairnClient client = await _monitors.GetOperationClientAsync(cancellationToken);
        PoolContext pool = await OpenPoolAsync(create, cancellationToken);
        BackupCatalog catalog = new(client, pool, CreateKeyring(), _monitors.Time);
        if (create)
        {
            await AdoptAsync(catalog, cancellationToken);
        }

        return catalog;
    }

    /// <summary>
    /// Creates the service's client, and issues its certificate for this host. It grants no access to volumes, because
    /// the service can write the policies. It only sends a notice for each of their pools that the service cannot read.
    /// </summary>
    /// <param name="tlsDirectory">The directory for the certificate, or null for the configured one.</param>
    public async Task<IssuedCertificate> SetUpAsync(
        string? tlsDirectory = null,
        CancellationToken cancellationToken = default
    )
    {
        BackupCatalog catalog = await OpenAsync(create: true, cancellationToken);
        await GrantAsync(pools: [], isMirrored: false, cancellationToken);

        IReadOnlySet<string> pools = await catalog.ListPoolsAsync(cancellationToken);
        foreach (string pool in pools)
        {
            await NotifyIfInaccessibleAsync(pool, cancellationToken);
        }

        return await new AuthAdmin(_monitors).IssueForServiceAsync(Client, tlsDirectory, cancellationToken);
    }

    /// <summary>
    /// Adds a policy, and gives the service the profile <c>volumes-backup</c> for the policy's pools. If they are
    /// mirrored, the service also gets the profile <c>volumes</c>. For buckets, it gets access to the pools of S3.
    /// If the policy will remove existing backups, a notice says how many.
    /// </summary>
    public async Task AddPolicyAsync(
        BackupPolicy policy,
        bool replace = false,
        CancellationToken cancellationToken = default
    )
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);

        // The backups are counted first, because the service can remove them as soon as the policy is stored.
        string? expiry = await catalog.PreviewExpiryAsync(policy, cancellationToken);
        await catalog.AddPolicyAsync(policy, replace, GrantPoolsAsync, cancellationToken);
        if (expiry is not null)
        {
            _monitors.Notify(expiry);
        }

        async Task GrantPoolsAsync(IEnumerable<string> pools, bool isMirrored)
        {
            await GrantAsync([.. pools], isMirrored, cancellationToken);
            if (policy.Sources.Any(BucketPath.IsBucket))
            {
                TargetRecord target = await catalog.ReadTargetAsync(policy.Target, cancellationToken);
                await GrantBucketsAsync(target, cancellationToken);
                NotifyIfSecretsAreOmitted(policy.Target, target);
            }
        }
    }

    /// <summary>Gives the service the profile <c>volumes-backup</c> for an existing pool.</summary>
    /// <param name="isMirrored">Whether to add the profile <c>volumes</c>, which a cluster target needs.</param>
    public async Task GrantPoolAsync(
        string pool,
        bool isMirrored = false,
        CancellationToken cancellationToken = default
    )
    {
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        PoolContext existing = await client.OpenPoolAsync(pool, cancellationToken);
        await GrantAsync([existing.PoolName], isMirrored, cancellationToken);
    }

    /// <summary>
    /// Locks out a thief of the service's key: revokes its certificates, replaces its service key, and suspends every
    /// target until it is added again. The backups stay readable. If this fails, it must be repeated.
    /// </summary>
    /// <param name="confirm">Confirms that all backups stop until then.</param>
    public async Task<CommandOutcome> RevokeAsync(bool confirm, CancellationToken cancellationToken = default)
    {
        const string Consequence = "suspend every backup target until you add it again";
        CommandOutcome outcome = await ServiceLockout.RunAsync(
            _monitors,
            ServiceKeyOwner.Backup,
            confirm,
            Consequence,
            cancellationToken
        );

        bool hasRemovedConfiguration = await CleanUpAfterThiefAsync(cancellationToken);
        string nextStep = hasRemovedConfiguration
            ? "add all targets and policies again, because the configuration was unreadable and has been removed"
            : "run 'cairn secret check', which shows how to add them again";
        string message = $"{outcome.Message}; replace the credentials of the targets, and {nextStep}";

        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        if (AuthAdmin.SplitGrants(ClientCaps.Get(map, Client).Osd).Any(IsBucketGrant))
        {
            message +=
                "; the service has access to the buckets, so also lock out the S3 gateway with "
                + "'cairn s3 revoke --yes-i-really-mean-it'";
        }

        return outcome with
        {
            Message = message,
        };
    }

    /// <summary>
    /// Removes a policy. After the last one for buckets, it sends a notice with the command that withdraws the service's
    /// access to them.
    /// </summary>
    public async Task RemovePolicyAsync(string name, CancellationToken cancellationToken = default)
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        await catalog.RemovePolicyAsync(name, cancellationToken);

        BackupConfig config = await catalog.ReadAsync(cancellationToken);
        bool backsUpBuckets = config
            .Policies.Values.SelectMany(static policy => policy.Sources)
            .Any(static source => BucketPath.IsBucket(source.Name));

        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        ClientCaps caps = ClientCaps.Get(map, Client);
        string[] grants = AuthAdmin.SplitGrants(caps.Osd);
        if (!backsUpBuckets && grants.Any(IsBucketGrant))
        {
            string remaining = string.Join(", ", grants.Where(static grant => !IsBucketGrant(grant)));
            _monitors.Notify(
                "no policy backs up buckets, but the service still has access to them; to withdraw that, run "
                    + $"'cairn auth caps {Client} mon \"{caps.Mon}\" osd \"{remaining}\"'"
            );
        }
    }

    /// <summary>
    /// Forgets a target that no policy uses, and removes the snapshots that were kept for it. Its backups stay.
    /// </summary>
    public async Task RemoveTargetAsync(string name, CancellationToken cancellationToken = default)
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        OsdMap map = await _monitors.GetMapAsync(cancellationToken);
        IEnumerable<string> allPools = map.Pools.Values.Select(static pool => pool.Name);
        await catalog.RemoveTargetAsync(name, allPools, cancellationToken);
    }

    /// <inheritdoc cref="BackupScheduler.GetStatusAsync"/>
    public async Task<IReadOnlyList<BackupStatus>> GetStatusAsync(CancellationToken cancellationToken = default)
    {
        PoolContext pool = await OpenPoolAsync(create: false, cancellationToken);
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        BackupScheduler scheduler = new(client, pool, CreateKeyring(), _monitors.Time);
        return await scheduler.GetStatusAsync(cancellationToken);
    }

    /// <summary>Writes the encryption key of a target to a new file that only its owner can read.</summary>
    /// <exception cref="IOException">The file exists, or the target has no key.</exception>
    public async Task ExportKeyAsync(string target, string path, CancellationToken cancellationToken = default)
    {
        BackupCatalog catalog = await OpenAsync(create: false, cancellationToken);
        byte[] key = await catalog.GetEncryptionKeyAsync(target, cancellationToken);

        FileStreamOptions options = new()
        {
            Mode = FileMode.CreateNew,
            Access = FileAccess.Write,
            Options = FileOptions.WriteThrough,
            UnixCreateMode = UnixFileMode.UserRead | UnixFileMode.UserWrite,
        };
        await using FileStream file = new(path, options);
        await file.WriteAsync(key, cancellationToken);
    }

    /// <summary>Runs an operation that a worker has claimed, and records the result. It opens only buckets.</summary>
    internal Task ContinueAsync(OperationRecord operation, OperationRun run, CancellationToken token)
    {
        // This outer call records the errors that occur before the catalog has been opened.
        run.ClassifyError = RunningJob.ClassifyError;
        return run.RunAsync(OpenAndContinueAsync, token);

        async Task OpenAndContinueAsync(CancellationToken stopping)
        {
            BackupCatalog catalog = await OpenAsync(create: false, stopping);
            await new BackupAttempt(catalog, operation.Request, run, BackupRunner.Worker).ContinueAsync(token);
        }
    }

    /// <summary>Repeats a failed or interrupted operation that has no successor, in this process.</summary>
    internal async Task RepeatAsync(OperationRecord operation, TransferCounter count, CancellationToken token)
    {
        string target = operation.Request.BackupTarget;
        BackupOperations operations = await OpenOperationsAsync(target, needsSuccessor: false, token);
        await operations.RepeatAsync(operation.Request, count, token);
    }

    /// <summary>Adopts the records of release 0.1, and lists the targets and policies that are not in effect.</summary>
    internal async Task<IReadOnlyList<LostSecret>> CheckSecretsAsync(CancellationToken token)
    {
        BackupCatalog catalog;
        try
        {
            catalog = await OpenAsync(create: false, token);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.NotFound)
        {
            // The cluster has no backup targets.
            return [];
        }

        await AdoptAsync(catalog, token);
        await catalog.WithdrawUnusedApprovalsAsync(token);

        List<LostSecret> problems = [];
        foreach (BackupTarget target in await catalog.ListUnusableTargetsAsync(token))
        {
            problems.Add(new LostSecret("backup target", target.Name, BackupCatalog.FormatRemedy(target)));
        }

        IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(token);
        foreach (BackupPolicy policy in policies.Where(static policy => !policy.IsApproved))
        {
            problems.Add(new LostSecret("backup policy", policy.Name, BackupCatalog.FormatRemedy(policy)));
        }

        return problems;
    }

    /// <summary>
    /// Notifies the user of each policy that will no longer select a volume, and if the service cannot follow it. That
    /// is done when a move begins, because the user may have left when it ends. A failure only sends a notice.
    /// </summary>
    /// <param name="before">The volume in its old pool.</param>
    /// <param name="after">The volume in its new pool.</param>
    internal async Task AnnounceMoveAsync(VolumeInfo before, VolumeInfo after, CancellationToken token)
    {
        try
        {
            BackupCatalog catalog = await OpenAsync(create: false, token);
            IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(token);
            foreach (BackupPolicy policy in policies)
            {
                NotifyIfNoLongerSelected(policy, before, after);
            }

            IReadOnlySet<string> pools = await catalog.ListPoolsAsync(token);
            if (pools.Contains(before.Pool))
            {
                await NotifyIfInaccessibleAsync(after.Pool, token);
            }
        }
        catch (AdminException e) when (e.Reason == ErrorCode.NotFound)
        {
            // The cluster has no backup targets, and therefore no policies.
        }
        catch (CairnException e)
        {
            _monitors.Notify(
                "cannot check the backup policies; if one names the volume, "
                    + $"run 'cairn backup grant {after.Pool}': {e.Message}"
            );
        }
    }

    private static bool IsBucketGrant(string grant) =>
        grant.Split(' ').Any(static word => word is $"pool={BucketStore.Name}" or $"namespace={BucketStore.Name}");

    private async Task AdoptAsync(BackupCatalog catalog, CancellationToken token)
    {
        foreach (string record in await catalog.AdoptAsync(token))
        {
            _monitors.Notify($"approved the backup {record}, which is from release 0.1; remove it unless it is yours");
        }
    }

    private ServiceKeyring CreateKeyring() => new(ServiceKeyOwner.Backup, _monitors);

    private async Task<BackupOperations> OpenOperationsAsync(
        string target,
        bool needsSuccessor,
        CancellationToken token
    )
    {
        BackupCatalog catalog = await OpenAsync(create: false, token);
        TargetRecord record = await catalog.ReadTargetAsync(target, token);
        return new BackupOperations(_monitors, catalog, target, record) { NeedsSuccessor = needsSuccessor };
    }

    private void NotifyIfSecretsAreOmitted(string name, TargetRecord target)
    {
        if (!TargetSealing.IsEncrypted(target))
        {
            _monitors.Notify(
                $"target '{name}' is not encrypted, so it gets no secret keys and no keys for SSE-S3; after the loss of "
                    + "this cluster, S3 users would need new access keys, and objects with SSE-S3 could not be read"
            );
        }
    }

    /// <summary>
    /// Lets the service read all buckets, and follow their changes in the indexes. Only for an encrypted target does it
    /// get the whole pool, which includes the secret keys. The data pools are those of the gateways' capabilities,
    /// because a gateway can write the catalog.
    /// </summary>
    private async Task GrantBucketsAsync(TargetRecord target, CancellationToken token)
    {
        const string Pool = BucketStore.Name;
        string[] indexGrants = TargetSealing.IsEncrypted(target)
            ? [$"allow rw pool={Pool}"]
            : [$"allow r pool={Pool}", $"allow rw pool={Pool} object_prefix=index."];

        OsdMap map = await _monitors.GetMapAsync(token);
        IEnumerable<string> dataGrants = map
            .Pools.Values.Where(pool => pool.Name != Pool && S3Admin.CanGatewaysUse(map, pool.Name))
            .Select(static pool => $"allow r pool={pool.Name} namespace={BucketStore.Name}");

        string[] grants = [.. indexGrants, .. dataGrants];
        await new AuthAdmin(_monitors).EditGrantsAsync(Client, static mon => mon, osd => osd.Union(grants), token);

        string secrets = TargetSealing.IsEncrypted(target) ? ", the S3 secret keys and the keys for SSE-S3" : "";
        _monitors.Notify(
            $"the backup service can read all buckets{secrets}; {Client} has '{string.Join(", ", grants)}'"
        );
    }

    private void NotifyIfNoLongerSelected(BackupPolicy policy, VolumeInfo before, VolumeInfo after)
    {
        if (HasLeftPolicy(policy, before, after))
        {
            _monitors.Notify(
                $"backup policy '{policy.Name}' selects pool '{before.Pool}', "
                    + $"so add --from {after} to keep it backed up"
            );
        }
    }

    private async Task NotifyIfInaccessibleAsync(string pool, CancellationToken token)
    {
        OsdMap map = await _monitors.GetMapAsync(token);
        MonCaps caps = MonCaps.Parse(ClientCaps.Get(map, Client).Mon);
        if (!caps.HasVolumeGrant(pool))
        {
            _monitors.Notify(
                $"the backup service cannot read pool '{pool}'; if its volumes are meant to be backed up, "
                    + $"run 'cairn backup grant {pool}', with --mirror if the target is a cluster"
            );
        }
    }

    /// <summary>Whether a policy selected a volume by its old pool, and does not select its new pool.</summary>
    private static bool HasLeftPolicy(BackupPolicy policy, VolumeInfo before, VolumeInfo after) =>
        policy.Sources.Contains(before.Pool)
        && !policy.Sources.Contains(after.Pool)
        && policy.Labels.All(after.Labels.Contains);

    private async Task<PoolContext> OpenPoolAsync(bool create, CancellationToken token)
    {
        try
        {
            CairnClient client = await _monitors.GetClientAsync(token);
            return await client.OpenPoolAsync(BackupCatalog.PoolName, token);
        }
        catch (PoolNotFoundException)
        {
            if (!create)
            {
                throw new AdminException(
                    ErrorCode.NotFound,
                    "the cluster has no backup targets; see 'cairn backup target add --help'"
                );
            }

            return await new PoolAdmin(_monitors).OpenOrCreateAsync(BackupCatalog.PoolName, token);
        }
    }

    /// <summary>Removes what a thief may have left in the catalog's pool, apart from valid records.</summary>
    /// <inheritdoc cref="BackupCatalog.RemoveUnreadableAsync" path="/returns"/>
    private async Task<bool> CleanUpAfterThiefAsync(CancellationToken token)
    {
        OsdMap map = await _monitors.GetMapAsync(token);
        if (map.FindPool(BackupCatalog.PoolName) is null)
        {
            return false;
        }

        BackupCatalog catalog = await OpenAsync(create: false, token);
        bool hasRemovedConfiguration = await catalog.RemoveUnreadableAsync(token);
        await catalog.ResetUnapprovedStateAsync(token);
        return hasRemovedConfiguration;
    }

    /// <summary>
    /// Adds grants that let the service back up the volumes of the pools, and write to them if they are mirrored. The
    /// pools must come from the caller's arguments, never from the catalog, which the service can write.
    /// </summary>
    private Task GrantAsync(string[] pools, bool isMirrored, CancellationToken token)
    {
        string[] writablePools = isMirrored ? pools : [];
        string[] GetGrants(string profile) =>
            [
                .. pools.Select(pool => $"profile {profile} pool={pool}"),
                .. writablePools.Select(static pool => $"profile volumes pool={pool}"),
            ];

        string[] monGrants = ["allow rx", .. GetGrants("volumes-backup")];
        string[] osdGrants = [$"allow rw pool={BackupCatalog.PoolName}", .. GetGrants("volumes-read-only")];
        AuthAdmin auth = new(_monitors);
        return auth.EditGrantsAsync(Client, mon => mon.Union(monGrants), osd => osd.Union(osdGrants), token);
    }
}
