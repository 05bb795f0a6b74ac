using Cairn.Buckets.Events;
using Cairn.Common;
using OmapEntry = System.Collections.Generic.KeyValuePair<string, System.ReadOnlyMemory<byte>>;

namespace Cairn.Buckets.Index;

/// <summary>
/// Splits shards, and merges empty ones into their predecessors. Each step is recorded in the header and guarded by it,
/// so any number of gateways can work on the same change, and any of them can finish what a dead one began.
/// </summary>
/// <remarks>
/// <para>
/// A split creates the shard's spare in the state Filling. In the state Splitting, the shard's keys from the boundary
/// on are read-only while they are copied to the spare, which is then activated. One change of the header gives up
/// those keys and links to the new shard. In the state Trimming, the shard removes its copies of them.
/// </para>
/// <para>
/// A merge starts when an empty shard enters the state Retired. One change of its predecessor's header takes over its
/// range and its link. In the state Merging, the predecessor removes the retired shard.
/// </para>
/// </remarks>
internal readonly struct ShardEditor(ShardMap map)
{
    private const int PageEntries = 1000;

    /// <summary>
    /// The size of one write. It stays below the limit on the omap entries in one operation, which is 224 KiB.
    /// </summary>
    private const int BatchBytes = 192 << 10;

    private const int MaxUtf8BytesPerChar = 3;

    /// <summary>What an entry is assumed to add to a write besides its name and its value.</summary>
    private const int EntryOverheadBytes = 16;

    private const long FillingGeneration = 1;

    /// <summary>The header of the target of a split, until that shard is activated.</summary>
    private static readonly byte[] FillingHeader = new ShardHeader { Generation = FillingGeneration }.ToByteArray();

    private static readonly byte[] Zero = new byte[sizeof(long)];

    public Task CreateRootAsync(CancellationToken token) => CreateEmptyAsync(ShardMap.RootId, new ShardHeader(), token);

    /// <summary>Creates an active shard with the range and the link of a header, unless the shard exists.</summary>
    public Task CreateEmptyAsync(string id, ShardHeader header, CancellationToken token)
    {
        ObjectOperation create = new ObjectOperation().Create(exclusive: true);
        AddActivation(create, header, usage: default);
        return map.TryAsync(id, create, token);
    }

    /// <summary>Removes a shard if it has not been activated.</summary>
    public Task RemoveIfFillingAsync(string id, CancellationToken token) =>
        map.TryAsync(id, WhileFilling().Remove(), token);

    /// <summary>
    /// Creates the target of a shard's next split. Each header reserves an ID for that, the spare. So if an earlier
    /// attempt has already created the target, this fails harmlessly.
    /// </summary>
    public Task CreateTargetAsync(IndexShard shard, CancellationToken token)
    {
        ObjectOperation create = new ObjectOperation()
            .Create(exclusive: true)
            .SetXattr(IndexShard.HeaderName, FillingHeader);
        return map.TryAsync(shard.Header.Spare, create, token);
    }

    /// <summary>Removes the index if only an empty root remains of it.</summary>
    /// <returns>Whether the index has been removed.</returns>
    public async Task<bool> TryRemoveRootAsync(CancellationToken token)
    {
        IndexShard root = await map.ReadAsync(key: "", addSteps: null, token);
        if (!root.IsLast || !root.IsActive)
        {
            return false;
        }

        await RemoveAsync(root.Header.Spare, token);

        ObjectOperation remove = RequireZero(root.Guard(), BucketUsage.WeightName).Remove();
        OperationResult? result = await map.TryAsync(ShardMap.RootId, remove, token);
        return result is not null;
    }

    /// <summary>Moves the upper part of a shard to a new one, unless a single key has made it large.</summary>
    /// <param name="key">A key of the shard. If a write has caused the split, it is the key of that write.</param>
    public async Task SplitAsync(string key, CancellationToken token)
    {
        IndexShard shard = await ReadActiveAsync(key, token);

        // No split is needed if the bucket is being removed, or if another gateway has already made the shard smaller.
        if (shard.Header.IsSealed || ShardMap.GetUsage(shard).Weight <= map.Options.ShardWeight)
        {
            return;
        }

        // The boundary is the first key that moves. The entries of one key stay together, so a single large key can
        // leave no boundary in this shard, and then nothing moves.
        string? boundary = await FindBoundaryAsync(shard, key, token);
        if (boundary is null || !shard.EndsAfter(boundary))
        {
            return;
        }

        await CreateTargetAsync(shard, token);

        // This state makes the keys from the boundary on read-only. The last call applies it, and then moves those
        // keys.
        ObjectOperation freeze = shard.Change(header =>
        {
            header.State = ShardState.Splitting;
            header.Boundary = boundary;
        });
        await BeginAndFinishAsync(shard, freeze, token);
    }

    /// <summary>Gives the range of a shard to its predecessor if the shard is empty.</summary>
    public Task RetireAsync(IndexShard shard, CancellationToken token)
    {
        ObjectOperation retire = shard.Change(static header => header.State = ShardState.Retired);
        RequireZero(retire, BucketUsage.WeightName);
        return BeginAndFinishAsync(shard, retire, token);
    }

    /// <summary>
    /// Seals every shard (part of the index) before the bucket is removed. A client's write that finds a seal must
    /// first cancel the removal in the catalog, so no object is added unnoticed.
    /// </summary>
    /// <returns>False if a shard contains an object.</returns>
    public async Task<bool> TrySealAsync(CancellationToken token)
    {
        // The shards are visited in order, and each starts where the previous one ends.
        string nextKey = "";
        while (true)
        {
            IndexShard shard = await ReadActiveAsync(nextKey, token);
            if (ShardMap.GetUsage(shard).Objects != 0)
            {
                // Earlier shards stay sealed. A client's next write to each of them removes its seal.
                return false;
            }

            // RequireZero adds a condition: the seal is applied only if the shard still has no objects. If not, the
            // result is null.
            ObjectOperation seal = shard.Change(static header => header.IsSealed = true);
            RequireZero(seal, BucketUsage.ObjectsName);
            OperationResult? result = await map.TryAsync(shard.Id, seal, token);
            if (result is null)
            {
                // The shard has changed since it was read, so it is examined again.
                continue;
            }

            if (shard.IsLast)
            {
                return true;
            }

            nextKey = shard.Header.High;
        }
    }

    /// <summary>
    /// Reads the shard that owns a key, and its usage, after finishing any change that is in progress.
    /// </summary>
    /// <param name="isBefore">Whether to read the shard that owns the keys just before the key instead.</param>
    public async Task<IndexShard> ReadActiveAsync(string key, CancellationToken token, bool isBefore = false)
    {
        while (true)
        {
            IndexShard shard = await map.ReadAsync(key, ShardMap.ReadUsage, token, isBefore);
            if (shard.IsActive)
            {
                return shard;
            }

            await FinishAsync(shard, token);
        }
    }

    /// <summary>Runs the steps of the change that the header records, until the shard is active or removed.</summary>
    public async Task FinishAsync(IndexShard? shard, CancellationToken token)
    {
        while (shard is { IsActive: false })
        {
            await RunStepAsync(shard, token);
            shard = await map.TryReadAsync(shard.Id, addSteps: null, token);
        }
    }

    /// <summary>
    /// Finishes a split whose target is active. Any other is canceled, because the shard still has all of its entries.
    /// </summary>
    /// <remarks>
    /// A lost target is never created again under its ID. A gateway that had begun to copy would activate it without the
    /// entries that it had written before.
    /// </remarks>
    public async Task FinishOrCancelSplitAsync(IndexShard shard, CancellationToken token)
    {
        await RemoveIfFillingAsync(shard.Header.Spare, token);
        IndexShard? target = await map.TryReadAsync(shard.Header.Spare, addSteps: null, token);
        if (target is not null)
        {
            await FinishAsync(shard, token);
            return;
        }

        await map.TryAsync(shard.Id, CreateCancellation(shard), token);
    }

    /// <summary>
    /// Finishes a split that keeps a writer waiting. If there is no space for its copy, the split is canceled, so that
    /// its keys can be deleted.
    /// </summary>
    public async Task UnfreezeAsync(IndexShard shard, CancellationToken token)
    {
        try
        {
            await FinishAsync(shard, token);
        }
        catch (NoSpaceException)
        {
            // Only this change keeps another gateway from linking to the target, so the removal must follow it.
            OperationResult? canceled = await map.TryAsync(shard.Id, CreateCancellation(shard), token);
            if (canceled is not null)
            {
                await RemoveAsync(shard.Header.Spare, CancellationToken.None);
            }
        }
    }

    /// <summary>Removes the entries of a key and of all later ones, without changing the shard's counters.</summary>
    public async Task RemoveEntriesFromAsync(IndexShard shard, string key, CancellationToken token)
    {
        foreach (Space space in IndexNames.AllSpaces)
        {
            await TrimSpaceAsync(shard, space, key, token);
        }
    }

    /// <summary>Makes an operation conditional on one of the shard's counters being zero.</summary>
    private static ObjectOperation RequireZero(ObjectOperation operation, string counter) =>
        operation.CompareOmap(counter, ValueComparison.Equal, Zero);

    /// <summary>Starts an operation on the target of a split that fails if the target has been activated.</summary>
    private static ObjectOperation WhileFilling() =>
        new ObjectOperation().CompareXattr(IndexShard.HeaderName, ValueComparison.Equal, FillingHeader);

    /// <summary>Returns the change that gives the range and the link of a retired shard to its predecessor.</summary>
    private static ObjectOperation CreateTakeOver(IndexShard previous, IndexShard retired)
    {
        return previous.Change(header =>
        {
            header.State = ShardState.Merging;
            header.High = retired.Header.High;
            header.Next = retired.Header.Next;
            header.EventEra = Math.Max(header.EventEra, retired.Header.EventEra) + 1;

            // These record what RemoveMergedAsync must remove, so that any gateway can finish the merge.
            header.Boundary = retired.Header.Low;
            header.Merged = retired.Id;
            header.MergedSpare = retired.Header.Spare;
        });
    }

    /// <summary>Divides entries into batches that each fit in one operation.</summary>
    private static List<List<OmapEntry>> CreateBatches(IReadOnlyList<OmapEntry> entries)
    {
        List<List<OmapEntry>> batches = [];
        long room = 0;
        foreach (OmapEntry entry in entries)
        {
            int size = (entry.Key.Length * MaxUtf8BytesPerChar) + entry.Value.Length + EntryOverheadBytes;
            if (size > room)
            {
                batches.Add([]);
                room = BatchBytes;
            }

            batches[^1].Add(entry);
            room -= size;
        }

        return batches;
    }

    /// <summary>Returns the total usage of the index entries in a page.</summary>
    private static BucketUsage SumUsage(StepOutput page)
    {
        BucketUsage total = default;
        foreach (OmapEntry entry in page.Entries)
        {
            total += new IndexItem(entry).Usage;
        }

        return total;
    }

    /// <summary>Returns the change that gives up a split. It shortens the header, so a full OSD accepts it.</summary>
    private ObjectOperation CreateCancellation(IndexShard shard)
    {
        Invariant.Require(shard.Header.State == ShardState.Splitting, $"the index shard '{shard.Id}' is not splitting");

        string newSpare = map.Options.NewId();
        return shard.Change(header =>
        {
            header.State = ShardState.Active;
            header.Boundary = "";
            header.Spare = newSpare;
        });
    }

    private Task RunStepAsync(IndexShard shard, CancellationToken token) =>
        shard.Header.State switch
        {
            ShardState.Splitting => CopyAsync(shard, token),
            ShardState.Trimming => TrimAsync(shard, token),
            ShardState.Retired => MergeAsync(shard, token),
            ShardState.Merging => RemoveMergedAsync(shard, token),
            _ => throw new CairnException(
                CairnStatus.IoError,
                $"the index shard {shard.Id} is in the state {shard.Header.State}"
            ),
        };

    /// <summary>Adds the steps that give a new shard its first active header and its counters.</summary>
    private void AddActivation(ObjectOperation operation, ShardHeader header, BucketUsage usage)
    {
        header.Generation = FillingGeneration + 1;
        header.State = ShardState.Active;
        header.Spare = map.Options.NewId();
        header.LastLoss = map.LastLoss;
        header.EventEra = EventBatch.GetEraAfterLoss(header.EventEra, header.LastLoss);

        operation.SetXattr(IndexShard.HeaderName, header.ToByteArray());
        usage.AddTo(operation);
    }

    /// <summary>
    /// Records the first step of a change in a shard's header and, if that succeeds, finishes the change.
    /// </summary>
    private async Task BeginAndFinishAsync(IndexShard shard, ObjectOperation begin, CancellationToken token)
    {
        OperationResult? result = await map.TryAsync(shard.Id, begin, token);
        if (result is null)
        {
            return;
        }

        IndexShard? changed = await map.TryReadAsync(shard.Id, addSteps: null, token);
        await FinishAsync(changed, token);
    }

    private Task RemoveAsync(string id, CancellationToken token) =>
        map.TryAsync(id, new ObjectOperation().Remove(), token);

    /// <summary>
    /// Chooses where to split a shard. Its first entries stay, until their total size (weight) is large enough.
    /// </summary>
    /// <param name="writtenKey">The key whose write has caused the split.</param>
    /// <returns>The first key that does not stay, or null if there is none.</returns>
    private async Task<string?> FindBoundaryAsync(IndexShard shard, string writtenKey, CancellationToken token)
    {
        // The cursor continues into later shards, so the caller must check that the result is in this one.
        IndexCursor cursor = new(map, IndexNames.AllSpaces, prefix: "", after: shard.Header.Low, PageEntries);

        // Half of the weight limit stays, or up to seven eighths while the kept keys are still before writtenKey.
        string? lastKeptKey = null;
        long keptWeight = 0;
        while (!HasKeptEnough(keptWeight, lastKeptKey, writtenKey))
        {
            IndexItem? item = await cursor.NextAsync(token);
            if (item is null)
            {
                // The index has ended, so all of its entries stay.
                return null;
            }

            lastKeptKey = item.Key;
            keptWeight += item.Usage.Weight;
        }

        // The loop did not run at all, which happens only if the weight limit is so tiny that its share rounds to 0.
        if (lastKeptKey is null)
        {
            return null;
        }

        // A key can have several entries, such as its versions, and all of them must stay in one shard.
        cursor.Seek(IndexNames.After(lastKeptKey));
        IndexItem? firstMoved = await cursor.NextAsync(token);
        return firstMoved?.Key;
    }

    /// <summary>
    /// Whether a split has left enough weight in a shard: half of the limit, or up to seven eighths until the written
    /// key is reached.
    /// </summary>
    private bool HasKeptEnough(long keptWeight, string? lastKeptKey, string writtenKey)
    {
        // Ascending keys all go to the end of the last shard. The fewer entries move, the shorter their writers wait.
        bool isBeforeWrittenKey = lastKeptKey is not null && IndexNames.Compare(lastKeptKey, writtenKey) < 0;
        long eighth = map.Options.ShardWeight / 8;
        long weightToKeep = isBeforeWrittenKey ? 7 * eighth : 4 * eighth;
        return keptWeight >= weightToKeep;
    }

    /// <summary>Reads a page of entries, or returns null if the shard's header has changed.</summary>
    private async Task<StepOutput?> ReadPageAsync(IndexShard shard, OmapQuery query, CancellationToken token)
    {
        ObjectOperation read = shard.Guard().GetOmapRange(query, PageEntries);
        OperationResult? result = await map.TryAsync(shard.Id, read, token);
        return result?.Steps[1];
    }

    /// <summary>Runs one write for each batch of a page's entries, concurrently.</summary>
    private async Task WritePageAsync(
        string targetId,
        IReadOnlyList<OmapEntry> entries,
        Func<List<OmapEntry>, ObjectOperation> createWrite,
        CancellationToken token
    )
    {
        List<Task<OperationResult?>> writes = [];
        foreach (List<OmapEntry> batch in CreateBatches(entries))
        {
            ObjectOperation write = createWrite(batch);
            writes.Add(map.TryAsync(targetId, write, token));
        }

        // The results are ignored, because a write's condition fails only if another gateway has finished this step.
        await Task.WhenAll(writes);
    }

    /// <summary>
    /// Performs the main step of a split: copies the keys from the boundary on to the new shard, activates that shard,
    /// and links it into the list of shards. It stops if another gateway has already done so.
    /// </summary>
    private async Task CopyAsync(IndexShard shard, CancellationToken token)
    {
        uint lastLoss = map.LastLoss;
        BucketUsage? copiedUsage = await CopyEntriesAsync(shard, token);
        if (copiedUsage is null)
        {
            return;
        }

        // A loss may have removed entries that had already been copied, so the caller must repeat this step.
        if (map.LastLoss != lastLoss)
        {
            return;
        }

        bool isActivated = await TryActivateTargetAsync(shard, copiedUsage.Value, token);
        if (!isActivated)
        {
            return;
        }

        ObjectOperation link = CreateLinkToTarget(shard, copiedUsage.Value);
        await map.TryAsync(shard.Id, link, token);
    }

    /// <summary>
    /// Returns the change with which a splitting shard gives up the keys from the boundary on, links to the former
    /// spare that now owns them, and subtracts their usage.
    /// </summary>
    private ObjectOperation CreateLinkToTarget(IndexShard shard, BucketUsage movedUsage)
    {
        string newSpare = map.Options.NewId();
        ObjectOperation link = shard.Change(header =>
        {
            header.State = ShardState.Trimming;
            header.High = header.Boundary;
            header.Next = header.Spare;
            header.Spare = newSpare;
        });
        BucketUsage usageChange = -movedUsage;
        usageChange.AddTo(link);
        return link;
    }

    /// <summary>
    /// Copies the entries from the split boundary on to the new shard, whose ID the header has as its spare.
    /// </summary>
    /// <returns>Their usage, or null if the shard's header has changed.</returns>
    private async Task<BucketUsage?> CopyEntriesAsync(IndexShard shard, CancellationToken token)
    {
        string targetId = shard.Header.Spare;
        BucketUsage copied = default;

        // Each kind of entry has its own range of omap keys, which starts with the letter of its space.
        foreach (Space space in IndexNames.AllSpaces)
        {
            // An entry's name has a NUL after its key, so those of the boundary key sort after this and are copied too.
            string prefix = $"{(char)space}";
            string after = prefix + shard.Header.Boundary;
            bool hasMore = true;
            while (hasMore)
            {
                StepOutput? page = await ReadPageAsync(shard, new OmapQuery { Prefix = prefix, After = after }, token);
                if (page is null)
                {
                    return null;
                }

                // WhileFilling makes the write fail once the new shard is active, so that a slow gateway cannot
                // overwrite it.
                await WritePageAsync(targetId, page.Entries, static batch => WhileFilling().SetOmap(batch), token);
                copied += SumUsage(page);

                hasMore = page.More;
                if (hasMore)
                {
                    after = page.Entries[^1].Key;
                }
            }
        }

        return copied;
    }

    /// <summary>
    /// Activates the new shard (the target) of a split, after the entries have been copied to it. Several gateways may
    /// be running the same split, and one of them may even have finished it long ago.
    /// </summary>
    /// <param name="copied">The usage of the copied entries.</param>
    /// <returns>
    /// True if this or another gateway has activated the target. False if none has, and the source has changed since.
    /// </returns>
    private async Task<bool> TryActivateTargetAsync(IndexShard source, BucketUsage copied, CancellationToken token)
    {
        // Each shard reserves an ID, its spare, for the target of its next split.
        string targetId = source.Header.Spare;

        // The activation fails if another gateway was faster, so its result is ignored and the target is read back.
        await map.TryAsync(targetId, CreateTargetActivation(source, copied), token);
        IndexShard? target = await map.TryReadAsync(targetId, addSteps: null, token);
        if (target is not null)
        {
            return true;
        }

        // If the source is still splitting, the target has been lost, and continuing would delete the only copy of the
        // entries. A guard is an operation that succeeds only if the header is unchanged.
        OperationResult? guardResult = await map.TryAsync(source.Id, source.Guard(), token);
        bool isStillSplitting = guardResult is not null;
        if (isStillSplitting)
        {
            throw new CairnException(
                CairnStatus.IoError,
                $"the index shard {targetId}, the target of a split, is missing; run 'cairn s3 repair'"
            );
        }

        return false;
    }

    /// <summary>Returns the operation that gives the target of a split its range, if it is still filling.</summary>
    private ObjectOperation CreateTargetActivation(IndexShard source, BucketUsage copied)
    {
        ShardHeader targetHeader = new()
        {
            Low = source.Header.Boundary,
            High = source.Header.High,
            Next = source.Header.Next,
            IsFollowed = source.Header.IsFollowed,
            ChangeGeneration = source.Header.ChangeGeneration,
            EventEra = source.Header.EventEra + 1,
        };
        ObjectOperation activate = WhileFilling();
        AddActivation(activate, targetHeader, copied);
        if (copied.SavedBytes == 0)
        {
            // The savings of the copied entries may cancel each other out. A full cluster could then refuse to create
            // this counter when one of them is deleted.
            activate.AddOmap(BucketUsage.SavedName, 0);
        }

        return activate;
    }

    /// <summary>
    /// The step for the state Trimming: publishes both shards, and removes the entries that have moved.
    /// </summary>
    private async Task TrimAsync(IndexShard shard, CancellationToken token)
    {
        await map.PublishAsync(shard.Id, token);
        await map.PublishAsync(shard.Header.Next, token);

        await RemoveEntriesFromAsync(shard, shard.Header.High, token);

        ObjectOperation finish = shard.Change(static header =>
        {
            header.State = ShardState.Active;
            header.Boundary = "";
        });
        await map.TryAsync(shard.Id, finish, token);
    }

    /// <summary>Removes the entries of one kind that are beyond the keys that a shard keeps.</summary>
    /// <param name="high">The first key that the shard no longer owns.</param>
    private async Task TrimSpaceAsync(IndexShard shard, Space space, string high, CancellationToken token)
    {
        // An entry's name is the letter of its space, its key, and a suffix. So this also selects the entries of high.
        OmapQuery beyondRange = new()
        {
            Prefix = $"{(char)space}",
            After = $"{(char)space}{high}",
            KeysOnly = true,
        };

        // Each round removes the first page, so the same query returns the next. A null page means that another gateway
        // has changed the header.
        while (true)
        {
            StepOutput? page = await ReadPageAsync(shard, beyondRange, token);
            if (page is null || page.Entries.Count == 0)
            {
                return;
            }

            await WritePageAsync(shard.Id, page.Entries, CreateRemoval, token);
        }

        // Guard makes the removal fail if the shard's header has changed.
        ObjectOperation CreateRemoval(List<OmapEntry> batch) =>
            shard.Guard().RemoveOmapKeys(batch.Select(static entry => entry.Key));
    }

    /// <summary>Merges an empty, retired shard into its predecessor, which takes over its key range.</summary>
    private async Task MergeAsync(IndexShard retired, CancellationToken token)
    {
        // The shards form a linked list in key order. The predecessor owns the keys just before the retired shard's.
        IndexShard previous = await ReadActiveAsync(retired.Header.Low, token, isBefore: true);
        bool isAlreadyUnlinked = previous.Header.Next != retired.Id;
        if (isAlreadyUnlinked)
        {
            await RemoveAsync(retired.Id, token);
            return;
        }

        // The takeover begins the predecessor's part of the merge, which finishes by removing the retired shard.
        ObjectOperation takeOver = CreateTakeOver(previous, retired);
        await BeginAndFinishAsync(previous, takeOver, token);
    }

    /// <summary>The step for the state Merging: removes the retired shard, its hint and its spare.</summary>
    private async Task RemoveMergedAsync(IndexShard shard, CancellationToken token)
    {
        await map.RemoveHintAsync(shard.Header.Boundary, shard.Header.Merged, token);
        await RemoveAsync(shard.Header.MergedSpare, token);
        await RemoveAsync(shard.Header.Merged, token);

        ObjectOperation finish = shard.Change(static header =>
        {
            header.State = ShardState.Active;
            header.Boundary = "";
            header.Merged = "";
            header.MergedSpare = "";
        });
        await map.TryAsync(shard.Id, finish, token);
    }
}
