using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// Reads and changes entries of the catalog. The changes are applied only if nothing that was read has changed.
/// </summary>
internal sealed class CatalogTransaction(S3Catalog catalog, CancellationToken token)
{
    /// <summary>
    /// The largest record. It stays below the limit on the omap entries in one operation, which is 224 KiB.
    /// </summary>
    private const int MaxRecordBytes = 200 << 10;

    /// <summary>The comparisons and the changes, in the order in which they were requested.</summary>
    public ObjectOperation Operation { get; } = new ObjectOperation().AssertExists();

    public bool HasChanges { get; private set; }

    /// <summary>Reads an entry, which can be missing, and makes the transaction conditional on the result.</summary>
    public async Task<T?> GetAsync<T>(string name)
        where T : class, IMessage, new()
    {
        byte[]? raw = await catalog.ReadAsync(name, token);
        Operation.CompareOmap(name, ValueComparison.Equal, raw);
        return S3Catalog.Parse<T>(raw);
    }

    /// <exception cref="S3Exception">The user does not exist, or is not the one that was looked up.</exception>
    public async Task<UserRecord> GetUserAsync(ResourceReference reference)
    {
        UserRecord user = await GetAsync<UserRecord>(S3Catalog.Users + reference.Name)
            ?? throw new S3Exception(S3Error.NoSuchUser, $"The user '{reference}' does not exist.");
        S3Catalog.RequireIdentity("user", reference, user.Id);
        return user;
    }

    /// <exception cref="S3Exception">The user has no such key, or it is not the one that was looked up.</exception>
    public async Task<AccessKeyRecord> GetKeyAsync(string user, ResourceReference reference)
    {
        AccessKeyRecord? key = await GetAsync<AccessKeyRecord>(S3Catalog.Keys + reference.Name);
        if (key is null || key.User != user)
        {
            throw new S3Exception(S3Error.NoSuchKey, $"The user '{user}' has no access key '{reference}'.");
        }

        S3Catalog.RequireIdentity("access key", reference, key.Id);
        return key;
    }

    /// <summary>Gets the current record of a bucket.</summary>
    /// <exception cref="S3Exception">The bucket has been removed, even if another one now has its name.</exception>
    public async Task<BucketRecord> GetBucketAsync(BucketRecord known)
    {
        BucketRecord? current = await GetAsync<BucketRecord>(S3Catalog.Buckets + known.Name);
        if (current is null || current.Id != known.Id)
        {
            throw S3Catalog.CreateNoSuchBucket(known.Name);
        }

        return current;
    }

    public void Set(string name, IMessage record)
    {
        HasChanges = true;

        byte[] raw = record.ToByteArray();
        if (raw.Length > MaxRecordBytes)
        {
            throw new S3Exception(
                S3Error.MaxMessageLengthExceeded,
                "All configurations of a bucket together are limited to 200 KiB."
            );
        }

        Operation.SetOmap([new(name, raw)]);
    }

    public void Remove(string name)
    {
        HasChanges = true;
        Operation.RemoveOmapKeys([name]);
    }
}
