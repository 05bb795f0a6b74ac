using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Events;

/// <summary>The events that a bucket has not yet delivered to one endpoint.</summary>
/// <param name="OldestMs">The time of the oldest, in milliseconds since the Unix epoch.</param>
/// <param name="OldestKey">The key of the oldest.</param>
public sealed record EventBacklog(long Count, long OldestMs, string OldestKey);

/// <summary>
/// The events of a bucket that have not been delivered. They form one queue for each key and endpoint. A sender removes
/// an event before it sends the next of that queue, so the first arrivals are in order even if several senders run.
/// </summary>
public readonly struct BucketEvents(Bucket bucket)
{
    /// <summary>
    /// The most events that one call lists or removes. With the longest keys, that fits in one operation.
    /// </summary>
    public const int MaxBatch = 32;

    private const int PageEntries = 1000;

    /// <summary>How long the lock and the watch of a dead gateway last.</summary>
    private static readonly TimeSpan Lease = TimeSpan.FromSeconds(15);

    private static readonly TimeSpan NotifyTimeout = TimeSpan.FromSeconds(2);

    private ShardMap Map => bucket.Index.Map;

    private string RootName => Map.GetName(ShardMap.RootId);

    /// <summary>Lists the oldest events of a key for an endpoint, up to <see cref="MaxBatch"/>, in order.</summary>
    public async Task<List<QueuedEvent>> ListAsync(string key, string endpoint, CancellationToken token)
    {
        OmapQuery query = new() { Prefix = IndexNames.Format(Space.Event, key, QueuedEvent.GetSuffixPrefix(endpoint)) };
        IndexShard shard = await Map.ReadAsync(key, read => read.GetOmapRange(query, MaxBatch), token);
        return [.. shard.Steps[0].Entries.Select(static entry => QueuedEvent.From(new IndexItem(entry)))];
    }

    /// <summary>Lists the next keys that have events for an endpoint, up to <see cref="MaxBatch"/>.</summary>
    /// <param name="after">The key to start after, or empty.</param>
    /// <param name="onShardSkipped">If not null, unreadable shards are skipped, and this receives the failures.</param>
    public async Task<List<string>> ListKeysAsync(
        string endpoint,
        string after,
        Action<Exception>? onShardSkipped,
        CancellationToken token
    )
    {
        IndexCursor cursor = new(Map, [Space.Event], prefix: "", IndexNames.After(after), MaxBatch)
        {
            OnShardSkipped = onShardSkipped,
        };
        List<string> keys = [];
        while (keys.Count < MaxBatch && await cursor.NextAsync(token) is IndexItem item)
        {
            QueuedEvent queued = QueuedEvent.From(item);
            if (queued.Endpoint == endpoint)
            {
                keys.Add(queued.Key);
            }

            // One key can have most of the backlog, so the rest of its queue is skipped.
            string endOfQueue = QueuedEvent.GetSuffixPrefix(queued.Endpoint) + IndexNames.Last;
            cursor.Seek(IndexNames.FormatPosition(queued.Key, endOfQueue));
        }

        return keys;
    }

    /// <summary>Counts the events by endpoint. That reads all of them, and takes a read for each shard.</summary>
    public Task<Dictionary<string, EventBacklog>> CountAsync(CancellationToken token) =>
        CountAsync(onShardSkipped: null, token);

    /// <inheritdoc cref="CountAsync(CancellationToken)"/>
    /// <param name="onShardSkipped">If not null, unreadable shards are skipped, and this receives the failures.</param>
    public async Task<Dictionary<string, EventBacklog>> CountAsync(
        Action<Exception>? onShardSkipped,
        CancellationToken token
    )
    {
        Dictionary<string, EventBacklog> backlogs = [];
        IndexCursor cursor = new(Map, [Space.Event], prefix: "", after: "", PageEntries)
        {
            OnShardSkipped = onShardSkipped,
        };
        while (await cursor.NextAsync(token) is IndexItem item)
        {
            QueuedEvent queued = QueuedEvent.From(item);
            EventBacklog? known = backlogs.GetValueOrDefault(queued.Endpoint);
            long count = (known?.Count ?? 0) + 1;
            if (known is null || queued.Record.TimeMs < known.OldestMs)
            {
                backlogs[queued.Endpoint] = new EventBacklog(count, queued.Record.TimeMs, queued.Key);
            }
            else
            {
                backlogs[queued.Endpoint] = known with { Count = count };
            }
        }

        return backlogs;
    }

    /// <summary>Removes those of some events that still exist. A full cluster allows that.</summary>
    /// <param name="events">From one to <see cref="MaxBatch"/> events of the same key.</param>
    public Task RemoveAsync(IReadOnlyList<QueuedEvent> events, CancellationToken token)
    {
        string[] entryNames = [.. events.Select(static queued => queued.EntryName)];
        return bucket.Index.ForCleanup.UpdateAsync(events[0].Key, entryNames, Remove, token);

        void Remove(KeyTransaction entries)
        {
            foreach (QueuedEvent queued in events)
            {
                if (entries.Get(Space.Event, queued.EntrySuffix) is not null)
                {
                    entries.Set(Space.Event, queued.EntrySuffix, entry: null);
                }
            }
        }
    }

    /// <summary>
    /// Removes the events of a key for an endpoint without delivering them, and returns their number.
    /// </summary>
    public async Task<long> DiscardAsync(string key, string endpoint, CancellationToken token)
    {
        long count = 0;
        while (true)
        {
            List<QueuedEvent> events = await ListAsync(key, endpoint, token);
            if (events.Count == 0)
            {
                return count;
            }

            await RemoveAsync(events, token);
            count += events.Count;
        }
    }

    /// <summary>
    /// Reads the record that the bucket has now, also if it has been removed. Whether events are wanted must be decided
    /// with a record that was read after them, because an older one can predate their rule.
    /// </summary>
    /// <param name="view">A view that was obtained after the events were read.</param>
    /// <returns>Null if the index has been purged.</returns>
    public async Task<BucketRecord?> FindCurrentRecordAsync(S3CatalogView view, CancellationToken token)
    {
        BucketRecord? current = await view.FindBucketAsync(bucket.Record.Name, token);
        if (current?.Id == bucket.Record.Id)
        {
            return current;
        }

        byte[]? orphan = await bucket.Store.Catalog.ReadAsync(S3Catalog.Orphans + bucket.Record.Id, token);
        return S3Catalog.Parse<OrphanRecord>(orphan)?.Bucket;
    }

    /// <summary>
    /// Takes the lock that makes this process the sender for an endpoint, or returns null if it is held.
    /// </summary>
    public Task<IObjectLock?> TryLockAsync(string endpoint, CancellationToken token) =>
        bucket.Store.Pool.TryLockAsync(RootName, new LockOptions { Name = $"events {endpoint}", Lease = Lease }, token);

    /// <summary>
    /// Watches for the <see cref="EventHints"/> of all endpoints. Their sender must reply with any bytes.
    /// </summary>
    public Task<IObjectWatch> WatchAsync(CancellationToken token) =>
        bucket.Store.Pool.WatchAsync(RootName, Lease, token);

    /// <summary>
    /// Passes hints of up to 64 KiB to the sender for their endpoint, and returns whether there is one.
    /// </summary>
    /// <exception cref="ObjectNotFoundException">The index has been purged.</exception>
    public async Task<bool> TryForwardAsync(EventHints hints, CancellationToken token)
    {
        NotifyResult result = await bucket.Store.Pool.NotifyAsync(RootName, hints.ToByteArray(), NotifyTimeout, token);
        return result.Replies.Any(static reply => !reply.Payload.IsEmpty);
    }

    /// <summary>Removes an event if no rule of the bucket names its endpoint anymore.</summary>
    internal async Task RemoveIfUnwantedAsync(QueuedEvent queued, CancellationToken token)
    {
        if (bucket.Record.SendsTo(queued.Endpoint))
        {
            return;
        }

        // The rules of a suspended bucket may be those of a thief.
        S3Catalog catalog = bucket.Store.Catalog;
        BucketRecord? current = await FindCurrentRecordAsync(await catalog.GetViewAsync(), token);
        if (current is not null && !catalog.IsSuspended(current) && !current.SendsTo(queued.Endpoint))
        {
            await RemoveAsync([queued], token);
        }
    }
}
