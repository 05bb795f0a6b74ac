using System.Buffers.Binary;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.Common;
using Cairn.Maps.Losses;

namespace Cairn.Buckets;

/// <summary>
/// Collects garbage, and finishes whatever dead gateways have left. Every step is a transaction, so it is safe to run
/// several passes at once, and clocks only decide when a step is attempted.
/// </summary>
/// <remarks>
/// A loss can bring back lifecycle rules that were removed. So an instance removes nothing if it was created while a
/// loss of the catalog was unacknowledged, and stops at any later loss in the index pool. Each pass needs a new one.
/// </remarks>
public sealed class BucketMaintenance(BucketStore store)
{
    private const string ClockName = "clock";

    /// <summary>The number of garbage entries that are collected at once.</summary>
    private const int Concurrency = 8;

    /// <summary>The number of index entries that are read at once.</summary>
    private const int PageEntries = 1000;

    /// <summary>
    /// How much faster than real time the trusted clock can run to catch up, for example after all gateways were down.
    /// </summary>
    private const int CatchUpRate = 10;

    private static readonly string ObjectName = ServiceObject.S3Maintenance.Name;

    private readonly RemovalGuard _guard = store.CreateRemovalGuard();
    private ClockReading? _lastReading;

    /// <summary>Whether this instance removes nothing more, because of a loss of data.</summary>
    public bool IsSuspended => _guard.IsSuspended;

    /// <summary>A pass skips the buckets whose names precede this one.</summary>
    public string FirstBucket { get; init; } = "";

    /// <summary>Is called for each index entry and each shard that a pass examines.</summary>
    public Action OnStep { get; init; } = static () => { };

    /// <summary>Receives what a pass could not do. Calls can be concurrent.</summary>
    public Action<string, Exception> OnFailure { get; init; } = store.Options.OnDeferred;

    /// <summary>
    /// Returns the time to use for expiry. It is stored in the cluster and follows this host's clock at a limited rate,
    /// so a clock that is years ahead for a minute expires nothing more than ten minutes early.
    /// </summary>
    public async Task<long> AdvanceClockAsync(CancellationToken token)
    {
        long hostMs = store.NowMs;
        long storedMs = await ReadTimeAsync(ClockName, token);
        long limitMs = storedMs == 0 ? hostMs : GetClockLimit(storedMs);

        // The stored clock follows this host's clock up to the limit. It runs backward only if the writes of two
        // gateways overlap, which merely delays expiry.
        long targetMs = Math.Min(hostMs, limitMs);
        long nextMs = Math.Max(storedMs, targetMs);

        _lastReading = new ClockReading(store.Time.GetTimestamp(), nextMs);
        await WriteTimeAsync(ClockName, nextMs, token);
        return Math.Min(hostMs, nextMs);
    }

    /// <summary>Reads a time that all gateways share, or returns zero if it has never been written.</summary>
    public async Task<long> ReadTimeAsync(string name, CancellationToken token)
    {
        try
        {
            var values = await store.Pool.GetOmapAsync(ObjectName, [name], token);
            byte[]? value = values.GetValueOrDefault(name);
            return value is null ? 0 : BinaryPrimitives.ReadInt64LittleEndian(value);
        }
        catch (ObjectNotFoundException)
        {
            // The first write creates the object, also after it has been lost.
            return 0;
        }
    }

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

        return await _guard.AllowsRemovalAsync(token) ? current : null;
    }

    /// <summary>Writes a time that all gateways share, unless the cluster is full.</summary>
    public Task WriteTimeAsync(string name, long timeMs, CancellationToken token)
    {
        byte[] value = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(value, timeMs);
        return store.Pool.SetOmapAsync(ObjectName, [new(name, value)], token).SkipIfFullAsync();
    }

    /// <summary>
    /// Tidies every bucket once, and then purges the indexes that belong to no bucket. A failure in one bucket is
    /// reported, and does not keep the others from being visited.
    /// </summary>
    /// <param name="visit">Further work for each bucket, which is done before it is tidied.</param>
    public async Task RunAsync(long nowMs, Func<Bucket, Task>? visit, CancellationToken token)
    {
        await foreach (BucketRecord record in store.Catalog.ListBucketsAsync(token))
        {
            if (IsSuspended)
            {
                return;
            }

            if (IndexNames.Compare(record.Name, FirstBucket) < 0)
            {
                continue;
            }

            if (visit is not null)
            {
                await RunOnBucketAsync(record, visit);
            }

            await RunOnBucketAsync(record, bucket => TidyAsync(bucket, nowMs, isRemoved: false, token));
        }

        // An orphan is the index of a bucket that was removed, or whose creation has not finished.
        await foreach (OrphanRecord orphan in store.Catalog.ListOrphansAsync(token))
        {
            if (!IsBeingCreated(orphan, nowMs) && await _guard.AllowsRemovalAsync(token))
            {
                await RunOnBucketAsync(orphan.Bucket, bucket => PurgeAsync(bucket, nowMs, token));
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
    internal static async Task CollectAsync(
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
                return;
            }
        }

        await RemoveContentAsync(bucket, claimed.Content, token);
        await TrySwapGarbageAsync(bucket, key, id, expected: claimed, next: null, token);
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

    /// <summary>Returns the latest time to which this gateway can advance the stored clock.</summary>
    private long GetClockLimit(long storedMs)
    {
        if (_lastReading is not ClockReading last)
        {
            return storedMs;
        }

        TimeSpan elapsed = store.Time.GetElapsedTime(last.Timestamp);
        return last.ClockMs + (long)(elapsed.TotalMilliseconds * CatchUpRate);
    }

    /// <summary>
    /// Returns whether the creator of a bucket may still be running. It gets some time before it is presumed dead.
    /// </summary>
    private bool IsBeingCreated(OrphanRecord orphan, long nowMs)
    {
        return orphan.IsPending && !IsOlder(orphan.Bucket.CreatedMs, nowMs, store.Options.PendingTimeout);
    }

    /// <summary>Returns whether something that was recorded at a given time has reached an age.</summary>
    private bool IsOlder(long sinceMs, long nowMs, TimeSpan age)
    {
        if (nowMs - sinceMs >= age.TotalMilliseconds)
        {
            return true;
        }

        // A time far in the future comes from a wrong clock, and would keep the garbage for years.
        return sinceMs - store.NowMs > TimeSpan.MillisecondsPerDay;
    }

    private bool IsDue(GarbageRecord garbage, long nowMs)
    {
        TimeSpan delay = garbage.IsPending ? store.Options.PendingTimeout : store.Options.GarbageDelay;
        return IsOlder(garbage.SinceMs, nowMs, delay);
    }

    /// <summary>Runs work on a bucket, and reports a failure instead of throwing it.</summary>
    private async Task RunOnBucketAsync(BucketRecord record, Func<Bucket, Task> work)
    {
        try
        {
            await work(store.Open(record));
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
        {
            // The bucket has just been removed.
        }
        catch (FencedException)
        {
            // Data has been lost since the index was read. A later pass reads it again.
        }
        catch (Exception e)
            when (e is CairnException or S3Exception or InvalidProtocolBufferException or InvariantException)
        {
            OnFailure($"maintain the bucket '{record.Name}'", e);
        }
    }

    /// <summary>Cleans up the entries of a bucket's index, and then maintains its shards.</summary>
    /// <param name="isRemoved">Whether the bucket has been removed, so that its open uploads are aborted too.</param>
    private async Task TidyAsync(Bucket bucket, long nowMs, bool isRemoved, CancellationToken token)
    {
        FeedTrimmer feed = new(bucket.Index, isRemoved);
        await CleanUpEntriesAsync(bucket, feed, nowMs, isRemoved, token);

        ShardMap map = bucket.Index.Map;
        await foreach (IndexShard shard in map.WalkAsync(token))
        {
            OnStep();
            await MaintainShardAsync(map, shard, token);
            feed.VisitShard(shard);
        }

        await feed.StopUnneededRecordingAsync(token).SkipIfFullAsync();
        await feed.LimitBacklogAsync(token).SkipIfFullAsync();
    }

    /// <summary>Removes the entries of finished uploads, and collects the garbage that is due.</summary>
    /// <param name="isRemoved">Whether the bucket has been removed, so that its open uploads are aborted too.</param>
    private async Task CleanUpEntriesAsync(
        Bucket bucket,
        FeedTrimmer feed,
        long nowMs,
        bool isRemoved,
        CancellationToken token
    )
    {
        Space[] spaces = [Space.Garbage, Space.Upload, Space.Change];
        IndexCursor cursor = new(bucket.Index.Map, spaces, prefix: "", after: "", PageEntries);
        List<IndexItem> dueGarbage = [];
        while (true)
        {
            IndexItem? item = await cursor.NextAsync(token);
            if (IsSuspended)
            {
                return;
            }

            if (item is null)
            {
                break;
            }

            OnStep();

            // Each entry is an upload, garbage, or the record of a change.
            UploadRecord? upload = item.Entry.Upload;
            GarbageRecord? garbage = item.Entry.Garbage;
            if (upload is { IsFinished: true })
            {
                await bucket.Uploads.CleanUpAsync(item.Key, id: item.Suffix, token);
            }
            else if (upload is not null && isRemoved)
            {
                await bucket.Uploads.AbortIfOpenAsync(item.Key, id: item.Suffix, token);
            }
            else if (garbage is not null && IsDue(garbage, nowMs))
            {
                dueGarbage.Add(item);
            }
            else if (item.Space == Space.Change)
            {
                await feed.VisitChangeAsync(item, token);
            }

            // Garbage is collected in small batches, whose entries are processed concurrently.
            if (dueGarbage.Count == Concurrency)
            {
                await CollectBatchAsync(bucket, dueGarbage, token);
                dueGarbage.Clear();
            }
        }

        await CollectBatchAsync(bucket, dueGarbage, token);
    }

    private Task CollectBatchAsync(Bucket bucket, List<IndexItem> items, CancellationToken token) =>
        Task.WhenAll(items.Select(item => CollectOrReportAsync(bucket, item, token)));

    /// <summary>
    /// Collects a garbage entry. An I/O error is only reported, so the other entries are still collected.
    /// </summary>
    private async Task CollectOrReportAsync(Bucket bucket, IndexItem item, CancellationToken token)
    {
        try
        {
            await CollectAsync(bucket, item.Key, item.Suffix, item.Entry.Garbage, token);
        }
        catch (CairnException e) when (e.Status == CairnStatus.IoError)
        {
            OnFailure($"collect garbage in the bucket '{bucket.Record.Name}'", e);
        }
    }

    /// <summary>
    /// Maintains one shard, which is a key range of a bucket's index: publishes its usage, splits it if it is too
    /// large, and merges it if it is empty. Its weight is the size of its index entries.
    /// </summary>
    private async Task MaintainShardAsync(ShardMap map, IndexShard shard, CancellationToken token)
    {
        long weight = ShardMap.GetUsage(shard).Weight;
        await map.PublishAsync(shard.Id, token);

        if (ShardMap.GetObjectSize(shard) > 0)
        {
            // Release 0.1 did not count omaps, and gave each shard's object the length of its entries instead. They
            // would now count twice.
            ObjectOperation truncate = new ObjectOperation().AssertExists().Truncate(0);
            await map.TryAsync(shard.Id, truncate, token).SkipIfFullAsync();
        }

        if (!shard.IsActive)
        {
            // A split or a merge is in progress, and the gateway that began it may have died.
            await map.Editor.FinishAsync(shard, token).SkipIfFullAsync();
        }
        else if (weight > store.Options.ShardWeight)
        {
            // SplitAsync finds the shard by any of its keys, and Low is the first one.
            await map.Editor.SplitAsync(shard.Header.Low, token).SkipIfFullAsync();
        }
        else if (weight == 0 && shard.Id != ShardMap.RootId)
        {
            // The shard is empty, so it is merged into its predecessor. The root has none.
            await map.Editor.RetireAsync(shard, token).SkipIfFullAsync();
        }
    }

    /// <summary>
    /// Removes the index of an orphan, which is a bucket that was removed or never fully created, and then its record
    /// in the catalog. If the index is not empty yet, a later pass continues.
    /// </summary>
    private async Task PurgeAsync(Bucket bucket, long nowMs, CancellationToken token)
    {
        // The bucket's creator may be slow rather than dead. Clearing the pending flag makes the creation fail. The
        // claim itself fails if the orphan record no longer exists.
        OrphanRecord claimed = new() { Bucket = bucket.Record, IsPending = false };
        bool isClaimed = await TryReplaceOrphanAsync(bucket.Record.Id, claimed, token);
        if (!isClaimed)
        {
            return;
        }

        try
        {
            // This aborts the open uploads, cleans up the remaining entries, and merges the shards that are empty.
            await TidyAsync(bucket, nowMs, isRemoved: true, token);
            bool isIndexRemoved = await bucket.Index.Map.Editor.TryRemoveRootAsync(token);
            if (!isIndexRemoved)
            {
                return;
            }
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
        {
            // The index was never created, or an earlier attempt removed it.
        }

        // The index no longer exists. Passing null removes its orphan record.
        await TryReplaceOrphanAsync(bucket.Record.Id, next: null, token);
    }

    /// <summary>Replaces an orphan record, and returns false instead if it no longer exists.</summary>
    /// <param name="next">Null removes the record.</param>
    private Task<bool> TryReplaceOrphanAsync(string bucketId, OrphanRecord? next, CancellationToken token)
    {
        string name = S3Catalog.Orphans + bucketId;
        return store.Catalog.UpdateAsync(ReplaceAsync, token);

        async Task<bool> ReplaceAsync(CatalogTransaction transaction)
        {
            OrphanRecord? current = await transaction.GetAsync<OrphanRecord>(name);
            if (current is null)
            {
                return false;
            }

            if (next is null)
            {
                transaction.Remove(name);
            }
            else if (!current.Equals(next))
            {
                transaction.Set(name, next);
            }

            return true;
        }
    }

    /// <summary>
    /// The value that this gateway last gave the stored clock, and the monotonic timestamp of that moment.
    /// </summary>
    private readonly record struct ClockReading(long Timestamp, long ClockMs);
}
