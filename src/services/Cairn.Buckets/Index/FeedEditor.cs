namespace Cairn.Buckets.Index;

/// <summary>The followers of a bucket and the root shard, as of one read.</summary>
/// <param name="Feed">Null if the bucket has no followers.</param>
internal sealed record FeedState(IndexShard Root, ReadOnlyMemory<byte> Raw, FeedRecord? Feed)
{
    /// <summary>The oldest generation whose changes a present or future follower can ask for.</summary>
    public ulong OldestNeeded =>
        Feed?.Followers.Min(static follower => follower.Since) ?? (Root.Header.ChangeGeneration + 1);

    /// <summary>Returns the follower if the feed has all changes since a cursor for it, or else null.</summary>
    public FollowerRecord? FindFollower(string name, ChangeCursor? cursor)
    {
        if (cursor is null || Feed?.Id != cursor.FeedId)
        {
            return null;
        }

        return Feed.Followers.FirstOrDefault(follower => follower.Name == name && follower.Since <= cursor.Generation);
    }
}

/// <summary>Changes the followers of a bucket, and the generation with which its shards record changes.</summary>
/// <remarks>
/// A commit compares the header of its shard. So once all headers have a new generation, every change is either visible
/// to a listing, or is recorded with that generation or a later one. The shards get it in key order, so that a merge
/// never gives a range of keys an older generation.
/// </remarks>
internal readonly struct FeedEditor(ShardMap map)
{
    private const string EntryName = "#feed";

    /// <summary>A further follower replaces the one that is furthest behind.</summary>
    private const int MaxFollowers = 32;

    /// <summary>Reads the feed. One that predates a loss of data counts as missing, because it may lack changes.</summary>
    public async Task<FeedState> ReadAsync(CancellationToken token)
    {
        IndexShard root = await map.ReadAsync(key: "", static read => read.GetOmapKeys([EntryName]), token);
        ReadOnlyMemory<byte> raw = root.Steps[0].Entries.FirstOrDefault().Value;
        FeedRecord? feed = raw.IsEmpty ? null : FeedRecord.Parser.ParseFrom(raw.Span);
        return new FeedState(root, raw, feed?.LastLoss >= map.LastLoss ? feed : null);
    }

    /// <summary>Adds a follower if it is new, and starts a new generation in all shards.</summary>
    /// <param name="since">The follower no longer needs the changes before this cursor.</param>
    public async Task<ChangeCursor> StartGenerationAsync(string name, ChangeCursor? since, CancellationToken token)
    {
        while (true)
        {
            uint lastLoss = map.LastLoss;
            FeedState state = await ReadAsync(token);
            if (!state.Root.IsActive)
            {
                await map.Editor.FinishAsync(state.Root, token);
                continue;
            }

            // A loss can roll the root back, so the generations after it start above all earlier ones.
            ulong generation = Math.Max(state.Root.Header.ChangeGeneration + 1, (ulong)lastLoss << 32);
            FeedRecord feed = state.Feed ?? new FeedRecord { Id = map.Options.NewId(), LastLoss = lastLoss };
            FollowerRecord? follower = state.FindFollower(name, since);
            if (follower is not null && follower.Since != since!.Generation)
            {
                follower.Since = since.Generation;
                follower.IsSaved = false;
            }

            AddIfNew(feed, name, generation);
            if (await TryWriteAsync(state, feed, CreateStamp(state.Root, generation), token))
            {
                await StampLaterShardsAsync(state.Root, generation, token);
                return new ChangeCursor { FeedId = feed.Id, Generation = generation };
            }
        }
    }

    /// <summary>Changes the feed, if there is one.</summary>
    /// <param name="change">Modifies <see cref="FeedState.Feed"/>. It is called again after each conflict.</param>
    public async Task UpdateAsync(Action<FeedState> change, CancellationToken token)
    {
        while (true)
        {
            FeedState state = await ReadAsync(token);
            if (state.Feed is null)
            {
                return;
            }

            change(state);
            if (await TryWriteAsync(state, state.Feed, state.Root.Guard(), token))
            {
                return;
            }
        }
    }

    /// <summary>Removes the feed, which invalidates all cursors. A full cluster allows that.</summary>
    public Task InvalidateAsync(CancellationToken token) =>
        map.TryAsync(ShardMap.RootId, new ObjectOperation().AssertExists().RemoveOmapKeys([EntryName]), token);

    public static void RemoveOldestFollower(FeedRecord feed) =>
        feed.Followers.Remove(feed.Followers.MinBy(static follower => follower.Since));

    private static void AddIfNew(FeedRecord feed, string name, ulong generation)
    {
        if (feed.Followers.Any(follower => follower.Name == name))
        {
            return;
        }

        if (feed.Followers.Count == MaxFollowers)
        {
            RemoveOldestFollower(feed);
        }

        feed.Followers.Add(new FollowerRecord { Name = name, Since = generation });
    }

    /// <summary>The header changes even if it has a later generation, so that no commit in flight can still succeed.</summary>
    private static ObjectOperation CreateStamp(IndexShard shard, ulong generation)
    {
        return shard.Change(header =>
        {
            header.IsFollowed = true;
            header.ChangeGeneration = Math.Max(header.ChangeGeneration, generation);
        });
    }

    private async Task<bool> TryWriteAsync(
        FeedState old,
        FeedRecord feed,
        ObjectOperation write,
        CancellationToken token
    )
    {
        write.CompareOmap(EntryName, ValueComparison.Equal, old.Raw);
        if (feed.Followers.Count == 0)
        {
            write.RemoveOmapKeys([EntryName]);
        }
        else
        {
            write.SetOmap([new(EntryName, feed.ToByteArray())]);
        }

        return await map.TryAsync(ShardMap.RootId, write, token) is not null;
    }

    private async Task StampLaterShardsAsync(IndexShard root, ulong generation, CancellationToken token)
    {
        IndexShard stamped = root;
        while (!stamped.IsLast)
        {
            IndexShard next = await map.Editor.ReadActiveAsync(stamped.Header.High, token);
            if (await map.TryAsync(next.Id, CreateStamp(next, generation), token) is not null)
            {
                stamped = next;
            }
        }
    }
}
