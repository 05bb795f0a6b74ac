using System.Runtime.CompilerServices;
using Cairn.Buckets.Policies;
using Cairn.Common;
using Cairn.Maps.Auth;
using Cairn.Maps.Losses;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// The users, access keys and buckets. They are the omap of one object, so any change to them is one atomic operation,
/// and that object's version shows a gateway whether its cache is current. While its PG is down, views and listings use
/// the <see cref="CatalogMirrors"/>, and changes wait.
/// </summary>
public sealed class S3Catalog
{
    // These are the name of the settings entry, and the prefixes of the names of all other entries.
    internal const string Settings = "settings";
    internal const string ConfigSizes = "config-size/";
    internal const string Users = "user/";
    internal const string RemovedUsers = "removed-user/";
    internal const string Groups = "group/";
    internal const string Roles = "role/";
    internal const string RemovedRoles = "removed-role/";
    internal const string Policies = "policy/";
    internal const string Providers = "oidc-provider/";
    internal const string RemovedProviders = "removed-provider/";
    internal const string Links = "link/";
    internal const string Linked = "linked/";
    internal const string Counts = "count/";
    internal const string Emails = "email/";
    internal const string Keys = "key/";
    internal const string Buckets = "bucket/";
    internal const string Endpoints = "endpoint/";
    internal const string Owned = "owned/";
    internal const string Orphans = "orphan/";

    internal static readonly string ObjectName = ServiceObject.S3Catalog.Name;

    /// <summary>The number of entries that a listing reads at once.</summary>
    private const int PageEntries = 1000;

    private readonly CairnClient _client;
    private readonly PoolContext _pool;
    private readonly BucketOptions _options;
    private readonly CatalogMirrors _mirrors;
    private readonly CatalogWriter _writer;
    private readonly CatalogReader _reader;
    private readonly CatalogViews _views;

    private IReadOnlyList<CommitCondition> _conditions = [];

    internal S3Catalog(CairnClient client, PoolContext pool, BucketOptions options)
    {
        _client = client;
        _pool = pool;
        _options = options;
        _mirrors = new CatalogMirrors(client, pool);
        _writer = new CatalogWriter(pool, options);
        _reader = new CatalogReader(client, pool, _mirrors);
        _views = new CatalogViews(client, pool, _reader);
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

    /// <summary>Whether an identity provider predates the last lockout. Its tokens and sessions are then refused.</summary>
    public bool IsRevoked(ProviderRecord provider) => provider.LockoutId != LockoutId;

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
    public Task<S3CatalogView> GetViewAsync() => _views.GetAsync();

    /// <summary>
    /// Keeps building the mirrors that are missing, and updating those that a change has left behind, until the token is
    /// canceled. Failures go to <see cref="BucketOptions.OnDeferred"/>.
    /// </summary>
    public Task RepairMirrorsAsync(CancellationToken token) =>
        _mirrors.RepairContinuouslyAsync(_options.OnDeferred, token);

    /// <summary>
    /// Creates the catalog if necessary, and returns the ID of the pool for new buckets, or 0 if there is none yet.
    /// </summary>
    public async Task<long> InitializeAsync(CancellationToken token)
    {
        await _pool.CreateAsync(ObjectName, exclusive: false, token);

        byte[]? raw = await ReadAsync(Settings, token);
        SettingsRecord? settings = Parse<SettingsRecord>(raw);
        if (settings is null)
        {
            // A thief who has removed the settings may also have forged the log, and a lockout needs the settings.
            await _writer.ClearLogAsync(token);
        }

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
            if (CatalogLog.IsLogEntry(name))
            {
                continue;
            }

            // No command shows the stored counts, so a forged one would stay unseen. They are computed again when needed.
            if (name.StartsWith(ConfigSizes, StringComparison.Ordinal))
            {
                await _pool.RemoveOmapKeysAsync(ObjectName, [name], token);
                continue;
            }

            // No transaction can write an oversized record back, so it would stop the rest of the lockout.
            IMessage? record = TryParseEntry(name, raw);
            bool isOversized = raw.Length > CatalogTransaction.MaxRecordBytes;
            if (record is null || isOversized || !IsConsistent(name, record, bucketIds))
            {
                await _pool.RemoveOmapKeysAsync(ObjectName, [name], token);
                count++;
            }
            else if (record is BucketRecord bucket)
            {
                bucketIds.Add(bucket.Id);
            }
        }

        await PublishDirectWritesAsync(token);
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
            await BucketStore.ReleaseFromOwnerAsync(transaction, current);
            transaction.Remove(Buckets + current.Name);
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
        await foreach ((string name, byte[] raw) in ListEntriesAsync(Keys, after: "", token))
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

    /// <summary>Lists the buckets of all users, by owner and name.</summary>
    public IAsyncEnumerable<(string Owner, ReferenceRecord Bucket)> ListAllOwnedAsync(CancellationToken token) =>
        ListEntriesAsync(Owned, after: "", token)
            .Select(static entry => (entry.Key.Split('/')[1], ReferenceRecord.Parser.ParseFrom(entry.Value)));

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

    /// <summary>Returns the name of the entry that the principal of a policy stands for. A session stands for its role.</summary>
    internal static string GetEntryOfPrincipal(string principal) =>
        principal.Split('/') switch
        {
            ["assumed-role", string role, _] => Roles + role,
            ["role" or "oidc-provider", _, ..] => principal,
            _ => Users + principal,
        };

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

    /// <summary>Whether the settings exist. They are not parsed, so that a lockout can remove damaged ones.</summary>
    internal async Task<bool> HasSettingsAsync(CancellationToken token)
    {
        CatalogReading reading = await _reader.ReadAsync(static read => read.GetOmapKeys([Settings]), token);
        return reading.Output.Entries.Count > 0;
    }

    /// <summary>Lists the entries with a prefix whose remaining names come after a given one.</summary>
    internal async IAsyncEnumerable<KeyValuePair<string, byte[]>> ListEntriesAsync(
        string prefix,
        string after,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        OmapQuery query = new() { Prefix = prefix, After = prefix + after };
        while (true)
        {
            CatalogReading page = await _reader.ReadAsync(read => read.GetOmapRange(query, PageEntries), token);
            foreach ((string name, ReadOnlyMemory<byte> raw) in page.Output.Entries)
            {
                yield return new(name, raw.ToArray());
            }

            if (!page.Output.More)
            {
                yield break;
            }

            query = query with { After = page.Output.Entries[^1].Key };
        }
    }

    /// <summary>Reads an entry without using the cache or a mirror, or returns null if it is missing.</summary>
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
    /// <remarks>
    /// The mirrors are also updated if the transaction changes nothing or is refused. It may be the repetition of one
    /// whose process was killed after its commit, and the caller then relies on what it has found.
    /// </remarks>
    /// <param name="decide">Reads and changes entries. It can be called several times.</param>
    internal async Task<T> UpdateAsync<T>(Func<CatalogTransaction, Task<T>> decide, CancellationToken token)
    {
        T result;
        try
        {
            result = await CommitAsync(decide, token);
        }
        catch (S3Exception)
        {
            await _mirrors.UpdateAsync(token);
            throw;
        }

        await _mirrors.UpdateAsync(token);
        return result;
    }

    /// <summary>Parses an entry as the kind of record that its name stands for, or returns null if that fails.</summary>
    private static IMessage? TryParseEntry(string name, byte[] raw)
    {
        string prefix = name[..(name.IndexOf('/', StringComparison.Ordinal) + 1)];
        IMessage record = prefix switch
        {
            Users => new UserRecord(),
            Groups => new GroupRecord(),
            Roles => new RoleRecord(),
            Policies => new ManagedPolicyRecord(),
            Providers => new ProviderRecord(),
            Counts => new CountRecord(),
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

            case GroupRecord group:
                return name == Groups + group.Name && IdentityRules.IsValidName(group.Name);

            case RoleRecord role:
                return name == Roles + role.Name && IdentityRules.IsValidName(role.Name);

            case ManagedPolicyRecord policy:
                bool isBuiltIn = BuiltInPolicies.Find(policy.Name) is not null;
                return name == Policies + policy.Name && IdentityRules.IsValidName(policy.Name) && !isBuiltIn;

            case ProviderRecord provider:
                return name == Providers + provider.Name;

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

    /// <inheritdoc cref="BucketStore.WithConditions"/>
    internal S3Catalog WithConditions(IReadOnlyList<CommitCondition> conditions)
    {
        S3Catalog catalog = (S3Catalog)MemberwiseClone();
        catalog._conditions = conditions;
        return catalog;
    }

    internal async IAsyncEnumerable<T> ListAsync<T>(
        string prefix,
        string after,
        [EnumeratorCancellation] CancellationToken token
    )
        where T : class, IMessage, new()
    {
        await foreach ((_, byte[] raw) in ListEntriesAsync(prefix, after, token))
        {
            yield return Parse<T>(raw)!;
        }
    }

    private async Task<T> CommitAsync<T>(Func<CatalogTransaction, Task<T>> decide, CancellationToken token)
    {
        while (true)
        {
            CatalogTransaction transaction = new(this, token);
            T result = await decide(transaction);
            if (!transaction.HasChanges)
            {
                return result;
            }

            foreach (CommitCondition condition in _conditions)
            {
                await condition.RequireAsync(this, transaction, token);
            }

            await BucketConfigQuota.ApplyAsync(transaction, _pool, token);
            bool isCommitted = await _writer.TryCommitAsync(transaction, token);
            if (isCommitted)
            {
                return result;
            }
        }
    }

    /// <summary>Makes mirrors and caches start over, because the log does not show what has been written.</summary>
    private async Task PublishDirectWritesAsync(CancellationToken token)
    {
        await _writer.ClearLogAsync(token);

        // In a full cluster, no mirror has been built since the lockout, which has invalidated the older ones.
        await CommitNothingAsync().SkipIfFullAsync();
        await _mirrors.UpdateAsync(token);

        async Task CommitNothingAsync()
        {
            bool isCommitted = false;
            while (!isCommitted)
            {
                isCommitted = await _writer.TryCommitAsync(new CatalogTransaction(this, token), token);
            }
        }
    }
}
