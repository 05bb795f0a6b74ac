using System.Runtime.CompilerServices;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.Buckets.Maintenance;
using Cairn.Common;

namespace Cairn.Buckets;

/// <summary>
/// What the jobs of one maintenance pass share: the buckets, the rules for when garbage is due, and the guard against
/// losses. Every step of a job is a transaction, so it is safe to run several passes at once, and clocks only decide
/// when a step is attempted.
/// </summary>
/// <remarks>
/// A loss can bring back lifecycle rules that were removed. So an instance removes nothing if it was created while a
/// loss of the catalog was unacknowledged, and stops at any later loss in the index pool. Each pass needs a new one.
/// </remarks>
public sealed class BucketMaintenance(BucketStore store)
{
    private const string LifecycleDocument = "lifecycle";

    private readonly RemovalGuard _guard = store.CreateRemovalGuard();
    private long _collectedEntries;
    private long _collectedBytes;

    /// <summary>Whether this instance removes nothing more, because of a loss of data.</summary>
    public bool IsSuspended => _guard.IsSuspended;

    /// <summary>
    /// The time for which deleted data remains. If null, it is that of the store's options, or less during a
    /// <see cref="SpaceShortage"/>.
    /// </summary>
    public TimeSpan? GarbageDelay { get; init; }

    /// <inheritdoc cref="BucketOptions.PendingTimeout"/>
    public TimeSpan PendingTimeout { get; init; } = store.Options.PendingTimeout;

    /// <summary>Receives what <see cref="RunAsync"/> could not do.</summary>
    public Action<string, Exception> OnFailure { get; init; } = store.Options.OnDeferred;

    /// <summary>The number of garbage entries that the jobs of this instance have removed.</summary>
    public long CollectedEntries => Interlocked.Read(ref _collectedEntries);

    /// <summary>The size of the data of those entries.</summary>
    public long CollectedBytes => Interlocked.Read(ref _collectedBytes);

    internal BucketStore Store => store;

    /// <summary>
    /// Whether a job has ended only because its bucket has just been removed, or because data has been lost since it
    /// read the index. A later pass reads the index again.
    /// </summary>
    public static bool IsHarmless(Exception failure)
    {
        if (failure is S3Exception refusal)
        {
            return refusal.Error == S3Error.NoSuchBucket;
        }

        return failure is FencedException;
    }

    /// <summary>Lists the buckets, and then the orphans, which are the indexes that belong to no bucket.</summary>
    public async IAsyncEnumerable<MaintainedBucket> ListAsync(
        long nowMs,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        await foreach (BucketRecord record in store.Catalog.ListBucketsAsync(token))
        {
            yield return Describe(record, isRemoved: false);
        }

        await foreach (OrphanRecord orphan in store.Catalog.ListOrphansAsync(token))
        {
            // The creator of a bucket gets some time before it is presumed dead.
            bool isBeingCreated = orphan.IsPending && !IsOlder(orphan.Bucket.CreatedMs, nowMs, PendingTimeout);
            if (!isBeingCreated)
            {
                yield return Describe(orphan.Bucket, isRemoved: true);
            }
        }
    }

    /// <summary>Whether the catalog, as read since this instance was created, can justify a removal.</summary>
    public Task<bool> AllowsRemovalAsync(CancellationToken token) => _guard.AllowsRemovalAsync(token);

    /// <summary>Reads the current record of a bucket, in order to apply the lifecycle rules that it has now.</summary>
    /// <returns>Null if the bucket has been removed, or if it or all maintenance is suspended.</returns>
    public async Task<BucketRecord?> FindForExpiryAsync(BucketRecord known, CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord? current = await view.FindBucketAsync(known.Name, token);
        if (current?.Id != known.Id || store.Catalog.IsSuspended(current))
        {
            return null;
        }

        return await AllowsRemovalAsync(token) ? current : null;
    }

    /// <summary>
    /// Collects the garbage of every bucket and orphan, and tidies their indexes, one after the other. A failure in one
    /// bucket is reported, and does not keep the others from being visited.
    /// </summary>
    /// <param name="visit">Further work for each bucket, which is done first.</param>
    public async Task RunAsync(long nowMs, Func<Bucket, Task>? visit, CancellationToken token)
    {
        await foreach (MaintainedBucket bucket in ListAsync(nowMs, token))
        {
            if (IsSuspended)
            {
                return;
            }

            if (visit is not null && !bucket.IsRemoved)
            {
                await RunOrReportAsync(bucket, () => visit(store.Open(bucket.Record)));
            }

            await RunOrReportAsync(bucket, () => CollectGarbageAsync(bucket, nowMs, token));
            if (!bucket.IsRemoved)
            {
                await RunOrReportAsync(bucket, () => TidyAsync(bucket, token));
            }
        }
    }

    /// <summary>
    /// Removes the data of a garbage entry. The entry is removed last, so that a later pass retries after a crash.
    /// </summary>
    /// <remarks>
    /// A pending entry covers an upload that has not been committed, so it must be claimed from its writer first.
    /// </remarks>
    /// <param name="id">The suffix of the garbage entry among the entries of the key.</param>
    /// <param name="garbage">The garbage entry as the caller has read it.</param>
    /// <returns>False if the entry has changed, for example because another gateway has collected it.</returns>
    internal static async Task<bool> CollectAsync(
        Bucket bucket,
        string key,
        string id,
        GarbageRecord garbage,
        CancellationToken token
    )
    {
        GarbageRecord claimed = garbage.Clone();
        claimed.IsPending = false;

        if (garbage.IsPending)
        {
            // An upload records its data as pending garbage until it commits, and its writer may be slow rather than
            // dead. Clearing the flag makes that commit fail. If the entry has changed since it was read, the data is
            // left alone.
            IndexEntry claimedEntry = new() { Garbage = claimed };
            bool isClaimed = await TrySwapGarbageAsync(bucket, key, id, expected: garbage, claimedEntry, token);
            if (!isClaimed)
            {
                return false;
            }
        }

        await RemoveContentAsync(bucket, claimed.Content, token);
        return await TrySwapGarbageAsync(bucket, key, id, expected: claimed, next: null, token);
    }

    /// <summary>Runs an <see cref="IndexTidier"/> to its end.</summary>
    internal Task TidyAsync(MaintainedBucket bucket, CancellationToken token)
    {
        IndexTidier tidier = new(this, bucket, start: null);
        return RunSlicesAsync(tidier.RunSliceAsync, token);
    }

    internal bool IsDue(GarbageRecord garbage, long nowMs) => IsOlder(garbage.SinceMs, nowMs, GetDelay(garbage));

    /// <summary>Whether an event of a removed bucket is as old as garbage that is due.</summary>
    internal bool IsExpired(EventRecord record, long nowMs) =>
        IsDue(new GarbageRecord { SinceMs = record.TimeMs }, nowMs);

    internal TimeSpan GetDelay(GarbageRecord garbage)
    {
        if (garbage.IsPending)
        {
            return PendingTimeout;
        }

        return GarbageDelay ?? store.Shortage.LimitDelay(store.Options.GarbageDelay);
    }

    internal void CountCollected(long bytes)
    {
        Interlocked.Increment(ref _collectedEntries);
        Interlocked.Add(ref _collectedBytes, bytes);
    }

    private static MaintainedBucket Describe(BucketRecord record, bool isRemoved)
    {
        // A pass keeps the records of many buckets in memory, and their documents can be large.
        bool hasRules = record.Documents.ContainsKey(LifecycleDocument);
        record.Documents.Clear();
        return new MaintainedBucket(record, isRemoved, hasRules);
    }

    private static async Task RunSlicesAsync(Func<CancellationToken, Task<bool>> runSlice, CancellationToken token)
    {
        bool hasMore = true;
        while (hasMore)
        {
            hasMore = await runSlice(token);
        }
    }

    /// <summary>Replaces or removes a garbage entry, and returns false instead if it is not the expected one.</summary>
    private static bool TryReplace(KeyTransaction entries, string id, GarbageRecord expected, IndexEntry? next)
    {
        GarbageRecord? current = entries.Get(Space.Garbage, id)?.Garbage;
        if (!expected.Equals(current))
        {
            return false;
        }

        entries.Set(Space.Garbage, id, next);
        return true;
    }

    /// <summary>Removes blobs from the data pool. A manifest is removed after the blobs that it lists.</summary>
    private static async Task RemoveContentAsync(Bucket bucket, Content content, CancellationToken token)
    {
        // An object with many parts lists its blobs in a manifest, which is itself a blob.
        Blob? manifest = content.Manifest;
        Content parts = manifest is null ? content : await ReadRemainingPartsAsync(bucket, manifest, token);
        foreach (Blob blob in parts.Blobs)
        {
            await bucket.Blobs.RemoveAsync(blob, token);
        }

        if (manifest is not null)
        {
            await bucket.Blobs.RemoveAsync(manifest, token);
        }
    }

    /// <summary>Reads a manifest that is garbage. If it is incomplete, no parts can be found.</summary>
    private static async Task<Content> ReadRemainingPartsAsync(Bucket bucket, Blob manifest, CancellationToken token)
    {
        try
        {
            return await bucket.ReadManifestAsync(manifest, token);
        }
        catch (CairnException e) when (e is ObjectNotFoundException or PoolNotFoundException)
        {
            // An earlier attempt has removed all parts and begun to remove the manifest, or the manifest has been lost,
            // or the pool has been removed.
            return new Content();
        }
        catch (CairnException e) when (e.Status == CairnStatus.IoError)
        {
            // A piece that a loss has rolled back is too short, and can never be read.
            if (await bucket.Blobs.FindIncompleteAsync([manifest], token) is null)
            {
                throw;
            }

            return new Content();
        }
    }

    /// <summary>
    /// Replaces a garbage entry, or removes it if <paramref name="next"/> is null. Returns false instead if the entry
    /// is not the expected one.
    /// </summary>
    private static Task<bool> TrySwapGarbageAsync(
        Bucket bucket,
        string key,
        string id,
        GarbageRecord expected,
        IndexEntry? next,
        CancellationToken token
    )
    {
        string[] entryNames = [IndexNames.Format(Space.Garbage, key, id)];
        BucketIndex index = bucket.Index.ForCleanup;
        return index.RunAsync(key, entryNames, entries => TryReplace(entries, id, expected, next), token);
    }

    /// <summary>Returns whether something that was recorded at a given time has reached an age.</summary>
    private bool IsOlder(long sinceMs, long nowMs, TimeSpan age)
    {
        // Without a delay, the result must not depend on whose clock is ahead.
        if (age == TimeSpan.Zero || nowMs - sinceMs >= age.TotalMilliseconds)
        {
            return true;
        }

        // A time far in the future comes from a wrong clock, and would keep the garbage for years.
        return sinceMs - store.NowMs > TimeSpan.MillisecondsPerDay;
    }

    private async Task CollectGarbageAsync(MaintainedBucket bucket, long nowMs, CancellationToken token)
    {
        GarbageJob job = new(this, bucket, start: null, nowMs);
        await RunSlicesAsync(job.SurveySliceAsync, token);
        if (job.IsDue)
        {
            await RunSlicesAsync(job.RunSliceAsync, token);
        }
    }

    /// <summary>Runs work on a bucket, and reports a failure instead of throwing it.</summary>
    private async Task RunOrReportAsync(MaintainedBucket bucket, Func<Task> work)
    {
        try
        {
            await work();
        }
        catch (Exception e)
            when (e is CairnException or S3Exception or InvalidProtocolBufferException or InvariantException)
        {
            if (!IsHarmless(e))
            {
                OnFailure($"maintain the bucket '{bucket.Record.Name}'", e);
            }
        }
    }
}
