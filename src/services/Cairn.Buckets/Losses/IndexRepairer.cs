using Cairn.Buckets.Index;

namespace Cairn.Buckets.Losses;

/// <summary>
/// Repairs the index shards that were lost or rolled back. Until then, every request for a key in their ranges fails,
/// because an error is better than the false answer that an object does not exist.
/// </summary>
/// <remarks>Each gap is closed by creating one object, so an interrupted repair can be repeated.</remarks>
public sealed class IndexRepairer(BucketStore store)
{
    private readonly IndexDirectory _directory = new(store.Pool);

    /// <summary>Makes the shards that were rolled back usable with the entries that they have left.</summary>
    /// <returns>
    /// The key ranges that still need <see cref="RepairAsync"/>, because their shard is lost, or because a shard that no
    /// link leads to has entries for them.
    /// </returns>
    public async Task<List<KeyRange>> RepairRollbacksAsync(BucketRecord record, CancellationToken token)
    {
        Bucket bucket = store.Open(record);
        ShardMap map = bucket.Index.Map;
        List<KeyRange> remaining = await new RollbackRepairer(map, _directory).RunAsync(
            mayDiscardEntries: false,
            token
        );
        List<IndexSegment> gaps = await FindGapsAsync(map, token);
        remaining.AddRange(gaps.Select(static gap => gap.Range));
        if (remaining.Count == 0)
        {
            await FinishAsync(bucket, token);
        }

        return remaining;
    }

    /// <summary>
    /// Repairs the shards that were rolled back, removes those of them that no link leads to, and replaces the shards that
    /// were lost with empty ones.
    /// </summary>
    /// <returns>The key ranges that are now empty.</returns>
    public async Task<List<KeyRange>> RepairAsync(BucketRecord record, CancellationToken token)
    {
        Bucket bucket = store.Open(record);
        ShardMap map = bucket.Index.Map;
        await new RollbackRepairer(map, _directory).RunAsync(mayDiscardEntries: true, token);
        List<IndexSegment> gaps = await FindGapsAsync(map, token);
        foreach (IndexSegment gap in gaps)
        {
            ShardHeader header = new()
            {
                Low = gap.Range.From,
                High = gap.Range.Before,
                Next = gap.Next,
            };

            // A rollback can return a shard to the time when a split was still filling it.
            await map.Editor.RemoveIfFillingAsync(gap.Id, token);
            await map.Editor.CreateEmptyAsync(gap.Id, header, token);
        }

        await FinishAsync(bucket, token);
        return [.. gaps.Select(static gap => gap.Range)];
    }

    /// <summary>Repairs the indexes of removed buckets, which maintenance could otherwise never purge.</summary>
    public async Task RepairOrphansAsync(CancellationToken token)
    {
        await foreach (OrphanRecord orphan in store.Catalog.ListOrphansAsync(token))
        {
            // An index without a root has been purged, or has not been created yet.
            ShardMap map = store.Open(orphan.Bucket).Index.Map;
            if (await map.TryInspectAsync(ShardMap.RootId, addSteps: null, token) is null)
            {
                continue;
            }

            try
            {
                await RepairAsync(orphan.Bucket, token);
            }
            catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
            {
                // Maintenance has just purged the index.
            }
        }
    }

    /// <summary>Completes the repair of an index that has no gaps.</summary>
    private static async Task FinishAsync(Bucket bucket, CancellationToken token)
    {
        // The hints make up the bucket's total usage. Those of lost shards are too high, and a lost root had them all.
        ShardMap map = bucket.Index.Map;
        foreach ((string low, string id) in await map.ListHintsAsync(token))
        {
            if (await map.TryReadAsync(id, addSteps: null, token) is null)
            {
                await map.RemoveHintAsync(low, id, token);
            }
        }

        await foreach (IndexShard shard in map.WalkAsync(token))
        {
            // The target of a split may have been lost, or some of the entries that had been copied to it.
            if (shard.Header.State == ShardState.Splitting)
            {
                await map.Editor.FinishOrCancelSplitAsync(shard, token);
            }
        }

        await bucket.GetUsageAsync(publish: true, token);
    }

    private async Task<List<IndexSegment>> FindGapsAsync(ShardMap map, CancellationToken token)
    {
        IndexSurvey survey = new(map, isReadable: static _ => true, token => _directory.ListIdsAsync(map, token));
        return await survey.WalkAsync(token).Where(static segment => segment.IsGap).Distinct().ToListAsync(token);
    }
}
