using Cairn.Common;

namespace Cairn.Buckets.Catalog;

/// <summary>Keeps one mirror of the catalog up to date. Any number of processes can do that at once.</summary>
/// <remarks>
/// Each step reads the mirror's header, then reads the catalog, and writes to the mirror on the condition that its
/// version is unchanged. So an entry is never replaced by an older value, and a step of another process only saves work.
/// The header is written last, so a step that is killed is repeated.
/// </remarks>
internal sealed class CatalogMirror
{
    /// <summary>The number of changed entries that are read at once. Each can have 200 KiB.</summary>
    private const int BatchNames = 16;

    /// <summary>One step of an operation can read or write 1,024 entries.</summary>
    private const int PageEntries = 1000;

    /// <summary>One operation can write 224 KiB of omap entries.</summary>
    private const int MaxWriteBytes = 200 << 10;

    /// <summary>An upper bound on what an entry counts toward that limit, beyond its name and value.</summary>
    private const int EntryOverhead = 32;

    private readonly CairnClient _client;
    private readonly PoolContext _pool;
    private readonly SharedRun<bool> _update;

    public CatalogMirror(CairnClient client, PoolContext pool, string name)
    {
        _client = client;
        _pool = pool;
        _update = new SharedRun<bool>(UpdateOrRemoveAsync);
        Name = name;
    }

    public string Name { get; }

    private CatalogGeneration Generation => CatalogGeneration.Of(_client.Map, _pool.PoolId);

    /// <summary>
    /// Makes sure that the mirror never again serves a state from before this call. Callers share the work, so at most
    /// one of its operations waits for a PG that is down.
    /// </summary>
    /// <returns>False if the mirror has been removed instead of updated, because there is no space.</returns>
    public Task<bool> UpdateAsync() => _update.RunAsync();

    /// <summary>Runs a read on the mirror, or returns null if the mirror is missing, incomplete or untrusted.</summary>
    /// <param name="read">An operation from <see cref="CatalogLog.CreateHeadRead"/>.</param>
    public async Task<CatalogReading?> TryReadAsync(ObjectOperation read, CancellationToken token)
    {
        OperationResult? result = await TryOperateAsync(read, token);
        MirrorHeader? header = ParseHeader(result);
        if (header is not { IsComplete: true } || CatalogGeneration.Of(header) != Generation)
        {
            return null;
        }

        return new CatalogReading(header.Position, Version: null, result!.Steps[^1]);
    }

    /// <returns>Null if the mirror does not exist, or has no valid header.</returns>
    private static MirrorHeader? ParseHeader(OperationResult? result)
    {
        if (result?.Steps[0].Entries is not [var entry])
        {
            return null;
        }

        MirrorHeader? header = CatalogLog.TryParse<MirrorHeader>(entry.Value);
        return header is not null && CatalogLog.IsPosition(header.Position) ? header : null;
    }

    private static bool HasReached(MirrorHeader header, string target) =>
        header.IsComplete && CatalogLog.IsAtLeast(header.Position, target);

    /// <summary>Divides writes into groups that fit into one operation each, and keeps their order.</summary>
    private static IEnumerable<List<EntryWrite>> Divide(IEnumerable<EntryWrite> writes)
    {
        List<EntryWrite> group = [];
        int groupBytes = 0;
        foreach (EntryWrite write in writes)
        {
            int bytes = OmapKey.ToBytes(write.Name).Length + write.Value.Length + EntryOverhead;
            bool isFull = group.Count == PageEntries || groupBytes + bytes > MaxWriteBytes;
            if (isFull && group.Count > 0)
            {
                yield return group;
                group = [];
                groupBytes = 0;
            }

            group.Add(write);
            groupBytes += bytes;
        }

        yield return group;
    }

    private async Task<bool> UpdateOrRemoveAsync()
    {
        try
        {
            await CatchUpAsync();
            return true;
        }
        catch (NoSpaceException)
        {
            // An access key must be removable in a full cluster. The removal also fails the steps of other processes.
            await TryOperateAsync(new ObjectOperation().Remove(), CancellationToken.None);
            return false;
        }
    }

    /// <summary>Runs steps until the mirror has all changes that the catalog had at the first one.</summary>
    private async Task CatchUpAsync()
    {
        string? target = null;
        while (true)
        {
            Comparison state = await CompareAsync();
            target ??= state.Head;

            bool isDone = await StepAsync(state, target);
            if (isDone)
            {
                return;
            }
        }
    }

    /// <summary>Reads the mirror's header, and then the changes that the mirror lacks.</summary>
    private async Task<Comparison> CompareAsync()
    {
        OperationResult? stored = await TryOperateAsync(CatalogLog.CreateHeadRead(), CancellationToken.None);
        MirrorHeader? header = ParseHeader(stored);
        if (header is not null && CatalogGeneration.Of(header) != Generation)
        {
            // The header's writer may have had a newer map, and its work must not be undone.
            await _client.RefreshAsync(CancellationToken.None);
        }

        // The generation is taken before the catalog is read, so that it never claims a loss that the read predates.
        CatalogGeneration generation = Generation;
        string position = header?.Position ?? "";
        ObjectOperation read = CatalogLog.CreateHeadRead();
        CatalogLog.ReadSince(read, position, BatchNames);
        OperationResult result = await _pool.OperateAsync(S3Catalog.ObjectName, read);

        string head = CatalogLog.ParseHead(CatalogLog.GetRawHead(result));
        bool isTrusted = header is not null && CatalogGeneration.Of(header) == generation;
        List<LoggedChange>? changes = isTrusted ? CatalogLog.ParseSince(result.Steps[^1], position, head) : null;
        return new Comparison(stored?.Version, header, generation, head, changes);
    }

    /// <returns>Whether the mirror has reached the target.</returns>
    private async Task<bool> StepAsync(Comparison state, string target)
    {
        if (state.Version is not ObjectVersion version)
        {
            // A writer may have acknowledged a change because the mirror did not exist. So its first position must come
            // from a read that follows its creation.
            await _pool.CreateAsync(Name, exclusive: false);
            return false;
        }

        if (state.Changes is null)
        {
            await StartRebuildAsync(version, state.Generation, state.Head);
            return false;
        }

        // After a rollback, the head can be before the target.
        MirrorHeader header = state.Header!;
        if (HasReached(header, target) || HasReached(header, state.Head))
        {
            return true;
        }

        // A rebuild follows the log while it copies, because it can take longer than the log reaches back.
        SortedDictionary<string, EntryWrite> writes = new(StringComparer.Ordinal);
        await ReadChangedEntriesAsync(state.Changes, header, writes);
        if (!header.IsComplete)
        {
            await ReadNextPageAsync(header, writes);
        }

        EntryWrite headerWrite = new(CatalogLog.Head, header.ToByteArray());
        bool isWritten = await TryWriteAsync(version, writes.Values.Append(headerWrite));
        return isWritten && HasReached(header, target);
    }

    private Task<OperationResult?> StartRebuildAsync(ObjectVersion version, CatalogGeneration generation, string head)
    {
        MirrorHeader header = new()
        {
            LockoutId = generation.LockoutId,
            LastLoss = generation.LastLoss,
            Position = head,
        };
        ObjectOperation reset = new ObjectOperation()
            .AssertVersion(version)
            .ClearOmap()
            .SetOmap([new(CatalogLog.Head, header.ToByteArray())]);
        return TryOperateAsync(reset, CancellationToken.None);
    }

    /// <summary>Reads the current values of the entries that the first changes name, and advances the header.</summary>
    private async Task ReadChangedEntriesAsync(
        List<LoggedChange> changes,
        MirrorHeader header,
        SortedDictionary<string, EntryWrite> writes
    )
    {
        SortedSet<string> names = new(StringComparer.Ordinal);
        foreach (LoggedChange change in changes.TakeWhile(_ => names.Count < BatchNames))
        {
            Invariant.Require(
                CatalogLog.IsAtLeast(change.Position, header.Position),
                $"the mirror {Name} would move back from {header.Position} to {change.Position}"
            );

            names.UnionWith(change.Names);
            header.Position = change.Position;
        }

        foreach (string[] batch in names.Chunk(BatchNames))
        {
            IReadOnlyDictionary<string, byte[]> values = await _pool.GetOmapAsync(S3Catalog.ObjectName, batch);
            foreach (string name in batch)
            {
                byte[]? value = values.GetValueOrDefault(name);
                writes[name] = new EntryWrite(name, value, IsRemoval: value is null);
            }
        }
    }

    /// <summary>Reads the next entries that a rebuild must copy, and advances the header.</summary>
    private async Task ReadNextPageAsync(MirrorHeader header, SortedDictionary<string, EntryWrite> writes)
    {
        string? after = header.HasCopiedThrough ? OmapKey.FromBytes(header.CopiedThrough.Span) : null;
        OmapPage page = await _pool.GetOmapRangeAsync(S3Catalog.ObjectName, after, PageEntries);
        foreach ((string name, byte[] value) in page.Entries.Where(static entry => !CatalogLog.IsLogEntry(entry.Key)))
        {
            writes[name] = new EntryWrite(name, value);
        }

        if (page.More)
        {
            header.CopiedThrough = ByteString.CopyFrom(OmapKey.ToBytes(page.Entries[^1].Key));
        }
        else
        {
            header.ClearCopiedThrough();
            header.IsComplete = true;
        }
    }

    /// <summary>Writes entries in their order, and returns false as soon as another process has changed the mirror.</summary>
    private async Task<bool> TryWriteAsync(ObjectVersion version, IEnumerable<EntryWrite> writes)
    {
        foreach (List<EntryWrite> group in Divide(writes))
        {
            IEnumerable<EntryWrite> removed = group.Where(static write => write.IsRemoval);
            IEnumerable<EntryWrite> set = group.Where(static write => !write.IsRemoval);
            ObjectOperation operation = new ObjectOperation()
                .AssertVersion(version)
                .RemoveOmapKeys(removed.Select(static write => write.Name))
                .SetOmap(set.Select(static write => KeyValuePair.Create(write.Name, write.Value)));

            OperationResult? result = await TryOperateAsync(operation, CancellationToken.None);
            if (result is null)
            {
                return false;
            }

            version = result.Version;
        }

        return true;
    }

    /// <returns>Null if the mirror does not exist, or does not have the version that the operation requires.</returns>
    private async Task<OperationResult?> TryOperateAsync(ObjectOperation operation, CancellationToken token)
    {
        try
        {
            return await _pool.OperateAsync(Name, operation, token);
        }
        catch (CairnException e) when (e is ConditionFailedException or ObjectNotFoundException)
        {
            return null;
        }
    }

    private readonly record struct EntryWrite(string Name, ReadOnlyMemory<byte> Value, bool IsRemoval = false);

    /// <summary>The state of the mirror, and that of the catalog a little later.</summary>
    /// <param name="Version">The version of the mirror's object, or null if that does not exist.</param>
    /// <param name="Changes">The first changes that the mirror lacks, or null if it must be rebuilt.</param>
    private sealed record Comparison(
        ObjectVersion? Version,
        MirrorHeader? Header,
        CatalogGeneration Generation,
        string Head,
        List<LoggedChange>? Changes
    );
}
