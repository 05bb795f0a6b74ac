namespace Cairn.Buckets.Catalog;

/// <summary>
/// Reads the catalog as of one version or later, and caches the results. The records are shared, and must not be
/// changed.
/// </summary>
public sealed class S3CatalogView
{
    private readonly BoundedCache<IMessage> _records = new(4096);
    private readonly S3Catalog _catalog;

    internal S3CatalogView(S3Catalog catalog, ObjectVersion version) => (_catalog, Version) = (catalog, version);

    internal ObjectVersion Version { get; }

    public async Task<SettingsRecord> GetSettingsAsync(CancellationToken token) =>
        (await FindAsync<SettingsRecord>(S3Catalog.Settings, "", token))!;

    public ValueTask<UserRecord?> FindUserAsync(string name, CancellationToken token) =>
        FindAsync<UserRecord>(S3Catalog.Users, name, token);

    public async Task<string?> FindUserByEmailAsync(string email, CancellationToken token) =>
        (await FindAsync<ReferenceRecord>(S3Catalog.Emails, email.ToLowerInvariant(), token))?.Name;

    public ValueTask<AccessKeyRecord?> FindKeyAsync(string id, CancellationToken token) =>
        FindAsync<AccessKeyRecord>(S3Catalog.Keys, id, token);

    public ValueTask<BucketRecord?> FindBucketAsync(string name, CancellationToken token) =>
        FindAsync<BucketRecord>(S3Catalog.Buckets, name, token);

    /// <summary>
    /// Refuses a request whose access key has been removed, or whose user has been suspended, since it began.
    /// </summary>
    /// <param name="key">Null if the request is anonymous.</param>
    public async Task RequireValidAsync((string Id, AccessKeyRecord Record)? key, CancellationToken token)
    {
        if (
            key is var (id, record)
            && (
                !record.Equals(await FindKeyAsync(id, token))
                || (await FindUserAsync(record.User, token))?.IsSuspended != false
            )
        )
        {
            throw new S3Exception(
                S3Error.AccessDenied,
                "The access key was removed, or its user was suspended, during the request."
            );
        }
    }

    private async ValueTask<T?> FindAsync<T>(string kind, string name, CancellationToken token)
        where T : class, IMessage, new() =>
        name.Length > 255
            ? null
            : (T?)_records.Find(kind + name)
                ?? (
                    S3Catalog.Parse<T>(await _catalog.ReadAsync(kind + name, token)) is { } found
                        ? (T)_records.Add(kind + name, found)
                        : null
                );
}
