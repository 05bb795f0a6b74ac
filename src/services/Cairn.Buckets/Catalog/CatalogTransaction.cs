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
    public const int MaxRecordBytes = 200 << 10;

    /// <summary>No entry has a longer name, but a principal in a policy can.</summary>
    private const int MaxNameLength = 512;

    /// <summary>The stored values of the entries that have been read. Null stands for a missing entry.</summary>
    private readonly SortedDictionary<string, byte[]?> _read = new(StringComparer.Ordinal);

    /// <summary>The new values of the entries that are changed. Null stands for a removal.</summary>
    private readonly SortedDictionary<string, byte[]?> _changed = new(StringComparer.Ordinal);

    public bool HasChanges => _changed.Count > 0;

    public IEnumerable<string> ChangedNames => _changed.Keys;

    /// <summary>
    /// Reads an entry, which can be missing, and makes the transaction conditional on the result. It returns the stored
    /// record, regardless of this transaction's changes.
    /// </summary>
    public async Task<T?> GetAsync<T>(string name)
        where T : class, IMessage, new()
    {
        if (!_read.TryGetValue(name, out byte[]? raw))
        {
            raw = await catalog.ReadAsync(name, token);
            _read[name] = raw;
        }

        return S3Catalog.Parse<T>(raw);
    }

    /// <summary>Returns the new record of one of the <see cref="ChangedNames"/>, or null if it is removed.</summary>
    public T? GetChanged<T>(string name)
        where T : class, IMessage, new() => S3Catalog.Parse<T>(_changed[name]);

    /// <exception cref="S3Exception">The user does not exist, or is not the one that was looked up.</exception>
    public async Task<UserRecord> GetUserAsync(ResourceReference reference)
    {
        UserRecord user = await GetAsync<UserRecord>(S3Catalog.Users + reference.Name)
            ?? throw new S3Exception(S3Error.NoSuchEntity, $"The user '{reference}' does not exist.");
        S3Catalog.RequireIdentity("user", reference, user.Id);
        return user;
    }

    /// <exception cref="S3Exception">The user has no such key, or it is not the one that was looked up.</exception>
    public async Task<AccessKeyRecord> GetKeyAsync(string user, ResourceReference reference)
    {
        AccessKeyRecord? key = await GetAsync<AccessKeyRecord>(S3Catalog.Keys + reference.Name);
        if (key is null || key.User != user)
        {
            throw new S3Exception(S3Error.NoSuchEntity, $"The user '{user}' has no access key '{reference}'.");
        }

        S3Catalog.RequireIdentity("access key", reference, key.Id);
        return key;
    }

    /// <summary>Like <see cref="GetAsync"/>, for an entry whose content does not matter.</summary>
    public async Task<bool> ExistsAsync(string name) =>
        name.Length <= MaxNameLength && await GetAsync<Google.Protobuf.WellKnownTypes.Empty>(name) is not null;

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
        byte[] raw = record.ToByteArray();
        if (raw.Length > MaxRecordBytes)
        {
            throw new S3Exception(
                S3Error.MaxMessageLengthExceeded,
                "All configurations of a bucket together are limited to 200 KiB."
            );
        }

        _changed[name] = raw;
    }

    public void Remove(string name) => _changed[name] = null;

    /// <summary>
    /// Adds the comparisons, and then the changes. In that order, they prove to a full OSD what the changes free.
    /// </summary>
    public void AddTo(ObjectOperation operation)
    {
        foreach ((string name, byte[]? raw) in _read)
        {
            operation.CompareOmap(name, ValueComparison.Equal, raw);
        }

        foreach ((string name, byte[]? raw) in _changed)
        {
            if (raw is null)
            {
                operation.RemoveOmapKeys([name]);
            }
            else
            {
                operation.SetOmap([new(name, raw)]);
            }
        }
    }
}
