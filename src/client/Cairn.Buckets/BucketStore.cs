using Cairn.Buckets.Catalog;
using Cairn.Buckets.Data;
using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>
/// The users and buckets of a cluster. It is thread-safe, and any number of processes can use them at once.
/// </summary>
/// <param name="pool">A replicated pool for the catalog and the indexes.</param>
public sealed class BucketStore(CairnClient client, PoolContext pool, BucketOptions options)
{
    /// <summary>
    /// The name of the pool for the catalog and the indexes, and of the namespace for data in any pool.
    /// </summary>
    public const string Name = "s3";

    private readonly BoundedCache<ShardMap> _maps = new(1024);
    private readonly BufferBudget _buffers = new(options.LargeBuffers);
    private UserUsageCache? _userUsage;

    public S3Catalog Catalog { get; } = new(pool);

    public UserDirectory Users => new(Catalog);

    public long NowMs => options.GetNowMs?.Invoke() ?? client.Time.GetUtcNow().ToUnixTimeMilliseconds();

    internal BucketOptions Options => options;

    internal PoolContext Pool => pool;

    internal TimeProvider Time => client.Time;

    internal QuotaLedger Ledger { get; } = new(client.Time, options.GarbageDelay);

    /// <summary>A manifest has up to 1 MB, and is needed for each range that a client reads.</summary>
    internal BoundedCache<Content> Manifests { get; } = new(16);

    private UserUsageCache UserUsage =>
        LazyInitializer.EnsureInitialized(ref _userUsage, () => new(client.Time, ScanUserAsync));

    /// <exception cref="CairnException">S3 has not been set up.</exception>
    public static async Task<BucketStore> OpenAsync(CairnClient client, BucketOptions options, CancellationToken token)
    {
        try
        {
            BucketStore store = new(client, await client.OpenPoolAsync(Name, token), options);
            if (await store.Catalog.ReadAsync(S3Catalog.Settings, token) is not null)
            {
                return store;
            }
        }
        catch (CairnException e) when (e is PoolNotFoundException or ObjectNotFoundException)
        {
            // Reported below.
        }

        throw new CairnException(CairnStatus.NotFound, "S3 has not been set up; run 'cairn s3 setup'");
    }

    /// <summary>Opens a bucket for one request.</summary>
    /// <param name="owner">The bucket's owner, if its quota applies.</param>
    public Bucket Open(BucketRecord record, UserRecord? owner = null) =>
        new(
            this,
            record,
            owner,
            GetMap(record),
            new BlobStore(new(() => client.OpenPool(record.DataPool).WithNamespace(Name)), record, _buffers)
        );

    /// <param name="template">The name, the owner and the configuration.</param>
    public async Task<BucketRecord> CreateAsync(BucketRecord template, CancellationToken token)
    {
        BucketRecord bucket = template.Clone();
        (bucket.Id, bucket.CreatedMs, bucket.PieceBytes) = (options.NewId(), NowMs, options.PieceBytes);

        // The index is recorded as an orphan first, so that it is removed if this process dies.
        await Catalog.UpdateAsync(
            async transaction =>
            {
                bucket.DataPool = (await transaction.GetAsync<SettingsRecord>(S3Catalog.Settings))!.DataPool;
                client.OpenPool(bucket.DataPool); // Fails if the pool has been removed.
                transaction.Set(S3Catalog.Orphans + bucket.Id, new OrphanRecord { Bucket = bucket, IsPending = true });
                return await CheckCreationAsync(transaction, bucket);
            },
            token
        );
        await GetMap(bucket).Editor.CreateRootAsync(token);
        try
        {
            return await Catalog.UpdateAsync(
                async transaction =>
                {
                    UserRecord owner = await CheckCreationAsync(transaction, bucket);
                    if (
                        await transaction.GetAsync<OrphanRecord>(S3Catalog.Orphans + bucket.Id)
                        is not { IsPending: true }
                    )
                    {
                        throw new S3Exception(S3Error.RequestTimeout, "The creation of the bucket took too long.");
                    }

                    Link(transaction, bucket, owner, exists: true);
                    return bucket;
                },
                token
            );
        }
        catch (S3Exception)
        {
            // Maintenance may have removed the orphan record before the index existed.
            await GetMap(bucket).TryAsync("", new ObjectOperation().Remove(), token);
            throw;
        }
    }

    /// <summary>
    /// Removes a bucket that has no objects. Maintenance removes its open uploads, its garbage and its index.
    /// </summary>
    /// <remarks>
    /// The shards are sealed one by one. A writer that meets a seal cancels the attempt, so no acknowledged write is
    /// lost.
    /// </remarks>
    public async Task RemoveAsync(BucketRecord bucket, CancellationToken token)
    {
        ShardMap map = GetMap(bucket);
        for (bool isRemoved = false; !isRemoved; )
        {
            string id = options.NewId();
            id = (
                await Catalog.UpdateBucketAsync(bucket, b => b.Removal = b.Removal.Length > 0 ? b.Removal : id, token)
            ).Removal;
            if (!await map.Editor.TrySealAsync(token))
            {
                throw new S3Exception(S3Error.BucketNotEmpty, $"The bucket '{bucket.Name}' is not empty.");
            }

            isRemoved = await Catalog.UpdateAsync(
                async transaction =>
                {
                    BucketRecord current = await transaction.GetBucketAsync(bucket);
                    if (current.Removal == id)
                    {
                        Link(transaction, current, await transaction.GetUserAsync(current.Owner), exists: false);
                    }

                    return current.Removal == id;
                },
                token
            );
        }
    }

    /// <summary>Keeps the cached usage of a user's buckets current with this process's own commits.</summary>
    internal Task RefreshUserUsageAsync(BucketRecord bucket) =>
        UserUsage.RefreshAsync(bucket.Owner, bucket.Id, async () => await GetMap(bucket).GetTotalAsync(default));

    /// <summary>Returns what can still be added to a bucket under its own quota and its owner's.</summary>
    internal async Task<BucketUsage> GetHeadroomAsync(BucketRecord bucket, UserRecord? owner, CancellationToken token)
    {
        // In this order, because a scan of the other buckets can take long.
        BucketUsage others = owner?.Quota is null
            ? default
            : await UserUsage.GetOthersAsync(owner.Name, bucket.Id, token);
        BucketUsage own = (bucket.Quota ?? owner?.Quota) is null ? default : await GetMap(bucket).GetTotalAsync(token),
            all = own + others;
        (BucketUsage a, BucketUsage b) = (GetLimit(bucket.Quota) - own, GetLimit(owner?.Quota) - all);
        return new(Math.Min(a.Objects, b.Objects), Math.Min(a.Bytes, b.Bytes));

        static BucketUsage GetLimit(QuotaRecord? quota) =>
            new(
                quota is { HasMaxObjects: true } ? quota.MaxObjects : long.MaxValue,
                quota is { HasMaxBytes: true } ? quota.MaxBytes : long.MaxValue
            );
    }

    private static async Task<UserRecord> CheckCreationAsync(CatalogTransaction transaction, BucketRecord bucket)
    {
        UserRecord owner = await transaction.GetUserAsync(bucket.Owner);
        return await transaction.GetAsync<BucketRecord>(S3Catalog.Buckets + bucket.Name) is { } existing
                ? throw new S3Exception(
                    existing.Owner == bucket.Owner ? S3Error.BucketAlreadyOwnedByYou : S3Error.BucketAlreadyExists,
                    $"The bucket '{bucket.Name}' already exists."
                )
            : owner.Buckets < owner.MaxBuckets ? owner
            : throw new S3Exception(
                S3Error.TooManyBuckets,
                $"The user '{owner.Name}' can own {owner.MaxBuckets} buckets."
            );
    }

    private static void Link(CatalogTransaction transaction, BucketRecord bucket, UserRecord owner, bool exists)
    {
        owner.Buckets += exists ? 1 : -1;
        transaction.Set(S3Catalog.Users + owner.Name, owner);
        transaction.Set(S3Catalog.Buckets + bucket.Name, exists ? bucket : null);
        transaction.Set(S3Catalog.Orphans + bucket.Id, exists ? null : new OrphanRecord { Bucket = bucket });
        transaction.Set(
            $"{S3Catalog.Owned}{owner.Name}/{bucket.Name}",
            exists ? new ReferenceRecord { Name = bucket.Name, CreatedMs = bucket.CreatedMs } : null
        );
    }

    private ShardMap GetMap(BucketRecord bucket) =>
        _maps.Find(bucket.Id) ?? _maps.Add(bucket.Id, new ShardMap(pool, bucket.Id, options));

    /// <summary>It cannot be canceled, because requests share it.</summary>
    private async Task ScanUserAsync(string user)
    {
        S3CatalogView view = await Catalog.GetViewAsync();
        await foreach (ReferenceRecord owned in Catalog.ListOwnedAsync(user, "", default))
        {
            try
            {
                // The view is older than the list, so it can have another user's bucket of this name.
                BucketRecord? bucket = await view.FindBucketAsync(owned.Name, default);
                await (bucket?.Owner == user ? RefreshUserUsageAsync(bucket) : Task.CompletedTask);
            }
            catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
            {
                // It has just been removed.
            }
        }
    }
}
