using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Records;
using Cairn.Control;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Backups.Archives;

/// <summary>Finds the buckets and the S3 users that are backed up. Thread-safe.</summary>
/// <param name="keyring">Any keyring of this process. Only its connection is used.</param>
internal sealed class BucketSources(CairnClient client, ServiceKeyring keyring)
{
    private readonly ServiceKeyring _s3Keys = keyring.CreateSibling(ServiceKeyOwner.S3);

    /// <summary>Throws if a policy names buckets, but needs something that only volumes have.</summary>
    public static void RequireSupported(BackupPolicy policy, TargetRecord target)
    {
        if (!policy.Sources.Any(BucketPath.IsBucket))
        {
            return;
        }

        RequireSupported(policy.Target, target);
        if (policy.IsGroup || policy.GroupLabel != "" || policy.Hook != "" || policy.Labels.Count > 0)
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                "buckets have no snapshots and no labels, so their policy cannot have a group, a hook or labels; "
                    + "add a separate policy for them"
            );
        }
    }

    public static void RequireSupported(string name, TargetRecord target)
    {
        if (BackupCatalog.IsCluster(target))
        {
            throw new BackupException(
                ErrorCode.NotSupported,
                $"target '{name}' is a cluster, which mirrors only volumes; back buckets up to a directory or to S3"
            );
        }
    }

    /// <exception cref="CairnException">S3 has not been set up.</exception>
    public Task<BucketStore> OpenAsync(CancellationToken token) =>
        BucketStore.OpenAsync(client, new BucketOptions(), token);

    /// <summary>Returns the buckets of s3://NAME or s3://.</summary>
    /// <exception cref="CairnException">The named bucket does not exist, or S3 has not been set up.</exception>
    public async Task<List<BucketRecord>> ListAsync(string source, CancellationToken token)
    {
        if (source != BucketPath.Prefix)
        {
            return [await GetAsync(source, token)];
        }

        BucketStore store = await OpenAsync(token);
        return await store.Catalog.ListBucketsAsync(token).ToListAsync(token);
    }

    /// <exception cref="CairnException">The bucket does not exist, or S3 has not been set up.</exception>
    public async Task<BucketRecord> GetAsync(string source, CancellationToken token)
    {
        string name = BucketPath.GetName(source);
        BucketStore store = await OpenAsync(token);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        return await view.FindBucketAsync(name, token)
            ?? throw new CairnException(CairnStatus.NotFound, $"bucket '{name}' does not exist");
    }

    /// <summary>Returns a guard against losses in the catalog, or null if there is no pool for it.</summary>
    public RemovalGuard? CreateLossGuard()
    {
        Pool? pool = client.Map.FindPool(BucketStore.Name);
        return pool is null ? null : new RemovalGuard(client, pool.Id);
    }

    /// <summary>Makes all buckets stop recording their changes for a target, if this client has access to S3.</summary>
    public async Task DropFollowersAsync(string target, CancellationToken token)
    {
        try
        {
            BucketStore store = await OpenAsync(token);
            await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
            {
                await DropAsync(store.Open(bucket));
            }
        }
        catch (CairnException e) when (e.Status is CairnStatus.NotFound or CairnStatus.PermissionDenied)
        {
            // S3 has not been set up, or this client manages only the backups of volumes.
        }

        async Task DropAsync(Bucket bucket)
        {
            try
            {
                await bucket.Changes.DropAsync(BucketBackup.GetFollower(target), token);
            }
            catch (S3Exception)
            {
                // The bucket has just been removed, or has lost its index and with it the followers.
            }
        }
    }

    public Task<IReadOnlyDictionary<string, byte[]>> GetMasterKeysAsync(CancellationToken token) =>
        _s3Keys.GetMasterKeysAsync(token);

    /// <summary>Describes S3 for a target. Only an encrypted one gets secret keys.</summary>
    /// <returns>Null if S3 has not been set up.</returns>
    public async Task<S3Description?> DescribeAsync(TargetRecord target, CancellationToken token)
    {
        BucketStore store;
        try
        {
            store = await OpenAsync(token);
        }
        catch (CairnException e) when (e.Status == CairnStatus.NotFound)
        {
            return null;
        }

        S3CatalogView view = await store.Catalog.GetViewAsync();
        SettingsRecord settings = await view.GetSettingsAsync(token);
        S3Description description = new()
        {
            DataPool = client.Map.Pools.GetValueOrDefault(settings.DataPool)?.Name ?? "",
            LockoutId = store.Catalog.LockoutId,
        };

        SecretUnsealer? unseal = TargetSealing.IsEncrypted(target) ? _s3Keys.TryUnsealAsync : null;
        await foreach (UserRecord user in store.Catalog.ListUsersAsync(token))
        {
            description.Users.Add(await store.Transfer.ExportUserAsync(user, unseal, token));
        }

        IdentityStore identities = store.Identities;
        await foreach (RoleRecord role in identities.Roles.ListAsync(after: "", token))
        {
            description.Roles.Add(await store.Transfer.ExportRoleAsync(role, token));
        }

        description.Policies.Add(await identities.Policies.ListAsync(after: "", token).ToListAsync(token));
        description.Groups.Add(await identities.Groups.ListAsync(after: "", token).ToListAsync(token));
        List<ProviderRecord> providers = await identities.Providers.ListAsync(after: "", token).ToListAsync(token);
        description.Providers.Add(providers.Where(provider => !store.Catalog.IsRevoked(provider)));

        return description;
    }
}
