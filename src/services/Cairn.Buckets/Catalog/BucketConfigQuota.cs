namespace Cairn.Buckets.Catalog;

/// <summary>
/// Limits the size of the documents, ACLs and notification rules of all buckets of a user. Every transaction passes
/// through here before it commits, so the count follows any change to a bucket's record, including a new owner.
/// </summary>
/// <remarks>
/// A missing count is computed from the user's buckets, which also covers the records of release 0.1. Each transaction
/// that changes a size compares the count, so the buckets cannot change unnoticed during that computation.
/// </remarks>
public static class BucketConfigQuota
{
    /// <summary>This allows a policy of 3 KiB on each of 1,000 buckets.</summary>
    private const long DefaultMaxBytes = 4 << 20;

    /// <summary>A small quota on the size must still allow buckets, each of which has an ACL, and a policy.</summary>
    private const long MinDefaultBytes = 64 << 10;

    /// <summary>The number of records that are read at once. Each can have 200 KiB.</summary>
    private const int BatchRecords = 16;

    /// <summary>Returns the number of bytes with which a bucket counts.</summary>
    public static long GetSize(BucketRecord bucket)
    {
        BucketRecord configuration = new()
        {
            Documents = { bucket.Documents },
            Grants = { bucket.Grants },
            Notifications = { bucket.Notifications },
        };
        return configuration.CalculateSize();
    }

    /// <summary>Returns the limit in bytes: the one that has been set, or else the default, up to the user's quota.</summary>
    public static long GetLimit(UserRecord user)
    {
        if (user.HasMaxConfigBytes)
        {
            return user.MaxConfigBytes;
        }

        if (user.Quota is { HasMaxBytes: true })
        {
            return Math.Clamp(user.Quota.MaxBytes, MinDefaultBytes, DefaultMaxBytes);
        }

        return DefaultMaxBytes;
    }

    /// <summary>Adds the changes of the counts to a transaction that has made all of its own changes.</summary>
    /// <exception cref="S3Exception">A user's count would grow, and exceed the limit.</exception>
    internal static async Task ApplyAsync(CatalogTransaction transaction, PoolContext pool, CancellationToken token)
    {
        SortedDictionary<string, long> growthByUser = new(StringComparer.Ordinal);
        foreach (string name in transaction.ChangedNames.Where(IsBucket))
        {
            AddSize(growthByUser, await transaction.GetAsync<BucketRecord>(name), sign: -1);
            AddSize(growthByUser, transaction.GetChanged<BucketRecord>(name), sign: 1);
        }

        foreach ((string user, long growth) in growthByUser.Where(static entry => entry.Value != 0))
        {
            string name = S3Catalog.ConfigSizes + user;
            ConfigSizeRecord? stored = await transaction.GetAsync<ConfigSizeRecord>(name);
            long oldBytes = stored?.Bytes ?? await CountAsync(pool, user, token);
            long newBytes = oldBytes + growth;
            if (growth > 0)
            {
                await RequireRoomAsync(transaction, user, newBytes);
            }

            if (newBytes > 0)
            {
                transaction.Set(name, new ConfigSizeRecord { Bytes = newBytes });
            }
            else
            {
                transaction.Remove(name);
            }
        }
    }

    private static bool IsBucket(string name) => name.StartsWith(S3Catalog.Buckets, StringComparison.Ordinal);

    private static void AddSize(SortedDictionary<string, long> growthByUser, BucketRecord? bucket, int sign)
    {
        if (bucket is not null)
        {
            growthByUser[bucket.Owner] = growthByUser.GetValueOrDefault(bucket.Owner) + (sign * GetSize(bucket));
        }
    }

    private static async Task RequireRoomAsync(CatalogTransaction transaction, string user, long bytes)
    {
        UserRecord? owner = await transaction.GetAsync<UserRecord>(S3Catalog.Users + user);
        long limit = GetLimit(owner ?? new UserRecord());
        if (bytes > limit)
        {
            throw new S3Exception(
                S3Error.QuotaExceeded,
                $"The configurations of the buckets of '{user}' would take {bytes} bytes, and the limit is {limit}; "
                    + "remove some, or have it raised with 'cairn s3 user set USER --max-config-size BYTES'."
            );
        }
    }

    /// <summary>Adds up the stored buckets of a user. It reads the catalog itself, because a mirror can be behind.</summary>
    private static async Task<long> CountAsync(PoolContext pool, string user, CancellationToken token)
    {
        string prefix = S3Catalog.GetOwnedPrefix(user);
        OmapQuery owned = new() { Prefix = prefix, KeysOnly = true };
        IAsyncEnumerable<string> names = pool.EnumerateOmapAsync(S3Catalog.ObjectName, owned, token)
            .Select(entry => S3Catalog.Buckets + entry.Key[prefix.Length..]);

        long bytes = 0;
        await foreach (string[] batch in names.Chunk(BatchRecords))
        {
            IReadOnlyDictionary<string, byte[]> records = await pool.GetOmapAsync(S3Catalog.ObjectName, batch, token);
            bytes += records
                .Values.Select(static raw => BucketRecord.Parser.ParseFrom(raw))
                .Where(bucket => bucket.Owner == user)
                .Sum(GetSize);
        }

        return bytes;
    }
}
