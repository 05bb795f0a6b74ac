using Cairn.Buckets.Catalog;
using Cairn.Buckets.Data;
using Cairn.Buckets.Events;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Losses;
using Cairn.Buckets.Maintenance;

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

    private const int CachedShardMaps = 1024;
    private const int CachedManifests = 16;

    private readonly BoundedCache<ShardMap> _maps = new(CachedShardMaps);
    private readonly BufferBudget _buffers = new(options.LargeBuffers);
    private readonly PgOutages _outages = new(client, pool);
    private UserUsageCache? _userUsage;

    public S3Catalog Catalog { get; private set; } = new(client, pool, options);

    public UserDirectory Users => new(this);

    public IdentityStore Identities => new(this);

    public EndpointDirectory Endpoints => new(this);

    public CatalogTransfer Transfer => new(this, client);

    public long NowMs => options.GetNowMs?.Invoke() ?? client.Time.GetUtcNow().ToUnixTimeMilliseconds();

    public SpaceShortage Shortage { get; } = new(client.Time);

    internal BucketOptions Options => options;

    internal PoolContext Pool => pool;

    public TimeProvider Time => client.Time;

    internal QuotaLedger Ledger { get; } = new(client.Time, options.GarbageDelay);

    /// <summary>
    /// The manifests that were read recently. Each has up to 1 MB, and is needed for every range that a client reads.
    /// </summary>
    internal BoundedCache<Content> Manifests { get; } = new(CachedManifests);

    private UserUsageCache UserUsage =>
        LazyInitializer.EnsureInitialized(ref _userUsage, () => new(client.Time, ScanUserAsync));

    /// <exception cref="CairnException">S3 has not been set up.</exception>
    public static async Task<BucketStore> OpenAsync(CairnClient client, BucketOptions options, CancellationToken token)
    {
        try
        {
            PoolContext pool = await client.OpenPoolAsync(Name, token);
            BucketStore store = new(client, pool, options);
            if (await store.Catalog.HasSettingsAsync(token))
            {
                return store;
            }
        }
        catch (CairnException e) when (e is PoolNotFoundException or ObjectNotFoundException)
        {
            // A missing pool or catalog is reported below, like missing settings.
        }

        throw new CairnException(CairnStatus.NotFound, "S3 has not been set up; run 'cairn s3 setup'");
    }

    /// <summary>
    /// Returns a copy for one request, whose changes to the catalog commit only while some conditions hold. It shares all
    /// caches with the original.
    /// </summary>
    public BucketStore WithConditions(params IReadOnlyList<CommitCondition> conditions)
    {
        BucketStore store = (BucketStore)MemberwiseClone();
        store._userUsage = UserUsage;
        store.Catalog = Catalog.WithConditions(conditions);
        return store;
    }

    /// <summary>Opens a bucket for one request.</summary>
    /// <param name="owner">The bucket's owner, if its quota applies.</param>
    /// <param name="buffers">The client's share of the large buffers, or null for that of this store itself.</param>
    /// <param name="readAt">
    /// A timestamp of the client's clock from before the records were read, or null if they have just been read.
    /// </param>
    public Bucket Open(BucketRecord record, UserRecord? owner = null, BufferBudget? buffers = null, long? readAt = null)
    {
        Lazy<PoolContext> dataPool = new(() => client.OpenPool(record.DataPool).WithNamespace(Name));
        BlobStore blobs = new(dataPool, new KnownLosses(client), record, buffers ?? _buffers)
        {
            OpenedIn = client.Map.Epoch,
        };
        return new Bucket(this, record, owner, GetMap(record), blobs, readAt ?? Time.GetTimestamp());
    }

    /// <summary>Creates a share of the large buffers for one client, so that its transfers cannot take all of them.</summary>
    public BufferBudget CreateBufferShare() => _buffers.CreateShare();

    /// <summary>Fetches the current map, because a read can show the effect of a loss before its map has arrived.</summary>
    public Task RefreshMapAsync(CancellationToken token) => client.RefreshAsync(token);

    /// <summary>Creates the guard for removals that will be based on later reads of the catalog.</summary>
    internal RemovalGuard CreateRemovalGuard() => new(client, pool.PoolId);

    /// <summary>Creates a bucket.</summary>
    /// <remarks>
    /// The index is recorded as a pending orphan before it is created, so maintenance removes it if this process dies.
    /// One transaction then replaces the orphan with the bucket.
    /// </remarks>
    /// <param name="template">The name, the owner, the configuration, and optionally a data pool.</param>
    public Task<BucketRecord> CreateAsync(BucketRecord template, CancellationToken token) =>
        CreateAsync(template, ignoresLimit: false, token);

    /// <summary>Creates a bucket, optionally even if its owner has as many as it may have.</summary>
    public async Task<BucketRecord> CreateAsync(BucketRecord template, bool ignoresLimit, CancellationToken token)
    {
        BucketRecord bucket = template.Clone();
        bucket.Id = options.NewId();
        bucket.CreatedMs = NowMs;
        bucket.PieceBytes = options.PieceBytes;
        bucket.LockoutId = Catalog.LockoutId;

        await Catalog.UpdateAsync(transaction => BeginCreationAsync(transaction, bucket, ignoresLimit), token);
        await GetMap(bucket).Editor.CreateRootAsync(token);
        try
        {
            return await Catalog.UpdateAsync(
                transaction => FinishCreationAsync(transaction, bucket, ignoresLimit),
                token
            );
        }
        catch (S3Exception)
        {
            // Maintenance may have removed the orphan record before the index existed.
            await GetMap(bucket).TryAsync(ShardMap.RootId, new ObjectOperation().Remove(), token);

            // A client could otherwise fill the catalog with refused creations, whose orphans remain for a day.
            // The cause of the refusal can be that its credential is no longer valid.
            S3Catalog unconditional = Catalog.WithConditions([]);
            await unconditional.UpdateAsync(transaction => RemoveOrphanAsync(transaction, bucket.Id), token);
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
        bool isRemoved = false;
        while (!isRemoved)
        {
            string attemptId = await BeginRemovalAsync(bucket, token);

            bool isEmpty = await map.Editor.TrySealAsync(token);
            if (!isEmpty)
            {
                throw new S3Exception(S3Error.BucketNotEmpty, $"The bucket '{bucket.Name}' is not empty.");
            }

            isRemoved = await Catalog.UpdateAsync(
                transaction => TryFinishRemovalAsync(transaction, bucket, attemptId),
                token
            );
        }
    }

    /// <summary>Keeps the cached usage of a user's buckets current with this process's own commits.</summary>
    internal Task RefreshUserUsageAsync(BucketRecord bucket) =>
        UserUsage.RefreshAsync(bucket.Owner, bucket.Id, () => GetMap(bucket).Usage.GetAsync(default));

    /// <summary>Returns what can still be added to a bucket under its own quota and its owner's.</summary>
    internal async Task<BucketUsage> GetHeadroomAsync(BucketRecord bucket, UserRecord? owner, CancellationToken token)
    {
        BucketUsage otherBuckets = default;
        if (owner?.Quota is not null)
        {
            otherBuckets = await UserUsage.GetOthersAsync(owner.Name, bucket.Id, token);
        }

        // The bucket's own usage is read last, because a scan of the other buckets can take a long time.
        BucketQuotas quotas = new(bucket, owner);
        BucketUsage own = default;
        if (quotas.HasAny)
        {
            own = await GetMap(bucket).Usage.GetAsync(token);
        }

        return quotas.GetHeadroom(bucketUsage: own, ownerUsage: own + otherBuckets);
    }

    /// <summary>
    /// Checks that the name is free and that the owner can have another bucket, and returns the owner.
    /// </summary>
    private static async Task<UserRecord> CheckCreationAsync(
        CatalogTransaction transaction,
        BucketRecord bucket,
        bool ignoresLimit
    )
    {
        UserRecord owner = await transaction.GetUserAsync(bucket.Owner);
        BucketRecord? existing = await transaction.GetAsync<BucketRecord>(S3Catalog.Buckets + bucket.Name);
        if (existing is not null)
        {
            bool hasSameOwner = existing.Owner == bucket.Owner;
            S3Error error = hasSameOwner ? S3Error.BucketAlreadyOwnedByYou : S3Error.BucketAlreadyExists;
            throw new S3Exception(error, $"The bucket '{bucket.Name}' already exists.");
        }

        if (!ignoresLimit && owner.Buckets >= owner.MaxBuckets)
        {
            throw new S3Exception(
                S3Error.TooManyBuckets,
                $"The user '{owner.Name}' can own {owner.MaxBuckets} buckets."
            );
        }

        return owner;
    }

    /// <returns>Whether the orphan existed.</returns>
    private static async Task<bool> RemoveOrphanAsync(CatalogTransaction transaction, string bucketId)
    {
        OrphanRecord? orphan = await transaction.GetAsync<OrphanRecord>(S3Catalog.Orphans + bucketId);
        if (orphan is null)
        {
            return false;
        }

        transaction.Remove(S3Catalog.Orphans + bucketId);
        return true;
    }

    /// <summary>Replaces the pending orphan with the bucket, unless maintenance has claimed the orphan.</summary>
    private static async Task<BucketRecord> FinishCreationAsync(
        CatalogTransaction transaction,
        BucketRecord bucket,
        bool ignoresLimit
    )
    {
        UserRecord owner = await CheckCreationAsync(transaction, bucket, ignoresLimit);
        OrphanRecord? orphan = await transaction.GetAsync<OrphanRecord>(S3Catalog.Orphans + bucket.Id);
        if (orphan is not { IsPending: true })
        {
            throw new S3Exception(S3Error.RequestTimeout, "The creation of the bucket took too long.");
        }

        transaction.Remove(S3Catalog.Orphans + bucket.Id);
        AssignToOwner(transaction, bucket, owner);
        return bucket;
    }

    /// <summary>Stores a bucket, and adds it to the buckets of its owner.</summary>
    internal static void AssignToOwner(CatalogTransaction transaction, BucketRecord bucket, UserRecord owner)
    {
        ReferenceRecord reference = new() { Name = bucket.Name, CreatedMs = bucket.CreatedMs };
        owner.Buckets++;
        transaction.Set(S3Catalog.Users + owner.Name, owner);
        transaction.Set(S3Catalog.Buckets + bucket.Name, bucket);
        transaction.Set(S3Catalog.GetOwnedPrefix(owner.Name) + bucket.Name, reference);
    }

    /// <summary>Removes a bucket from the buckets of its owner. A thief may have removed that user.</summary>
    internal static async Task ReleaseFromOwnerAsync(CatalogTransaction transaction, BucketRecord bucket)
    {
        UserRecord? owner = await transaction.GetAsync<UserRecord>(S3Catalog.Users + bucket.Owner);
        if (owner is { Buckets: > 0 })
        {
            owner.Buckets--;
            transaction.Set(S3Catalog.Users + bucket.Owner, owner);
        }

        transaction.Remove(S3Catalog.GetOwnedPrefix(bucket.Owner) + bucket.Name);
    }

    /// <summary>Removes a bucket from the catalog, and leaves its index to maintenance.</summary>
    internal static async Task ReplaceWithOrphanAsync(CatalogTransaction transaction, BucketRecord bucket)
    {
        await ReleaseFromOwnerAsync(transaction, bucket);
        transaction.Remove(S3Catalog.Buckets + bucket.Name);
        transaction.Set(S3Catalog.Orphans + bucket.Id, CreateOrphan(bucket));
    }

    /// <summary>Replaces the bucket with an orphan, whose index maintenance will remove.</summary>
    /// <returns>False if a writer has canceled the attempt.</returns>
    private static async Task<bool> TryFinishRemovalAsync(
        CatalogTransaction transaction,
        BucketRecord bucket,
        string attemptId
    )
    {
        BucketRecord current = await transaction.GetBucketAsync(bucket);
        if (current.Removal != attemptId)
        {
            return false;
        }

        await ReplaceWithOrphanAsync(transaction, current);
        return true;
    }

    /// <summary>
    /// Describes an index without a bucket. An orphan counts toward no limit, so of the configuration it keeps only
    /// the endpoints to which its remaining events are sent.
    /// </summary>
    private static OrphanRecord CreateOrphan(BucketRecord removed)
    {
        BucketRecord kept = removed.Clone();
        kept.Documents.Clear();
        kept.Grants.Clear();
        kept.Notifications.Clear();
        foreach (string endpoint in removed.Notifications.Select(static rule => rule.Endpoint).Distinct())
        {
            kept.Notifications.Add(new NotificationRule { Endpoint = endpoint });
        }

        return new OrphanRecord { Bucket = kept };
    }

    /// <summary>
    /// Chooses the data pool of a new bucket, records its index as a pending orphan, and returns the owner.
    /// </summary>
    private async Task<UserRecord> BeginCreationAsync(
        CatalogTransaction transaction,
        BucketRecord bucket,
        bool ignoresLimit
    )
    {
        SettingsRecord? settings = await transaction.GetAsync<SettingsRecord>(S3Catalog.Settings);
        bucket.DataPool = bucket.DataPool == 0 ? settings!.DataPool : bucket.DataPool;
        client.OpenPool(bucket.DataPool); // This throws if the pool has been removed.

        OrphanRecord orphan = CreateOrphan(bucket);
        orphan.IsPending = true;
        transaction.Set(S3Catalog.Orphans + bucket.Id, orphan);
        return await CheckCreationAsync(transaction, bucket, ignoresLimit);
    }

    /// <summary>
    /// Starts an attempt to remove a bucket, or joins the one in progress, and returns the attempt's ID.
    /// </summary>
    private async Task<string> BeginRemovalAsync(BucketRecord bucket, CancellationToken token)
    {
        string newAttemptId = options.NewId();
        BucketRecord updated = await Catalog.UpdateBucketAsync(bucket, RecordAttempt, token);
        return updated.Removal;

        void RecordAttempt(BucketRecord current)
        {
            if (current.Removal.Length == 0)
            {
                current.Removal = newAttemptId;
            }
        }
    }

    private ShardMap GetMap(BucketRecord bucket) =>
        _maps.Find(bucket.Id)
        ?? _maps.Add(bucket.Id, new ShardMap(pool, new KnownLosses(client), _outages, bucket.Id, options));

    /// <summary>
    /// Reads the usage of all buckets of a user. The scan cannot be canceled, because requests share it.
    /// </summary>
    private async Task ScanUserAsync(string user)
    {
        S3CatalogView view = await Catalog.GetViewAsync();
        await foreach (ReferenceRecord owned in Catalog.ListOwnedAsync(user, after: "", CancellationToken.None))
        {
            try
            {
                // The view is older than the list, so it can have another user's bucket of this name.
                BucketRecord? bucket = await view.FindBucketAsync(owned.Name, CancellationToken.None);
                if (bucket?.Owner == user)
                {
                    await ScanBucketAsync(bucket);
                }
            }
            catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
            {
                // The bucket has just been removed.
            }
        }
    }

    /// <summary>
    /// Reads the usage of one bucket for a scan. If that is unknown and the bucket's root does not answer, the bucket
    /// counts as empty until it does, because the user's other buckets must not wait for it.
    /// </summary>
    private async Task ScanBucketAsync(BucketRecord bucket)
    {
        ShardMap map = GetMap(bucket);
        bool mayWaitForRoot = !map.Usage.IsKnown;
        Task refresh = RefreshUserUsageAsync(bucket);
        if (!mayWaitForRoot || await _outages.EndsPromptlyAsync(map.GetName(ShardMap.RootId), refresh))
        {
            await refresh;
        }
    }
}
