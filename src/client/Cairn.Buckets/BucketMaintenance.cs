using System.Buffers.Binary;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;

namespace Cairn.Buckets;

/// <summary>
/// Collects garbage, and finishes whatever dead gateways have left. Every step is a transaction, so it is safe to run
/// several passes at once, and clocks only decide when a step is attempted.
/// </summary>
public sealed class BucketMaintenance(BucketStore store)
{
    internal const string ObjectName = "maintenance";
    private const int Concurrency = 8;

    /// <summary>
    /// How much faster than real time the trusted clock can run to catch up, for example after all gateways were down.
    /// </summary>
    private const int CatchUpRate = 10;

    private (long Timestamp, long ClockMs)? _seen;

    /// <summary>Runs a pass, unless another gateway is running one.</summary>
    public async Task RunExclusivelyAsync(Func<Task> pass, CancellationToken token)
    {
        Task<IObjectLock?> locking = store.Pool.TryLockAsync(ObjectName, null, token);
        await locking.SkipIfFullAsync();
        await using IObjectLock? held = locking.IsFaulted ? null : await locking;
        await (held is not null || locking.IsFaulted ? pass() : Task.CompletedTask);
    }

    /// <summary>
    /// Returns the time to use for expiry. It is stored in the cluster and follows this host's clock at a limited rate,
    /// so a clock that is years ahead for a minute expires nothing more than ten minutes early.
    /// </summary>
    public async Task<long> AdvanceClockAsync(CancellationToken token)
    {
        long now = store.NowMs,
            stored = await ReadTimeAsync("clock", token);
        long allowed =
            stored == 0 ? now
            : _seen is var (timestamp, clockMs)
                ? clockMs + (long)(store.Time.GetElapsedTime(timestamp).TotalMilliseconds * CatchUpRate)
            : stored;
        long next = Math.Max(stored, Math.Min(now, allowed));
        _seen = (store.Time.GetTimestamp(), next);
        await WriteTimeAsync("clock", next, token);
        return Math.Min(now, next);
    }

    /// <returns>Zero if the time has never been written.</returns>
    public async Task<long> ReadTimeAsync(string name, CancellationToken token) =>
        (await store.Pool.GetOmapAsync(ObjectName, [name], token)).GetValueOrDefault(name) is { } value
            ? BinaryPrimitives.ReadInt64LittleEndian(value)
            : 0;

    public Task WriteTimeAsync(string name, long timeMs, CancellationToken token)
    {
        byte[] value = new byte[sizeof(long)];
        BinaryPrimitives.WriteInt64LittleEndian(value, timeMs);
        return store.Pool.SetOmapAsync(ObjectName, [new(name, value)], token).SkipIfFullAsync();
    }

    /// <summary>
    /// Visits every bucket once. A failure in one is reported, and does not keep the others from being visited.
    /// </summary>
    /// <param name="visit">Further work for each bucket.</param>
    public async Task RunAsync(long nowMs, Func<Bucket, Task>? visit, CancellationToken token)
    {
        await foreach (BucketRecord record in store.Catalog.ListBucketsAsync(token))
        {
            await (visit is null ? Task.CompletedTask : TryAsync(record, visit));
            await TryAsync(record, bucket => TidyAsync(bucket, nowMs, isRemoved: false, token));
        }

        await foreach (OrphanRecord orphan in store.Catalog.ListAsync<OrphanRecord>(S3Catalog.Orphans, "", token))
        {
            if (!orphan.IsPending || IsOlder(orphan.Bucket.CreatedMs, nowMs, store.Options.PendingTimeout))
            {
                await TryAsync(orphan.Bucket, bucket => PurgeAsync(bucket, nowMs, token));
            }
        }
    }

    internal static async Task CollectAsync(
        Bucket bucket,
        string key,
        string id,
        GarbageRecord found,
        CancellationToken token
    )
    {
        string[] names = [IndexNames.Format(Space.Garbage, key, id)];
        GarbageRecord garbage = found.Clone();
        garbage.IsPending = false;

        // This is what makes the commit of a writer that is only slow fail.
        if (found.IsPending && !await ReplaceAsync(found, new() { Garbage = garbage }))
        {
            return;
        }

        Content content = garbage.Content;
        try
        {
            content = content.Manifest is null ? content : await bucket.ReadManifestAsync(content.Manifest, token);
        }
        catch (CairnException e) when (e is ObjectNotFoundException or PoolNotFoundException)
        {
            // An earlier attempt has removed all parts, and begun to remove the manifest. Or the pool has been removed.
        }

        foreach (Blob blob in content.Blobs.Append(garbage.Content.Manifest).OfType<Blob>())
        {
            await bucket.Blobs.RemoveAsync(blob, token);
        }

        await ReplaceAsync(garbage, null);

        Task<bool> ReplaceAsync(GarbageRecord expected, IndexEntry? next) =>
            bucket.Index.ForCleanup.RunAsync(
                key,
                names,
                entries =>
                {
                    bool isUnchanged = expected.Equals(entries.Get(Space.Garbage, id)?.Garbage);
                    if (isUnchanged)
                    {
                        entries.Set(Space.Garbage, id, next);
                    }

                    return isUnchanged;
                },
                token
            );
    }

    /// <summary>A time far in the future comes from a wrong clock, and would keep the garbage for years.</summary>
    private bool IsOlder(long sinceMs, long nowMs, TimeSpan age) =>
        nowMs - sinceMs >= age.TotalMilliseconds || sinceMs - store.NowMs > TimeSpan.MillisecondsPerDay;

    private async Task TryAsync(BucketRecord record, Func<Bucket, Task> work)
    {
        try
        {
            await work(store.Open(record));
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
        {
            // It has just been removed.
        }
        catch (Exception e) when (e is CairnException or S3Exception or InvalidProtocolBufferException)
        {
            store.Options.OnDeferred($"maintain the bucket '{record.Name}'", e);
        }
    }

    private async Task TidyAsync(Bucket bucket, long nowMs, bool isRemoved, CancellationToken token)
    {
        ShardMap map = bucket.Index.Map;
        IndexCursor cursor = new(map, [Space.Garbage, Space.Upload], "", "", 1000);
        List<IndexItem> due = [];
        for (
            IndexItem? item = await cursor.NextAsync(token);
            item is not null || due.Count > 0;
            item = await cursor.NextAsync(token)
        )
        {
            if (item?.Entry.Upload is { } upload && (upload.IsFinished || isRemoved))
            {
                await (
                    upload.IsFinished
                        ? bucket.Uploads.CleanUpAsync(item.Key, item.Suffix, token)
                        : bucket.Uploads.AbortIfOpenAsync(item.Key, item.Suffix, token)
                );
            }
            else if (
                item?.Entry.Garbage is { } garbage
                && IsOlder(
                    garbage.SinceMs,
                    nowMs,
                    garbage.IsPending ? store.Options.PendingTimeout : store.Options.GarbageDelay
                )
            )
            {
                due.Add(item);
            }

            if (item is null || due.Count == Concurrency)
            {
                await Task.WhenAll(
                    due.Select(async next =>
                    {
                        try
                        {
                            await CollectAsync(bucket, next.Key, next.Suffix, next.Entry.Garbage, token);
                        }
                        catch (CairnException e) when (e.Status == CairnStatus.IoError)
                        {
                            store.Options.OnDeferred($"collect garbage in the bucket '{bucket.Record.Name}'", e);
                        }
                    })
                );
                due.Clear();
            }
        }

        await foreach (IndexShard shard in map.WalkAsync(token))
        {
            long weight = ShardMap.GetUsage(shard).Weight;
            await map.PublishAsync(shard.Id, token);
            if (shard.Steps[1].Info?.Size != weight)
            {
                // A pool's quota and statistics ignore omaps, but count the size of a sparse object.
                await map.TryAsync(shard.Id, new ObjectOperation().AssertExists().Truncate(weight), token)
                    .SkipIfFullAsync();
            }

            await (
                shard.Header.State != ShardState.Active ? map.Editor.FinishAsync(shard, token)
                : weight > store.Options.ShardWeight ? map.Editor.SplitAsync(shard.Header.Low, token)
                : weight == 0 && shard.Id.Length > 0 ? map.Editor.RetireAsync(shard, token)
                : Task.CompletedTask
            ).SkipIfFullAsync();
        }
    }

    private async Task PurgeAsync(Bucket bucket, long nowMs, CancellationToken token)
    {
        // This is what makes a creation that is only slow fail.
        if (!await SetOrphanAsync(new OrphanRecord { Bucket = bucket.Record }))
        {
            return;
        }

        try
        {
            await TidyAsync(bucket, nowMs, isRemoved: true, token);
            if (!await bucket.Index.Map.Editor.TryRemoveRootAsync(token))
            {
                return;
            }
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
        {
            // The index was never created, or an earlier attempt removed it.
        }

        await SetOrphanAsync(null);

        Task<bool> SetOrphanAsync(OrphanRecord? next) =>
            store.Catalog.UpdateAsync(
                async transaction =>
                {
                    OrphanRecord? old = await transaction.GetAsync<OrphanRecord>(S3Catalog.Orphans + bucket.Record.Id);
                    if (old is not null && !old.Equals(next))
                    {
                        transaction.Set(S3Catalog.Orphans + bucket.Record.Id, next);
                    }

                    return old is not null;
                },
                token
            );
    }
}
