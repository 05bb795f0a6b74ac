using System.Net;
using Cairn.Admin.Auth;
using Cairn.Admin.Encryption;
using Cairn.Admin.Losses;
using Cairn.Admin.Pools;
using Cairn.Backups;
using Cairn.Backups.Archives;
using Cairn.Backups.Buckets;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Conversion;
using Cairn.Buckets.Index;
using Cairn.Buckets.Losses;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;

namespace Cairn.Admin.S3;

/// <summary>
/// Manages the users, access keys and quotas of the S3 gateway. A change applies to every gateway's next request.
/// </summary>
/// <remarks>
/// This needs the OSD capability <c>allow rw pool=s3</c>. To create access keys, a client that is not an administrator
/// needs a grant that names the pool. A <see cref="ResourceReference"/> is either a name, or the result of a
/// <c>Resolve</c> method, with which a change is refused if the name has been reused since.
/// </remarks>
public sealed class S3Admin
{
    /// <summary>
    /// The client that all gateways authenticate as. They share its secrets, which are the keys for SSE-S3.
    /// </summary>
    public const string Client = ClientCaps.S3Gateway;

    private const string DefaultDataPool = "s3-data";
    private const int PageSize = 1000;

    private readonly MonitorConnection _monitors;

    internal S3Admin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Creates whatever the S3 gateways need and do not have yet: the pools, the bucket catalog, the identity that they
    /// all authenticate as (the gateway client), and its certificate for this host. The client gets access only to
    /// <paramref name="dataPool"/> or the default pool, never to one that the catalog names, because it can write that.
    /// </summary>
    /// <param name="dataPool">
    /// An existing pool, which can be erasure-coded, for the data of buckets that are created from now on.
    /// </param>
    /// <param name="tlsDirectory">The directory for the certificate, or null for the configured one.</param>
    public async Task<S3Setup> SetUpAsync(
        string? dataPool = null,
        string? tlsDirectory = null,
        CancellationToken cancellationToken = default
    )
    {
        string dataPoolName = await PrepareAsync(dataPool, cancellationToken);
        IssuedCertificate issued = await new AuthAdmin(_monitors).IssueForServiceAsync(
            Client,
            tlsDirectory,
            cancellationToken
        );
        return new S3Setup(BucketStore.Name, dataPoolName, Client, issued.TlsDirectory);
    }

    /// <summary>Gives the gateways access to the data of buckets in a pool.</summary>
    internal Task GrantDataPoolAsync(string pool, CancellationToken token) =>
        GrantGatewayAccessAsync(new AuthAdmin(_monitors), [pool], token);

    /// <summary>Like <see cref="SetUpAsync"/>, but issues no certificate.</summary>
    /// <returns>The name of the data pool.</returns>
    internal async Task<string> PrepareAsync(string? dataPool, CancellationToken cancellationToken)
    {
        // A data pool that the caller names is opened first, so that nothing is created if it does not exist.
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        PoolContext? dataContext = dataPool is null ? null : await client.OpenPoolAsync(dataPool, cancellationToken);

        // After an earlier setup, a missing index pool must not be silently replaced with an empty one.
        AuthAdmin auth = new(_monitors);
        bool wasSetUpBefore = await HasGatewayClientAsync(auth, cancellationToken);
        if (wasSetUpBefore)
        {
            await ThrowIfIndexPoolIsMissingAsync(cancellationToken);
        }

        // The index pool holds the catalog, which names the data pool of any earlier setup.
        PoolContext indexPool = await new PoolAdmin(_monitors).OpenOrCreateAsync(BucketStore.Name, cancellationToken);
        BucketStore store = new(client, indexPool, new BucketOptions());
        long configuredDataPoolId = await store.Catalog.InitializeAsync(cancellationToken);
        dataContext ??= await OpenDataPoolAsync(client, configuredDataPoolId, cancellationToken);

        string grantedPool = dataPool ?? DefaultDataPool;
        if (dataContext.PoolName == grantedPool)
        {
            await GrantGatewayAccessAsync(auth, [grantedPool], cancellationToken);
        }
        else
        {
            await ThrowIfDataPoolIsNotGrantedAsync(dataContext.PoolName, cancellationToken);
            await GrantGatewayAccessAsync(auth, dataPools: [], cancellationToken);
        }

        await NotifyOfInaccessibleBucketsAsync(store, cancellationToken);
        await AdoptAsync(store, cancellationToken);
        await SaveSettingsAsync(store, dataContext.PoolId, isNewClient: !wasSetUpBefore, cancellationToken);
        return dataContext.PoolName;
    }

    /// <summary>
    /// Locks out a thief of the gateways' key: revokes their certificates, replaces the service key, removes all access
    /// keys and identity providers, and suspends every bucket until it is approved. New objects get a new key for SSE-S3.
    /// If this fails, it must be repeated.
    /// </summary>
    /// <param name="confirm">Confirms that all S3 requests fail until then.</param>
    public async Task<CommandOutcome> RevokeAsync(bool confirm, CancellationToken cancellationToken = default)
    {
        const string Consequence =
            "remove all access keys and identity providers, and suspend every bucket until you approve it";
        CommandOutcome outcome = await ServiceLockout.RunAsync(
            _monitors,
            ServiceKeyOwner.S3,
            confirm,
            Consequence,
            cancellationToken
        );

        string removed = await RunWithLatestMapAsync(CleanUpAsync, cancellationToken);
        return outcome with
        {
            Message =
                $"{outcome.Message}; removed {removed}; "
                + "run 'cairn s3 review' for the suspended buckets and all rights, "
                + "and only then 'cairn s3 key create USER' for each user; "
                + "check 'cairn s3 settings show' too",
        };

        async Task<string> CleanUpAsync(BucketStore store)
        {
            int invalidCount = await store.Catalog.RemoveInvalidAsync(cancellationToken);
            await store.Catalog.ConfigureAsync(static settings => settings.MasterKey = "", cancellationToken);
            int keyCount = await store.Users.RemoveRevokedKeysAsync(cancellationToken);
            int providerCount = await store.Identities.Providers.RemoveRevokedAsync(cancellationToken);
            await store.Identities.RebuildIndexAsync(cancellationToken);

            string providers = providerCount == 0 ? "" : $", {providerCount} identity provider(s)";
            string keys = $"{keyCount} access key(s){providers}";
            return invalidCount == 0 ? keys : $"{keys} and {invalidCount} invalid record(s) of the catalog";
        }
    }

    /// <summary>Describes the suspended buckets, and all users, groups, roles and policies, which a thief can plant.</summary>
    public async Task<S3Review> ReviewAsync(CancellationToken cancellationToken = default)
    {
        IReadOnlyList<S3BucketSettings> buckets = await ListSuspendedBucketsAsync(cancellationToken);
        return new S3Review(buckets, await new S3IdentityAdmin(this).GetOverviewAsync(cancellationToken));
    }

    /// <summary>Lists the buckets that a lockout has suspended, with everything that the thief may have set.</summary>
    public async Task<IReadOnlyList<S3BucketSettings>> ListSuspendedBucketsAsync(
        CancellationToken cancellationToken = default
    )
    {
        return await RunWithLatestMapAsync(ListAsync, cancellationToken);

        async Task<List<S3BucketSettings>> ListAsync(BucketStore store)
        {
            List<BucketRecord> all = await store
                .Catalog.ListBucketsAsync(cancellationToken)
                .ToListAsync(cancellationToken);
            ILookup<string, string> namesById = all.ToLookup(static bucket => bucket.Id, static bucket => bucket.Name);
            return [.. all.Where(store.Catalog.IsSuspended).Select(Describe)];

            S3BucketSettings Describe(BucketRecord bucket) =>
                DescribeSettings(bucket) with
                {
                    Aliases = [.. namesById[bucket.Id].Where(name => name != bucket.Name)],
                };
        }
    }

    /// <summary>Ends the suspension of a bucket, and returns the settings that it then has.</summary>
    /// <param name="reset">
    /// Whether to leave access only to the owner: to remove the policy and the lifecycle, CORS and notification rules,
    /// and to disable the ACLs of the bucket and of all its objects.
    /// </param>
    /// <param name="confirm">
    /// Confirms that its <see cref="S3BucketSettings.Aliases"/> are removed, and that an unfinished restore ends.
    /// </param>
    /// <exception cref="AdminException">
    /// The bucket does not exist, is not suspended, or needs a confirmation.
    /// </exception>
    public Task<S3BucketSettings> ApproveBucketAsync(
        string bucket,
        bool reset = false,
        bool confirm = false,
        CancellationToken cancellationToken = default
    )
    {
        return RunWithLatestMapAsync(ApproveAsync, cancellationToken);

        async Task<S3BucketSettings> ApproveAsync(BucketStore store)
        {
            BucketRecord current = await GetBucketAsync(store, bucket, cancellationToken);
            if (!store.Catalog.IsSuspended(current))
            {
                throw new AdminException(ErrorCode.Refused, $"bucket '{bucket}' is not suspended");
            }

            await RemoveAliasesAsync(store, current, confirm, cancellationToken);
            if (BucketRestore.FindUnfinished(current) is not null && !confirm)
            {
                throw new AdminException(
                    ErrorCode.ConfirmationRequired,
                    $"the restore of bucket '{bucket}' is unfinished; repeat it, or pass --yes-i-really-mean-it to end "
                        + "it for good, and to serve the bucket although objects are missing"
                );
            }

            ulong lockoutId = store.Catalog.LockoutId;
            BucketRecord approved = await store.Catalog.UpdateBucketAsync(current, Approve, cancellationToken);
            return DescribeSettings(approved);

            void Approve(BucketRecord record)
            {
                // An unfinished restore must not continue once clients can write to the bucket. The new time gives it a
                // chain of its own, so that its backups do not make those of the complete bucket expire.
                if (record.Documents.Remove(BucketRestore.MarkerDocument))
                {
                    record.CreatedMs = store.NowMs;
                }

                // Only a forged record has a transfer from its own owner, whose requests would be refused.
                record.FormerOwners.Remove(record.Owner);

                record.LockoutId = lockoutId;
                if (reset)
                {
                    ResetAccess(record);
                }
            }
        }
    }

    /// <summary>
    /// Removes the other names of a bucket's objects. Through a public one, the thief could read all future objects.
    /// </summary>
    private static async Task RemoveAliasesAsync(
        BucketStore store,
        BucketRecord bucket,
        bool confirm,
        CancellationToken token
    )
    {
        List<BucketRecord> aliases = await store
            .Catalog.ListBucketsAsync(token)
            .Where(other => other.Id == bucket.Id && other.Name != bucket.Name)
            .ToListAsync(token);
        if (aliases.Count > 0 && !confirm)
        {
            string names = PrintableText.Sanitize(string.Join(", ", aliases.Select(static alias => alias.Name)));
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"bucket '{bucket.Name}' has been tampered with: it has the same objects as {names}; approve only the "
                    + "bucket to which they belong, and pass --yes-i-really-mean-it to remove the other names"
            );
        }

        foreach (BucketRecord alias in aliases)
        {
            await store.Catalog.RemoveAliasAsync(alias, token);
        }
    }

    private static void ResetAccess(BucketRecord bucket)
    {
        bucket.Grants.Clear();
        bucket.Grants.Add(new Pair { Name = bucket.Owner, Value = "FULL_CONTROL" });
        bucket.Documents.Remove("policy");
        bucket.Documents.Remove("lifecycle");
        bucket.Documents.Remove("cors");
        bucket.Notifications.Clear();
        BucketDefaults.DisableAcls(bucket);
    }

    private static S3BucketSettings DescribeSettings(BucketRecord bucket)
    {
        IEnumerable<string> grants = bucket.Grants.Select(static grant => $"{grant.Value} for {grant.Name}");
        return new S3BucketSettings(bucket.Name, bucket.Owner, [.. grants], bucket.Documents.ToDictionary())
        {
            Notifications = [.. bucket.Notifications.Select(S3EventAdmin.DescribeRule)],
        };
    }

    /// <summary>
    /// Makes the shards of all bucket indexes usable again after a loss. Those that were rolled back keep the entries
    /// that they have left. Those that were lost are replaced with empty ones.
    /// </summary>
    /// <param name="confirm">
    /// Confirms that the objects with those keys will then appear never to have existed, and that the entries of shards
    /// that cannot be linked again are discarded.
    /// </param>
    /// <returns>The buckets that have been repaired, with the key ranges that are now empty.</returns>
    /// <exception cref="AdminException">
    /// A shard is lost or cannot be linked again, and <paramref name="confirm"/> is false. The others have been repaired.
    /// </exception>
    public Task<IReadOnlyList<S3BucketLoss>> RepairAsync(bool confirm, CancellationToken cancellationToken = default)
    {
        return RunAsync(RepairAllAsync, cancellationToken);

        async Task<IReadOnlyList<S3BucketLoss>> RepairAllAsync(BucketStore store)
        {
            // The map determines which shards may have been rolled back.
            CairnClient client = await _monitors.GetClientAsync(cancellationToken);
            await client.RefreshMapAsync(cancellationToken);

            IndexRepairer repairer = new(store);
            await repairer.RepairOrphansAsync(cancellationToken);
            if (!confirm)
            {
                await RepairWithoutDiscardingAsync(repairer, store, cancellationToken);
                return [];
            }

            List<S3BucketLoss> repaired = [];
            await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(cancellationToken))
            {
                List<KeyRange> ranges = await repairer.RepairAsync(bucket, cancellationToken);
                if (ranges.Count > 0)
                {
                    repaired.Add(S3BucketLoss.From(new BucketLoss(bucket.Name, ranges, Objects: [])));
                }
            }

            return repaired;
        }
    }

    /// <exception cref="AdminException">A bucket has lost a shard, or has one that cannot be linked again.</exception>
    private static async Task RepairWithoutDiscardingAsync(
        IndexRepairer repairer,
        BucketStore store,
        CancellationToken token
    )
    {
        string? firstProblem = null;
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            List<KeyRange> ranges = await repairer.RepairRollbacksAsync(bucket, token);
            if (ranges.Count > 0)
            {
                string end = ranges[0].Before.Length == 0 ? "the end" : $"'{ranges[0].Before}'";
                firstProblem ??=
                    $"bucket '{bucket.Name}' has lost {ranges.Count} range(s) of keys or the links to them, "
                    + $"such as that from '{ranges[0].From}' to {end}";
            }
        }

        if (firstProblem is not null)
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"{firstProblem}, which would then appear to be empty or outdated; "
                    + "run 'cairn loss ls' to list them, and pass --yes-i-really-mean-it to proceed"
            );
        }
    }

    /// <summary>Records in the catalog which pool stores the data of new buckets.</summary>
    /// <param name="isNewClient">Whether the gateways' client has just been created.</param>
    private static async Task SaveSettingsAsync(
        BucketStore store,
        long dataPoolId,
        bool isNewClient,
        CancellationToken cancellationToken
    )
    {
        await store.Catalog.ConfigureAsync(Configure, cancellationToken);

        void Configure(SettingsRecord settings)
        {
            settings.DataPool = dataPoolId;

            // The key for server-side encryption is a secret of the gateways' client, so a new client has none.
            if (isNewClient)
            {
                settings.MasterKey = "";
            }
        }
    }

    private static async Task<bool> HasGatewayClientAsync(AuthAdmin auth, CancellationToken cancellationToken)
    {
        IReadOnlyList<ClientInfo> clients = await auth.ListClientsAsync(cancellationToken);
        return clients.Any(static info => info.Entity == Client);
    }

    /// <summary>Creates or updates the gateways' client. It keeps the OSD grants that it already has.</summary>
    private static async Task GrantGatewayAccessAsync(
        AuthAdmin auth,
        string[] dataPools,
        CancellationToken cancellationToken
    )
    {
        string[] grants =
        [
            $"allow rw pool={BucketStore.Name}",
            .. dataPools.Select(static pool => $"allow rw pool={pool} namespace={BucketStore.Name}"),
        ];
        await auth.EditGrantsAsync(
            Client,
            editMon: static _ => ["profile service"],
            editOsd: existing => grants.Union(existing),
            cancellationToken
        );
    }

    /// <summary>Creates a user with one access key.</summary>
    /// <param name="name">
    /// 1 to 64 letters, digits and characters from "._-@+=". It is also the user's canonical ID.
    /// </param>
    /// <param name="reuseName">
    /// Whether to accept the name of a removed user, whose rights in ACLs and policies the new one gets.
    /// </param>
    public async Task<S3Credentials> CreateUserAsync(
        string name,
        S3UserSettings? settings = null,
        bool reuseName = false,
        CancellationToken cancellationToken = default
    )
    {
        S3UserCreation creation = new() { ReusesName = reuseName };
        settings ??= new S3UserSettings();
        return (await new S3IdentityAdmin(this).CreateUserAsync(name, settings, creation, cancellationToken))!;
    }

    /// <summary>Returns a reference to the user who has a name now.</summary>
    public Task<ResourceReference> ResolveUserAsync(string name, CancellationToken cancellationToken = default) =>
        RunAsync(store => store.Users.ResolveAsync(name, cancellationToken), cancellationToken);

    /// <summary>Returns a reference to an access key that a user has now.</summary>
    public Task<ResourceReference> ResolveKeyAsync(
        string user,
        string accessKey,
        CancellationToken cancellationToken = default
    ) => RunAsync(store => store.Users.ResolveKeyAsync(user, accessKey, cancellationToken), cancellationToken);

    /// <summary>Returns a reference to the bucket that has a name now.</summary>
    public async Task<ResourceReference> ResolveBucketAsync(string name, CancellationToken cancellationToken = default)
    {
        BucketRecord bucket = await RunAsync(
            store => GetBucketAsync(store, name, cancellationToken),
            cancellationToken
        );
        return new ResourceReference(name, bucket.Id);
    }

    /// <summary>Changes a user.</summary>
    public async Task<S3User> SetUserAsync(
        ResourceReference name,
        S3UserSettings settings,
        CancellationToken cancellationToken = default
    )
    {
        UserRecord updated = await RunAsync(
            store => store.Users.UpdateAsync(name, user => Apply(settings, user), cancellationToken),
            cancellationToken
        );
        return Describe(updated);
    }

    /// <summary>Removes a user who owns no buckets, and the user's keys.</summary>
    public async Task<S3User> RemoveUserAsync(ResourceReference name, CancellationToken cancellationToken = default)
    {
        UserRecord removed = await RunAsync(
            store => store.Users.RemoveAsync(name, cancellationToken),
            cancellationToken
        );
        return Describe(removed);
    }

    /// <summary>Lists the users by name.</summary>
    public async Task<IReadOnlyList<S3User>> ListUsersAsync(CancellationToken cancellationToken = default)
    {
        return await RunAsync(ListAsync, cancellationToken);

        async Task<List<S3User>> ListAsync(BucketStore store) =>
            await store.Catalog.ListUsersAsync(cancellationToken).Select(Describe).ToListAsync(cancellationToken);
    }

    /// <summary>Adds an access key that has all rights of its user. <see cref="S3KeyAdmin"/> adds restricted ones.</summary>
    /// <param name="existing">An access key and its secret from another system, or null to generate them.</param>
    public Task<S3Credentials> AddKeyAsync(
        ResourceReference user,
        (string AccessKey, string SecretKey)? existing = null,
        CancellationToken cancellationToken = default
    ) => new S3KeyAdmin(this).AddAsync(user, new S3KeyOptions { Existing = existing }, cancellationToken);

    /// <summary>Removes an access key, which also invalidates the URLs that were presigned with it.</summary>
    public async Task<S3User> RemoveKeyAsync(
        string user,
        ResourceReference accessKey,
        CancellationToken cancellationToken = default
    )
    {
        UserRecord updated = await RunAsync(
            store => store.Users.RemoveKeyAsync(user, accessKey, cancellationToken),
            cancellationToken
        );
        return Describe(updated);
    }

    /// <summary>Replaces the quota for all buckets of a user together.</summary>
    public Task<S3Quota> SetUserQuotaAsync(
        ResourceReference user,
        S3Quota quota,
        CancellationToken cancellationToken = default
    )
    {
        return RunAsync(SetQuotaAsync, cancellationToken);

        async Task<S3Quota> SetQuotaAsync(BucketStore store)
        {
            await store.Users.UpdateAsync(user, record => record.Quota = ToRecord(quota), cancellationToken);

            // This call is needed only for its effect of publishing the usage of each of the user's buckets.
            await DescribeBucketsAsync(store, user.Name, publish: true, cancellationToken);
            return quota;
        }
    }

    /// <summary>Replaces the quota of a bucket.</summary>
    public Task<S3Quota> SetBucketQuotaAsync(
        ResourceReference bucket,
        S3Quota quota,
        CancellationToken cancellationToken = default
    )
    {
        return RunAsync(SetQuotaAsync, cancellationToken);

        async Task<S3Quota> SetQuotaAsync(BucketStore store)
        {
            BucketRecord current = await GetBucketAsync(store, bucket.Name, cancellationToken);
            S3Catalog.RequireIdentity("bucket", bucket, current.Id);

            // The update is conditional on the ID in this record.
            BucketRecord updated = await store.Catalog.UpdateBucketAsync(
                current,
                record => record.Quota = ToRecord(quota),
                cancellationToken
            );
            await store.Open(updated).GetUsageAsync(publish: true, cancellationToken);
            return quota;
        }
    }

    /// <summary>Lists the buckets with their exact usage. That takes one read for every few thousand objects.</summary>
    /// <param name="user">The owner, or null for all buckets.</param>
    public async Task<IReadOnlyList<S3BucketInfo>> ListBucketsAsync(
        string? user = null,
        CancellationToken cancellationToken = default
    ) =>
        await RunAsync(
            store => DescribeBucketsAsync(store, user, publish: false, cancellationToken),
            cancellationToken
        );

    /// <summary>Sums up the usage of each user's buckets.</summary>
    public async Task<IReadOnlyList<S3UserUsage>> GetUsageAsync(CancellationToken cancellationToken = default)
    {
        IReadOnlyList<S3BucketInfo> buckets = await ListBucketsAsync(user: null, cancellationToken);
        ILookup<string, S3BucketInfo> bucketsByOwner = buckets.ToLookup(static bucket => bucket.Owner);
        IReadOnlyList<S3User> users = await ListUsersAsync(cancellationToken);

        foreach (S3BucketInfo damaged in buckets.Where(static bucket => bucket.Damage is not null))
        {
            _monitors.Notify(PrintableText.Sanitize($"bucket '{damaged.Name}' is not counted: {damaged.Damage}"));
        }

        List<S3UserUsage> usage = [];
        foreach (S3User user in users)
        {
            IEnumerable<S3BucketInfo> owned = bucketsByOwner[user.Name];
            long objects = owned.Sum(static b => b.Objects);
            long bytes = owned.Sum(static b => b.Bytes);
            long stored = owned.Sum(static b => b.StoredBytes);
            usage.Add(new S3UserUsage(user.Name, owned.Count(), objects, bytes, user.Quota) { StoredBytes = stored });
        }

        return await RunAsync(store => AddConfigSizesAsync(store, usage, cancellationToken), cancellationToken);
    }

    private static async Task<List<S3UserUsage>> AddConfigSizesAsync(
        BucketStore store,
        List<S3UserUsage> usage,
        CancellationToken token
    )
    {
        Dictionary<string, long> sizes = [];
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            sizes[bucket.Owner] = sizes.GetValueOrDefault(bucket.Owner) + BucketConfigQuota.GetSize(bucket);
        }

        Dictionary<string, long> limits = [];
        await foreach (UserRecord user in store.Catalog.ListUsersAsync(token))
        {
            limits[user.Name] = BucketConfigQuota.GetLimit(user);
        }

        return [.. usage.Select(AddSizes)];

        S3UserUsage AddSizes(S3UserUsage user) =>
            user with
            {
                ConfigBytes = sizes.GetValueOrDefault(user.User),
                MaxConfigBytes = limits.GetValueOrDefault(user.User),
            };
    }

    /// <summary>Lists up to 1000 objects and common prefixes of a bucket, with "/" as the delimiter.</summary>
    /// <param name="after">The last key of the previous page.</param>
    public Task<S3ObjectPage> ListObjectsAsync(
        string bucket,
        string prefix = "",
        string after = "",
        CancellationToken cancellationToken = default
    )
    {
        return RunAsync(ListPageAsync, cancellationToken);

        async Task<S3ObjectPage> ListPageAsync(BucketStore store)
        {
            BucketRecord record = await GetBucketAsync(store, bucket, cancellationToken);
            ListingQuery query = new(ListingKind.Objects, PageSize, prefix, Delimiter: "/", AfterKey: after);
            BucketListing page = await store.Open(record).ListAsync(query, cancellationToken);
            return new S3ObjectPage([.. page.Items.Select(DescribeObject)], page.IsTruncated);
        }
    }

    /// <summary>Lists the open multipart uploads of a bucket. Their parts take space until they are aborted.</summary>
    public Task<IReadOnlyList<S3UploadInfo>> ListUploadsAsync(
        string bucket,
        CancellationToken cancellationToken = default
    ) => RunAsync(store => DescribeUploadsAsync(store, bucket, cancellationToken), cancellationToken);

    /// <summary>
    /// Copies the versions of a bucket at any S3 endpoint into a bucket of this cluster, with their metadata, tags and
    /// locks, and then compares the two. A repetition copies only what differs, and continues an interrupted copy.
    /// </summary>
    /// <param name="source">Its URL has the form <c>https://HOST/BUCKET[/PREFIX]</c>.</param>
    /// <param name="bucket">It is created if <see cref="BucketCopyOptions.Owner"/> is set.</param>
    /// <returns>The result, which lists the keys that could not be copied.</returns>
    /// <exception cref="BackupException">The endpoint cannot be reached or listed.</exception>
    /// <exception cref="AdminException">A quota is exhausted, or the same copy is already running.</exception>
    public Task<BucketCopyResult> ImportBucketAsync(
        BackupLocation source,
        string bucket,
        BucketCopyOptions options,
        CancellationToken cancellationToken = default
    ) => RunCopyAsync(copy => copy.ImportAsync(source, bucket, options, cancellationToken), cancellationToken);

    /// <summary>
    /// Like <see cref="ImportBucketAsync"/>, in the other direction. The destination is created if necessary. The bucket
    /// then records its changes, so that a repetition examines only the keys that have changed.
    /// </summary>
    public Task<BucketCopyResult> ExportBucketAsync(
        string bucket,
        BackupLocation destination,
        BucketCopyOptions options,
        CancellationToken cancellationToken = default
    ) => RunCopyAsync(copy => copy.ExportAsync(bucket, destination, options, cancellationToken), cancellationToken);

    /// <summary>Stops recording the changes of a bucket for <see cref="ExportBucketAsync"/>. The copy is kept.</summary>
    /// <exception cref="AdminException">The bucket does not record changes for this URL.</exception>
    public async Task<CommandOutcome> ForgetBucketCopyAsync(
        string bucket,
        string url,
        CancellationToken cancellationToken = default
    )
    {
        bool wasFollowed = await RunCopyAsync(
            copy => copy.ForgetAsync(bucket, url, cancellationToken),
            cancellationToken
        );
        if (!wasFollowed)
        {
            throw new AdminException(ErrorCode.NotFound, $"bucket '{bucket}' does not record its changes for {url}");
        }

        return new CommandOutcome(
            $"bucket '{bucket}' no longer records its changes for {url}",
            Epoch: 0,
            Osd: null,
            Pool: null
        );
    }

    /// <summary>Seals the secret keys of release 0.1, and lists the keys and buckets that are not in effect.</summary>
    internal async Task<IReadOnlyList<LostSecret>> CheckSecretsAsync(CancellationToken token)
    {
        CairnClient client = await _monitors.GetClientAsync(token);
        BucketStore store;
        try
        {
            store = await BucketStore.OpenAsync(client, new BucketOptions(), token);
        }
        catch (CairnException e) when (e.Status == CairnStatus.NotFound)
        {
            // S3 has not been set up, so it has no secrets.
            return [];
        }

        await AdoptAsync(store, token);

        ServiceKeyring keyring = new(ServiceKeyOwner.S3, _monitors);
        List<LostSecret> lost = [];
        await foreach ((string id, AccessKeyRecord key) in store.Catalog.ListKeysAsync(token))
        {
            if (store.Catalog.IsRevoked(key))
            {
                lost.Add(new LostSecret("access key", id, AccessKeySecrets.FormatRemoval(id, key.User)));
                continue;
            }

            string? secret = await AccessKeySecrets.TryReadAsync(id, key, keyring.TryUnsealAsync, token);
            if (secret is null)
            {
                lost.Add(new LostSecret("access key", id, AccessKeySecrets.FormatRemedy(id, key.User)));
            }
        }

        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token).Where(store.Catalog.IsSuspended))
        {
            const string Remedy = "check its settings with 'cairn s3 review', and run 'cairn s3 approve BUCKET'";
            lost.Add(new LostSecret("bucket", bucket.Name, Remedy));
        }

        lost.AddRange(await new S3EventAdmin(_monitors).ListLostSecretsAsync(token));
        return lost;
    }

    /// <summary>Seals the secret keys of release 0.1, after which no plain secret is accepted anymore.</summary>
    private async Task AdoptAsync(BucketStore store, CancellationToken token)
    {
        CairnClient client = await _monitors.GetClientAsync(token);
        await client.RefreshMapAsync(token);

        ServiceKeyring keyring = new(ServiceKeyOwner.S3, _monitors);
        await PlainAccessKeys.ConvertAsync(
            store.Catalog,
            getSealer: () => GetSealerAsync(token),
            adopt: () => keyring.ApproveAsync(new() { Adopts = true }, token),
            token
        );
    }

    /// <summary>Runs an action that depends on the ID of the last lockout, which is in the map.</summary>
    internal async Task<T> RunWithLatestMapAsync<T>(Func<BucketStore, Task<T>> work, CancellationToken token)
    {
        CairnClient client = await _monitors.GetClientAsync(token);
        await client.RefreshMapAsync(token);
        return await RunAsync(work, token);
    }

    private async Task<T> RunCopyAsync<T>(Func<BucketCopy, Task<T>> work, CancellationToken token)
    {
        CairnClient client = await _monitors.GetClientAsync(token);
        bool isGateway = _monitors.User is null && _monitors.Config.Entity.ToString() == Client;
        SecretAdmin? secrets = isGateway ? new SecretAdmin(_monitors) : null;
        return await RunWithLatestMapAsync(
            store => work(new BucketCopy(client, store, secrets, _monitors.Notify)),
            token
        );
    }

    internal async Task<SecretSealer> GetSealerAsync(CancellationToken token)
    {
        ServiceKey key = await new ServiceKeyring(ServiceKeyOwner.S3, _monitors).GetCurrentAsync(token);
        return key.Seal;
    }

    private async Task ThrowIfIndexPoolIsMissingAsync(CancellationToken token)
    {
        OsdMap map = await _monitors.GetMapAsync(token);
        if (!map.Pools.Values.Any(static pool => pool.Name == BucketStore.Name))
        {
            throw new AdminException(
                ErrorCode.PoolNotFound,
                $"{Client} exists, but the pool s3 with its users and buckets does not; if it was renamed, run "
                    + "'cairn pool rename NAME s3', and to start without any buckets, run 'cairn pool create s3'"
            );
        }
    }

    /// <summary>Opens the data pool that the catalog names, or the default data pool if it names none.</summary>
    /// <param name="poolId">The ID in the catalog's settings, or 0 if there is none.</param>
    private async Task<PoolContext> OpenDataPoolAsync(CairnClient client, long poolId, CancellationToken token)
    {
        if (poolId == 0)
        {
            return await new PoolAdmin(_monitors).OpenOrCreateAsync(DefaultDataPool, token);
        }

        OsdMap map = await _monitors.GetMapAsync(token);
        if (!map.Pools.ContainsKey(poolId))
        {
            throw new AdminException(
                ErrorCode.PoolNotFound,
                "the data pool has been removed; choose another with --data-pool"
            );
        }

        return client.OpenPool(poolId);
    }

    private async Task ThrowIfDataPoolIsNotGrantedAsync(string pool, CancellationToken token)
    {
        OsdMap map = await _monitors.GetMapAsync(token);
        if (!CanGatewaysUse(map, pool))
        {
            throw new AdminException(
                ErrorCode.ConfirmationRequired,
                $"the catalog names '{pool}' as the data pool, but {Client} has no access to it; "
                    + "name the pool that you have chosen with --data-pool"
            );
        }
    }

    /// <summary>Older buckets may be in other pools than the current data pool.</summary>
    private async Task NotifyOfInaccessibleBucketsAsync(BucketStore store, CancellationToken token)
    {
        HashSet<long> dataPoolIds = [];
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token).WithCancellation(token))
        {
            dataPoolIds.Add(bucket.DataPool);
        }

        OsdMap map = await _monitors.GetMapAsync(token);
        foreach (Pool pool in map.Pools.Values)
        {
            if (dataPoolIds.Contains(pool.Id) && !CanGatewaysUse(map, pool.Name))
            {
                _monitors.Notify(
                    $"a bucket names '{pool.Name}' as its data pool, but {Client} has no access to it; if you once "
                        + $"chose that pool, run 'cairn s3 setup --data-pool {pool.Name}', and then this command again "
                        + "with the present data pool"
                );
            }
        }
    }

    internal static bool CanGatewaysUse(OsdMap map, string pool)
    {
        OsdCaps caps = OsdCaps.Parse(ClientCaps.Get(map, Client).Osd);
        return caps.Allows(Access.Read | Access.Write, pool, BucketStore.Name, name: null);
    }

    internal static void Apply(S3UserSettings settings, UserRecord user)
    {
        user.DisplayName = settings.DisplayName ?? user.DisplayName;
        user.Email = settings.Email ?? user.Email;
        user.MaxBuckets = settings.MaxBuckets ?? user.MaxBuckets;
        user.MaxRequestRate = settings.MaxRequestRate ?? user.MaxRequestRate;
        user.MaxBandwidth = settings.MaxBandwidth ?? user.MaxBandwidth;
        user.IsSuspended = settings.IsSuspended ?? user.IsSuspended;
        user.IsPolicyOnly = settings.IsPolicyOnly ?? user.IsPolicyOnly;
        if (settings.MaxConfigBytes is not null)
        {
            user.MaxConfigBytes = settings.MaxConfigBytes.Value;
        }
    }

    private static S3User Describe(UserRecord user) =>
        new(
            user.Name,
            user.DisplayName,
            user.Email,
            user.IsSuspended,
            user.Buckets,
            user.MaxBuckets,
            FromRecord(user.Quota),
            user.AccessKeys
        )
        {
            MaxRequestRate = user.MaxRequestRate,
            MaxBandwidth = user.MaxBandwidth,
            IsPolicyOnly = user.IsPolicyOnly,
        };

    internal static S3Quota FromRecord(QuotaRecord? quota)
    {
        long? maxBytes = quota is { HasMaxBytes: true } ? quota.MaxBytes : null;
        long? maxObjects = quota is { HasMaxObjects: true } ? quota.MaxObjects : null;
        return new S3Quota(maxBytes, maxObjects);
    }

    /// <summary>Converts a quota to the record that the catalog stores.</summary>
    /// <returns>Null if the quota has no limits.</returns>
    internal static QuotaRecord? ToRecord(S3Quota? quota)
    {
        long? maxBytes = quota?.MaxBytes;
        long? maxObjects = quota?.MaxObjects;
        if (maxBytes is null && maxObjects is null)
        {
            return null;
        }

        if (maxBytes < 0 || maxObjects < 0)
        {
            throw new AdminException(ErrorCode.InvalidArgument, "a quota cannot be negative");
        }

        QuotaRecord record = new();
        if (maxBytes is not null)
        {
            record.MaxBytes = maxBytes.Value;
        }

        if (maxObjects is not null)
        {
            record.MaxObjects = maxObjects.Value;
        }

        return record;
    }

    internal static async Task<BucketRecord> GetBucketAsync(BucketStore store, string name, CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord? bucket = await view.FindBucketAsync(name, token);
        return bucket ?? throw S3Catalog.CreateNoSuchBucket(name);
    }

    /// <summary>Lists buckets, and counts the objects and bytes of each.</summary>
    /// <param name="user">The owner, or null for all buckets.</param>
    /// <param name="publish">Whether to also store each count as the total against which quotas are checked.</param>
    private static async Task<List<S3BucketInfo>> DescribeBucketsAsync(
        BucketStore store,
        string? user,
        bool publish,
        CancellationToken token
    )
    {
        List<S3BucketInfo> buckets = [];
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            if (user is not null && bucket.Owner != user)
            {
                continue;
            }

            buckets.Add(await DescribeBucketAsync(store, bucket, publish, token));
        }

        return buckets;
    }

    /// <summary>
    /// Counts the objects and bytes of a bucket. Damage is reported, so that it hides no other bucket.
    /// </summary>
    internal static async Task<S3BucketInfo> DescribeBucketAsync(
        BucketStore store,
        BucketRecord bucket,
        bool publish,
        CancellationToken token
    )
    {
        BucketUsage usage = default;
        string? damage = null;
        try
        {
            usage = await store.Open(bucket).GetUsageAsync(publish, token);
        }
        catch (Exception e) when (IsDamage(e))
        {
            damage = e is S3Exception ? "its index does not exist; see 'cairn loss ls'" : e.Message;
        }

        return new S3BucketInfo(
            bucket.Name,
            bucket.Owner,
            Created: Timestamp.FromUnixMs(bucket.CreatedMs),
            Versioning: $"{bucket.Versioning}".ToLowerInvariant(),
            usage.Objects,
            usage.Bytes,
            FromRecord(bucket.Quota)
        )
        {
            IsCompressed = bucket.IsCompressed,
            StoredBytes = usage.StoredBytes,
            Damage = damage,
        };
    }

    private static bool IsDamage(Exception failure) =>
        failure
            is S3Exception { Error: S3Error.NoSuchBucket }
                or CairnException { Status: CairnStatus.IoError or CairnStatus.NotFound }
                or Google.Protobuf.InvalidProtocolBufferException;

    private static S3ObjectInfo DescribeObject(ListedItem item)
    {
        ObjectRecord? record = item.Object;
        if (record is null)
        {
            // The item is a common prefix.
            return new S3ObjectInfo(item.Key, Bytes: null, Modified: null, Etag: null);
        }

        DateTimeOffset modified = Timestamp.FromUnixMs(record.ModifiedMs);
        return new S3ObjectInfo(item.Key, record.Size, modified, record.Etag);
    }

    /// <summary>Lists all open multipart uploads of a bucket, page by page.</summary>
    private static async Task<IReadOnlyList<S3UploadInfo>> DescribeUploadsAsync(
        BucketStore store,
        string bucketName,
        CancellationToken token
    )
    {
        BucketRecord record = await GetBucketAsync(store, bucketName, token);
        Bucket bucket = store.Open(record);

        List<S3UploadInfo> uploads = [];
        ListingQuery query = new(ListingKind.Uploads, PageSize);
        while (true)
        {
            BucketListing page = await bucket.ListAsync(query, token);
            foreach (ListedItem item in page.Items)
            {
                S3UploadInfo upload = await DescribeUploadAsync(bucket, item, token);
                uploads.Add(upload);
            }

            if (!page.IsTruncated)
            {
                return uploads;
            }

            S3UploadInfo last = uploads[^1];
            query = query with { AfterKey = last.Key, AfterId = last.Id };
        }
    }

    private static async Task<S3UploadInfo> DescribeUploadAsync(Bucket bucket, ListedItem item, CancellationToken token)
    {
        ObjectRecord upload = item.Object!;
        List<PartRecord> parts = await bucket.Uploads.ListPartsAsync(
            item.Key,
            upload.Id,
            after: 0,
            MultipartUploads.MaxParts,
            token
        );
        DateTimeOffset started = Timestamp.FromUnixMs(upload.ModifiedMs);
        long bytes = parts.Sum(static part => part.Blob.Size);
        return new S3UploadInfo(item.Key, upload.Id, item.Initiator, started, parts.Count, bytes);
    }

    /// <summary>Opens the bucket store, runs an action on it, and converts S3 errors to admin errors.</summary>
    internal async Task<T> RunAsync<T>(Func<BucketStore, Task<T>> work, CancellationToken token)
    {
        try
        {
            CairnClient client = await _monitors.GetClientAsync(token);
            BucketStore store = await BucketStore.OpenAsync(client, new BucketOptions(), token);
            return await work(store);
        }
        catch (S3Exception e)
        {
            // S3 messages are sentences, but this library's messages start in lowercase and have no final period.
            string message = char.ToLowerInvariant(e.Message[0]) + e.Message[1..].TrimEnd('.');
            throw new AdminException(GetErrorCode(e), message, e);
        }
    }

    private static ErrorCode GetErrorCode(S3Exception error)
    {
        if (error.Error == S3Error.EntityAlreadyExists)
        {
            return ErrorCode.AlreadyExists;
        }

        if (error.Error == S3Error.OperationAborted)
        {
            return ErrorCode.ConcurrentChange;
        }

        if (error.Error is S3Error.QuotaExceeded or S3Error.LimitExceeded)
        {
            return ErrorCode.LimitExceeded;
        }

        return (HttpStatusCode)error.HttpStatus switch
        {
            HttpStatusCode.NotFound => ErrorCode.NotFound,
            HttpStatusCode.Conflict => ErrorCode.NotEmpty,
            _ => ErrorCode.InvalidArgument,
        };
    }
}
