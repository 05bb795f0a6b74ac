namespace Cairn.Buckets.Index;

/// <summary>
/// The total usage of a bucket, which quotas are checked against. It is stored in the root shard, but writes to the other
/// shards must not wait for that. While the root does not answer, the total is the last one that was read, plus the
/// commits of this process.
/// </summary>
internal sealed class PublishedUsage(ShardMap map, PgOutages outages)
{
    private readonly Lock _gate = new();
    private readonly string _root = map.GetName(ShardMap.RootId);

    /// <summary>The shards whose usage has changed while the root did not answer.</summary>
    private readonly SortedSet<string> _unpublished = new(StringComparer.Ordinal);

    private BucketUsage? _estimate;

    /// <summary>Whether the total has ever been read, so that <see cref="GetAsync"/> does not wait for the root.</summary>
    public bool IsKnown => Estimate is not null;

    private BucketUsage? Estimate
    {
        get
        {
            lock (_gate)
            {
                return _estimate;
            }
        }
    }

    public async Task<BucketUsage> GetAsync(CancellationToken token)
    {
        if (!IsKnown)
        {
            return await ReadAsync(token);
        }

        if (!outages.IsDown(_root))
        {
            Task<BucketUsage> read = ReadAsync(CancellationToken.None);
            if (await outages.EndsPromptlyAsync(_root, read))
            {
                return await read;
            }
        }

        return Estimate!.Value;
    }

    /// <summary>Publishes the usage of a shard, or postpones that until the root answers.</summary>
    /// <param name="added">What the caller has just added to the shard.</param>
    public async Task PublishAsync(string shardId, BucketUsage added)
    {
        lock (_gate)
        {
            _estimate += added;
        }

        if (!outages.IsDown(_root))
        {
            Task publication = map.PublishAsync(shardId, CancellationToken.None);
            if (await outages.EndsPromptlyAsync(_root, publication))
            {
                await publication;
                return;
            }
        }

        lock (_gate)
        {
            _unpublished.Add(shardId);
        }
    }

    private async Task<BucketUsage> ReadAsync(CancellationToken token)
    {
        BucketUsage total = await map.GetTotalAsync(token);

        // The root answers, so what was postponed can be published. If that fails, maintenance repeats it.
        string[] postponed = TakeUnpublished();
        if (postponed.Length > 0)
        {
            foreach (string shardId in postponed)
            {
                await map.PublishAsync(shardId, token);
            }

            total = await map.GetTotalAsync(token);
        }

        lock (_gate)
        {
            _estimate = total;
        }

        return total;
    }

    private string[] TakeUnpublished()
    {
        lock (_gate)
        {
            string[] shardIds = [.. _unpublished];
            _unpublished.Clear();
            return shardIds;
        }
    }
}
