using Cairn.Admin.Connection;
using Cairn.Admin.Pools;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Backups.Records;
using Cairn.Backups.Recovery;
using Cairn.Buckets.Catalog;
using Cairn.Client;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Transfer;
using Cairn.Volumes;

namespace Cairn.Admin.Volumes;

/// <summary>
/// Restores a cluster's pools, volumes, buckets and policies from one target. <see cref="RecoveryPlanner"/> decides
/// what, and this class carries it out.
/// </summary>
/// <remarks>A step that fails does not stop the others. Repeating the recovery tries it again.</remarks>
public sealed class ClusterRecovery : IDisposable
{
    /// <summary>The number of volumes that are restored at the same time, which hides the latency of small ones.</summary>
    private const int Concurrency = 4;

    private readonly MonitorConnection _monitors;
    private readonly BackupLocation _location;
    private readonly BackupRepository _repository;
    private readonly RecoveryOptions _options;
    private readonly ClusterDescription? _description;
    private readonly LockoutHistory _lockouts;

    private ClusterRecovery(
        MonitorConnection monitors,
        BackupLocation location,
        BackupRepository repository,
        RecoveryOptions options,
        RecoverySource source
    )
    {
        _monitors = monitors;
        _location = location;
        _repository = repository;
        _options = options;
        _description = source.Description?.Content;
        _lockouts = source.Lockouts;
    }

    /// <summary>The plan. Nothing has been changed until it is run.</summary>
    public IReadOnlyList<RecoveryStep> Steps { get; private init; } = [];

    /// <summary>The last lockout of this cluster's S3 gateways that the plan knows of.</summary>
    private ulong PlannedLockoutId { get; init; }

    /// <summary>Carries out the plan.</summary>
    /// <param name="count">Receives the bytes that have been restored.</param>
    /// <returns>The steps with their outcomes.</returns>
    public async Task<IReadOnlyList<RecoveryStep>> RunAsync(TransferCounter count, CancellationToken cancellationToken)
    {
        RecoveryStep[] steps = [.. Steps];
        foreach (RecoveryKind kind in Enum.GetValues<RecoveryKind>())
        {
            IEnumerable<int> positions = Enumerable.Range(0, steps.Length).Where(i => steps[i].Kind == kind);
            ParallelOptions parallel = new()
            {
                MaxDegreeOfParallelism = kind is RecoveryKind.Volume or RecoveryKind.Bucket ? Concurrency : 1,
                CancellationToken = cancellationToken,
            };

            await Parallel.ForEachAsync(positions, parallel, async (position, token) =>
                steps[position] = await TryRunAsync(steps[position], steps, count, token)
            );
        }

        await ApplyPoolSettingsAsync(steps, cancellationToken);
        return steps;
    }

    /// <summary>Closes the target.</summary>
    public void Dispose() => _repository.Dispose();

    internal static async Task<ClusterRecovery> PlanAsync(
        MonitorConnection monitors,
        BackupLocation location,
        RecoveryOptions options,
        CancellationToken token
    )
    {
        OsdMap map = await monitors.GetMapAsync(token);
        BackupRepository repository = await BackupRepository.OpenAsync(location, monitors.Time, create: false, token);
        try
        {
            RecoverySource source = await RecoverySource.ReadAsync(
                repository,
                location.Url,
                options,
                map.Fsid,
                monitors.Notify,
                token
            );
            if (source.Description is null)
            {
                monitors.Notify(
                    "the target has no description of the cluster from that time, because no backup service has "
                        + "written one; only the backups and their pools are restored, including those of removed volumes"
                );
            }

            ClusterContents contents = await ListContentsAsync(monitors, map, token);
            contents = contents with { S3 = await new BucketRestorer(monitors).ListContentsAsync(token) };
            return new ClusterRecovery(monitors, location, repository, options, source)
            {
                PlannedLockoutId = contents.S3LockoutId,
                Steps = new RecoveryPlanner(source, contents, options)
                {
                    IsTargetEncrypted = repository.IsEncrypted,
                }.Plan(),
            };
        }
        catch
        {
            repository.Dispose();
            throw;
        }
    }

    private static async Task<ClusterContents> ListContentsAsync(
        MonitorConnection monitors,
        OsdMap map,
        CancellationToken token
    )
    {
        CairnClient client = await monitors.GetClientAsync(token);
        HashSet<string> pools = [.. map.Pools.Values.Select(static pool => pool.Name)];

        List<VolumeInfo> volumes = [];
        List<VolumeSnapshot> snapshots = [];
        foreach (string name in pools)
        {
            VolumePool pool = await VolumePool.OpenAsync(client, name, token);
            volumes.AddRange(await pool.ListAsync(token).ToListAsync(token));
            snapshots.AddRange(await pool.Snapshots.ListNamedAsync(cancellationToken: token).ToListAsync(token));
        }

        ClusterContents contents = new(pools, volumes, Targets: [], Policies: new HashSet<string>())
        {
            Snapshots = snapshots.ToLookup(static snapshot => snapshot.Volume.Id),
            S3LockoutId = ServiceKeyOwner.S3.FindTrust(map)?.LockoutId ?? 0,
        };
        if (!pools.Contains(BackupCatalog.PoolName))
        {
            return contents;
        }

        BackupCatalog catalog = await new BackupAdmin(monitors).OpenAsync(create: false, token);
        IReadOnlyList<BackupTarget> targets = await catalog.ListTargetsAsync(token);
        IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(token);
        return contents with
        {
            Targets = targets,
            Policies = policies.Select(static policy => policy.Name).ToHashSet(),
        };
    }

    /// <summary>
    /// Gives the pools their quotas and flags once all data is there, because clones come back as full volumes, which
    /// may exceed a quota.
    /// </summary>
    private async Task ApplyPoolSettingsAsync(RecoveryStep[] steps, CancellationToken token)
    {
        bool isUnfinished = _options.Only.Count > 0 || steps.Any(static step => step.State == RecoveryState.Failed);
        if (isUnfinished)
        {
            _monitors.Notify(
                "the pools have no quotas and flags yet; they get them when the command succeeds without --only"
            );
            return;
        }

        foreach (RecoveryStep step in steps.Where(static step => step.AppliesSettings))
        {
            await new PoolRestorer(_monitors).ApplySettingsAsync(step.Pool!, token);
        }
    }

    private async Task<RecoveryStep> TryRunAsync(
        RecoveryStep step,
        RecoveryStep[] steps,
        TransferCounter count,
        CancellationToken token
    )
    {
        if (step.State != RecoveryState.Planned)
        {
            return step;
        }

        try
        {
            string? note = await RunAsync(step, steps, count, token);
            return step with { State = RecoveryState.Restored, Note = note ?? step.Note };
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt && step.Backup?.Created is not null)
        {
            string before = $"{step.Backup.Created.Value.AddSeconds(-1).UtcDateTime:s}Z";
            string advice =
                $"for its previous backup, repeat the command with --only {step.Name} --at {before}; "
                + "for what is left of this one, use 'cairn backup restore' with --skip-damaged";
            return step with { State = RecoveryState.Failed, Note = $"{e.Message}; {advice}" };
        }
        catch (Exception e) when (e is IOException or AdminException && !token.IsCancellationRequested)
        {
            return step with { State = RecoveryState.Failed, Note = e.Message };
        }
    }

    /// <returns>What the user should know about the result, or null.</returns>
    private async Task<string?> RunAsync(
        RecoveryStep step,
        RecoveryStep[] steps,
        TransferCounter count,
        CancellationToken token
    )
    {
        switch (step.Kind)
        {
            case RecoveryKind.Pool:
                return await new PoolRestorer(_monitors).RestoreAsync(step.Pool!, token);
            case RecoveryKind.Target:
                await AddTargetAsync(step.Name, token);
                return null;
            case RecoveryKind.Volume:
                await CreateRestorer(steps).RestoreAsync(step.Backup!, step.Name, count, token);
                return null;
            case RecoveryKind.S3:
                await SetUpS3Async(token);
                return null;
            case RecoveryKind.User:
                return await CreateIdentityRestorer().RestoreUserAsync(_repository, step.User!, token);
            case RecoveryKind.S3Policy or RecoveryKind.Group or RecoveryKind.Provider or RecoveryKind.Role:
                await CreateIdentityRestorer().RestoreIdentityAsync(step, token);
                return null;
            case RecoveryKind.Bucket:
                return await RestoreBucketAsync(step, steps, count, token);
            default:
                await new BackupAdmin(_monitors).AddPolicyAsync(step.Policy!, replace: false, token);
                return null;
        }
    }

    /// <summary>Sets up S3. A forged description could name a data pool that a thief can read, so that needs trust.</summary>
    private Task SetUpS3Async(CancellationToken token)
    {
        string? dataPool = _options.TrustsTarget ? _description?.S3?.DataPool : null;
        return new BucketRestorer(_monitors).SetUpAsync(dataPool ?? "", token);
    }

    private async Task<string> RestoreBucketAsync(
        RecoveryStep step,
        RecoveryStep[] steps,
        TransferCounter count,
        CancellationToken token
    )
    {
        // The restore would create the owner without its keys, and a repeated recovery would then leave it so.
        string owner = step.Backup!.Record!.BucketOwner;
        if (
            steps.Any(other => other is { Kind: RecoveryKind.User, State: RecoveryState.Failed } && other.Name == owner)
        )
        {
            throw new AdminException(ErrorCode.NotFound, $"its owner '{owner}' has not been restored");
        }

        BucketRestorer restorer = new(_monitors)
        {
            ReplacesCluster = !_options.IsDrill,
            TrustsTarget = _options.TrustsTarget,
            Lockouts = _lockouts,
        };
        IReadOnlyList<string> notes = await restorer.RestoreAsync(
            _repository,
            step.Backup,
            BucketPath.GetName(step.Name),
            count,
            token
        );
        return string.Join("; ", notes.Prepend(step.Note).Where(static note => note != ""));
    }

    /// <summary>Identities are restored after the volumes, which can be hours after the plan has trusted them.</summary>
    private BucketRestorer CreateIdentityRestorer() =>
        new(_monitors)
        {
            TrustsTarget = _options.TrustsTarget,
            Conditions = [new NoLockoutCondition(PlannedLockoutId)],
        };

    private VolumeRestorer CreateRestorer(RecoveryStep[] steps)
    {
        RecoveryStep? target = steps.FirstOrDefault(static step =>
            step is { Kind: RecoveryKind.Target, State: RecoveryState.Restored }
        );
        target ??= steps.FirstOrDefault(static step =>
            step is { Kind: RecoveryKind.Target, State: RecoveryState.Exists }
        );
        return new VolumeRestorer(_monitors, _repository, target?.Name)
        {
            KeepsIdentity = !_options.IsDrill,
            IsDrill = _options.IsDrill,
        };
    }

    private async Task AddTargetAsync(string name, CancellationToken token)
    {
        // The bucket was accepted as a target before, and a recovery must not fail because of its settings.
        TargetOptions options = new() { AllowsUnprotectedVersions = true };
        if (_description is not null)
        {
            options = options with
            {
                DutyCycle = Math.Clamp(_description.DutyCycle, 1, 100),
                VerifyPeriod = TimeSpan.FromMilliseconds(Math.Max(_description.VerifyPeriodMs, 0)),
            };
        }

        BackupCatalog catalog = await new BackupAdmin(_monitors).OpenAsync(create: true, token);
        await catalog.AddTargetAsync(name, _location, options, replace: false, token);
    }
}
