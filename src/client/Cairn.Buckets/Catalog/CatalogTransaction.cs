namespace Cairn.Buckets.Catalog;

/// <summary>
/// Reads and changes entries of the catalog. The changes are applied only if nothing that was read has changed.
/// </summary>
internal sealed class CatalogTransaction(S3Catalog catalog, CancellationToken token)
{
    /// <summary>Stays below the limit on the omap entries in one operation, which is 224 KiB.</summary>
    private const int MaxRecordBytes = 200 << 10;

    public ObjectOperation Operation { get; } = new ObjectOperation().AssertExists();

    public bool HasChanges { get; private set; }

    public async Task<T?> GetAsync<T>(string name)
        where T : class, IMessage, new()
    {
        byte[]? raw = await catalog.ReadAsync(name, token);
        Operation.CompareOmap(name, ValueComparison.Equal, raw);
        return S3Catalog.Parse<T>(raw);
    }

    public async Task<UserRecord> GetUserAsync(string name) =>
        await GetAsync<UserRecord>(S3Catalog.Users + name)
        ?? throw new S3Exception(S3Error.NoSuchUser, $"The user '{name}' does not exist.");

    /// <summary>Gets the current record of a bucket, unless the name now belongs to another.</summary>
    public async Task<BucketRecord> GetBucketAsync(BucketRecord known) =>
        await GetAsync<BucketRecord>(S3Catalog.Buckets + known.Name) is { } current && current.Id == known.Id
            ? current
            : throw S3Catalog.CreateNoSuchBucket(known.Name);

    /// <param name="record">Null removes the entry.</param>
    public void Set(string name, IMessage? record)
    {
        HasChanges = true;
        _ = record?.ToByteArray() switch
        {
            null => Operation.RemoveOmapKeys([name]),
            { Length: <= MaxRecordBytes } raw => Operation.SetOmap([new(name, raw)]),
            _ => throw new S3Exception(
                S3Error.MaxMessageLengthExceeded,
                "All configurations of a bucket together are limited to 200 KiB."
            ),
        };
    }
}
