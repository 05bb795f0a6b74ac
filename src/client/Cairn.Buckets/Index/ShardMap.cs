namespace Cairn.Buckets.Index;

/// <summary>
/// Finds the shard that owns a key. The shards form a linked list in which each header states the shard's range, and
/// only those headers are authoritative. The root's hints and this object's cache merely shorten the search, and are
/// repaired by any gateway that finds them wrong.
/// </summary>
/// <remarks>Source: Lehman and Yao, "Efficient Locking for Concurrent Operations on B-Trees" (1981).</remarks>
internal sealed class ShardMap(PoolContext pool, string bucketId, BucketOptions options)
{
    private const string HintSpace = "r";
    private const int MaxCached = 4096;

    private static readonly string[] TotalNames = ["#total.objects", "#total.bytes", ""];

    private static readonly Comparer<CachedRange> ByLow = Comparer<CachedRange>.Create(
        static (a, b) => IndexNames.Compare(a.Low, b.Low)
    );

    private readonly List<CachedRange> _cached = [];
    private readonly System.Collections.Concurrent.ConcurrentDictionary<string, bool> _editing = [];

    public BucketOptions Options => options;

    public ShardEditor Editor => new(this);

    public static void ReadUsage(ObjectOperation operation) => operation.GetOmapKeys(BucketUsage.Names).Stat();

    /// <summary>Returns the usage of a shard that was read with <see cref="ReadUsage"/>.</summary>
    public static BucketUsage GetUsage(IndexShard shard) => BucketUsage.Parse(shard.Steps[0], BucketUsage.Names);

    /// <summary>Reads the shard that owns a key.</summary>
    /// <param name="isBefore">Whether to read the shard that owns the keys just before it instead.</param>
    /// <exception cref="S3Exception">The index has been removed.</exception>
    public async Task<IndexShard> ReadAsync(
        string key,
        Action<ObjectOperation>? addSteps,
        CancellationToken token,
        bool isBefore = false
    )
    {
        string? id = isBefore ? null : FindCached(key);
        (string Id, long Generation) brokenLink = default;
        for (IndexShard? previous = null; ; )
        {
            string? hinted = null;
            if (id is null)
            {
                (hinted, id) = await FindHintAsync(key, isBefore, token);
                previous = null;
            }

            IndexShard? shard = await TryReadAsync(id, addSteps, token);
            if (shard is null || shard.Header.State == ShardState.Retired)
            {
                if (shard is null && previous is not null)
                {
                    // A shard is removed only after the link to it has changed.
                    brokenLink =
                        brokenLink == (previous.Id, previous.Header.Generation)
                            ? throw new CairnException(
                                CairnStatus.IoError,
                                $"the index object {GetName(id)} is missing"
                            )
                            : (previous.Id, previous.Header.Generation);
                }

                Evict(id);
                await (
                    shard is not null ? Editor.FinishAsync(shard, token)
                    : hinted is not null ? RemoveHintAsync(hinted, id, token)
                    : Task.CompletedTask
                );
                id = null;
            }
            else if (shard.EndsAfter(key) || (isBefore && key == shard.Header.High))
            {
                Remember(shard);
                await (previous is null ? Task.CompletedTask : PublishAsync(shard.Id, token));
                return shard;
            }
            else
            {
                Remember(shard);
                (previous, id) = (shard, shard.Header.Next);
            }
        }
    }

    /// <summary>
    /// Runs a change to a shard, unless this process is already running one. Duplicates would only slow it down.
    /// </summary>
    public async Task EditOnceAsync(string id, Func<Task> edit)
    {
        if (_editing.TryAdd(id, true))
        {
            try
            {
                await edit();
            }
            finally
            {
                _editing.TryRemove(id, out _);
            }
        }
    }

    /// <summary>Reads every shard and its usage, in order.</summary>
    public async IAsyncEnumerable<IndexShard> WalkAsync(
        [System.Runtime.CompilerServices.EnumeratorCancellation] CancellationToken token
    )
    {
        for (IndexShard? shard = null; shard is not { IsLast: true }; )
        {
            yield return shard = await ReadAsync(shard?.Header.High ?? "", ReadUsage, token);
        }
    }

    /// <returns>Null if the shard does not exist.</returns>
    public async Task<IndexShard?> TryReadAsync(string id, Action<ObjectOperation>? addSteps, CancellationToken token)
    {
        ObjectOperation read = new();
        addSteps?.Invoke(read);
        return await TryAsync(id, read.GetXattr(IndexShard.HeaderName), token) is { } result
                ? new IndexShard(id, result.Steps[^1].Data, result.Version, result.Steps)
            : id.Length > 0 ? null
            : throw CreateRemovedError();
    }

    /// <returns>Null if a condition failed, or the shard does not exist, or it does and was to be created.</returns>
    public async Task<OperationResult?> TryAsync(string id, ObjectOperation operation, CancellationToken token)
    {
        try
        {
            return await pool.OperateAsync(GetName(id), operation, token);
        }
        catch (CairnException e)
            when (e.Status is CairnStatus.CompareFailed or CairnStatus.NotFound or CairnStatus.Exists)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the IDs of the shards that probably follow, starting with the one whose first key is after the given
    /// one.
    /// </summary>
    public async Task<string[]> GetHintsAsync(string after, int count, CancellationToken token) =>
        [
            .. (
                await QueryHintsAsync(new OmapQuery { Prefix = HintSpace, After = HintSpace + after }, count, token)
            ).Select(static hint => ShardHint.Parser.ParseFrom(hint.Value.Span).Id),
        ];

    /// <summary>Returns the sum of the usage that the shards have published.</summary>
    public async Task<BucketUsage> GetTotalAsync(CancellationToken token) =>
        BucketUsage.Parse(
            (await TryReadAsync("", static read => read.GetOmapKeys(TotalNames[..2]), token))!.Steps[0],
            TotalNames
        );

    /// <summary>Brings a shard's hint, and with it the bucket's total, up to date.</summary>
    public async Task PublishAsync(string id, CancellationToken token)
    {
        if (await TryReadAsync(id, ReadUsage, token) is { Header.State: not ShardState.Retired } shard)
        {
            (long objects, long bytes, _) = GetUsage(shard);
            ShardHint next = new()
            {
                Id = id,
                Objects = objects,
                Bytes = bytes,
                Epoch = shard.Version.Epoch,
                Version = shard.Version.Number,
            };
            bool IsCurrent(ShardHint? old) =>
                old?.Id == id
                && (
                    (old.Objects, old.Bytes) == (objects, bytes)
                    || new ObjectVersion(old.Epoch, old.Version) > shard.Version
                );
            await UpdateHintAsync(shard.Header.Low, old => IsCurrent(old) ? old : next, token).SkipIfFullAsync();
        }
    }

    public Task RemoveHintAsync(string low, string id, CancellationToken token) =>
        UpdateHintAsync(low, old => old?.Id == id ? null : old, token);

    private static S3Exception CreateRemovedError() => new(S3Error.NoSuchBucket, "The bucket does not exist.");

    private string GetName(string id) => id.Length == 0 ? $"index.{bucketId}" : $"index.{bucketId}.{id}";

    private async Task UpdateHintAsync(string low, Func<ShardHint?, ShardHint?> change, CancellationToken token)
    {
        string name = HintSpace + low;
        while (true)
        {
            ReadOnlyMemory<byte> raw = (await TryReadAsync("", read => read.GetOmapKeys([name]), token))!
                .Steps[0]
                .Entries.FirstOrDefault()
                .Value;
            ShardHint? old = raw.IsEmpty ? null : ShardHint.Parser.ParseFrom(raw.Span),
                next = change(old);
            ObjectOperation write = new ObjectOperation()
                .AssertExists()
                .CompareOmap(name, ValueComparison.Equal, raw)
                .AddOmap(TotalNames[0], (next?.Objects ?? 0) - (old?.Objects ?? 0))
                .AddOmap(TotalNames[1], (next?.Bytes ?? 0) - (old?.Bytes ?? 0));
            if (
                ReferenceEquals(old, next)
                || await TryAsync(
                    "",
                    next is null ? write.RemoveOmapKeys([name]) : write.SetOmap([new(name, next.ToByteArray())]),
                    token
                )
                    is not null
            )
            {
                return;
            }
        }
    }

    private async Task<(string Low, string Id)> FindHintAsync(string key, bool isBefore, CancellationToken token) =>
        await QueryHintsAsync(
            new OmapQuery
            {
                Prefix = HintSpace,
                After = HintSpace + key + (isBefore ? "" : "\0"),
                Reverse = true,
            },
            1,
            token
        )
            is [var hint]
            ? (hint.Key[HintSpace.Length..], ShardHint.Parser.ParseFrom(hint.Value.Span).Id)
            : ("", "");

    private async Task<IReadOnlyList<KeyValuePair<string, ReadOnlyMemory<byte>>>> QueryHintsAsync(
        OmapQuery query,
        int count,
        CancellationToken token
    ) => (await TryReadAsync("", read => read.GetOmapRange(query, count), token))!.Steps[0].Entries;

    private string? FindCached(string key)
    {
        lock (_cached)
        {
            int found = _cached.BinarySearch(new(key, "", ""), ByLow),
                index = found >= 0 ? found : ~found - 1;
            return
                index >= 0
                && _cached[index] is var range
                && (range.High == "" || IndexNames.Compare(key, range.High) < 0)
                ? range.Id
                : null;
        }
    }

    private void Remember(IndexShard shard)
    {
        CachedRange range = new(shard.Header.Low, shard.Header.High, shard.Id);
        lock (_cached)
        {
            int index = _cached.BinarySearch(range, ByLow);
            if (index >= 0)
            {
                _cached[index] = range;
            }
            else if (_cached.Count < MaxCached)
            {
                _cached.Insert(~index, range);
            }
            else
            {
                _cached[Math.Min(~index, MaxCached - 1)] = range;
            }
        }
    }

    private void Evict(string id)
    {
        lock (_cached)
        {
            _cached.RemoveAll(range => range.Id == id);
        }
    }

    private readonly record struct CachedRange(string Low, string High, string Id);
}
