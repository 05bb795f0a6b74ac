using System.Runtime.CompilerServices;

namespace Cairn.Buckets.Catalog;

/// <summary>
/// The users, access keys and buckets. They are the omap of one object, so any change to them is one atomic operation,
/// and that object's version shows a gateway whether its cache is current.
/// </summary>
public sealed class S3Catalog
{
    internal const string Settings = "settings";
    internal const string Users = "user/";
    internal const string RemovedUsers = "removed-user/";
    internal const string Emails = "email/";
    internal const string Keys = "key/";
    internal const string Buckets = "bucket/";
    internal const string Owned = "owned/";
    internal const string Orphans = "orphan/";

    private const string ObjectName = "catalog";

    private readonly Lock _gate = new();
    private readonly PoolContext _pool;
    private Task<S3CatalogView>? _running;
    private Task<S3CatalogView>? _queued;
    private S3CatalogView? _view;

    internal S3Catalog(PoolContext pool) => _pool = pool;

    public static S3Exception CreateNoSuchBucket(string name) =>
        new(S3Error.NoSuchBucket, $"The bucket '{name}' does not exist.");

    /// <summary>
    /// Returns a view that includes every change that completed before this call. Concurrent callers share one read.
    /// </summary>
    public Task<S3CatalogView> GetViewAsync()
    {
        lock (_gate)
        {
            return _queued ??= RefreshAsync(_running ?? Task.CompletedTask);
        }
    }

    /// <summary>
    /// Creates the catalog if necessary, and returns the ID of the pool for new buckets, or 0 if there is none yet.
    /// </summary>
    public async Task<long> InitializeAsync(CancellationToken token)
    {
        await _pool.CreateAsync(BucketMaintenance.ObjectName, exclusive: false, token);
        await _pool.CreateAsync(ObjectName, exclusive: false, token);
        return Parse<SettingsRecord>(await ReadAsync(Settings, token))?.DataPool ?? 0;
    }

    public Task<SettingsRecord> ConfigureAsync(Action<SettingsRecord> change, CancellationToken token) =>
        UpdateAsync(
            async transaction =>
            {
                SettingsRecord settings = await transaction.GetAsync<SettingsRecord>(Settings) ?? new();
                change(settings);
                transaction.Set(Settings, settings);
                return settings;
            },
            token
        );

    public IAsyncEnumerable<UserRecord> ListUsersAsync(CancellationToken token) =>
        ListAsync<UserRecord>(Users, "", token);

    public IAsyncEnumerable<BucketRecord> ListBucketsAsync(CancellationToken token) =>
        ListAsync<BucketRecord>(Buckets, "", token);

    /// <summary>Lists the buckets of a user whose names come after a given one.</summary>
    public IAsyncEnumerable<ReferenceRecord> ListOwnedAsync(string user, string after, CancellationToken token) =>
        ListAsync<ReferenceRecord>($"{Owned}{user}/", after, token);

    /// <summary>Changes the current record of a bucket.</summary>
    /// <param name="change">Can be called several times.</param>
    public Task<BucketRecord> UpdateBucketAsync(
        BucketRecord bucket,
        Action<BucketRecord> change,
        CancellationToken token
    ) =>
        UpdateAsync(
            async transaction =>
            {
                BucketRecord old = await transaction.GetBucketAsync(bucket),
                    next = old.Clone();
                change(next);
                if (!next.Equals(old))
                {
                    transaction.Set(Buckets + next.Name, next);
                }

                return next;
            },
            token
        );

    internal static T? Parse<T>(byte[]? raw)
        where T : class, IMessage, new()
    {
        T? record = raw is null ? null : new();
        record?.MergeFrom(raw);
        return record;
    }

    internal async Task<byte[]?> ReadAsync(string name, CancellationToken token) =>
        (await _pool.GetOmapAsync(ObjectName, [name], token)).GetValueOrDefault(name);

    internal async IAsyncEnumerable<T> ListAsync<T>(
        string prefix,
        string after,
        [EnumeratorCancellation] CancellationToken token
    )
        where T : class, IMessage, new()
    {
        await foreach (
            (_, byte[] raw) in _pool.EnumerateOmapAsync(
                ObjectName,
                new() { Prefix = prefix, After = prefix + after },
                token
            )
        )
        {
            yield return Parse<T>(raw)!;
        }
    }

    internal async Task<T> UpdateAsync<T>(Func<CatalogTransaction, Task<T>> decide, CancellationToken token)
    {
        while (true)
        {
            CatalogTransaction transaction = new(this, token);
            T result = await decide(transaction);
            try
            {
                await (
                    transaction.HasChanges
                        ? _pool.OperateAsync(ObjectName, transaction.Operation, token)
                        : Task.CompletedTask
                );
                return result;
            }
            catch (ConditionFailedException)
            {
                // Someone else has made progress.
            }
        }
    }

    private async Task<S3CatalogView> RefreshAsync(Task previous)
    {
        await previous.ConfigureAwait(
            ConfigureAwaitOptions.SuppressThrowing
                | ConfigureAwaitOptions.ForceYielding
                | ConfigureAwaitOptions.ContinueOnCapturedContext
        );
        lock (_gate)
        {
            (_running, _queued) = (_queued, null);
        }

        ObjectVersion version = (await _pool.StatAsync(ObjectName)).Version;
        return _view?.Version == version ? _view : _view = new(this, version);
    }
}
