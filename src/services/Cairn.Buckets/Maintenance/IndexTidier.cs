using Cairn.Buckets.Events;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Maintenance;

/// <summary>
/// Removes the records of changes that no follower needs and the events that no rule sends, and then maintains each
/// shard of a bucket's index. Its cost follows the size of the index, so it runs with the lifecycle rules rather than
/// with every garbage collection.
/// </summary>
public sealed class IndexTidier
{
    /// <summary>Maintaining a shard counts as this many of the entries in a slice.</summary>
    private const int EntriesPerShard = 8;

    private readonly BucketMaintenance _maintenance;
    private readonly Bucket _bucket;

    /// <summary>After a restart, it has counted too few changes, which only postpones dropping a follower.</summary>
    private readonly FeedTrimmer _feed;

    /// <param name="start">Where an earlier job has stopped. It is ignored unless that job had begun to tidy.</param>
    public IndexTidier(BucketMaintenance maintenance, MaintainedBucket target, BucketPosition? start)
    {
        _maintenance = maintenance;
        _bucket = maintenance.Store.Open(target.Record);
        _feed = new FeedTrimmer(_bucket.Index, target.IsRemoved);
        Position = start is { Stage: MaintenanceStage.Changes or MaintenanceStage.Shards }
            ? start
            : new BucketPosition { Stage = MaintenanceStage.Changes };
    }

    /// <inheritdoc cref="IMaintenanceJob.Position"/>
    public BucketPosition Position { get; private set; }

    /// <summary>
    /// If the bucket has been removed, the time by which its events expire. They include the deletions that have
    /// emptied it, so they are delivered for as long as its garbage is kept.
    /// </summary>
    internal long? EventExpiryNowMs { get; init; }

    private int SliceEntries => _maintenance.Store.Options.SliceEntries;

    /// <inheritdoc cref="IMaintenanceJob.RunSliceAsync"/>
    public Task<bool> RunSliceAsync(CancellationToken token) =>
        Position.Stage == MaintenanceStage.Changes ? TrimChangesAsync(token) : MaintainShardsAsync(token);

    /// <summary>
    /// Maintains one shard, which is a key range of a bucket's index: publishes its usage, splits it if it is too
    /// large, and merges it if it is empty. Its weight is the size of its index entries.
    /// </summary>
    private static async Task MaintainShardAsync(ShardMap map, IndexShard shard, CancellationToken token)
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
        else if (weight > map.Options.ShardWeight)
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

    private async Task<bool> TrimChangesAsync(CancellationToken token)
    {
        Space[] spaces = [Space.Change, Space.Event];
        IndexSlice slice = await IndexSlice.ReadAsync(
            _bucket,
            spaces,
            Position.After,
            SliceEntries,
            onShardSkipped: null,
            token
        );
        foreach (IndexItem item in slice.Items)
        {
            if (_maintenance.IsSuspended)
            {
                return false;
            }

            if (item.Space == Space.Event)
            {
                await CleanUpEventAsync(QueuedEvent.From(item), token);
            }
            else
            {
                await _feed.VisitChangeAsync(item, token);
            }
        }

        MaintenanceStage stage = slice.Next is null ? MaintenanceStage.Shards : MaintenanceStage.Changes;
        Position = new BucketPosition { Stage = stage, After = slice.Next ?? "" };
        return true;
    }

    private Task CleanUpEventAsync(QueuedEvent queued, CancellationToken token)
    {
        if (EventExpiryNowMs is long nowMs && _maintenance.IsExpired(queued.Record, nowMs))
        {
            return _bucket.Events.RemoveAsync([queued], token);
        }

        return _bucket.Events.RemoveIfUnwantedAsync(queued, token);
    }

    /// <summary>In this stage, the position is the first key of the next shard.</summary>
    private async Task<bool> MaintainShardsAsync(CancellationToken token)
    {
        ShardMap map = _bucket.Index.Map;
        for (int entries = 0; entries < SliceEntries; entries += EntriesPerShard)
        {
            IndexShard shard = await map.ReadAsync(Position.After, ShardMap.ReadUsage, token);
            if (_maintenance.IsSuspended)
            {
                return false;
            }

            await MaintainShardAsync(map, shard, token);
            _feed.VisitShard(shard);
            if (shard.IsLast)
            {
                await _feed.StopUnneededRecordingAsync(token).SkipIfFullAsync();
                await _feed.LimitBacklogAsync(token).SkipIfFullAsync();
                return false;
            }

            Position = new BucketPosition { Stage = MaintenanceStage.Shards, After = shard.Header.High };
        }

        return true;
    }
}
