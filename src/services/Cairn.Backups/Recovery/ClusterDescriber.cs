using System.Collections.Concurrent;
using Cairn.Backups.Archives;
using Cairn.Backups.Verification;
using Cairn.Buckets.Records;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Backups.Recovery;

/// <summary>
/// Keeps a description of the cluster in each target, with what a recovery needs besides the backups. It writes a new
/// one whenever that has changed.
/// </summary>
internal sealed class ClusterDescriber(BackupCatalog catalog)
{
    /// <summary>How long it is believed that a volume without a policy exists, or does not.</summary>
    private static readonly TimeSpan LookupLifetime = TimeSpan.FromHours(1);

    /// <summary>The description that each target is known to have, by the target's ID.</summary>
    private readonly ConcurrentDictionary<string, ClusterDescription> _stored = [];

    private readonly ConcurrentDictionary<ChainKey, Lookup> _lookups = [];

    /// <summary>Why the last update of each target has failed, by the target's ID.</summary>
    private readonly ConcurrentDictionary<string, string> _errors = [];

    public static PoolDescription DescribePool(Pool pool, OsdMap map) =>
        new()
        {
            Name = pool.Name,
            DataShards = pool.DataShards,
            StripeUnitBytes = pool.StripeUnitBytes,
            Settings = { PoolOptions.GetAll(pool, map).ToDictionary() },
        };

    /// <summary>Returns a row of the status for each target whose description is outdated.</summary>
    public IEnumerable<BackupStatus> ListFailures(IReadOnlyDictionary<string, TargetRecord> targets)
    {
        foreach ((string name, TargetRecord target) in targets)
        {
            if (_errors.TryGetValue(target.Id, out string? error))
            {
                const string Subject = "the cluster's description";
                yield return new BackupStatus(
                    "",
                    name,
                    Subject,
                    LastSuccess: null,
                    LastBackup: "",
                    IsLate: false,
                    error
                );
            }
        }
    }

    /// <summary>Writes the present description to a target, unless it has that already.</summary>
    /// <param name="chains">What the checks have found in this target.</param>
    public async Task UpdateAsync(
        string name,
        TargetRecord target,
        PolicySelection selected,
        IReadOnlyList<ChainEntry> chains,
        CancellationToken token
    )
    {
        try
        {
            await WriteIfChangedAsync(name, target, selected, chains, token);
            _errors.TryRemove(target.Id, out _);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            _errors[target.Id] = CheckPolicy.Shorten(e.Message);
            throw;
        }
    }

    private async Task WriteIfChangedAsync(
        string name,
        TargetRecord target,
        PolicySelection selected,
        IReadOnlyList<ChainEntry> chains,
        CancellationToken token
    )
    {
        // While a loss in the catalog of S3 is unacknowledged, a missing user or bucket proves nothing.
        RemovalGuard? guard = catalog.Buckets.CreateLossGuard();
        ClusterDescription? beforeLoss = guard is { IsSuspended: true }
            ? await ReadLatestAsync(name, target, token)
            : null;

        ClusterDescription description = await DescribeAsync(name, target, token);
        if (description.Policies.Any(policy => policy.Target == name && policy.Sources.Any(BucketPath.IsBucket)))
        {
            description.S3 = beforeLoss is null ? await catalog.Buckets.DescribeAsync(target, token) : beforeLoss.S3;
        }

        foreach (ChainEntry chain in chains.OrderBy(static chain => chain.Key.Chain, StringComparer.Ordinal))
        {
            string id = chain.Key.Chain;
            if (beforeLoss is null || selected.Names.ContainsKey(id) || !BucketPath.IsBucket(chain.Record.Volume))
            {
                await AddChainAsync(description, chain, selected, token);
            }
            else if (beforeLoss.RemovedChains.Contains(id))
            {
                description.RemovedChains.Add(id);
            }
        }

        IEnumerable<string> uncheckedChains = selected.Names.Keys.Except(description.Names.Keys);
        description.UncheckedChains.AddRange(uncheckedChains.Order(StringComparer.Ordinal));

        if (beforeLoss is null && guard is not null && !await guard.AllowsRemovalAsync(token))
        {
            // The loss has happened during these reads. The next update knows of it from its start.
            _lookups.Clear();
            return;
        }

        if (description.Equals(_stored.GetValueOrDefault(target.Id)))
        {
            return;
        }

        using BackupRepository repository = await catalog.OpenTargetAsync(name, target, token);
        await repository.StoreDescriptionAsync(catalog.Client.Map.Fsid, description, catalog.Time.GetUtcNow(), token);
        _stored[target.Id] = description;
    }

    /// <summary>Returns the newest description in a target, or an empty one.</summary>
    private async Task<ClusterDescription> ReadLatestAsync(string name, TargetRecord target, CancellationToken token)
    {
        if (_stored.TryGetValue(target.Id, out ClusterDescription? known))
        {
            return known;
        }

        using BackupRepository repository = await catalog.OpenTargetAsync(name, target, token);
        DescriptionHistory history = repository.GetDescriptions(catalog.Client.Map.Fsid);
        DatedDescription? latest = await history.FindAsync(DateTimeOffset.MaxValue, static _ => { }, token);
        return latest?.Content ?? new ClusterDescription();
    }

    private async Task<ClusterDescription> DescribeAsync(string name, TargetRecord target, CancellationToken token)
    {
        OsdMap map = catalog.Client.Map;
        ClusterDescription description = new()
        {
            Target = name,
            DutyCycle = target.DutyCycle,
            VerifyPeriodMs = CheckScheduler.GetPeriodMs(target),
            S3LockoutId = ServiceKeyOwner.S3.FindTrust(map)?.LockoutId ?? 0,
        };

        IEnumerable<Pool> pools = map.Pools.Values.Where(static pool => !pool.Name.StartsWith('.'));
        description.Pools.AddRange(pools.Select(pool => DescribePool(pool, map)));

        IReadOnlyList<BackupPolicy> policies = await catalog.ListPoliciesAsync(token);
        foreach (BackupPolicy policy in policies.Where(static policy => policy.IsApproved))
        {
            description.Policies.Add(policy.ToDescription());
        }

        return description;
    }

    /// <summary>Records the present name of a chain's volume, or that the volume has been removed.</summary>
    private async Task AddChainAsync(
        ClusterDescription description,
        ChainEntry chain,
        PolicySelection selected,
        CancellationToken token
    )
    {
        string id = chain.Key.Chain;
        if (selected.Names.TryGetValue(id, out string? path))
        {
            _lookups.TryRemove(chain.Key, out _);
            description.Names[id] = path;
            if (selected.Grouped.Contains(chain.Key))
            {
                description.GroupedChains.Add(id);
            }

            return;
        }

        Lookup? lookup = _lookups.GetValueOrDefault(chain.Key);
        if (lookup is null || IsOutdated(lookup, chain))
        {
            lookup = await LookUpAsync(chain, token);
        }

        description.LookedUpAfter[id] = lookup.NewestBackup;

        // A volume that another cluster has backed up may only not have been recovered yet.
        if (lookup.IsRemoved && chain.Record.Cluster == $"{catalog.Client.Map.Fsid}")
        {
            description.RemovedChains.Add(id);
        }
        else if (lookup.Path != "")
        {
            description.Names[id] = lookup.Path;
        }
    }

    private bool IsOutdated(Lookup lookup, ChainEntry chain) =>
        lookup.NewestBackup != chain.Record.CheckedBackup
        || catalog.Time.GetElapsedTime(lookup.Timestamp) >= LookupLifetime;

    private async Task<Lookup> LookUpAsync(ChainEntry chain, CancellationToken token)
    {
        Lookup lookup = new(catalog.Time.GetTimestamp(), chain.Record.CheckedBackup);
        ChainRecord record = chain.Record;
        if (BucketPath.IsBucket(record.Volume))
        {
            lookup = lookup with { IsRemoved = await IsBucketRemovedAsync(chain, token) };
            _lookups[chain.Key] = lookup;
            return lookup;
        }

        if (record.OriginalId == "")
        {
            // No check has read the chain yet, or its backups do not say which volume they are from.
            return lookup;
        }

        try
        {
            (_, VolumeInfo volume) = await VolumePool.FindAsync(
                catalog.Client,
                record.OriginalPool,
                record.OriginalId,
                token
            );
            lookup = lookup with { Path = $"{volume}" };
        }
        catch (CairnException e) when (e is VolumeNotFoundException or PoolNotFoundException)
        {
            lookup = lookup with { IsRemoved = true };
        }
        catch (CairnException e) when (e.Status == CairnStatus.PermissionDenied)
        {
            // The volume is in a pool that no policy has opened to the service, so a recovery assumes that it exists.
        }

        _lookups[chain.Key] = lookup;
        return lookup;
    }

    private async Task<bool> IsBucketRemovedAsync(ChainEntry chain, CancellationToken token)
    {
        try
        {
            BucketRecord bucket = await catalog.Buckets.GetAsync(chain.Record.Volume, token);
            return BucketPath.GetChainId(bucket) != chain.Key.Chain;
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.PermissionDenied)
        {
            // If no policy has opened S3 to the service, a recovery assumes that the bucket exists.
            return e.Status == CairnStatus.NotFound;
        }
    }

    /// <summary>What the monitors have said about the volume of a chain.</summary>
    /// <param name="NewestBackup">The name of the newest backup that is known to precede the answer.</param>
    private sealed record Lookup(long Timestamp, string NewestBackup, string Path = "", bool IsRemoved = false);
}

/// <summary>What the policies select at present.</summary>
/// <param name="Names">The name of each volume and bucket, by its chain.</param>
/// <param name="Grouped">The chains of the volumes that are in a group.</param>
internal sealed record PolicySelection(IReadOnlyDictionary<string, string> Names, IReadOnlySet<ChainKey> Grouped);
