using OmapEntry = System.Collections.Generic.KeyValuePair<string, System.ReadOnlyMemory<byte>>;

namespace Cairn.Buckets.Index;

/// <summary>
/// Splits shards, and merges empty ones into their predecessors. Each step is recorded in the header and guarded by it,
/// so any number of gateways can work on the same change, and any of them can finish what a dead one began.
/// </summary>
internal readonly struct ShardEditor(ShardMap map)
{
    private const int PageEntries = 1000;

    /// <summary>Stays below the limit on the omap entries in one operation, which is 224 KiB.</summary>
    private const int BatchWeight = 192 << 10;

    private static readonly byte[] Filling = new ShardHeader { Generation = 1 }.ToByteArray();
    private static readonly byte[] Zero = new byte[sizeof(long)];

    public Task CreateRootAsync(CancellationToken token) =>
        map.TryAsync("", Activate(new ObjectOperation().Create(exclusive: true), new ShardHeader(), default), token);

    /// <returns>Whether the index was empty, and has been removed.</returns>
    public async Task<bool> TryRemoveRootAsync(CancellationToken token)
    {
        IndexShard root = await map.ReadAsync("", null, token);
        if (root is not { IsLast: true, Header.State: ShardState.Active })
        {
            return false;
        }

        await RemoveAsync(root.Header.Spare, token);
        return await map.TryAsync("", RequireZero(root.Guard(), BucketUsage.WeightName).Remove(), token) is not null;
    }

    /// <summary>Moves the upper part of a shard to a new one, unless a single key has made it large.</summary>
    public async Task SplitAsync(string key, CancellationToken token)
    {
        IndexShard shard = await ReadActiveAsync(key, token);
        if (shard.Header.IsSealed || ShardMap.GetUsage(shard).Weight <= map.Options.ShardWeight)
        {
            return;
        }

        IndexCursor cursor = new(map, IndexNames.AllSpaces, "", shard.Header.Low, PageEntries);
        IndexItem? item = null;

        // Ascending keys all go to the end of the last shard. The fewer entries move, the shorter their writers wait.
        long eighth = map.Options.ShardWeight / 8;
        long GetTarget() => eighth * (item is not null && IndexNames.Compare(item.Key, key) < 0 ? 7 : 4);
        for (long weight = 0; weight < GetTarget() && (item = await cursor.NextAsync(token)) is not null; )
        {
            weight += item.Usage.Weight;
        }

        cursor.Seek(IndexNames.After(item?.Key ?? ""));
        if (item is not null && await cursor.NextAsync(token) is { Key: var boundary } && shard.EndsAfter(boundary))
        {
            await map.TryAsync(
                shard.Header.Spare,
                new ObjectOperation().Create(exclusive: true).SetXattr(IndexShard.HeaderName, Filling),
                token
            );
            await ApplyAsync(shard, shard.Change(h => (h.State, h.Boundary) = (ShardState.Splitting, boundary)), token);
        }
    }

    /// <summary>Gives the range of a shard to its predecessor if the shard is empty.</summary>
    public Task RetireAsync(IndexShard shard, CancellationToken token) =>
        ApplyAsync(
            shard,
            RequireZero(shard.Change(static h => h.State = ShardState.Retired), BucketUsage.WeightName),
            token
        );

    /// <summary>Seals every shard, so that no object can be added without the catalog's knowledge.</summary>
    /// <returns>False if a shard contains an object.</returns>
    public async Task<bool> TrySealAsync(CancellationToken token)
    {
        for (string key = ""; ; )
        {
            IndexShard shard = await ReadActiveAsync(key, token);
            if (ShardMap.GetUsage(shard).Objects != 0)
            {
                return false;
            }

            if (
                await map.TryAsync(
                    shard.Id,
                    RequireZero(shard.Change(static h => h.IsSealed = true), BucketUsage.ObjectsName),
                    token
                )
                    is not null
                && (key = shard.Header.High).Length == 0
            )
            {
                return true;
            }
        }
    }

    /// <summary>Reads a shard and its usage after finishing any change that is in progress.</summary>
    public async Task<IndexShard> ReadActiveAsync(string key, CancellationToken token, bool isBefore = false)
    {
        IndexShard shard;
        while (
            (shard = await map.ReadAsync(key, ShardMap.ReadUsage, token, isBefore)).Header.State != ShardState.Active
        )
        {
            await FinishAsync(shard, token);
        }

        return shard;
    }

    /// <summary>Finishes the change that the header records.</summary>
    public async Task FinishAsync(IndexShard? shard, CancellationToken token)
    {
        for (; shard is { Header.State: not ShardState.Active }; shard = await map.TryReadAsync(shard.Id, null, token))
        {
            await (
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
                }
            );
        }
    }

    private static ObjectOperation RequireZero(ObjectOperation operation, string counter) =>
        operation.CompareOmap(counter, ValueComparison.Equal, Zero);

    private static ObjectOperation WhileFilling() =>
        new ObjectOperation().CompareXattr(IndexShard.HeaderName, ValueComparison.Equal, Filling);

    private ObjectOperation Activate(ObjectOperation operation, ShardHeader header, BucketUsage usage)
    {
        (header.Generation, header.State, header.Spare) = (2, ShardState.Active, map.Options.NewId());
        return usage.AddTo(operation.SetXattr(IndexShard.HeaderName, header.ToByteArray()));
    }

    private async Task ApplyAsync(IndexShard shard, ObjectOperation change, CancellationToken token) =>
        await FinishAsync(
            await map.TryAsync(shard.Id, change, token) is null ? null : await map.TryReadAsync(shard.Id, null, token),
            token
        );

    private Task RemoveAsync(string id, CancellationToken token) =>
        map.TryAsync(id, new ObjectOperation().Remove(), token);

    /// <returns>Null if the header has changed.</returns>
    private async Task<StepOutput?> ReadPageAsync(
        IndexShard shard,
        Space space,
        string after,
        bool keysOnly,
        CancellationToken token
    ) =>
        (
            await map.TryAsync(
                shard.Id,
                shard
                    .Guard()
                    .GetOmapRange(
                        new OmapQuery
                        {
                            Prefix = $"{(char)space}",
                            After = after,
                            KeysOnly = keysOnly,
                        },
                        PageEntries
                    ),
                token
            )
        )?.Steps[1];

    private async Task CopyAsync(IndexShard shard, CancellationToken token)
    {
        ShardHeader header = shard.Header;
        BucketUsage copied = default;
        foreach (Space space in IndexNames.AllSpaces)
        {
            for (string? after = $"{(char)space}{header.Boundary}"; after is not null; )
            {
                if (await ReadPageAsync(shard, space, after, keysOnly: false, token) is not { } page)
                {
                    return;
                }

                await WritePageAsync(header.Spare, page.Entries, static batch => WhileFilling().SetOmap(batch), token);
                copied = page.Entries.Aggregate(copied, static (sum, entry) => sum + new IndexItem(entry).Usage);
                after = page.More ? page.Entries[^1].Key : null;
            }
        }

        ShardHeader target = new()
        {
            Low = header.Boundary,
            High = header.High,
            Next = header.Next,
        };
        await map.TryAsync(header.Spare, Activate(WhileFilling(), target, copied), token);
        if (await map.TryReadAsync(header.Spare, null, token) is not { Header.State: not ShardState.Filling })
        {
            // Unless the split was finished long ago, the only copy of the entries is the one that would be trimmed.
            _ = await map.TryAsync(shard.Id, shard.Guard(), token) is null
                ? 0
                : throw new CairnException(
                    CairnStatus.IoError,
                    $"the index shard {header.Spare}, the target of a split, is missing"
                );
            return;
        }

        string spare = map.Options.NewId();
        ObjectOperation link = shard.Change(h =>
            (h.State, h.High, h.Next, h.Spare) = (ShardState.Trimming, h.Boundary, h.Spare, spare)
        );
        await map.TryAsync(shard.Id, (default(BucketUsage) - copied).AddTo(link), token);
    }

    private async Task WritePageAsync(
        string target,
        IReadOnlyList<OmapEntry> entries,
        Func<List<OmapEntry>, ObjectOperation> createWrite,
        CancellationToken token
    )
    {
        List<List<OmapEntry>> batches = [];
        long room = 0;
        foreach (OmapEntry entry in entries)
        {
            int size = (entry.Key.Length * 3) + entry.Value.Length + 16;
            if ((room -= size) < 0)
            {
                batches.Add([]);
                room = BatchWeight - size;
            }

            batches[^1].Add(entry);
        }

        // A write fails only if someone else has finished this step.
        ShardMap shards = map;
        await Task.WhenAll(batches.Select(batch => shards.TryAsync(target, createWrite(batch), token)));
    }

    private async Task TrimAsync(IndexShard shard, CancellationToken token)
    {
        await map.PublishAsync(shard.Id, token);
        await map.PublishAsync(shard.Header.Next, token);
        foreach (Space space in IndexNames.AllSpaces)
        {
            string from = $"{(char)space}{shard.Header.High}";
            while (await ReadPageAsync(shard, space, from, keysOnly: true, token) is { Entries.Count: > 0 } page)
            {
                await WritePageAsync(
                    shard.Id,
                    page.Entries,
                    batch => shard.Guard().RemoveOmapKeys(batch.Select(static entry => entry.Key)),
                    token
                );
            }
        }

        await map.TryAsync(shard.Id, shard.Change(static h => (h.State, h.Boundary) = (ShardState.Active, "")), token);
    }

    private async Task MergeAsync(IndexShard retired, CancellationToken token)
    {
        ShardHeader header = retired.Header;
        IndexShard previous = await ReadActiveAsync(header.Low, token, isBefore: true);
        await (
            previous.Header.Next != retired.Id
                ? RemoveAsync(retired.Id, token)
                : ApplyAsync(
                    previous,
                    previous.Change(h =>
                        (h.State, h.High, h.Next, h.Boundary, h.Merged, h.MergedSpare) = (
                            ShardState.Merging,
                            header.High,
                            header.Next,
                            header.Low,
                            retired.Id,
                            header.Spare
                        )
                    ),
                    token
                )
        );
    }

    private async Task RemoveMergedAsync(IndexShard shard, CancellationToken token)
    {
        await map.RemoveHintAsync(shard.Header.Boundary, shard.Header.Merged, token);
        await RemoveAsync(shard.Header.MergedSpare, token);
        await RemoveAsync(shard.Header.Merged, token);
        await map.TryAsync(
            shard.Id,
            shard.Change(static h => (h.State, h.Boundary, h.Merged, h.MergedSpare) = (ShardState.Active, "", "", "")),
            token
        );
    }
}
