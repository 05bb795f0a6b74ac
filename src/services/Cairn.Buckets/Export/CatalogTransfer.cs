using Cairn.Buckets.Catalog;

namespace Cairn.Buckets.Export;

/// <summary>Exports and imports users and the configurations of buckets, in a form that is independent of the cluster.</summary>
/// <remarks>An import trusts the documents of a bucket, so descriptions must be stored where nobody can forge them.</remarks>
public readonly struct CatalogTransfer(BucketStore store, CairnClient client)
{
    /// <summary>The name of the document that a bucket has if it has object lock.</summary>
    public const string ObjectLockDocument = "object-lock";

    public BucketDescription ExportBucket(BucketRecord bucket)
    {
        BucketRecord settings = new() { Name = bucket.Name, Owner = bucket.Owner };
        CopySettings(bucket, settings);
        return new BucketDescription
        {
            Settings = settings,
            DataPool = client.Map.Pools.GetValueOrDefault(bucket.DataPool)?.Name ?? "",
            IsSuspended = store.Catalog.IsSuspended(bucket),
            LockoutId = store.Catalog.LockoutId,
        };
    }

    /// <summary>Creates a bucket, or reconfigures the owner's bucket of that name. It can be repeated.</summary>
    /// <remarks>Lifecycle rules apply at once. The gateways need access to the data pool, and the owner must exist.</remarks>
    /// <exception cref="S3Exception">Another user has the bucket, or it would lose its versioning or its object lock.</exception>
    /// <exception cref="PoolNotFoundException">The data pool does not exist.</exception>
    public Task<BucketRecord> ImportBucketAsync(BucketDescription description, CancellationToken token) =>
        ImportBucketAsync(description, static _ => { }, token);

    /// <summary>Imports a bucket on a condition.</summary>
    /// <param name="check">Gets the record that is about to be reconfigured, and throws to refuse that.</param>
    public async Task<BucketRecord> ImportBucketAsync(
        BucketDescription description,
        Action<BucketRecord> check,
        CancellationToken token
    )
    {
        BucketRecord settings = description.Settings ?? new BucketRecord();
        BucketNames.Validate(settings.Name);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord? bucket = await view.FindBucketAsync(settings.Name, token);
        if (bucket is null)
        {
            // The bucket stays private until the update below, which also decides whether it is suspended.
            BucketRecord template = new() { Name = settings.Name, Owner = settings.Owner };
            if (description.DataPool.Length > 0)
            {
                PoolContext pool = await client.OpenPoolAsync(description.DataPool, token);
                template.DataPool = pool.PoolId;
            }

            bucket = await store.CreateAsync(template, token);
        }

        ulong lockoutId = store.Catalog.LockoutId;
        return await store.Catalog.UpdateBucketAsync(bucket, Configure, token);

        void Configure(BucketRecord current)
        {
            check(current);
            RequireCompatible(current, settings);
            CopySettings(settings, current);
            if (description.IsSuspended)
            {
                // Any other ID than the current one suspends a bucket.
                current.LockoutId = ~lockoutId;
            }
        }
    }

    /// <summary>Lists the keys of a description that any release has written.</summary>
    public static IEnumerable<KeyDescription> ListKeys(UserDescription user) =>
        user
            .Keys.Select(static key => new KeyDescription { Name = key.Name, Secret = key.Value })
            .Concat(user.AccessKeys);

    /// <summary>Describes a user with the secrets of its keys. <see cref="UserDirectory.ImportAsync"/> reverses that.</summary>
    /// <param name="unseal">Null to omit all keys.</param>
    public async Task<UserDescription> ExportUserAsync(UserRecord user, SecretUnsealer? unseal, CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        UserDescription description = new()
        {
            Settings = new UserRecord(user)
            {
                Id = "",
                Buckets = 0,
                AwaitsKeys = false,
            },
            Rights = await RightsDigest.ComputeAsync(view, user, token),
        };
        description.Settings.AccessKeys.Clear();
        foreach (string id in user.AccessKeys)
        {
            AccessKeyRecord? key = unseal is null ? null : await view.FindKeyAsync(id, token);
            bool isInEffect = key?.User == user.Name && !store.Catalog.IsRevoked(key);
            string? secret = isInEffect ? await AccessKeySecrets.TryReadAsync(id, key!, unseal!, token) : null;
            if (secret is null)
            {
                description.OmittedKeys.Add(id);
            }
            else
            {
                description.AccessKeys.Add(DescribeKey(id, secret, key!));
            }
        }

        return description;
    }

    /// <summary>Describes a role. <see cref="RoleDirectory.ImportAsync"/> reverses that.</summary>
    public async Task<RoleDescription> ExportRoleAsync(RoleRecord role, CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        return new RoleDescription
        {
            Settings = new RoleRecord(role) { Id = "" },
            Rights = await RightsDigest.ComputeAsync(view, role, token),
        };
    }

    private static KeyDescription DescribeKey(string id, string secret, AccessKeyRecord key)
    {
        AccessKeyRecord settings = new()
        {
            Restriction = key.Restriction,
            RestrictionSummary = key.RestrictionSummary,
            ExpiresMs = key.ExpiresMs,
            IsInactive = key.IsInactive,
            CreatedMs = key.CreatedMs,
            CreatedBy = key.CreatedBy,
        };
        return new KeyDescription
        {
            Name = id,
            Secret = secret,
            Settings = settings,
        };
    }

    private static void CopySettings(BucketRecord from, BucketRecord to)
    {
        to.CreatedMs = from.CreatedMs;
        to.Versioning = from.Versioning;
        to.IsCompressed = from.IsCompressed;
        to.Quota = from.Quota?.Clone();
        to.Grants.Clear();
        to.Grants.Add(from.Grants);
        to.Notifications.Clear();
        to.Notifications.Add(from.Notifications);
        to.Documents.Clear();
        to.Documents.Add(from.Documents);

        // The versions of an unfinished transfer still name those users. Only the end of a transfer removes them here.
        to.FormerOwners.Add([.. from.FormerOwners.Except(to.FormerOwners).Where(user => user != to.Owner)]);
    }

    private static void RequireCompatible(BucketRecord current, BucketRecord wanted)
    {
        if (current.Owner != wanted.Owner)
        {
            throw new S3Exception(S3Error.BucketAlreadyExists, $"The bucket '{current.Name}' belongs to another user.");
        }

        bool losesVersioning =
            current.Versioning != Versioning.Unversioned && wanted.Versioning == Versioning.Unversioned;
        bool losesLock =
            current.Documents.ContainsKey(ObjectLockDocument) && !wanted.Documents.ContainsKey(ObjectLockDocument);
        if (losesVersioning || losesLock)
        {
            throw new S3Exception(
                S3Error.InvalidBucketState,
                $"The bucket '{current.Name}' cannot lose its versioning or its object lock."
            );
        }
    }
}
