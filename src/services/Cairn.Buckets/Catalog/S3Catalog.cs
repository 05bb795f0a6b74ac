using System.Runtime.CompilerServices;
using Cairn.Buckets.Losses;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// The users, access keys and buckets. They are the omap of one object, so any change to them is one atomic operation,
/// and that object's version shows a gateway whether its cache is current.
/// </summary>
public sealed class S3Catalog
{
    // These are the name of the settings entry, and the prefixes of the names of all other entries.
    internal const string Settings = "settings";
    internal const string Users = "user/";
    internal const string RemovedUsers = "removed-user/";
    internal const string Emails = "email/";
    internal const string Keys = "key/";
    internal const string Buckets = "bucket/";
    internal const string Endpoints = "endpoint/";
    internal const string Owned = "owned/";
    internal const string Orphans = "orphan/";

    /// <summary>Makes an await ignore the outcome of its task, and yield even if that task has already ended.</summary>
    private const ConfigureAwaitOptions IgnoreFailureAndYield =
        ConfigureAwaitOptions.SuppressThrowing
        | ConfigureAwaitOptions.ForceYielding
        | ConfigureAwaitOptions.ContinueOnCapturedContext;

    internal static readonly string ObjectName = ServiceObject.S3Catalog.Name;

    private readonly Lock _gate = new();
    private readonly CairnClient _client;
    private readonly PoolContext _pool;
    private readonly KnownLosses _losses;

    /// <summary>The last refresh that has begun to read. It may miss the changes that a new caller must see.</summary>
    private Task<S3CatalogView>? _running;

    /// <summary>
    /// The refresh that waits for the running one. It has read nothing yet, so new callers can share it.
    /// </summary>
    private Task<S3CatalogView>? _queued;

    private S3CatalogView? _view;

    /// <summary>The last loss when <see cref="_view"/> was created.</summary>
    private uint _viewLastLoss;

    internal S3Catalog(CairnClient client, PoolContext pool)
    {
        _client = client;
        _pool = pool;
        _losses = new KnownLosses(client);
    }

    /// <summary>Whether the access keys of release 0.1 have been sealed, so that no plain secret is accepted.</summary>
    public bool IsAdopted => ServiceKeyOwner.S3.FindTrust(_client.Map) is not null;

    /// <summary>
    /// The ID that access keys and buckets must have to be in effect. Each lockout chooses a new one at random, after
    /// the thief has lost the ability to write records.
    /// </summary>
    public ulong LockoutId => ServiceKeyOwner.S3.FindTrust(_client.Map)?.LockoutId ?? 0;

    /// <summary>
    /// Whether an access key predates the last lockout, or was written by a client without the service key.
    /// </summary>
    public bool IsRevoked(AccessKeyRecord key) =>
        key.LockoutId != LockoutId || (AccessKeySecrets.IsPlain(key) && IsAdopted);

    /// <summary>Whether a bucket predates the last lockout, and has not been approved since.</summary>
    public bool IsSuspended(BucketRecord bucket) => bucket.LockoutId != LockoutId;

    public static S3Exception CreateNoSuchBucket(string name) =>
        new(S3Error.NoSuchBucket, $"The bucket '{name}' does not exist.");

    /// <summary>Throws unless the record that has a name now is the one that a reference was resolved to.</summary>
    /// <param name="kind">What the name stands for, such as "user".</param>
    /// <param name="currentId">The ID in the record.</param>
    public static void RequireIdentity(string kind, ResourceReference reference, string currentId)
    {
        if (!reference.RefersTo(currentId))
        {
            throw new S3Exception(
                S3Error.OperationAborted,
                $"The name '{reference}' now refers to another {kind}, so nothing was changed."
            );
        }
    }

    /// <summary>
    /// Returns a view that includes every change that completed before this call. Concurrent callers share one read.
    /// </summary>
    public Task<S3CatalogView> GetViewAsync()
    {
        lock (_gate)
        {
            _queued ??= RefreshAsync(_running ?? Task.CompletedTask);
            return _queued;
        }
    }

    /// <summary>
    /// Creates the catalog if necessary, and returns the ID of the pool for new buckets, or 0 if there is none yet.
    /// </summary>
    public async Task<long> InitializeAsync(CancellationToken token)
    {
        await _pool.CreateAsync(ObjectName, exclusive: false, token);

        byte[]? raw = await ReadAsync(Settings, token);
        SettingsRecord? settings = Parse<SettingsRecord>(raw);
        return settings?.DataPool ?? 0;
    }

    /// <summary>Changes the settings, and creates them if necessary.</summary>
    /// <param name="change">Can be called several times.</param>
    public Task<SettingsRecord> ConfigureAsync(Action<SettingsRecord> change, CancellationToken token)
    {
        return UpdateAsync(ApplyAsync, token);

        async Task<SettingsRecord> ApplyAsync(CatalogTransaction transaction)
        {
            SettingsRecord settings = await transaction.GetAsync<SettingsRecord>(Settings) ?? new();
            change(settings);
            transaction.Set(Settings, settings);
            return settings;
        }
    }

    /// <summary>
    /// Removes the entries that no gateway would have written. An unreadable one would make every listing of its kind
    /// fail, and the others would let one name act on the data of another.
    /// </summary>
    /// <returns>The number of entries that were removed.</returns>
    public async Task<int> RemoveInvalidAsync(CancellationToken token)
    {
        // The entries are listed by name, so all buckets come before the orphans.
        HashSet<string> bucketIds = [];
        int count = 0;
        await foreach ((string name, byte[] raw) in _pool.EnumerateOmapAsync(ObjectName, new OmapQuery(), token))
        {
            IMessage? record = TryParseEntry(name, raw);
            if (record is null || !IsConsistent(name, record, bucketIds))
            {
                await _pool.RemoveOmapKeysAsync(ObjectName, [name], token);
                count++;
            }
            else if (record is BucketRecord bucket)
            {
                bucketIds.Add(bucket.Id);
            }
        }

        return count;
    }

    /// <summary>
    /// Removes the record of a bucket whose objects belong to another bucket with the same ID. The objects are kept.
    /// </summary>
    public Task RemoveAliasAsync(BucketRecord alias, CancellationToken token)
    {
        return UpdateAsync(ApplyAsync, token);

        async Task<BucketRecord> ApplyAsync(CatalogTransaction transaction)
        {
            BucketRecord current = await transaction.GetBucketAsync(alias);
            UserRecord? owner = await transaction.GetAsync<UserRecord>(Users + current.Owner);
            if (owner is { Buckets: > 0 })
            {
                owner.Buckets--;
                transaction.Set(Users + current.Owner, owner);
            }

            transaction.Remove(Buckets + current.Name);
            transaction.Remove(GetOwnedPrefix(current.Owner) + current.Name);
            return current;
        }
    }

    public IAsyncEnumerable<UserRecord> ListUsersAsync(CancellationToken token) =>
        ListAsync<UserRecord>(Users, after: "", token);

    /// <summary>Lists the access keys of all users, by their IDs.</summary>
    public async IAsyncEnumerable<KeyValuePair<string, AccessKeyRecord>> ListKeysAsync(
        [EnumeratorCancellation] CancellationToken token
    )
    {
        OmapQuery query = new() { Prefix = Keys, After = Keys };
        await foreach ((string name, byte[] raw) in _pool.EnumerateOmapAsync(ObjectName, query, token))
        {
            yield return new(name[Keys.Length..], AccessKeyRecord.Parser.ParseFrom(raw));
        }
    }

    public IAsyncEnumerable<BucketRecord> ListBucketsAsync(CancellationToken token) =>
        ListAsync<BucketRecord>(Buckets, after: "", token);

    public IAsyncEnumerable<EndpointRecord> ListEndpointsAsync(CancellationToken token) =>
        ListAsync<EndpointRecord>(Endpoints, after: "", token);

    /// <summary>Lists the buckets of a user whose names come after a given one.</summary>
    public IAsyncEnumerable<ReferenceRecord> ListOwnedAsync(string user, string after, CancellationToken token) =>
        ListAsync<ReferenceRecord>(GetOwnedPrefix(user), after, token);

    /// <summary>Changes the current record of a bucket in a transaction, and returns the new record.</summary>
    /// <param name="change">Modifies a copy of the record. It is called again after each conflict.</param>
    public Task<BucketRecord> UpdateBucketAsync(
        BucketRecord bucket,
        Action<BucketRecord> change,
        CancellationToken token
    )
    {
        return UpdateAsync(ApplyAsync, token);

        async Task<BucketRecord> ApplyAsync(CatalogTransaction transaction)
        {
            BucketRecord old = await transaction.GetBucketAsync(bucket);
            BucketRecord next = old.Clone();
            change(next);

            if (!next.Equals(old))
            {
                transaction.Set(Buckets + next.Name, next);
            }

            return next;
        }
    }

    /// <summary>Returns the prefix of the entries that refer to the buckets of a user.</summary>
    internal static string GetOwnedPrefix(string user) => $"{Owned}{user}/";

    /// <summary>Parses an entry, or returns null if it is missing.</summary>
    internal static T? Parse<T>(byte[]? raw)
        where T : class, IMessage, new()
    {
        if (raw is null)
        {
            return null;
        }

        T record = new();
        record.MergeFrom(raw);
        return record;
    }

    /// <summary>Reads an entry without using the cache, or returns null if it is missing.</summary>
    internal async Task<byte[]?> ReadAsync(string name, CancellationToken token)
    {
        var values = await _pool.GetOmapAsync(ObjectName, [name], token);
        return values.GetValueOrDefault(name);
    }

    /// <summary>
    /// Lists the indexes that belong to no bucket, because the bucket was removed or is being created.
    /// </summary>
    internal IAsyncEnumerable<OrphanRecord> ListOrphansAsync(CancellationToken token) =>
        ListAsync<OrphanRecord>(Orphans, after: "", token);

    /// <summary>Runs a transaction, and repeats it until it commits without a conflict.</summary>
    /// <param name="decide">Reads and changes entries. It can be called several times.</param>
    internal async Task<T> UpdateAsync<T>(Func<CatalogTransaction, Task<T>> decide, CancellationToken token)
    {
        while (true)
        {
            CatalogTransaction transaction = new(this, token);
            T result = await decide(transaction);
            if (!transaction.HasChanges)
            {
                return result;
            }

            try
            {
                await _pool.OperateAsync(ObjectName, transaction.Operation, token);
                return result;
            }
            catch (ConditionFailedException)
            {
                // Another transaction has changed an entry that this one has read, so this one starts again.
            }
        }
    }

    /// <summary>Parses an entry as the kind of record that its name stands for, or returns null if that fails.</summary>
    private static IMessage? TryParseEntry(string name, byte[] raw)
    {
        string prefix = name[..(name.IndexOf('/', StringComparison.Ordinal) + 1)];
        IMessage record = prefix switch
        {
            Users => new UserRecord(),
            Keys => new AccessKeyRecord(),
            Buckets => new BucketRecord(),
            Orphans => new OrphanRecord(),
            Endpoints => new EndpointRecord(),
            RemovedUsers or Emails or Owned => new ReferenceRecord(),
            _ => name == Settings ? new SettingsRecord() : new Google.Protobuf.WellKnownTypes.Empty(),
        };
        try
        {
            record.MergeFrom(raw);
            return record;
        }
        catch (InvalidProtocolBufferException)
        {
            return null;
        }
    }

    /// <summary>Whether a record describes what its entry is named after.</summary>
    /// <param name="bucketIds">The IDs of the existing buckets.</param>
    private static bool IsConsistent(string name, IMessage record, HashSet<string> bucketIds)
    {
        switch (record)
        {
            case UserRecord user:
                return name == Users + user.Name;

            case BucketRecord bucket:
                return name == Buckets + bucket.Name && IsValidBucketId(bucket.Id);

            case EndpointRecord endpoint:
                return name == Endpoints + endpoint.Name;

            case OrphanRecord orphan:
                // Maintenance removes the index of an orphan, so that must not be the index of a bucket.
                string id = orphan.Bucket?.Id ?? "";
                return name == Orphans + id && IsValidBucketId(id) && !bucketIds.Contains(id);

            default:
                return true;
        }
    }

    /// <summary>An ID is part of object names. With other characters, it could name the objects of another bucket.</summary>
    private static bool IsValidBucketId(string id) => id.Length > 0 && id.All(char.IsAsciiLetterOrDigit);

    private async IAsyncEnumerable<T> ListAsync<T>(
        string prefix,
        string after,
        [EnumeratorCancellation] CancellationToken token
    )
        where T : class, IMessage, new()
    {
        OmapQuery query = new() { Prefix = prefix, After = prefix + after };
        await foreach ((_, byte[] raw) in _pool.EnumerateOmapAsync(ObjectName, query, token))
        {
            yield return Parse<T>(raw)!;
        }
    }

    /// <summary>
    /// Waits for the previous refresh, reads the catalog's version, and returns a view of that version.
    /// </summary>
    /// <remarks>Refreshes run one after the other, so <see cref="_view"/> needs no lock.</remarks>
    private async Task<S3CatalogView> RefreshAsync(Task previous)
    {
        // Yielding lets GetViewAsync store this task as the queued refresh, which callers share until it starts.
        await previous.ConfigureAwait(IgnoreFailureAndYield);
        MarkQueuedRefreshAsRunning();

        // A view caches records, so it is kept for as long as the catalog is unchanged. Some records can be newer
        // than its version, so a rollback to exactly that version must discard it too.
        ObjectInfo info = await _pool.StatAsync(ObjectName);
        uint lastLoss = _losses.Last;
        if (_view is null || _view.Version != info.Version || _viewLastLoss != lastLoss)
        {
            _viewLastLoss = lastLoss;
            _view = new S3CatalogView(this, info.Version);
        }

        return _view;
    }

    /// <summary>Makes later callers queue a new refresh, because this one may read before they arrive.</summary>
    private void MarkQueuedRefreshAsRunning()
    {
        lock (_gate)
        {
            _running = _queued;
            _queued = null;
        }
    }
}
