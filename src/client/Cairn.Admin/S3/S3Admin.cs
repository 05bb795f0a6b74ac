using System.Security.Cryptography;
using Cairn.Admin.Auth;
using Cairn.Admin.Connection;
using Cairn.Admin.Pools;
using Cairn.Buckets;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Client;
using Cairn.Common;
using Cairn.Messaging;
using Grpc.Core;

namespace Cairn.Admin.S3;

/// <summary>
/// Manages the users, access keys and quotas of the S3 gateway. A change applies to every gateway's next request.
/// </summary>
/// <remarks>This needs the OSD capability <c>allow rw pool=s3</c>.</remarks>
public sealed class S3Admin
{
    /// <summary>
    /// The client that all gateways authenticate as. They share its secrets, which are the keys for SSE-S3.
    /// </summary>
    public const string Client = "client.s3";

    private const string DefaultDataPool = "s3-data";
    private const int DefaultMaxBuckets = 1000;

    private readonly MonitorConnection _monitors;

    internal S3Admin(MonitorConnection monitors) => _monitors = monitors;

    /// <summary>
    /// Creates the pools, the catalog, the gateways' client and its certificate for this host, unless they exist.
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
        CairnClient client = await _monitors.GetClientAsync(cancellationToken);
        PoolContext? data = dataPool is null ? null : await client.OpenPoolAsync(dataPool, cancellationToken);
        AuthAdmin auth = new(_monitors);
        ClientInfo? existing = (await auth.ListClientsAsync(cancellationToken)).FirstOrDefault(static info =>
            info.Entity == Client
        );
        if (
            existing is not null
            && !(await _monitors.GetMapAsync(cancellationToken)).Pools.Values.Any(static pool =>
                pool.Name == BucketStore.Name
            )
        )
        {
            throw new AdminException(
                ErrorCode.PoolNotFound,
                $"{Client} exists, but the pool s3 with its users and buckets does not; if it was renamed, run "
                    + "'cairn pool rename NAME s3', and to start without any buckets, run 'cairn pool create s3'"
            );
        }

        BucketStore store = new(
            client,
            await new PoolAdmin(_monitors).OpenOrCreateAsync(BucketStore.Name, cancellationToken),
            new()
        );
        long current = await store.Catalog.InitializeAsync(cancellationToken);
        data ??=
            current == 0 ? await new PoolAdmin(_monitors).OpenOrCreateAsync(DefaultDataPool, cancellationToken)
            : (await _monitors.GetMapAsync(cancellationToken)).Pools.ContainsKey(current) ? client.OpenPool(current)
            : throw new AdminException(
                ErrorCode.PoolNotFound,
                "the data pool has been removed; choose another with --data-pool"
            );

        // Older buckets may be in other pools.
        HashSet<long> used = await store
            .Catalog.ListBucketsAsync(cancellationToken)
            .Select(static bucket => bucket.DataPool)
            .Append(data.PoolId)
            .ToHashSetAsync(null, cancellationToken);
        IEnumerable<string> grants = (await _monitors.GetMapAsync(cancellationToken))
            .Pools.Values.Where(pool => used.Contains(pool.Id))
            .Select(static pool => $"allow rw pool={pool.Name} namespace={BucketStore.Name}")
            .Prepend($"allow rw pool={BucketStore.Name}");
        await auth.EditGrantsAsync(Client, static _ => ["allow rx"], grants.Union, cancellationToken);

        // The key for SSE-S3 is a secret of the client, so a new client has none.
        await store.Catalog.ConfigureAsync(
            settings =>
                (settings.DataPool, settings.MasterKey) = (data.PoolId, existing is null ? "" : settings.MasterKey),
            cancellationToken
        );
        IssuedCertificate issued = await auth.IssueForServiceAsync(Client, tlsDirectory, cancellationToken);
        return new(BucketStore.Name, data.PoolName, Client, issued.TlsDirectory);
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
        S3Credentials key = CreateCredentials(name);
        UserRecord user = new() { Name = name, MaxBuckets = DefaultMaxBuckets };
        Apply(settings ?? new(), user);
        await RunAsync(
            store => store.Users.CreateAsync(user, key.AccessKey, key.SecretKey, reuseName, cancellationToken),
            cancellationToken
        );
        return key;
    }

    /// <summary>Changes a user.</summary>
    public async Task<S3User> SetUserAsync(
        string name,
        S3UserSettings settings,
        CancellationToken cancellationToken = default
    ) =>
        Describe(
            await RunAsync(
                store => store.Users.UpdateAsync(name, user => Apply(settings, user), cancellationToken),
                cancellationToken
            )
        );

    /// <summary>Removes a user who owns no buckets, and the user's keys.</summary>
    public async Task<S3User> RemoveUserAsync(string name, CancellationToken cancellationToken = default) =>
        Describe(await RunAsync(store => store.Users.RemoveAsync(name, cancellationToken), cancellationToken));

    /// <summary>Lists the users by name.</summary>
    public async Task<IReadOnlyList<S3User>> ListUsersAsync(CancellationToken cancellationToken = default) =>
        await RunAsync(
            async store =>
                await store.Catalog.ListUsersAsync(cancellationToken).Select(Describe).ToListAsync(cancellationToken),
            cancellationToken
        );

    /// <summary>Adds an access key to a user, who can have 100.</summary>
    /// <param name="existing">An access key and its secret from another system, or null to generate them.</param>
    public async Task<S3Credentials> AddKeyAsync(
        string user,
        (string AccessKey, string SecretKey)? existing = null,
        CancellationToken cancellationToken = default
    )
    {
        S3Credentials key = existing is var (id, secret) ? new(user, id, secret) : CreateCredentials(user);
        await RunAsync(
            store => store.Users.AddKeyAsync(user, key.AccessKey, key.SecretKey, cancellationToken),
            cancellationToken
        );
        return key;
    }

    /// <summary>Removes an access key, which also invalidates the URLs that were presigned with it.</summary>
    public async Task<S3User> RemoveKeyAsync(
        string user,
        string accessKey,
        CancellationToken cancellationToken = default
    ) =>
        Describe(
            await RunAsync(store => store.Users.RemoveKeyAsync(user, accessKey, cancellationToken), cancellationToken)
        );

    /// <summary>Replaces the quota for all buckets of a user together.</summary>
    public Task<S3Quota> SetUserQuotaAsync(string user, S3Quota quota, CancellationToken cancellationToken = default) =>
        RunAsync(
            async store =>
            {
                await store.Users.UpdateAsync(user, record => record.Quota = ToRecord(quota), cancellationToken);
                await DescribeBucketsAsync(store, user, publish: true, cancellationToken);
                return quota;
            },
            cancellationToken
        );

    /// <summary>Replaces the quota of a bucket.</summary>
    public Task<S3Quota> SetBucketQuotaAsync(
        string bucket,
        S3Quota quota,
        CancellationToken cancellationToken = default
    ) =>
        RunAsync(
            async store =>
            {
                BucketRecord record = await store.Catalog.UpdateBucketAsync(
                    await GetBucketAsync(store, bucket, cancellationToken),
                    b => b.Quota = ToRecord(quota),
                    cancellationToken
                );
                await store.Open(record).GetUsageAsync(publish: true, cancellationToken);
                return quota;
            },
            cancellationToken
        );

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
        ILookup<string, S3BucketInfo> owned = (await ListBucketsAsync(null, cancellationToken)).ToLookup(
            static bucket => bucket.Owner
        );
        return
        [
            .. from user in await ListUsersAsync(cancellationToken)
            let buckets = owned[user.Name]
            select new S3UserUsage(
                user.Name,
                buckets.Count(),
                buckets.Sum(static b => b.Objects),
                buckets.Sum(static b => b.Bytes),
                user.Quota
            ),
        ];
    }

    /// <summary>Lists up to 1000 objects and common prefixes of a bucket, with "/" as the delimiter.</summary>
    /// <param name="after">The last key of the previous page.</param>
    public Task<S3ObjectPage> ListObjectsAsync(
        string bucket,
        string prefix = "",
        string after = "",
        CancellationToken cancellationToken = default
    ) =>
        RunAsync(
            async store =>
            {
                BucketListing page = await store
                    .Open(await GetBucketAsync(store, bucket, cancellationToken))
                    .ListAsync(new(ListingKind.Objects, 1000, prefix, "/", after), cancellationToken);
                IEnumerable<S3ObjectInfo> objects = page.Items.Select(static item =>
                    item.Object is { } found
                        ? new S3ObjectInfo(
                            item.Key,
                            found.Size,
                            DateTimeOffset.FromUnixTimeMilliseconds(found.ModifiedMs),
                            found.Etag
                        )
                        : new S3ObjectInfo(item.Key, null, null, null)
                );
                return new S3ObjectPage([.. objects], page.IsTruncated);
            },
            cancellationToken
        );

    /// <summary>Lists the open multipart uploads of a bucket. Their parts take space until they are aborted.</summary>
    public Task<IReadOnlyList<S3UploadInfo>> ListUploadsAsync(
        string bucket,
        CancellationToken cancellationToken = default
    ) =>
        RunAsync<IReadOnlyList<S3UploadInfo>>(
            async store =>
            {
                Bucket opened = store.Open(await GetBucketAsync(store, bucket, cancellationToken));
                List<S3UploadInfo> uploads = [];
                for (ListingQuery? query = new(ListingKind.Uploads, 1000); query is not null; )
                {
                    BucketListing page = await opened.ListAsync(query, cancellationToken);
                    foreach ((string key, ObjectRecord? upload, _, string initiator) in page.Items)
                    {
                        List<PartRecord> parts = await opened.Uploads.ListPartsAsync(
                            key,
                            upload!.Id,
                            0,
                            MultipartUploads.MaxParts,
                            cancellationToken
                        );
                        uploads.Add(
                            new(
                                key,
                                upload.Id,
                                initiator,
                                DateTimeOffset.FromUnixTimeMilliseconds(upload.ModifiedMs),
                                parts.Count,
                                parts.Sum(static p => p.Blob.Size)
                            )
                        );
                    }

                    query = page.IsTruncated
                        ? query with
                        {
                            AfterKey = uploads[^1].Key,
                            AfterId = uploads[^1].Id,
                        }
                        : null;
                }

                return uploads;
            },
            cancellationToken
        );

    /// <summary>Returns the present time on the clock of each monitor that answers within three seconds.</summary>
    /// <returns>Nothing unless a majority has answered.</returns>
    public async Task<IReadOnlyList<DateTimeOffset>> GetMonitorTimesAsync(CancellationToken cancellationToken = default)
    {
        TimeProvider time = _monitors.Time;
        CallOptions call = new(
            deadline: time.GetDeadline(TimeSpan.FromSeconds(3)),
            cancellationToken: cancellationToken
        );
        Task<(long Ms, long At)>[] probes =
        [
            .. _monitors.Clients.Select(async monitor =>
                ((await monitor.ProbeAsync(new(), call)).UnixMs, time.GetTimestamp())
            ),
        ];
        await Task.WhenAll((Task[])probes).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        cancellationToken.ThrowIfCancellationRequested();
        (long Ms, long At)[] replies = await Task.WhenAll(probes.Where(static probe => probe.IsCompletedSuccessfully));
        return 2 * replies.Length <= probes.Length
            ? []
            :
            [
                .. replies.Select(reply =>
                    DateTimeOffset.FromUnixTimeMilliseconds(reply.Ms) + time.GetElapsedTime(reply.At)
                ),
            ];
    }

    private static S3Credentials CreateCredentials(string user) =>
        new(
            user,
            RandomNumberGenerator.GetString("ABCDEFGHIJKLMNOPQRSTUVWXYZ234567", 20),
            RandomNumberGenerator.GetString("ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789", 40)
        );

    private static void Apply(S3UserSettings settings, UserRecord user) =>
        (user.DisplayName, user.Email, user.MaxBuckets, user.IsSuspended) = (
            settings.DisplayName ?? user.DisplayName,
            settings.Email ?? user.Email,
            settings.MaxBuckets ?? user.MaxBuckets,
            settings.IsSuspended ?? user.IsSuspended
        );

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
        );

    private static S3Quota FromRecord(QuotaRecord? quota) =>
        new(
            quota is { HasMaxBytes: true } ? quota.MaxBytes : null,
            quota is { HasMaxObjects: true } ? quota.MaxObjects : null
        );

    private static QuotaRecord? ToRecord(S3Quota quota) =>
        quota switch
        {
            { MaxBytes: < 0 } or { MaxObjects: < 0 } => throw new AdminException(
                ErrorCode.InvalidArgument,
                "a quota cannot be negative"
            ),
            ({ } bytes, { } objects) => new() { MaxBytes = bytes, MaxObjects = objects },
            ({ } bytes, null) => new() { MaxBytes = bytes },
            (null, { } objects) => new() { MaxObjects = objects },
            _ => null,
        };

    private static async Task<BucketRecord> GetBucketAsync(BucketStore store, string name, CancellationToken token) =>
        await (await store.Catalog.GetViewAsync()).FindBucketAsync(name, token)
        ?? throw Buckets.Catalog.S3Catalog.CreateNoSuchBucket(name);

    private static async Task<List<S3BucketInfo>> DescribeBucketsAsync(
        BucketStore store,
        string? user,
        bool publish,
        CancellationToken token
    )
    {
        List<S3BucketInfo> buckets = [];
        await foreach (
            BucketRecord bucket in store
                .Catalog.ListBucketsAsync(token)
                .Where(bucket => (user ?? bucket.Owner) == bucket.Owner)
        )
        {
            BucketUsage usage = await store.Open(bucket).GetUsageAsync(publish, token);
            buckets.Add(
                new(
                    bucket.Name,
                    bucket.Owner,
                    DateTimeOffset.FromUnixTimeMilliseconds(bucket.CreatedMs),
                    $"{bucket.Versioning}".ToLowerInvariant(),
                    usage.Objects,
                    usage.Bytes,
                    FromRecord(bucket.Quota)
                )
            );
        }

        return buckets;
    }

    private async Task<T> RunAsync<T>(Func<BucketStore, Task<T>> work, CancellationToken token)
    {
        try
        {
            return await work(await BucketStore.OpenAsync(await _monitors.GetClientAsync(token), new(), token));
        }
        catch (S3Exception e)
        {
            ErrorCode code =
                e.Error == S3Error.EntityAlreadyExists
                    ? ErrorCode.AlreadyExists
                    : e.HttpStatus switch
                    {
                        404 => ErrorCode.NotFound,
                        409 => ErrorCode.NotEmpty,
                        _ => ErrorCode.InvalidArgument,
                    };
            throw new AdminException(code, char.ToLowerInvariant(e.Message[0]) + e.Message[1..^1], e);
        }
    }
}
