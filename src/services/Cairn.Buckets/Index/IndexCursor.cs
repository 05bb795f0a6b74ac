namespace Cairn.Buckets.Index;

/// <summary>An entry that a listing has read.</summary>
internal sealed class IndexItem
{
    public IndexItem(KeyValuePair<string, ReadOnlyMemory<byte>> stored)
    {
        Space = (Space)stored.Key[0];
        Entry = IndexEntry.Parser.ParseFrom(stored.Value.Span);
        Usage = BucketUsage.Of(stored.Key, stored.Value.Length, Entry);

        // The omap key of the latest version lacks its ID. With the ID, a version keeps its position when it becomes or
        // ceases to be the latest, so a listing neither repeats nor skips it.
        string storedPosition = stored.Key[1..];
        Position = IsLatest ? storedPosition + Entry.Object.Id : storedPosition;
        Key = IndexNames.GetKey(Position);
    }

    public Space Space { get; }

    public IndexEntry Entry { get; }

    public BucketUsage Usage { get; }

    /// <summary>The object key, a NUL and the suffix. Listings are sorted by it.</summary>
    public string Position { get; }

    public string Key { get; }

    /// <summary>What identifies the version, upload, part or garbage among the entries of its key.</summary>
    public string Suffix => Position[(Key.Length + 1)..];

    public bool IsLatest => Space is Space.Current or Space.Marker;
}

/// <summary>Reads the entries of some spaces in the order of their positions, across shards.</summary>
/// <remarks>
/// Each read fetches one page for each space from one shard, and merges the pages. If a page is truncated, the entries
/// after its end are dropped from all pages and read again, because entries that precede them may be missing.
/// </remarks>
/// <param name="prefix">What the positions must start with.</param>
/// <param name="after">The position to start after.</param>
/// <param name="batch">The number of entries to read at once.</param>
internal sealed class IndexCursor(ShardMap map, Space[] spaces, string prefix, string after, int batch)
{
    private const int MinBatch = 8;

    /// <summary>An entry can contain 4 KiB of data, and a batch is in memory both as it was received and parsed.</summary>
    private const int MaxBatch = 256;

    /// <summary>The number of shards that are read concurrently to skip empty ones.</summary>
    private const int LookAhead = 64;

    /// <summary>The entries that have been read but not returned yet.</summary>
    private readonly Queue<IndexItem> _unreturned = new();

    /// <summary>The position after which the next read starts.</summary>
    private string _after = after;

    /// <summary>A key of the shard to read next, or null at the end.</summary>
    private string? _nextKey = IndexNames.Max(IndexNames.GetKey(prefix), IndexNames.GetKey(after));

    private int _batchSize = Math.Clamp(batch, MinBatch, MaxBatch);

    /// <summary>The number of entries that the caller has taken since the last read.</summary>
    private int _takenSinceRead;

    /// <summary>Whether a read ahead has failed. Each further one would wait for the same shard.</summary>
    private bool _hasLookAheadFailed;

    /// <summary>
    /// If set, a shard that is unavailable or damaged is skipped, and this receives the failure. That needs the root's
    /// hints, so a failure of the root is still thrown.
    /// </summary>
    public Action<Exception>? OnShardSkipped { get; init; }

    /// <inheritdoc cref="ListingQuery.OnShardRead"/>
    public Action<string>? OnShardRead { get; init; }

    /// <summary>Returns the next entry, or null at the end.</summary>
    public async ValueTask<IndexItem?> NextAsync(CancellationToken token)
    {
        int emptyShards = 0;

        // The queue is refilled until it has an entry. _nextKey selects the shard to read, and is null at the end.
        while (_unreturned.Count == 0 && _nextKey is not null)
        {
            OnShardRead?.Invoke(_nextKey);
            IndexShard? shard = await ReadOrSkipAsync(_nextKey, token);
            if (shard is null)
            {
                continue;
            }

            // High is the key at which the next shard starts.
            bool hasMovedToNextShard = _nextKey == shard.Header.High;
            bool wasEmpty = _unreturned.Count == 0 && hasMovedToNextShard;
            if (wasEmpty)
            {
                emptyShards++;
            }

            // Two empty shards suggest a long run of them, which is faster to skip with concurrent reads.
            if (wasEmpty && emptyShards > 1 && !_hasLookAheadFailed)
            {
                await SkipEmptyShardsAsync(shard, token);
            }
        }

        // Seek uses this count to choose the size of the next batch.
        _takenSinceRead++;
        return _unreturned.TryDequeue(out IndexItem? item) ? item : null;
    }

    /// <summary>Skips the entries up to and including a position.</summary>
    public void Seek(string position)
    {
        while (_unreturned.TryPeek(out IndexItem? next) && IndexNames.Compare(next.Position, position) <= 0)
        {
            _unreturned.Dequeue();
        }

        if (_unreturned.Count == 0 && _nextKey is not null)
        {
            // If most of a batch was skipped, most of the next one will be too.
            _batchSize = Math.Clamp(2 * _takenSinceRead, MinBatch, MaxBatch);
            _after = IndexNames.Max(_after, position);
            _nextKey = IndexNames.Max(_nextKey, IndexNames.GetKey(_after));
        }
    }

    /// <summary>Returns whether a shard that has been read is active, and has no entries for this cursor.</summary>
    private static bool IsEmptyAndActive(IndexShard shard) =>
        shard.IsActive && shard.Steps.All(static step => step.Entries.Count == 0);

    private bool CanSkip(Exception failure) =>
        OnShardSkipped is not null
        && failure is (CairnException { IsTransient: true } or InvalidProtocolBufferException);

    /// <summary>Queues the next entries of a key's shard, and returns that shard, or null if it is skipped.</summary>
    private async Task<IndexShard?> ReadOrSkipAsync(string key, CancellationToken token)
    {
        try
        {
            IndexShard shard = await map.ReadAsync(key, read => AddPageReads(read, _batchSize), token);
            EnqueueAndAdvance(shard);
            return shard;
        }
        catch (Exception e) when (CanSkip(e))
        {
            _nextKey = await map.FindNextHintedKeyAsync(key, token);
            OnShardSkipped?.Invoke(e);
            return null;
        }
    }

    /// <summary>Adds a step for each space, which reads the next page of that space.</summary>
    private void AddPageReads(ObjectOperation read, int count)
    {
        foreach (Space space in spaces)
        {
            // The omap key of the latest version lacks its ID.
            string from = space is Space.Current or Space.Marker ? IndexNames.GetKey(_after) : _after;
            OmapQuery query = new() { Prefix = $"{(char)space}{prefix}", After = $"{(char)space}{from}" };
            read.GetOmapRange(query, count);
        }
    }

    /// <summary>Queues the entries that have been read from a shard, and decides where the next read starts.</summary>
    private void EnqueueAndAdvance(IndexShard shard)
    {
        // The read has returned one sorted page for each space, or kind of entry. If a page is truncated, the merged
        // list is complete only up to that position, so IsWanted rejects later entries, and the next read fetches them
        // again.
        List<IndexItem> items = ParsePages(shard, out string? truncatedAt);
        items.RemoveAll(item => !IsWanted(item, shard, truncatedAt));
        if (spaces.Length > 1)
        {
            items.Sort(static (a, b) => IndexNames.Compare(a.Position, b.Position));
        }

        foreach (IndexItem item in items)
        {
            _unreturned.Enqueue(item);
        }

        // A caller that keeps reading gets larger batches. Seek uses _takenSinceRead to choose the size after a jump.
        _takenSinceRead = 0;
        _batchSize = Math.Min(2 * _batchSize, MaxBatch);

        AdvancePast(shard, items, truncatedAt);
    }

    /// <summary>
    /// Sets the position and the shard at which the next read starts. The truncation position is null if the shard has
    /// been read to its end.
    /// </summary>
    private void AdvancePast(IndexShard shard, List<IndexItem> items, string? truncatedAt)
    {
        // The shard has more entries than one read could return, so the next read continues in it.
        if (truncatedAt is not null)
        {
            _after = truncatedAt;
            _nextKey = IndexNames.Max(_nextKey!, IndexNames.GetKey(truncatedAt));
            return;
        }

        if (items.Count > 0)
        {
            _after = items[^1].Position;
        }

        // The next shard is read only if its keys can still match the prefix. Otherwise the listing ends.
        bool continuesInNextShard = !shard.IsLast && shard.Header.High.StartsWith(prefix, StringComparison.Ordinal);
        _nextKey = continuesInNextShard ? shard.Header.High : null;
    }

    /// <summary>
    /// Returns the entries that a read of a shard has returned, which are one page for each kind of entry.
    /// </summary>
    /// <param name="truncatedAt">
    /// The lowest position at which a page was truncated within the shard's range, or null if none was.
    /// </param>
    private List<IndexItem> ParsePages(IndexShard shard, out string? truncatedAt)
    {
        List<IndexItem> items = [];
        truncatedAt = null;
        foreach (StepOutput page in shard.Steps.Take(spaces.Length))
        {
            items.AddRange(page.Entries.Select(static entry => new IndexItem(entry)));

            // A page is truncated only if more entries follow and its last one, items[^1], is within the shard's range.
            // Entries beyond that range are stale copies from a split, and are not needed.
            bool isTruncated = page.More && shard.EndsAfter(items[^1].Key);
            if (!isTruncated)
            {
                continue;
            }

            // A position is a key with a suffix, such as a version ID, so it identifies one entry of the key.
            string pageEnd = items[^1].Position;
            if (truncatedAt is null || IndexNames.Compare(pageEnd, truncatedAt) < 0)
            {
                truncatedAt = pageEnd;
            }
        }

        return items;
    }

    private bool IsWanted(IndexItem item, IndexShard shard, string? truncatedAt)
    {
        if (IndexNames.Compare(item.Position, _after) <= 0)
        {
            return false;
        }

        // Until a split has trimmed the shard, it still has stale copies of the entries that have moved.
        if (!shard.EndsAfter(item.Key))
        {
            return false;
        }

        return truncatedAt is null || IndexNames.Compare(item.Position, truncatedAt) <= 0;
    }

    /// <summary>
    /// Reads the following shards concurrently, and advances past those that are empty. Millions of delete markers can
    /// fill hundreds of shards.
    /// </summary>
    private async Task SkipEmptyShardsAsync(IndexShard last, CancellationToken token)
    {
        string[] ids = await map.GetHintsAsync(last.Header.Low, LookAhead, token);
        var reads = ids.Select(id => map.TryReadAsync(id, read => AddPageReads(read, count: 1), token));
        IndexShard?[] shards;
        try
        {
            shards = await Task.WhenAll(reads);
        }
        catch (Exception e) when (CanSkip(e))
        {
            // The shards are then read one by one, so that only the one that has failed is skipped.
            _hasLookAheadFailed = true;
            return;
        }

        foreach (IndexShard? shard in shards)
        {
            // The hints may be out of date, so each shard must start where the previous one ends.
            if (shard is null || shard.Header.Low != _nextKey || !IsEmptyAndActive(shard))
            {
                return;
            }

            EnqueueAndAdvance(shard);
        }
    }
}
