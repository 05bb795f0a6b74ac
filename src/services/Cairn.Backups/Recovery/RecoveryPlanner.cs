using Cairn.Backups.Archives;
using Cairn.Buckets;
using Cairn.Buckets.Export;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Recovery;

/// <summary>Decides what a recovery restores, from what the target and the cluster have. It does no I/O.</summary>
/// <remarks>
/// The plan never changes or replaces anything that the cluster has. Planning again after a kill therefore yields the
/// steps that are left.
/// </remarks>
internal sealed class RecoveryPlanner(RecoverySource source, ClusterContents cluster, RecoveryOptions options)
{
    private const string DefaultTargetName = "recovered";
    private const string NeedsTrust = "it is restored only with --trust-target";

    private readonly ClusterDescription _description = source.Description?.Content ?? new ClusterDescription();
    private readonly ILookup<string, VolumeInfo> _volumesByPath = cluster.Volumes.ToLookup(static v => $"{v}");

    private readonly ILookup<string, VolumeInfo> _volumesByChain = cluster.Volumes.ToLookup(static volume =>
        BackupChain.GetChainId(volume.OriginalId)
    );

    /// <summary>Whether the target is encrypted, so that only a holder of its key can have written to it.</summary>
    public bool IsTargetEncrypted { get; init; }

    /// <summary>Returns the steps in the order in which they are carried out.</summary>
    public IReadOnlyList<RecoveryStep> Plan()
    {
        List<RecoveryStep> data = PlanData();
        RequireKnownSelection(data);

        List<RecoveryStep> steps = [.. PlanPools(data), .. PlanS3(data), .. data];
        if (!options.IsDrill)
        {
            RecoveryStep target = PlanTarget(data);
            steps.Add(target);
            steps.AddRange(_description.Policies.Select(policy => PlanPolicy(policy, target, data)));
        }

        IEnumerable<RecoveryStep> allowed = steps.Select(SkipIfItNeedsTrust);
        return [.. allowed.OrderBy(static step => step.Kind).ThenBy(static step => step.Name, StringComparer.Ordinal)];
    }

    public static string GetDrillSnapshotName(BackupInfo backup) => $"drill-{backup.Id}";

    private static string GetPoolName(string path) => path.Split('/')[0];

    private static bool Includes(string selection, string path) =>
        selection == path || selection == (BucketPath.IsBucket(path) ? BucketPath.Prefix : GetPoolName(path));

    private static RecoveryKind GetKind(string path) =>
        BucketPath.IsBucket(path) ? RecoveryKind.Bucket : RecoveryKind.Volume;

    private static bool Precedes(VolumeSnapshot snapshot, BackupInfo backup)
    {
        // The times of snapshots are in whole seconds.
        bool isFromSameSecond = snapshot.Created == backup.Created;
        return isFromSameSecond ? snapshot.OriginalId < backup.Record!.SnapshotId : snapshot.Created < backup.Created;
    }

    private static RecoveryStep Skip(RecoveryStep step, string reason) =>
        step with
        {
            State = RecoveryState.Skipped,
            Note = reason,
        };

    private static RecoveryStep Fail(RecoveryStep step, string reason) =>
        step with
        {
            State = RecoveryState.Failed,
            Note = reason,
        };

    /// <summary>Skips a step with which a forged description could obtain access, unless the target is trusted.</summary>
    private RecoveryStep SkipIfItNeedsTrust(RecoveryStep step)
    {
        if (options.TrustsTarget || step.State is RecoveryState.Exists or RecoveryState.Skipped)
        {
            return step;
        }

        return step.Kind switch
        {
            RecoveryKind.Target => Skip(step, $"{NeedsTrust}; add a new one with 'cairn backup target add'"),
            RecoveryKind.Policy => Skip(step, $"{NeedsTrust}; add it with 'cairn backup policy add'"),
            RecoveryKind.Provider or RecoveryKind.Role => Skip(step, NeedsTrust),

            // A group or a policy could allow everything under a harmless name, or one to which a user still refers.
            RecoveryKind.Group or RecoveryKind.S3Policy => Skip(step, NeedsTrust),
            _ => step,
        };
    }

    private bool IsSelected(string path) => options.Only.Count == 0 || options.Only.Any(only => Includes(only, path));

    private void RequireKnownSelection(List<RecoveryStep> data)
    {
        string? unknown = options.Only.FirstOrDefault(only => !data.Any(step => Includes(only, step.Name)));
        if (unknown is not null)
        {
            throw new BackupException(ErrorCode.NotFound, $"the target has no backup of '{unknown}'");
        }
    }

    /// <summary>Plans a step for each chain. Of those that have the same name, the newest gets it.</summary>
    private List<RecoveryStep> PlanData()
    {
        // The description also names the chains whose records the target has lost, or hides.
        IEnumerable<string> chains = source.Points.Chains.Union(_description.Names.Keys);
        IEnumerable<RecoveryStep> all = chains.Select(PlanChain).Where(step => IsSelected(step.Name));

        List<RecoveryStep> steps = [];
        HashSet<string> takenNames = [];
        var byPriority = all.OrderBy(step => IsRemoved(step.Backup)).ThenByDescending(static s => s.Backup?.Created);
        foreach (RecoveryStep step in byPriority)
        {
            bool needsName = step.State == RecoveryState.Planned;
            if (needsName && !takenNames.Add(step.Name))
            {
                steps.Add(Skip(step, "a later one has this name; restore it with 'cairn backup restore'"));
            }
            else
            {
                steps.Add(needsName ? CompareWithCluster(step) : step);
            }
        }

        return [.. steps.Select(step => NoteIfGroupDiffers(step, steps))];
    }

    private RecoveryStep PlanChain(string chain)
    {
        BackupInfo[] all = source.Points.GetBackups(chain);
        BackupInfo? backup = ChooseBackup(all);
        if (backup is null)
        {
            return PlanChainWithoutBackup(chain, all);
        }

        // The description has the later name if the volume was renamed after its backup.
        bool isDescriptionNewer = source.Description?.IsNewerThan(backup) == true;
        string name = isDescriptionNewer ? _description.Names.GetValueOrDefault(chain, backup.Volume) : backup.Volume;
        RecoveryStep step = new(GetKind(name), name, RecoveryState.Planned) { Backup = backup };

        if (IsRemoved(backup) && !options.IncludesRemoved)
        {
            return Skip(step, "it had been removed; to restore it, use --include-removed");
        }

        BackupInfo? newest = BackupListing.FindNewest(ListUsable(all));
        if (newest != backup)
        {
            return step with
            {
                Note = $"this is its group's newest restore point, but it has the newer backup {newest?.Id}",
            };
        }

        BackupInfo? damaged = all.LastOrDefault(other => other.Damage != "" || !other.HasBothRecords);
        bool isPassedOver =
            damaged is { IsUnfinished: false }
            && options.At is null
            && string.CompareOrdinal(damaged.Name, backup.Name) > 0;
        return isPassedOver ? step with { Note = $"the records of the newer backup {damaged!.Id} are damaged" } : step;
    }

    private RecoveryStep PlanChainWithoutBackup(string chain, BackupInfo[] all)
    {
        string name = all.LastOrDefault(static backup => backup.Record is not null)?.Volume
            ?? _description.Names.GetValueOrDefault(chain, chain);
        RecoveryStep step = new(GetKind(name), name, RecoveryState.Planned);

        if (_volumesByChain.Contains(chain))
        {
            return step with { State = RecoveryState.Exists };
        }

        if (source.EmptiedChains.Contains(chain))
        {
            return Skip(
                step,
                "all of its backups have been removed; if an intruder did that, see 'cairn backup rewind'"
            );
        }

        if (all.Length == 0)
        {
            return Fail(step, $"the target shows none of its backups; check that backups/{chain} is complete");
        }

        if (all.All(backup => backup.Created > options.At))
        {
            // The description is from that time, and names only the chains that had a backup then.
            return _description.Names.ContainsKey(chain)
                ? Fail(step, "its backups from that time have expired or been removed; see 'cairn backup ls'")
                : Skip(step, "its oldest backup is later");
        }

        if (all.All(static backup => backup.IsUnfinished))
        {
            return Skip(step, "its first backup was never completed");
        }

        return Fail(step, "it has no complete backup from that time; see 'cairn backup ls'");
    }

    private bool IsRemoved(BackupInfo? backup) => backup is not null && source.IsRemoved(backup);

    /// <summary>Returns the newest backup, but prefers one that fits to the other members of its group.</summary>
    private BackupInfo? ChooseBackup(BackupInfo[] all)
    {
        BackupInfo[] usable = ListUsable(all);
        BackupInfo[] consistent = [.. usable.Where(b => b.GroupChains.Count == 0 || source.Points.IsComplete(b))];

        // A later backup of only some members does not break up the group of a policy.
        BackupInfo? scheduled = consistent.LastOrDefault(backup => IsCurrentGroupPolicy(backup.Policy));
        if (scheduled is not null && _description.GroupedChains.Contains(scheduled.Chain))
        {
            return BackupListing.FindNewest(consistent.Where(b => scheduled.GroupChains.All(b.GroupChains.Contains)));
        }

        return BackupListing.FindNewest(consistent) ?? BackupListing.FindNewest(usable);
    }

    private BackupInfo[] ListUsable(BackupInfo[] all) =>
        [.. all.Where(backup => backup.FindDefect() is null && !(backup.Created > options.At))];

    private bool IsCurrentGroupPolicy(string name) =>
        _description.Policies.Any(policy => policy.Name == name && (policy.IsGroup || policy.GroupLabel != ""));

    private static RecoveryStep NoteIfGroupDiffers(RecoveryStep step, List<RecoveryStep> steps)
    {
        BackupInfo? backup = step.Backup;
        if (backup is not { GroupChains.Count: > 0 } || step.State != RecoveryState.Planned || step.Note != "")
        {
            return step;
        }

        int matching = steps.Count(other => other.Backup?.IsInGroupOf(backup) == true);
        if (matching == backup.GroupChains.Count)
        {
            return step;
        }

        return step with
        {
            Note = "not all volumes of its group are restored from this instant; see 'cairn backup restore-group'",
        };
    }

    private RecoveryStep CompareWithCluster(RecoveryStep step)
    {
        if (step.Kind == RecoveryKind.Bucket)
        {
            return CompareWithBuckets(step);
        }

        VolumeInfo? same = _volumesByChain[step.Backup!.Chain].FirstOrDefault();
        if (same is not null)
        {
            return CompareWithOriginal(step, same);
        }

        VolumeInfo? namesake = _volumesByPath[step.Name].FirstOrDefault();
        if (namesake is null || namesake.Operation == VolumeOperation.Import)
        {
            return step;
        }

        // The volumes of a drill do not get their original IDs, but a snapshot that names their backup.
        string drillSnapshot = GetDrillSnapshotName(step.Backup);
        if (options.IsDrill && cluster.Snapshots[namesake.Id].Any(snapshot => snapshot.Name == drillSnapshot))
        {
            return step with { State = RecoveryState.Exists };
        }

        return Fail(step, "a volume that is not from this backup has this name; rename it, and repeat the command");
    }

    /// <summary>Judges a volume that has the identity of the step's. Its snapshots may show where it came from.</summary>
    private RecoveryStep CompareWithOriginal(RecoveryStep step, VolumeInfo volume)
    {
        VolumeSnapshot[] snapshots = [.. cluster.Snapshots[volume.Id]];
        BackupInfo[] others = source.Points.GetBackups(step.Backup!.Chain);
        Provenance provenance = new(
            Backups: [.. others.Where(other => snapshots.Any(other.IsOf))],
            IsOlder: snapshots.Length > 0 && snapshots.All(snapshot => Precedes(snapshot, step.Backup))
        );

        string remedy = $"remove it with 'cairn volume rm {volume} --retention 0s'";
        RecoveryStep judged = JudgeOriginal(step, $"{volume}", provenance, remedy);
        bool isRenamed = $"{volume}" != step.Name;
        return isRenamed && judged.Note == "" ? judged with { Note = $"it is now {volume}" } : judged;
    }

    /// <summary>Judges a bucket that has the identity of the step's.</summary>
    private RecoveryStep CompareWithOriginal(RecoveryStep step, BucketRecord bucket)
    {
        RestoreOrigin? origin = bucket.Restored;
        BackupInfo[] others = source.Points.GetBackups(step.Backup!.Chain);
        Provenance provenance = new(
            Backups: [.. others.Where(other => other.Id == origin?.Backup)],
            IsOlder: origin?.BackupMs < step.Backup.Record!.CreatedUnixMs
        );
        return JudgeOriginal(step, step.Name, provenance, remedy: "remove it");
    }

    /// <summary>
    /// Judges a volume or a bucket that the cluster has under the identity of the step's. It counts as recovered without a
    /// note only if there is evidence that it has all data of the backup.
    /// </summary>
    private RecoveryStep JudgeOriginal(RecoveryStep step, string name, Provenance provenance, string remedy)
    {
        BackupInfo backup = step.Backup!;
        RecoveryStep exists = step with { State = RecoveryState.Exists, Note = "" };

        // The backups of release 0.1 do not name their cluster.
        bool isOwnBackup = backup.Cluster is null || backup.Cluster == source.Destination;
        if (provenance.Backups.Contains(backup) || (isOwnBackup && options.At is null))
        {
            return exists;
        }

        BackupInfo? recovered = provenance.Backups.LastOrDefault(other => other.Cluster != source.Destination);
        if (options.At is null && recovered is not null)
        {
            // The user has chosen that time, for example because the newest backup is damaged.
            return exists with { Note = $"{name} is left as it was recovered from backup {recovered.Id}" };
        }

        if (options.At is null && provenance.IsOlder)
        {
            return Fail(step, $"{name} was recovered from an older backup; {remedy}, or back it up to keep it");
        }

        // It has been recovered from another time, or the user has asked for precisely this one.
        if (options.At is not null && (recovered is not null || options.Only.Contains(step.Name)))
        {
            return Fail(
                step,
                $"{name} exists, but not from this backup; {remedy}, "
                    + "or restore this backup next to it with 'cairn backup restore'"
            );
        }

        return exists with
        {
            Note = $"{name} is left as it is, and may differ from this backup",
        };
    }

    private RecoveryStep CompareWithBuckets(RecoveryStep step)
    {
        BucketRecord? namesake = cluster.S3?.Buckets.GetValueOrDefault(BucketPath.GetName(step.Name));
        if (namesake is null)
        {
            return step;
        }

        string? restored = BucketRestore.FindUnfinished(namesake);
        if (restored is not null)
        {
            return restored == step.Backup!.Id
                ? step
                : Fail(step, ProtectionGaps.DescribeUnfinishedRestore(namesake.Name, restored));
        }

        if (BucketPath.GetChainId(namesake) == step.Backup!.Chain)
        {
            return CompareWithOriginal(step, namesake);
        }

        // The buckets of a drill do not get their original identities.
        if (options.IsDrill && namesake.Restored?.Backup == step.Backup.Id)
        {
            return step with { State = RecoveryState.Exists };
        }

        return Fail(step, "another bucket has this name; remove it, or use 'cairn backup restore' with another name");
    }

    /// <summary>Plans the setup of S3, and its users. With --only, those are the owners of the selected buckets.</summary>
    private List<RecoveryStep> PlanS3(List<RecoveryStep> data)
    {
        string[] owners = [.. ListRestoredBuckets(data).Select(static start => start.BucketOwner)];
        if (owners.Length == 0 && (_description.S3 is null || options.Only.Count > 0))
        {
            return [];
        }

        RecoveryStep setup = new(RecoveryKind.S3, "setup", RecoveryState.Exists);
        if (cluster.S3 is null)
        {
            setup = setup with
            {
                State = RecoveryState.Planned,
                Note = "run 'cairn s3 setup' on the hosts of the gateways",
            };
        }

        // The keys that a drill restored would stay valid after the original cluster has revoked them.
        if (options.IsDrill)
        {
            return [setup];
        }

        S3Description s3 = _description.S3 ?? new S3Description();
        bool restoresAll = options.Only.Count == 0;
        UserDescription[] users =
        [
            .. s3.Users.Where(user =>
                user.Settings is not null && (restoresAll || owners.Contains(user.Settings.Name))
            ),
        ];
        IdentityPlanner planner = new(s3, source.LaterStates, cluster.S3);
        IEnumerable<RecoveryStep> identities = restoresAll ? planner.PlanAll(FindDistrust()) : planner.PlanFor(users);
        return [setup, .. identities, .. users.Select(PlanUser)];
    }

    private static IEnumerable<StartRecord> ListRestoredBuckets(List<RecoveryStep> data) =>
        data.Where(static step => step is { Kind: RecoveryKind.Bucket, State: RecoveryState.Planned })
            .Select(static step => step.Backup!.Record!);

    /// <summary>Whether a description may have credentials that a thief has added or read, and a lockout has revoked.</summary>
    private bool PredatesLockout()
    {
        LockoutState? described = source.Description?.LockoutBeforeCredentials;
        LockoutHistory lockouts = source.Lockouts.WithDestination(source.Destination, cluster.S3LockoutId);
        return described is not null && lockouts.HasLockoutSince(described.Value);
    }

    /// <summary>Returns why a provider or a role may be an attacker's, who then needs no access key, or null.</summary>
    private string? FindDistrust()
    {
        if (!IsTargetEncrypted)
        {
            return "the target is not encrypted, so it could be forged";
        }

        return PredatesLockout() ? "it may predate a lockout, so a thief could have added it" : null;
    }

    private RecoveryStep PlanUser(UserDescription described)
    {
        string name = described.Settings.Name;
        bool wasRemoved = cluster.S3?.Removed.Contains((RecoveryKind.User, name)) == true;
        bool mayBeRevoked = wasRemoved || PredatesLockout();
        bool mayHaveKeys = options.TrustsTarget && !mayBeRevoked;
        UserDescription user = IdentityPlanner.FilterAccessKeys(described, key =>
            mayHaveKeys && source.LaterStates.Confirm(described, key)
        );

        UserRecord? existing = cluster.S3?.Users.GetValueOrDefault(name);
        int lackingKeys = CatalogTransfer.ListKeys(user).Count(key => existing?.AccessKeys.Contains(key.Name) == false);

        // The restore of a single bucket creates its owner without keys. Any other user may have had them revoked.
        bool isIncomplete = source.IsOfOtherCluster && existing?.AwaitsKeys == true;
        bool lacksSuspension = described.Settings.IsSuspended && existing?.IsSuspended == false;
        bool needsCompleting = isIncomplete && (lackingKeys > 0 || lacksSuspension);
        if (existing is not null && !needsCompleting)
        {
            return new RecoveryStep(RecoveryKind.User, name, RecoveryState.Exists)
            {
                Note = lackingKeys == 0 ? "" : $"{lackingKeys} access key(s) that it lacks are not restored",
            };
        }

        return new RecoveryStep(RecoveryKind.User, name, RecoveryState.Planned)
        {
            User = user,
            Note =
                existing is not null && lacksSuspension
                    ? "it is suspended, as it was in the lost cluster"
                    : DescribeOmittedKeys(user, mayBeRevoked),
        };
    }

    private string DescribeOmittedKeys(UserDescription user, bool mayBeRevoked)
    {
        if (user.OmittedKeys.Count == 0)
        {
            return "";
        }

        string reason =
            IsTargetEncrypted && !options.TrustsTarget && !mayBeRevoked
                ? "are restored only with --trust-target"
                : "are unusable, may have been revoked, or were not stored because the target is not encrypted";
        return $"{user.OmittedKeys.Count} access key(s) {reason}; for a new one, check 'cairn s3 review', "
            + $"and run 'cairn s3 key create {user.Settings.Name}'";
    }

    /// <summary>Plans the pools of the description, and those that only the backups name.</summary>
    private IEnumerable<RecoveryStep> PlanPools(List<RecoveryStep> data)
    {
        Dictionary<string, PoolDescription> pools = [];
        var restored = data.Where(static step => step is { Kind: RecoveryKind.Volume, State: RecoveryState.Planned });
        foreach (RecoveryStep step in restored.OrderBy(static step => step.Backup!.Created))
        {
            string name = GetPoolName(step.Name);
            pools[name] = new PoolDescription(step.Backup!.Record!.PoolSettings ?? new()) { Name = name };
        }

        foreach (
            PoolDescription dataPool in ListRestoredBuckets(data)
                .Select(static start => start.PoolSettings)
                .OfType<PoolDescription>()
        )
        {
            pools[dataPool.Name] = dataPool;
        }

        foreach (PoolDescription described in _description.Pools)
        {
            bool isForBuckets = described.Name == BucketStore.Name && ListRestoredBuckets(data).Any();
            if (options.Only.Count == 0 || isForBuckets || pools.ContainsKey(described.Name))
            {
                pools[described.Name] = described;
            }
        }

        // The first target creates this pool.
        pools.Remove(BackupCatalog.PoolName);

        foreach ((string name, PoolDescription pool) in pools)
        {
            yield return PlanPool(name, pool);
        }
    }

    private RecoveryStep PlanPool(string name, PoolDescription pool)
    {
        RecoveryStep step = new(RecoveryKind.Pool, name, RecoveryState.Planned) { Pool = pool, AppliesSettings = true };
        if (!cluster.Pools.Contains(name))
        {
            return step;
        }

        // A pool in which all volumes are recovered ones was created by an earlier run, or for the recovery.
        VolumeInfo[] volumes = [.. cluster.Volumes.Where(v => v.Pool == name && v.Operation != VolumeOperation.Import)];
        bool isOurs = volumes.All(v => source.Points.GetBackups(BackupChain.GetChainId(v.OriginalId)).Length > 0);
        bool applies = options.TrustsTarget && source.IsOfOtherCluster && !options.IsDrill && isOurs;

        bool hasQuota = pool.Settings.Any(static s =>
            s.Key.StartsWith("quota_", StringComparison.Ordinal) && s.Value != "0"
        );
        return step with
        {
            State = RecoveryState.Exists,
            AppliesSettings = applies,
            Note = applies && hasQuota ? "it gets its former quotas, unless it has some" : "",
        };
    }

    private string GetOriginalTargetName(List<RecoveryStep> data)
    {
        IEnumerable<BackupInfo> backups = data.Select(static step => step.Backup).OfType<BackupInfo>();
        string? recorded = backups.MaxBy(static backup => backup.Created)?.Record!.Target;
        string?[] names = [_description.Target, recorded];
        return names.FirstOrDefault(static name => !string.IsNullOrEmpty(name)) ?? DefaultTargetName;
    }

    private RecoveryStep PlanTarget(List<RecoveryStep> data)
    {
        BackupTarget? same = cluster.Targets.FirstOrDefault(t => t.Url.TrimEnd('/') == source.Url.TrimEnd('/'));
        if (same is not null)
        {
            return new RecoveryStep(RecoveryKind.Target, same.Name, RecoveryState.Exists);
        }

        RecoveryStep step = new(RecoveryKind.Target, GetOriginalTargetName(data), RecoveryState.Planned);
        if (cluster.Targets.Any(target => target.Name == step.Name))
        {
            return Fail(step, "another target has this name; add this location under any name, and repeat the command");
        }

        return step;
    }

    private RecoveryStep PlanPolicy(PolicyDescription described, RecoveryStep target, List<RecoveryStep> data)
    {
        RecoveryStep step = new(RecoveryKind.Policy, described.Name, RecoveryState.Planned);
        if (cluster.Policies.Contains(described.Name))
        {
            return step with { State = RecoveryState.Exists };
        }

        if (options.Only.Count > 0)
        {
            return Skip(step, "policies are restored only without --only");
        }

        bool isForThisTarget = described.Target == _description.Target;
        if (!isForThisTarget && !cluster.Targets.Any(other => other.Name == described.Target))
        {
            return Skip(step, $"add its target '{described.Target}' again, and repeat the command");
        }

        if (isForThisTarget && target.State == RecoveryState.Failed)
        {
            return Fail(step, "its target cannot be added");
        }

        string[] missing = [.. described.Sources.Where(path => !WillExist(path, data))];
        string[] sources = [.. described.Sources.Except(missing)];
        if (sources.Length == 0)
        {
            return Skip(step, "none of its sources is restored");
        }

        string targetName = isForThisTarget ? target.Name : described.Target;
        return step with
        {
            Policy = BackupPolicy.From(described) with { Target = targetName, Sources = sources },
            Note = missing.Length == 0 ? "" : $"without {string.Join(' ', missing)}, which is not restored",
        };
    }

    /// <summary>Whether a source of a policy exists after the recovery, once every failure has been dealt with.</summary>
    private bool WillExist(string path, List<RecoveryStep> data)
    {
        if (path == BucketPath.Prefix)
        {
            return cluster.S3 is not null || _description.S3 is not null;
        }

        bool isBucket = BucketPath.IsBucket(path) && cluster.S3?.Buckets.ContainsKey(BucketPath.GetName(path)) == true;
        bool isPool = cluster.Pools.Contains(path) || _description.Pools.Any(pool => pool.Name == path);
        bool isRestored = data.Any(step => step.Name == path && step.State != RecoveryState.Skipped);
        return isBucket || isPool || isRestored || _volumesByPath.Contains(path);
    }

    /// <summary>What shows which state a volume or a bucket in the cluster has reached.</summary>
    /// <param name="Backups">The backups in this target whose content it has had.</param>
    /// <param name="IsOlder">Whether all of its known states precede the backup that is to be restored.</param>
    private sealed record Provenance(BackupInfo[] Backups, bool IsOlder);
}
