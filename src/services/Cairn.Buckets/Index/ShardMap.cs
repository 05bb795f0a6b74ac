using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using Cairn.Buckets.Losses;

namespace Cairn.Buckets.Index;

/// <summary>
/// Finds the shard that owns a key. The shards form a linked list in which each header states the shard's range, and
/// only those headers are authoritative. The root's hints and this object's cache merely shorten the search, and are
/// repaired by any gateway that finds them wrong.
/// </summary>
/// <remarks>Source: Lehman and Yao, "Efficient Locking for Concurrent Operations on B-Trees" (1981).</remarks>
internal sealed class ShardMap(
    PoolContext pool,
    KnownLosses losses,
    PgOutages outages,
    string bucketId,
    BucketOptions options
)
{
    /// <summary>The ID of the first shard, which also holds the hints and the bucket's total usage.</summary>
    public const string RootId = "";

    /// <summary>The name of a hint is this prefix, followed by the first key of its shard.</summary>
    private const string HintSpace = "r";

    private const string TotalObjectsName = "#total.objects";
    private const string TotalBytesName = "#total.bytes";
    private const int MaxCached = 4096;

    private static readonly Comparer<CachedRange> ByLow = Comparer<CachedRange>.Create(
        static (a, b) => IndexNames.Compare(a.Low, b.Low)
    );

    /// <summary>The ranges of the shards that have been read, sorted by their first keys.</summary>
    private readonly List<CachedRange> _cached = [];

    /// <summary>The IDs of the shards that this process is changing. The values are unused.</summary>
    private readonly ConcurrentDictionary<string, bool> _editing = [];

    private PublishedUsage? _usage;

    public BucketOptions Options => options;

    public KeyTurns Turns { get; } = new();

    public PublishedUsage Usage => _usage ?? LazyInitializer.EnsureInitialized(ref _usage, () => new(this, outages));

    /// <summary>The epoch of the last loss of data, or zero.</summary>
    public uint LastLoss => losses.Last;

    /// <summary>Whether <see cref="NeedsRepair"/> can be true for any shard.</summary>
    public bool MayNeedRepair => losses.HasRollbackIn(pool.PoolId);

    public ShardEditor Editor => new(this);

    /// <summary>Whether the shard of the last transaction had followers. It only predicts what the next must read.</summary>
    public bool WasFollowed { get; set; }

    /// <summary>Adds the steps that read the counters of a shard and the size of its object.</summary>
    public static void ReadUsage(ObjectOperation operation) => operation.GetOmapKeys(BucketUsage.Names).Stat();

    /// <summary>Returns the usage of a shard that was read with <see cref="ReadUsage"/>.</summary>
    public static BucketUsage GetUsage(IndexShard shard) => BucketUsage.Parse(shard.Steps[0]);

    /// <summary>Returns the object size of a shard that was read with <see cref="ReadUsage"/>.</summary>
    public static long? GetObjectSize(IndexShard shard) => shard.Steps[1].Info?.Size;

    /// <summary>Reads the shard that owns a key.</summary>
    /// <remarks>
    /// The shards form a linked list in key order. The search starts at a cached shard or at a hint, which is an entry
    /// in the root shard that may be out of date, and follows the links. If it reaches a shard that is missing or
    /// retired, it repairs what led there, and starts again at a hint.
    /// </remarks>
    /// <param name="addSteps">Adds the caller's steps to each read.</param>
    /// <param name="isBefore">Whether to read the shard that owns the keys just before the key instead.</param>
    /// <exception cref="S3Exception">The index has been removed.</exception>
    public async Task<IndexShard> ReadAsync(
        string key,
        Action<ObjectOperation>? addSteps,
        CancellationToken token,
        bool isBefore = false
    )
    {
        Candidate candidate = FindCachedCandidate(key, isBefore) ?? await FindStartAsync(key, isBefore, token);
        ShardLink lastBrokenLink = default;
        while (true)
        {
            IndexShard? shard = await TryReadAsync(candidate.Id, addSteps, token);
            if (shard is null)
            {
                // The shard has been removed. If the same link leads to it twice, the index is damaged.
                lastBrokenLink = ThrowIfBrokenAgain(candidate.LinkedFrom, lastBrokenLink);
                await ForgetMissingShardAsync(candidate, token);
                candidate = await FindHintAsync(key, isBefore, token);
                continue;
            }

            if (shard.IsRetired)
            {
                // The shard is being merged into its predecessor. Finishing the merge gives its keys an owner again.
                RemoveFromCache(candidate.Id);
                await Editor.FinishAsync(shard, token);
                candidate = await FindHintAsync(key, isBefore, token);
                continue;
            }

            AddToCache(shard);
            if (!IsSearchedShard(shard, key, isBefore))
            {
                // The key is in a later shard.
                candidate = new Candidate(shard.Header.Next, LinkedFrom: shard);
                continue;
            }

            // The search had to follow a link, so the shard's hint may be missing. Publishing the shard writes it.
            if (candidate.LinkedFrom is not null)
            {
                await Usage.PublishAsync(shard.Id, added: default);
            }

            return shard;
        }
    }

    /// <summary>
    /// Runs a change to a shard, unless this process is already running one. Duplicates would only slow it down.
    /// </summary>
    public async Task EditOnceAsync(string id, Func<Task> edit)
    {
        if (!_editing.TryAdd(id, true))
        {
            return;
        }

        try
        {
            await edit();
        }
        finally
        {
            _editing.TryRemove(id, out _);
        }
    }

    /// <summary>Reads every shard and its usage, in order.</summary>
    public async IAsyncEnumerable<IndexShard> WalkAsync([EnumeratorCancellation] CancellationToken token)
    {
        string key = "";
        while (true)
        {
            IndexShard shard = await ReadAsync(key, ReadUsage, token);
            yield return shard;

            if (shard.IsLast)
            {
                yield break;
            }

            key = shard.Header.High;
        }
    }

    /// <summary>Runs the caller's steps on a shard and reads its header, in one operation.</summary>
    /// <returns>Null if the shard does not exist, or has not been activated.</returns>
    /// <exception cref="S3Exception">The shard is the root, and the index has been removed.</exception>
    /// <exception cref="CairnException">The shard needs a repair.</exception>
    public async Task<IndexShard?> TryReadAsync(string id, Action<ObjectOperation>? addSteps, CancellationToken token)
    {
        IndexShard? shard = await TryInspectAsync(id, addSteps, token);
        if (shard is not null)
        {
            RequireUsable(shard);
        }
        else if (id == RootId)
        {
            throw new S3Exception(S3Error.NoSuchBucket, "The bucket does not exist.");
        }

        return shard;
    }

    /// <summary>Like <see cref="TryReadAsync"/>, but also returns a shard that needs a repair.</summary>
    /// <returns>Null if the shard does not exist, or has not been activated.</returns>
    public async Task<IndexShard?> TryInspectAsync(
        string id,
        Action<ObjectOperation>? addSteps,
        CancellationToken token
    )
    {
        ObjectOperation read = new();
        addSteps?.Invoke(read);
        read.GetXattr(IndexShard.HeaderName);

        OperationResult? result = await TryAsync(id, read, token);
        if (result is null)
        {
            return null;
        }

        IndexShard shard = new(id, RawHeader: result.Steps[^1].Data, result.Version, result.Steps);
        return shard.Header.State == ShardState.Filling ? null : shard;
    }

    /// <summary>
    /// Whether a loss may have rolled a shard back. Its header may then be from before a split or a merge, and claim
    /// keys that another shard owns. <see cref="IndexRepairer"/> resolves that.
    /// </summary>
    public bool NeedsRepair(IndexShard shard)
    {
        uint known = shard.Header.LastLoss;
        return losses.Last > known && losses.MayHaveRolledBack(pool.PoolId, GetName(shard.Id), after: known);
    }

    /// <exception cref="CairnException">The shard needs a repair.</exception>
    public void RequireUsable(IndexShard shard)
    {
        if (NeedsRepair(shard))
        {
            throw new CairnException(
                CairnStatus.IoError,
                $"the index object {GetName(shard.Id)} may have lost its latest writes; run 'cairn s3 repair'"
            );
        }
    }

    /// <summary>Runs an operation on a shard.</summary>
    /// <returns>Null if a condition failed, or the shard does not exist, or it does and was to be created.</returns>
    /// <exception cref="CairnException">The shard's PG does not answer, and many operations are waiting for it.</exception>
    public async Task<OperationResult?> TryAsync(string id, ObjectOperation operation, CancellationToken token)
    {
        string name = GetName(id);
        PgQueue queue = outages.GetQueue(name);
        if (!queue.TryEnter(outages.NowMs))
        {
            throw new CairnException(CairnStatus.Unreachable, $"the PG of the index object {name} is not responding");
        }

        bool isAnswered = false;
        try
        {
            OperationResult result = await pool.OperateAsync(name, operation, token);
            isAnswered = true;
            return result;
        }
        catch (CairnException e)
            when (e is ConditionFailedException || e.Status is CairnStatus.NotFound or CairnStatus.Exists)
        {
            isAnswered = true;
            return null;
        }
        finally
        {
            queue.Leave(isAnswered, outages.NowMs);
        }
    }

    /// <summary>
    /// Returns the IDs of the shards that probably follow, starting with the one whose first key is after the given
    /// one. There are none while the root does not answer.
    /// </summary>
    public async Task<string[]> GetHintsAsync(string after, int count, CancellationToken token)
    {
        string rootName = GetName(RootId);
        if (outages.IsDown(rootName))
        {
            return [];
        }

        OmapQuery query = new() { Prefix = HintSpace, After = HintSpace + after };
        Task<IndexShard> reading = ReadRootAsync(read => read.GetOmapRange(query, count), token);
        if (!await outages.EndsPromptlyAsync(rootName, reading))
        {
            return [];
        }

        IndexShard root = await reading;
        return [.. root.Steps[0].Entries.Select(static hint => ParseHint(hint.Value).Id)];
    }

    /// <summary>Returns where the first hinted shard after a key starts, or null if there is none.</summary>
    public async Task<string?> FindNextHintedKeyAsync(string key, CancellationToken token)
    {
        OmapQuery query = new() { Prefix = HintSpace, After = HintSpace + key };
        IndexShard root = await ReadRootAsync(read => read.GetOmapRange(query, max: 1), token);
        return root.Steps[0].Entries is [var hint] ? hint.Key[HintSpace.Length..] : null;
    }

    /// <summary>Returns the name of a shard's object.</summary>
    public string GetName(string id) => id == RootId ? $"index.{bucketId}" : $"index.{bucketId}.{id}";

    /// <summary>Lists all hints, each with the first key and the ID of its shard.</summary>
    public async Task<List<(string Low, string Id)>> ListHintsAsync(CancellationToken token)
    {
        var hints = await ListEntriesAsync(RootId, HintSpace, token);
        return [.. hints.Select(static hint => (hint.Key[HintSpace.Length..], ParseHint(hint.Value).Id))];
    }

    /// <summary>Reads the entries of one shard whose names have a prefix. A shard that does not exist has none.</summary>
    public async Task<List<KeyValuePair<string, ReadOnlyMemory<byte>>>> ListEntriesAsync(
        string id,
        string prefix,
        CancellationToken token
    )
    {
        List<KeyValuePair<string, ReadOnlyMemory<byte>>> entries = [];
        try
        {
            OmapQuery query = new() { Prefix = prefix };
            await foreach ((string name, byte[] value) in pool.EnumerateOmapAsync(GetName(id), query, token))
            {
                entries.Add(new(name, value));
            }
        }
        catch (ObjectNotFoundException)
        {
            return [];
        }

        return entries;
    }

    /// <summary>Returns the sum of the usage that the shards have published.</summary>
    public async Task<BucketUsage> GetTotalAsync(CancellationToken token)
    {
        IndexShard root = await ReadRootAsync(
            static read => read.GetOmapKeys([TotalObjectsName, TotalBytesName]),
            token
        );

        long objects = BucketUsage.ParseCounter(root.Steps[0], TotalObjectsName);
        long bytes = BucketUsage.ParseCounter(root.Steps[0], TotalBytesName);
        return new BucketUsage(objects, bytes);
    }

    /// <summary>Brings a shard's hint, and with it the bucket's total, up to date.</summary>
    public async Task PublishAsync(string id, CancellationToken token)
    {
        IndexShard? shard = await TryReadAsync(id, ReadUsage, token);
        if (shard is null || shard.IsRetired)
        {
            return;
        }

        BucketUsage usage = GetUsage(shard);
        ShardHint next = new()
        {
            Id = id,
            Objects = usage.Objects,
            Bytes = usage.Bytes,
            Epoch = shard.Version.Epoch,
            Version = shard.Version.Number,
        };
        await UpdateHintAsync(shard.Header.Low, old => IsUpToDate(old, next) ? old : next, token).SkipIfFullAsync();
    }

    /// <summary>Removes the hint for a first key, unless it refers to a shard other than the given one.</summary>
    public Task RemoveHintAsync(string low, string id, CancellationToken token) =>
        UpdateHintAsync(low, old => old?.Id == id ? null : old, token);

    /// <summary>Returns whether a search that moves toward greater keys has reached the shard that it wants.</summary>
    private static bool IsSearchedShard(IndexShard shard, string key, bool isBefore) =>
        shard.EndsAfter(key) || (isBefore && key == shard.Header.High);

    /// <summary>
    /// Returns whether a stored hint is for the same shard, and has the same usage or a more recent one.
    /// </summary>
    private static bool IsUpToDate(ShardHint? stored, ShardHint next)
    {
        if (stored is null || stored.Id != next.Id)
        {
            return false;
        }

        bool hasSameUsage = stored.Objects == next.Objects && stored.Bytes == next.Bytes;
        bool isNewer = new ObjectVersion(stored.Epoch, stored.Version) > new ObjectVersion(next.Epoch, next.Version);
        return hasSameUsage || isNewer;
    }

    private static ShardHint ParseHint(ReadOnlyMemory<byte> raw) => ShardHint.Parser.ParseFrom(raw.Span);

    /// <summary>
    /// Returns an operation on the root that replaces or removes a hint if it is unchanged, and adds the difference in
    /// its usage to the bucket's total.
    /// </summary>
    /// <remarks>A hint is an entry in the root shard that records the ID and the usage of one shard.</remarks>
    /// <param name="oldRaw">The stored hint, which must still be there.</param>
    /// <param name="old">The same hint in parsed form, or null if there is none.</param>
    /// <param name="next">The new hint, or null to remove it.</param>
    private static ObjectOperation CreateHintUpdate(
        string name,
        ReadOnlyMemory<byte> oldRaw,
        ShardHint? old,
        ShardHint? next
    )
    {
        // AddOmap adds a number to a stored counter. If there was no hint, oldRaw is empty, which matches a missing
        // entry.
        long addedObjects = (next?.Objects ?? 0) - (old?.Objects ?? 0);
        long addedBytes = (next?.Bytes ?? 0) - (old?.Bytes ?? 0);
        ObjectOperation update = new ObjectOperation()
            .AssertExists()
            .CompareOmap(name, ValueComparison.Equal, oldRaw)
            .AddOmap(TotalObjectsName, addedObjects)
            .AddOmap(TotalBytesName, addedBytes);

        if (next is null)
        {
            return update.RemoveOmapKeys([name]);
        }

        return update.SetOmap([new(name, next.ToByteArray())]);
    }

    /// <exception cref="S3Exception">The index has been removed.</exception>
    private Task<IndexShard> ReadRootAsync(Action<ObjectOperation> addSteps, CancellationToken token) =>
        TryReadAsync(RootId, addSteps, token)!;

    /// <summary>
    /// Throws if a search has followed the same link to a missing shard twice. A shard is removed only after the link
    /// to it has changed, so that shard has been lost.
    /// </summary>
    /// <param name="previous">The shard that links to the missing one, or null if no link was followed.</param>
    /// <param name="lastBrokenLink">The result of the search's previous call.</param>
    /// <returns>The last broken link that the search has followed.</returns>
    private ShardLink ThrowIfBrokenAgain(IndexShard? previous, ShardLink lastBrokenLink)
    {
        if (previous is null)
        {
            return lastBrokenLink;
        }

        ShardLink link = new(previous.Id, previous.Header.Generation);
        if (link == lastBrokenLink)
        {
            string name = GetName(previous.Header.Next);
            throw new CairnException(CairnStatus.IoError, $"the index object {name} is missing");
        }

        return link;
    }

    /// <summary>Removes a shard that does not exist from the cache, and removes the hint that has led to it.</summary>
    private Task ForgetMissingShardAsync(Candidate missing, CancellationToken token)
    {
        RemoveFromCache(missing.Id);
        if (missing.HintFirstKey is null)
        {
            return Task.CompletedTask;
        }

        return RemoveHintAsync(missing.HintFirstKey, missing.Id, token);
    }

    /// <summary>Changes a hint and the bucket's total atomically, and retries after a conflict.</summary>
    /// <remarks>A hint is an entry in the root shard that records the ID and the usage of one shard.</remarks>
    /// <param name="low">The first key of the hint's shard.</param>
    /// <param name="change">Returns the new hint, null to remove the hint, or its argument to change nothing.</param>
    private async Task UpdateHintAsync(string low, Func<ShardHint?, ShardHint?> change, CancellationToken token)
    {
        string name = HintSpace + low;
        while (true)
        {
            IndexShard root = await ReadRootAsync(read => read.GetOmapKeys([name]), token);

            // Steps[0] is the result of GetOmapKeys. It has no entry if the hint does not exist.
            ReadOnlyMemory<byte> raw = root.Steps[0].Entries.FirstOrDefault().Value;
            ShardHint? old = raw.IsEmpty ? null : ParseHint(raw);
            ShardHint? next = change(old);
            bool isUnchanged = ReferenceEquals(old, next);
            if (isUnchanged)
            {
                return;
            }

            // The update also adds the change in the hint's usage to the total. It fails if the hint has changed
            // meanwhile.
            ObjectOperation update = CreateHintUpdate(name, raw, old, next);
            OperationResult? result = await TryAsync(RootId, update, token);
            bool isApplied = result is not null;
            if (isApplied)
            {
                return;
            }
        }
    }

    /// <summary>
    /// Returns where the search for a key starts that is in no cached shard. That is at a hint, unless the root does not
    /// answer and a later shard before the key is cached.
    /// </summary>
    private async Task<Candidate> FindStartAsync(string key, bool isBefore, CancellationToken token)
    {
        string? precedingId = isBefore ? null : FindLastCachedFrom(key)?.Id;
        if (precedingId is null or RootId)
        {
            return await FindHintAsync(key, isBefore, token);
        }

        string root = GetName(RootId);
        if (!outages.IsDown(root))
        {
            Task<Candidate> hint = FindHintAsync(key, isBefore, CancellationToken.None);
            if (await outages.EndsPromptlyAsync(root, hint))
            {
                return await hint;
            }
        }

        return new Candidate(precedingId);
    }

    /// <summary>Returns the last hinted shard that could own a key, or else the root.</summary>
    private async Task<Candidate> FindHintAsync(string key, bool isBefore, CancellationToken token)
    {
        // The bound is exclusive. Appending a NUL includes the shard that starts at the key itself.
        string bound = isBefore ? key : key + "\0";
        OmapQuery query = new()
        {
            Prefix = HintSpace,
            After = HintSpace + bound,
            Reverse = true,
        };

        IndexShard root = await ReadRootAsync(read => read.GetOmapRange(query, max: 1), token);
        if (root.Steps[0].Entries is not [var hint])
        {
            return new Candidate(RootId, HintFirstKey: "");
        }

        string low = hint.Key[HintSpace.Length..];
        return new Candidate(ParseHint(hint.Value).Id, HintFirstKey: low);
    }

    private Candidate? FindCachedCandidate(string key, bool isBefore)
    {
        // The cache cannot answer a search for the keys before a key.
        string? id = isBefore ? null : FindCached(key);
        return id is null ? null : new Candidate(id);
    }

    /// <summary>
    /// Returns the ID of the shard that owned a key when it was last read, or null if none is cached.
    /// </summary>
    private string? FindCached(string key)
    {
        if (FindLastCachedFrom(key) is not CachedRange range)
        {
            return null;
        }

        bool containsKey = range.High == "" || IndexNames.Compare(key, range.High) < 0;
        return containsKey ? range.Id : null;
    }

    /// <summary>Returns the last cached range that starts at or before a key, or null if there is none.</summary>
    private CachedRange? FindLastCachedFrom(string key)
    {
        lock (_cached)
        {
            int found = _cached.BinarySearch(new CachedRange(Low: key, High: "", Id: ""), ByLow);
            int index = found >= 0 ? found : ~found - 1;
            return index < 0 ? null : _cached[index];
        }
    }

    /// <summary>Caches the range of a shard, in place of any cached range that has the same first key.</summary>
    private void AddToCache(IndexShard shard)
    {
        CachedRange range = new(shard.Header.Low, shard.Header.High, shard.Id);
        lock (_cached)
        {
            int index = _cached.BinarySearch(range, ByLow);
            if (index >= 0)
            {
                _cached[index] = range;
                return;
            }

            int insertionIndex = ~index;
            if (_cached.Count < MaxCached)
            {
                _cached.Insert(insertionIndex, range);
            }
            else
            {
                // The cache is full. Replacing a neighbor keeps it sorted.
                _cached[Math.Min(insertionIndex, MaxCached - 1)] = range;
            }
        }
    }

    private void RemoveFromCache(string id)
    {
        lock (_cached)
        {
            _cached.RemoveAll(range => range.Id == id);
        }
    }

    private readonly record struct CachedRange(string Low, string High, string Id);

    /// <summary>A shard that a search reads next, and what has led to it: a hint, a link, or else the cache.</summary>
    /// <param name="HintFirstKey">The first key in the hint, if a hint has led to the shard.</param>
    /// <param name="LinkedFrom">The shard's predecessor, if its link has led to the shard.</param>
    private readonly record struct Candidate(string Id, string? HintFirstKey = null, IndexShard? LinkedFrom = null);

    /// <summary>Identifies a link to the next shard by the header that contains it.</summary>
    private readonly record struct ShardLink(string FromId, long Generation);
}
