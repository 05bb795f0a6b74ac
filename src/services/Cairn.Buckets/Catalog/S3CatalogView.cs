using System.Collections.Concurrent;
using Cairn.Buckets.Policies;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// Reads the catalog with at least the changes that were acknowledged before the view was requested, and caches the
/// results. The records are shared, and must not be changed.
/// </summary>
public sealed class S3CatalogView
{
    /// <summary>No entry has a longer name, so longer names are not looked up.</summary>
    private const int MaxNameLength = 255;

    /// <summary>The reads in progress. All requests need a record at once after it has changed, so they share one.</summary>
    private readonly ConcurrentDictionary<string, Lazy<Task<LoadedEntry>>> _loads = new();

    private readonly CatalogReader _reader;

    internal S3CatalogView(CatalogReader reader, CatalogCache cache, string position)
    {
        _reader = reader;
        Cache = cache;
        Position = position;
    }

    /// <summary>The cache, which later views take over without the entries that have changed.</summary>
    internal CatalogCache Cache { get; }

    /// <summary>The last change in the <see cref="CatalogLog"/> when this view was created.</summary>
    internal string Position { get; }

    public async Task<SettingsRecord> GetSettingsAsync(CancellationToken token) =>
        (await FindAsync<SettingsRecord>(S3Catalog.Settings, name: "", token))!;

    public ValueTask<UserRecord?> FindUserAsync(string name, CancellationToken token) =>
        FindAsync<UserRecord>(S3Catalog.Users, name, token);

    public ValueTask<GroupRecord?> FindGroupAsync(string name, CancellationToken token) =>
        FindAsync<GroupRecord>(S3Catalog.Groups, name, token);

    public ValueTask<RoleRecord?> FindRoleAsync(string name, CancellationToken token) =>
        FindAsync<RoleRecord>(S3Catalog.Roles, name, token);

    /// <summary>Finds a built-in or stored policy.</summary>
    public async ValueTask<ManagedPolicyRecord?> FindPolicyAsync(string name, CancellationToken token) =>
        BuiltInPolicies.Find(name) ?? await FindAsync<ManagedPolicyRecord>(S3Catalog.Policies, name, token);

    /// <summary>Finds an identity provider, even one that <see cref="S3Catalog.IsRevoked(ProviderRecord)"/>.</summary>
    /// <param name="name">See <see cref="ProviderRules.GetName"/>.</param>
    public ValueTask<ProviderRecord?> FindProviderAsync(string name, CancellationToken token) =>
        FindAsync<ProviderRecord>(S3Catalog.Providers, name, token);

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

    /// <summary>Returns an entry from the cache or the catalog, or null if it is missing.</summary>
    internal async ValueTask<T?> FindAsync<T>(string prefix, string name, CancellationToken token)
        where T : class, IMessage, new()
    {
        if (name.Length > MaxNameLength)
        {
            return null;
        }

        string entryName = prefix + name;
        if (Cache.TryGet(entryName, out IMessage? cached))
        {
            return (T?)cached;
        }

        LoadedEntry loaded = await LoadSharedAsync<T>(entryName, token);
        if (!CatalogLog.IsAtLeast(loaded.Position, Position))
        {
            // The mirrors lacked a change when the shared read began, and it may have been acknowledged since.
            loaded = await LoadAsync<T>(entryName, token);
        }

        return (T?)loaded.Record;
    }

    private async Task<LoadedEntry> LoadSharedAsync<T>(string entryName, CancellationToken token)
        where T : class, IMessage, new()
    {
        Lazy<Task<LoadedEntry>> created = new(() => LoadAsync<T>(entryName, CancellationToken.None));
        Lazy<Task<LoadedEntry>> load = _loads.GetOrAdd(entryName, created);
        try
        {
            return await load.Value.WaitAsync(token);
        }
        finally
        {
            _loads.TryRemove(KeyValuePair.Create(entryName, load));
        }
    }

    private async Task<LoadedEntry> LoadAsync<T>(string entryName, CancellationToken token)
        where T : class, IMessage, new()
    {
        CatalogReading reading = await _reader.ReadAsync(read => read.GetOmapKeys([entryName]), token);
        T? record = null;
        if (reading.Output.Entries is [var entry])
        {
            record = new T();
            record.MergeFrom(entry.Value.Span);
        }

        Cache.Add(entryName, record, reading.Position);
        return new LoadedEntry(record, reading.Position);
    }

    private readonly record struct LoadedEntry(IMessage? Record, string Position);
}
