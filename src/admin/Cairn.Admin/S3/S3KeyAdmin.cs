using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Policies;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Admin.S3;

/// <summary>Manages the access keys of S3 users. A change applies to every gateway's next request.</summary>
/// <remarks>This needs the same capabilities as <see cref="S3Admin"/>.</remarks>
public sealed class S3KeyAdmin
{
    private const int MaxSummaryLength = 100;
    private const int MaxLifetimeDays = 36_500;

    private readonly S3Admin _s3;

    internal S3KeyAdmin(S3Admin s3) => _s3 = s3;

    /// <summary>Adds an access key to a user, who can have 100.</summary>
    /// <exception cref="AdminException">The options contradict each other, or name a bucket that does not exist.</exception>
    public Task<S3Credentials> AddAsync(
        ResourceReference user,
        S3KeyOptions options,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunWithLatestMapAsync(AddKeyAsync, cancellationToken);

        async Task<S3Credentials> AddKeyAsync(BucketStore store)
        {
            (NewAccessKey key, S3Credentials credentials) = await PrepareAsync(
                store,
                user.Name,
                options,
                cancellationToken
            );
            await store.Users.AddKeyAsync(user, key, cancellationToken);
            return credentials;
        }
    }

    /// <summary>Lists access keys by ID.</summary>
    /// <param name="user">Their user, or null for all.</param>
    public Task<IReadOnlyList<S3AccessKey>> ListAsync(
        string? user = null,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunWithLatestMapAsync(ListKeysAsync, cancellationToken);

        async Task<IReadOnlyList<S3AccessKey>> ListKeysAsync(BucketStore store)
        {
            if (user is not null)
            {
                // This throws if the user does not exist.
                await store.Users.ResolveAsync(user, cancellationToken);
            }

            S3IdentityReader reader = new(store, cancellationToken);
            return await store
                .Catalog.ListKeysAsync(cancellationToken)
                .Where(entry => user is null || entry.Value.User == user)
                .Select(entry => reader.DescribeKey(entry.Key, entry.Value))
                .ToListAsync(cancellationToken);
        }
    }

    /// <summary>Enables or disables an access key, and with it the URLs that were presigned with it.</summary>
    public Task<S3AccessKey> SetActiveAsync(
        string user,
        ResourceReference accessKey,
        bool isActive,
        CancellationToken cancellationToken = default
    )
    {
        return _s3.RunWithLatestMapAsync(SetAsync, cancellationToken);

        async Task<S3AccessKey> SetAsync(BucketStore store)
        {
            AccessKeyRecord key = await store.Users.SetKeyActiveAsync(user, accessKey, isActive, cancellationToken);
            return new S3IdentityReader(store, cancellationToken).DescribeKey(accessKey.Name, key);
        }
    }

    /// <summary>Checks the options, and returns a key for the catalog together with what its user needs.</summary>
    internal async Task<(NewAccessKey Key, S3Credentials Credentials)> PrepareAsync(
        BucketStore store,
        string user,
        S3KeyOptions options,
        CancellationToken token
    )
    {
        Validate(options);
        foreach (string bucket in options.Buckets)
        {
            // This throws if the name is misspelled. The key could not create the bucket.
            await S3Admin.GetBucketAsync(store, bucket, token);
        }

        (string id, string secret) = options.Existing ?? (NewAccessKey.GenerateId(), NewAccessKey.GenerateSecret());
        NewAccessKey key = new(id, secret, await _s3.GetSealerAsync(token))
        {
            Restriction = CreateRestriction(options),
            RestrictionSummary = PrintableText.Truncate(Summarize(options), MaxSummaryLength),
            ExpiresMs = options.Lifetime is null ? 0 : store.NowMs + (long)options.Lifetime.Value.TotalMilliseconds,
            AllowsShortSecret = options.AllowsShortSecret,
        };
        return (key, new S3Credentials(user, id, secret));
    }

    private static void Validate(S3KeyOptions options)
    {
        if (options.Policy is not null && (options.Buckets.Count > 0 || options.IsReadOnly))
        {
            throw new AdminException(ErrorCode.InvalidArgument, "--policy excludes --bucket, --prefix and --read-only");
        }

        // In the catalog, an empty restriction stands for none.
        if (options.Policy is "" || options.Prefix is "")
        {
            throw new AdminException(ErrorCode.InvalidArgument, "the policy or the prefix of the key is empty");
        }

        if (options.Prefix is not null && options.Buckets.Count == 0)
        {
            throw new AdminException(ErrorCode.InvalidArgument, "--prefix needs --bucket");
        }

        if (options.Lifetime <= TimeSpan.Zero || options.Lifetime > TimeSpan.FromDays(MaxLifetimeDays))
        {
            throw new AdminException(ErrorCode.InvalidArgument, "a key must expire in the future, within 100 years");
        }
    }

    private static string CreateRestriction(S3KeyOptions options)
    {
        if (options.Buckets.Count == 0 && !options.IsReadOnly)
        {
            return options.Policy ?? "";
        }

        return KeyRestrictions.Create(options.Buckets, options.Prefix ?? "", options.IsReadOnly);
    }

    private static string Summarize(S3KeyOptions options)
    {
        if (options.Policy is not null)
        {
            return "by a policy";
        }

        string suffix = options.Prefix is null ? "" : $"/{options.Prefix}";
        IEnumerable<string> places = options.Buckets.Select(bucket => bucket + suffix);
        return string.Join(", ", options.IsReadOnly ? places.Prepend("read-only") : places);
    }
}
