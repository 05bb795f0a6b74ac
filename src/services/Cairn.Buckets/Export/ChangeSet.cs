using System.Runtime.CompilerServices;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Export;

/// <summary>The keys that a follower must read to catch up with a bucket.</summary>
public sealed class ChangeSet
{
    private const int PageEntries = 1000;

    private readonly Bucket _bucket;
    private readonly string _follower;
    private readonly ChangeCursor? _since;

    internal ChangeSet(Bucket bucket, string follower, ChangeCursor? since, ChangeCursor cursor)
    {
        _bucket = bucket;
        _follower = follower;
        _since = since;
        Cursor = cursor;
    }

    /// <summary>The cursor for the next run, once all keys of this set have been read.</summary>
    public ChangeCursor Cursor { get; }

    /// <summary>Whether the set consists of all keys that have versions. Any other key no longer exists.</summary>
    public bool IsFull => _since is null;

    /// <summary>
    /// Whether the set is full although the follower had a cursor. The causes are a loss of data, a deletion in a full
    /// cluster, a backlog with more changes than the bucket has versions, and a cursor of another bucket.
    /// </summary>
    public bool IsCursorRejected { get; internal init; }

    /// <summary>Lists the keys in the order of their UTF-8 bytes. A changed key may no longer have any version.</summary>
    /// <param name="after">The key to start after, or empty.</param>
    /// <exception cref="S3Exception">The cursor has become invalid during the listing, so keys may be missing.</exception>
    public IAsyncEnumerable<string> ListKeysAsync(string after, CancellationToken token) =>
        IsFull ? _bucket.Histories.ListKeysAsync(after, token) : ListChangedKeysAsync(after, token);

    /// <summary>Records a key that the follower could not process as changed, so that the next set contains it.</summary>
    public Task PostponeAsync(string key, CancellationToken token)
    {
        ulong generation = Cursor.Generation;
        return _bucket.Index.ForCleanup.UpdateAsync(key, [IndexNames.Format(Space.Change, key)], Record, token);

        void Record(KeyTransaction entries)
        {
            ulong recorded = entries.Get(Space.Change)?.Change.Generation ?? 0;
            entries.RecordChange(Math.Max(recorded, generation));
        }
    }

    private async IAsyncEnumerable<string> ListChangedKeysAsync(
        string after,
        [EnumeratorCancellation] CancellationToken token
    )
    {
        ShardMap map = _bucket.Index.Map;
        IndexCursor cursor = new(map, [Space.Change], prefix: "", IndexNames.After(after), PageEntries);
        while (await cursor.NextAsync(token) is IndexItem item)
        {
            if (item.Entry.Change.Generation >= _since!.Generation)
            {
                yield return item.Key;
            }
        }

        FeedState state = await new FeedEditor(map).ReadAsync(token);
        if (state.FindFollower(_follower, _since) is null)
        {
            throw new S3Exception(
                S3Error.OperationAborted,
                $"The changes of the bucket '{_bucket.Record.Name}' were discarded while they were being read."
            );
        }
    }
}
