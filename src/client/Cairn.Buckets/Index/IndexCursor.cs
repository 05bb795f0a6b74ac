namespace Cairn.Buckets.Index;

/// <summary>An entry that a listing has read.</summary>
internal sealed class IndexItem
{
    public IndexItem(KeyValuePair<string, ReadOnlyMemory<byte>> stored)
    {
        Space = (Space)stored.Key[0];
        Entry = IndexEntry.Parser.ParseFrom(stored.Value.Span);
        Usage = BucketUsage.Of(stored.Key, stored.Value.Length, Entry);

        // A version keeps its position when it becomes or ceases to be the latest, so a listing neither repeats nor
        // skips it.
        Position = IsLatest ? stored.Key[1..] + Entry.Object.Id : stored.Key[1..];
        Key = IndexNames.GetKey(Position);
    }

    public Space Space { get; }

    public IndexEntry Entry { get; }

    public BucketUsage Usage { get; }

    public string Position { get; }

    public string Key { get; }

    public string Suffix => Position[(Key.Length + 1)..];

    public bool IsLatest => Space is Space.Current or Space.Marker;
}

/// <summary>Reads the entries of some spaces in the order of their positions, across shards.</summary>
/// <param name="prefix">What the positions must start with.</param>
/// <param name="after">The position to start after.</param>
/// <param name="batch">The number of entries to read at once.</param>
internal sealed class IndexCursor(ShardMap map, Space[] spaces, string prefix, string after, int batch)
{
    private const int MinBatch = 8;
    private const int MaxBatch = 1024;
    private const int LookAhead = 64;

    private readonly Queue<IndexItem> _items = new();
    private string _after = after;

    /// <summary>A key of the shard to read next, or null at the end.</summary>
    private string? _key = IndexNames.Max(IndexNames.GetKey(prefix), IndexNames.GetKey(after));

    private int _batch = Math.Clamp(batch, MinBatch, MaxBatch);
    private int _used;

    public async ValueTask<IndexItem?> NextAsync(CancellationToken token)
    {
        for (int empty = 0; _items.Count == 0 && _key is not null; )
        {
            IndexShard shard = await map.ReadAsync(_key, read => AddSteps(read, _batch), token);
            Accept(shard);
            if (_items.Count == 0 && _key == shard.Header.High && ++empty > 1)
            {
                await SkipEmptyShardsAsync(shard, token);
            }
        }

        _used++;
        return _items.TryDequeue(out IndexItem? item) ? item : null;
    }

    /// <summary>Skips the entries up to a position.</summary>
    public void Seek(string position)
    {
        while (_items.TryPeek(out IndexItem? next) && IndexNames.Compare(next.Position, position) <= 0)
        {
            _items.Dequeue();
        }

        if (_items.Count == 0 && _key is not null)
        {
            // If most of a batch was skipped, most of the next one will be too.
            _batch = Math.Clamp(2 * _used, MinBatch, MaxBatch);
            _after = IndexNames.Max(_after, position);
            _key = IndexNames.Max(_key, IndexNames.GetKey(_after));
        }
    }

    private void AddSteps(ObjectOperation read, int count)
    {
        foreach (Space space in spaces)
        {
            // The omap key of the latest version lacks its ID.
            string from = space is Space.Current or Space.Marker ? IndexNames.GetKey(_after) : _after;
            read.GetOmapRange(
                new OmapQuery { Prefix = $"{(char)space}{prefix}", After = $"{(char)space}{from}" },
                count
            );
        }
    }

    private void Accept(IndexShard shard)
    {
        List<IndexItem> items = [];
        string? limit = null;
        foreach (StepOutput page in shard.Steps.Take(spaces.Length))
        {
            items.AddRange(page.Entries.Select(static entry => new IndexItem(entry)));
            if (
                page.More
                && shard.EndsAfter(items[^1].Key)
                && (limit is null || IndexNames.Compare(items[^1].Position, limit) < 0)
            )
            {
                limit = items[^1].Position;
            }
        }

        items.RemoveAll(item =>
            IndexNames.Compare(item.Position, _after) <= 0
            || !shard.EndsAfter(item.Key)
            || (limit is not null && IndexNames.Compare(item.Position, limit) > 0)
        );
        if (spaces.Length > 1)
        {
            items.Sort(static (a, b) => IndexNames.Compare(a.Position, b.Position));
        }

        items.ForEach(_items.Enqueue);
        (_after, _used) = (limit ?? items.LastOrDefault()?.Position ?? _after, 0);
        _batch = Math.Min(2 * _batch, MaxBatch);
        _key =
            limit is not null ? IndexNames.Max(_key!, IndexNames.GetKey(limit))
            : !shard.IsLast && shard.Header.High.StartsWith(prefix, StringComparison.Ordinal) ? shard.Header.High
            : null;
    }

    /// <summary>
    /// Reads the following shards concurrently. Millions of delete markers can fill hundreds of them.
    /// </summary>
    private async Task SkipEmptyShardsAsync(IndexShard last, CancellationToken token)
    {
        string[] ids = await map.GetHintsAsync(last.Header.Low, LookAhead, token);
        foreach (
            IndexShard? shard in await Task.WhenAll(
                ids.Select(id => map.TryReadAsync(id, read => AddSteps(read, 1), token))
            )
        )
        {
            if (
                shard is not { Header.State: ShardState.Active }
                || shard.Header.Low != _key
                || shard.Steps.Any(static s => s.Entries.Count > 0)
            )
            {
                return;
            }

            Accept(shard);
        }
    }
}
