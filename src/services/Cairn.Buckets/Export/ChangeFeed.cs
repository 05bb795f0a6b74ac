using Cairn.Buckets.Index;

namespace Cairn.Buckets.Export;

/// <summary>
/// Lets any number of named followers find the keys whose versions have changed, including their tags, ACLs and locks.
/// A bucket records its changes only while it has followers.
/// </summary>
public readonly struct ChangeFeed(Bucket bucket)
{
    private const int MaxNameLength = 200;

    private FeedEditor Editor => new(bucket.Index.Map);

    /// <summary>Begins to read changes, and adds the follower if it is new. That takes one write for each shard.</summary>
    /// <param name="follower">1 to 200 characters.</param>
    /// <param name="since">
    /// The cursor of a change set that the follower has processed completely, or null for all keys. It stays valid until
    /// a later one is passed here, so an interrupted run can be repeated.
    /// </param>
    /// <exception cref="NoSpaceException">The pool of the index is full. <see cref="KeyHistories.ListKeysAsync"/> still works.</exception>
    public async Task<ChangeSet> BeginAsync(string follower, ChangeCursor? since, CancellationToken token)
    {
        ArgumentException.ThrowIfNullOrEmpty(follower);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(follower.Length, MaxNameLength);

        // A read can show the effect of a loss before the map that records it has arrived.
        await bucket.Store.RefreshMapAsync(token);
        ChangeCursor cursor = await Editor.StartGenerationAsync(follower, since, token);
        FeedState state = await Editor.ReadAsync(token);
        bool isValid = state.FindFollower(follower, since) is not null;
        return new ChangeSet(bucket, follower, isValid ? since : null, cursor)
        {
            IsCursorRejected = since is not null && !isValid,
        };
    }

    /// <summary>Stores the cursor of a follower that has no place of its own for it. An invalid one is ignored.</summary>
    public Task SaveAsync(string follower, ChangeCursor cursor, CancellationToken token)
    {
        return Editor.UpdateAsync(Save, token);

        void Save(FeedState state)
        {
            FollowerRecord? record = state.FindFollower(follower, cursor);
            if (record is not null)
            {
                record.Since = cursor.Generation;
                record.IsSaved = true;
            }
        }
    }

    /// <summary>Returns the cursor that a follower has saved, or null if there is no valid one.</summary>
    public async Task<ChangeCursor?> FindSavedAsync(string follower, CancellationToken token)
    {
        FeedState state = await Editor.ReadAsync(token);
        FollowerRecord? record = state.Feed?.Followers.FirstOrDefault(other => other.Name == follower);
        if (record is not { IsSaved: true })
        {
            return null;
        }

        return new ChangeCursor { FeedId = state.Feed!.Id, Generation = record.Since };
    }

    /// <summary>Removes a follower. Maintenance then frees its records, and ends the recording if it was the last.</summary>
    /// <returns>Whether the follower existed.</returns>
    public async Task<bool> DropAsync(string follower, CancellationToken token)
    {
        bool existed = false;
        await Editor.UpdateAsync(Drop, token);
        return existed;

        void Drop(FeedState state)
        {
            FollowerRecord? record = state.Feed!.Followers.FirstOrDefault(other => other.Name == follower);
            existed = record is not null && state.Feed.Followers.Remove(record);
        }
    }
}
