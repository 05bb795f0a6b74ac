namespace Cairn.Buckets.Catalog;

/// <summary>
/// Reads the catalog as of one version or later, and caches the results. The records are shared, and must not be
/// changed.
/// </summary>
public sealed class S3CatalogView
{
    private const int CachedRecords = 4096;

    /// <summary>No entry has a longer name, so longer names are not looked up.</summary>
    private const int MaxNameLength = 255;

    private readonly BoundedCache<IMessage> _records = new(CachedRecords);
    private readonly S3Catalog _catalog;

    internal S3CatalogView(S3Catalog catalog, ObjectVersion version)
    {
        _catalog = catalog;
        Version = version;
    }

    internal ObjectVersion Version { get; }

    public async Task<SettingsRecord> GetSettingsAsync(CancellationToken token) =>
        (await FindAsync<SettingsRecord>(S3Catalog.Settings, name: "", token))!;

    public ValueTask<UserRecord?> FindUserAsync(string name, CancellationToken token) =>
        FindAsync<UserRecord>(S3Catalog.Users, name, token);

    /// <summary>Returns the name of the user who has an email address, or null if there is none.</summary>
    public async Task<string?> FindUserByEmailAsync(string email, CancellationToken token)
    {
        string address = email.ToLowerInvariant();
        ReferenceRecord? entry = await FindAsync<ReferenceRecord>(S3Catalog.Emails, address, token);
        if (entry is null)
        {
            return null;
        }

        // No command shows these entries, so one that a thief has planted would survive the review after a lockout.
        UserRecord? user = await FindUserAsync(entry.Name, token);
        return user?.Email == address ? user.Name : null;
    }

    public ValueTask<AccessKeyRecord?> FindKeyAsync(string id, CancellationToken token) =>
        FindAsync<AccessKeyRecord>(S3Catalog.Keys, id, token);

    public ValueTask<BucketRecord?> FindBucketAsync(string name, CancellationToken token) =>
        FindAsync<BucketRecord>(S3Catalog.Buckets, name, token);

    public ValueTask<EndpointRecord?> FindEndpointAsync(string name, CancellationToken token) =>
        FindAsync<EndpointRecord>(S3Catalog.Endpoints, name, token);

    /// <summary>
    /// Refuses a request whose access key has been removed, or whose user has been suspended, since it began.
    /// </summary>
    /// <param name="key">Null if the request is anonymous.</param>
    public async Task RequireValidAsync((string Id, AccessKeyRecord Record)? key, CancellationToken token)
    {
        if (key is null)
        {
            return;
        }

        (string id, AccessKeyRecord usedKey) = key.Value;
        AccessKeyRecord? currentKey = await FindKeyAsync(id, token);
        if (currentKey is null || !AccessKeySecrets.IsSameKey(usedKey, currentKey))
        {
            throw CreateAccessRevoked();
        }

        UserRecord? user = await FindUserAsync(usedKey.User, token);
        if (user is null || user.IsSuspended)
        {
            throw CreateAccessRevoked();
        }
    }

    private static S3Exception CreateAccessRevoked() =>
        new(S3Error.AccessDenied, "The access key was removed, or its user was suspended, during the request.");

    /// <summary>
    /// Returns an entry from the cache or the catalog, or null if it is missing. A miss is not cached.
    /// </summary>
    private async ValueTask<T?> FindAsync<T>(string prefix, string name, CancellationToken token)
        where T : class, IMessage, new()
    {
        if (name.Length > MaxNameLength)
        {
            return null;
        }

        string entryName = prefix + name;
        T? cached = (T?)_records.Find(entryName);
        if (cached is not null)
        {
            return cached;
        }

        byte[]? raw = await _catalog.ReadAsync(entryName, token);
        T? record = S3Catalog.Parse<T>(raw);
        if (record is not null)
        {
            _records.Add(entryName, record);
        }

        return record;
    }
}
