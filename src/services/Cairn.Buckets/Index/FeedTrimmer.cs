namespace Cairn.Buckets.Index;

/// <summary>
/// The part of a maintenance pass that removes the records of changes that no follower needs. It makes no request for a
/// bucket that has no followers and no such records.
/// </summary>
/// <param name="isRemoved">Whether the bucket has been removed, so that no change is needed.</param>
internal sealed class FeedTrimmer(BucketIndex index, bool isRemoved)
{
    private FeedState? _state;
    private long _keptChanges;
    private long _objects;
    private bool _isRecording;

    public async Task VisitChangeAsync(IndexItem item, CancellationToken token)
    {
        FeedState state = await GetStateAsync(token);
        ChangeRecord listed = item.Entry.Change;
        if (!isRemoved && listed.Generation >= state.OldestNeeded)
        {
            _keptChanges++;
            return;
        }

        await index.ForCleanup.UpdateAsync(item.Key, [IndexNames.Format(Space.Change, item.Key)], Remove, token);

        void Remove(KeyTransaction entries)
        {
            if (listed.Equals(entries.Get(Space.Change)?.Change))
            {
                entries.Set(Space.Change, suffix: "", entry: null);
            }
        }
    }

    /// <param name="shard">It must have been read with its usage.</param>
    public void VisitShard(IndexShard shard)
    {
        _objects += ShardMap.GetUsage(shard).Objects;
        _isRecording |= shard.Header.IsFollowed;
    }

    /// <summary>Makes the shards stop recording changes if the bucket has no followers.</summary>
    /// <remarks>The shards are read again, because the pass may have split or merged them since they were visited.</remarks>
    public async Task StopUnneededRecordingAsync(CancellationToken token)
    {
        if (!_isRecording)
        {
            return;
        }

        FeedState state = await GetStateAsync(token);
        if (state.Feed is not null)
        {
            return;
        }

        await foreach (IndexShard shard in index.Map.WalkAsync(token))
        {
            // A later generation belongs to a follower that has been added since the feed was read.
            if (shard.IsActive && shard.Header.IsFollowed && shard.Header.ChangeGeneration < state.OldestNeeded)
            {
                await index.Map.TryAsync(shard.Id, shard.Change(static header => header.IsFollowed = false), token);
            }
        }
    }

    /// <summary>
    /// Drops the follower that is furthest behind if there are more changes than versions. Otherwise an abandoned
    /// follower would keep a record of every key that has ever been deleted. Comparing all keys is then cheaper anyway.
    /// </summary>
    public Task LimitBacklogAsync(CancellationToken token)
    {
        if (_keptChanges <= _objects + index.Map.Options.SpareChanges)
        {
            return Task.CompletedTask;
        }

        return new FeedEditor(index.Map).UpdateAsync(
            static state => FeedEditor.RemoveOldestFollower(state.Feed!),
            token
        );
    }

    /// <summary>An old state is safe to use, because the oldest generation that is needed never decreases.</summary>
    private async ValueTask<FeedState> GetStateAsync(CancellationToken token)
    {
        _state ??= await new FeedEditor(index.Map).ReadAsync(token);
        return _state;
    }
}
