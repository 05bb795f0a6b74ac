using System.Collections.Concurrent;
using System.Globalization;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups;

/// <summary>The objects of one volume's backups in a target. protos/cairn/backups.proto has the layout.</summary>
/// <remarks>
/// The target needs no locks or conditional writes, because names are never reused. A writer lists what it builds on in
/// its start record, and only then reads that. The collector reads the records after it has chosen its candidates. So
/// either the collector sees the new references, or the writer sees the removal.
/// <para>
/// <see cref="ChainState"/> and <see cref="CollectionPlan"/> make the decisions, and allow for a target that hides
/// files.
/// </para>
/// </remarks>
internal sealed partial class BackupChain(IBackupStore store, BackupObjectCodec codec, string id)
{
    public const int IdLength = 16;
    public const int Concurrency = 8;

    /// <summary>Enough for at least 32 TiB of data.</summary>
    private const int MaxManifestBytes = IBackupStore.MaxObjectBytes - (2 << 20);

    private const string Start = ChainState.Start;
    private const string End = ChainState.Manifest;
    private const string Tombstone = ChainState.Tombstone;
    private const string InventoryFile = "inventory";

    /// <summary>The backups that this instance has removed while the target had no room for their tombstones.</summary>
    private readonly HashSet<string> _pendingTombstones = [];

    private string Records => $"backups/{id}";

    private string InventoryPath => $"{Records}/{InventoryFile}";

    public static bool IsBackupId(string text) => IdPattern().IsMatch(text);

    public static string GetName(string backupId) => backupId[(IdLength + 1)..];

    /// <summary>Whether several processes may write this object at the same time.</summary>
    public static bool HasSeveralWriters(string path) =>
        Path.GetFileName(path) == InventoryFile || Path.GetExtension(path) == Tombstone;

    public static ParallelOptions InParallel(CancellationToken token, int limit = Concurrency) =>
        new() { MaxDegreeOfParallelism = limit, CancellationToken = token };

    /// <summary>
    /// Returns a new name that sorts after all of these. A record that cannot be read may have been planted.
    /// </summary>
    public static string CreateName(IEnumerable<BackupInfo> backups) =>
        backups.Max(static b => b.Record is null ? null : (int?)int.Parse(b.Name[..8], CultureInfo.InvariantCulture))
            + 1
            is var next
        && next is not > 99_999_999
            ? $"{next ?? 1:d8}-{RandomNumberGenerator.GetHexString(8, lowercase: true)}"
            : throw new BackupException(
                ErrorCode.LimitExceeded,
                "the volume's backups have used up their sequence numbers"
            );

    /// <summary>Lists the backups, oldest first, including those that have lost one or both of their records.</summary>
    public async Task<BackupInfo[]> ListAsync(CancellationToken token) =>
        await ListAsync(await ReadStateAsync(token), token);

    public async Task<BackupInfo[]> ListAsync(ChainState state, CancellationToken token)
    {
        string[] names = state.GetBackups();
        HashSet<string> removed = state.GetRemoved();
        HashSet<string> usable = state.GetProtected();
        BackupInfo?[] backups = new BackupInfo?[names.Length];
        await Parallel.ForAsync(0, backups.Length, InParallel(token), async (i, limit) =>
        {
            string name = names[i];
            bool isStarted = state.Has(name + Start);
            bool hasBothRecords = isStarted && state.Has(name + End);

            // While the inventory calls it unfinished, the next backup would remove it if the target hid its manifest.
            bool isComplete =
                hasBothRecords && !state.Inventory.Unfinished.ContainsKey(name) && !removed.Contains(name);
            BackupInfo backup = new($"{id}-{name}", isComplete)
            {
                Damage = removed.Contains(name)
                    ? "it was removed, but still has records; repeat 'cairn backup rm'"
                    : "",
                CanBeParent = hasBothRecords && usable.Contains(name),
                CanBeResumed = isStarted && state.IsUnfinished(name) && usable.Contains(name),
                HasBothRecords = hasBothRecords,
                IsUnfinished = state.IsUnfinished(name),
            };
            try
            {
                backups[i] = backup with { Record = await ReadStartAsync(state, name, limit) };
            }
            catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
            {
                bool isRemoved = isStarted && !await ExistsAsync(name, limit);
                backups[i] = isRemoved ? null : backup with { Damage = e.Message };
            }
        });
        return [.. backups.OfType<BackupInfo>()];
    }

    public async Task<bool> ExistsAsync(string name, CancellationToken token) =>
        await store.ReadAsync($"{Records}/{name}{Start}", token) is not null;

    /// <summary>Enters a backup in the inventory as unfinished, and writes its start record.</summary>
    public Task<(BackupInfo Backup, int Bytes)> StartAsync(string name, StartRecord record, CancellationToken token) =>
        StartAsync(name, record, resumed: "", token);

    /// <param name="resumed">The name of the attempt that the backup continues, or an empty string.</param>
    public async Task<(BackupInfo Backup, int Bytes)> StartAsync(
        string name,
        StartRecord record,
        string resumed,
        CancellationToken token
    )
    {
        ChainState state = await ReadStateAsync(token);
        string[] sources = [record.Parent, resumed];
        string? unusable = sources.Except(state.GetProtected()).FirstOrDefault(static source => source != "");
        if (unusable is not null)
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"cannot build on backup {id}-{unusable}: it was removed, or {InventoryPath} was lost or replaced; try again"
            );
        }

        Inventory inventory = state.GetNextInventory();
        inventory.Backups.Add(name);
        inventory.Covered.Add(name);
        inventory.Unfinished[name] = record;

        // The parent's writer may have been killed just after it wrote the manifest.
        inventory.Unfinished.Remove(record.Parent);
        int bytes = await WriteAsync(InventoryPath, inventory.ToByteArray(), token);
        bytes += await WriteAsync($"{Records}/{name}{Start}", record.ToByteArray(), token);
        return (new BackupInfo($"{id}-{name}", IsComplete: false) { Record = record }, bytes);
    }

    /// <summary>Records that a backup has its manifest, so that it is never taken for an interrupted one.</summary>
    /// <exception cref="BackupException">
    /// The inventory no longer protects the backup, which has therefore been removed.
    /// </exception>
    public async Task<int> FinishAsync(string name, CancellationToken token)
    {
        ChainState state = await ReadStateAsync(token);
        if (!state.GetProtected().Contains(name))
        {
            await RemoveAsync(name, token);
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"backup {id}-{name} was removed while it ran, or {InventoryPath} was lost or replaced; check the target, and try again"
            );
        }

        await store.WriteAsync(GetMarkerPath(name), ArraySegment<byte>.Empty, token);

        // Killed writers leave these files. If a writer is still running, its write fails and changes nothing.
        foreach (string file in state.Listed.Where(static file => TemporaryPattern().IsMatch(file)))
        {
            await store.DeleteAsync($"{Records}/{file}", token);
        }

        Inventory inventory = state.GetNextInventory();
        inventory.Unfinished.Remove(name);
        return await WriteAsync(InventoryPath, inventory.ToByteArray(), token);
    }

    /// <summary>
    /// Frees space and makes the inventory cover all data, once the user has confirmed that a state shows every backup.
    /// </summary>
    /// <remarks>
    /// The inventory is written last, because the target may be full, and because a repeat looks for uncovered data.
    /// </remarks>
    public async Task AdoptAsync(ChainState confirmed, CancellationToken token)
    {
        ChainState adopted = confirmed.Adopt();
        ChainReferences references = await ReadReferencesAsync(adopted, token);
        List<DataFile> stored = await ListStoredAsync(adopted.Owners, references, token);
        await RequireUnchangedAsync(confirmed, token);
        CollectionPlan plan = CollectionPlan.Create(adopted, references, stored);

        // Uncovered data goes last, so that a repeat finds the chain. The tombstones stay, because the stored inventory
        // needs them.
        HashSet<string> covered = [.. confirmed.Inventory.Covered];
        await DeleteGarbageAsync(plan.Garbage.Where(file => covered.Contains(file.Owner)), token);
        await DeleteGarbageAsync(plan.Garbage.Where(file => !covered.Contains(file.Owner)), token);

        await RequireUnchangedAsync(confirmed, token);
        await WriteAsync(InventoryPath, adopted.Inventory.ToByteArray(), token);
    }

    /// <summary>Lists the records, and tries to read those that are expected but not listed.</summary>
    public async Task<ChainState> ReadStateAsync(CancellationToken token)
    {
        List<string> directories = await store.ListAsync($"data/{id}", token);
        List<string> listed = await store.ListAsync(Records, token);
        Inventory inventory = await ReadInventoryAsync(token);
        ChainState state = new(id, [.. listed], [.. directories.Where(IsName)], inventory)
        {
            PendingTombstones = [.. _pendingTombstones],
        };

        string[] backups = state.GetBackups();
        IEnumerable<string> expected = backups.Union(state.Owners.Except(inventory.Covered));
        IEnumerable<string> records = expected.SelectMany(static name => new[] { name + Start, name + End });
        state.Unlisted.UnionWith(await FindExistingAsync([.. records.Except(listed)], token));

        // A removal writes the tombstone before it deletes the start record, so they are read in the opposite order.
        IEnumerable<string> tombstones = backups
            .Where(name => !state.Has(name + Start))
            .Select(static name => name + Tombstone);
        state.Unlisted.UnionWith(await FindExistingAsync([.. tombstones.Except(listed)], token));

        foreach (string name in backups.Where(state.IsUnfinished))
        {
            byte[]? marker = await store.ReadAsync(GetMarkerPath(name), token);
            if (marker is not null)
            {
                state.Marked.Add(name);
            }
        }

        return state;
    }

    public Task<int> WriteManifestAsync(string name, IEnumerable<SegmentObjects> segments, CancellationToken token) =>
        WriteAsync($"{Records}/{name}{End}", SegmentObjects.Encode(segments).ToByteArray(), token);

    public Task<int> WriteIndexAsync(string name, long segment, SegmentIndex index, CancellationToken token) =>
        WriteAsync(GetDataPath(name, segment, "index"), index.ToByteArray(), token);

    /// <summary>Compresses a pack, and returns the function that uploads it.</summary>
    public Func<CancellationToken, Task<int>> EncodePack(string name, long segment, int number, ReadOnlySpan<byte> data)
    {
        string path = GetDataPath(name, segment, $"{number}");
        ArraySegment<byte> stored = codec.Encode(path, data);
        return token => StoreAsync(path, stored, token);
    }

    public async Task<IEnumerable<SegmentObjects>> ReadManifestAsync(string name, CancellationToken token) =>
        SegmentObjects.Decode(
            await ReadAsync($"{Records}/{name}{End}", Manifest.Parser, SegmentObjects.IsValid, token)
        );

    /// <summary>
    /// Reads a manifest to build on. A backup without a marker may have been removed, so its objects are checked first.
    /// </summary>
    public async Task<IEnumerable<SegmentObjects>> ReadParentManifestAsync(string name, CancellationToken token)
    {
        SegmentObjects[] segments = [.. await ReadManifestAsync(name, token)];
        byte[]? marker = await store.ReadAsync(GetMarkerPath(name), token);
        if (marker is not null)
        {
            return segments;
        }

        ChainReferences references = new();
        references.AddManifest(name, segments);
        List<DataFile> stored = await ListStoredAsync(owners: [], references, token);
        DataFile? missing = references.Needed.Except(stored).FirstOrDefault();
        if (missing is not null)
        {
            throw CreateDamage($"{GetDataDirectory(missing.Owner)}/{missing.Name}", "is missing");
        }

        return segments;
    }

    /// <param name="size">The size of the volume, which the index must not exceed.</param>
    public Task<SegmentIndex> ReadIndexAsync(string owner, long segment, long size, CancellationToken token) =>
        ReadAsync(
            GetDataPath(owner, segment, "index"),
            SegmentIndex.Parser,
            index => SegmentMap.IsValid(index, (size - (segment * SegmentMap.Bytes)) / SegmentMap.BlockBytes),
            token
        );

    public async Task<byte[]> ReadPackAsync(long segment, SegmentIndex.Types.Pack pack, CancellationToken token)
    {
        (string path, int bytes) = (
            GetDataPath(pack.Owner, segment, $"{pack.Number}"),
            pack.Blocks * SegmentMap.BlockBytes
        );
        return await ReadAsync(path, bytes, token) is var data && data.Length == bytes
            ? data
            : throw CreateDamage(path, "is corrupt");
    }

    /// <summary>Lists the names of the files in a backup's data directory.</summary>
    public Task<List<string>> ListDataAsync(string name, CancellationToken token) =>
        store.ListAsync(GetDataDirectory(name), token);

    /// <summary>
    /// Removes a backup, but not its data. If this is interrupted, the start record still shows when it expires.
    /// </summary>
    public async Task RemoveAsync(string name, CancellationToken token)
    {
        // The manifest goes first, so that no new backup can build on one that has a tombstone.
        await store.DeleteAsync($"{Records}/{name}{End}", token);
        try
        {
            await WriteTombstoneAsync(name, token);
        }
        catch (BackupException e) when (e.Code is ErrorCode.IoError or ErrorCode.PermissionDenied)
        {
            // The target may be full or over its quota. CollectAsync writes the tombstone after it has freed space.
            _pendingTombstones.Add(name);
        }

        foreach (string suffix in (string[])[$"{End}.partial", $"{Start}.partial", Start])
        {
            await store.DeleteAsync($"{Records}/{name}{suffix}", token);
        }
    }

    public Task DeleteDataAsync(string name, IEnumerable<string> files, CancellationToken token) =>
        Parallel.ForEachAsync(
            files.Where(static file => DataPattern().IsMatch(file)),
            InParallel(token),
            async (file, limit) => await store.DeleteAsync($"{GetDataDirectory(name)}/{file}", limit)
        );

    /// <summary>
    /// Deletes the objects that no backup needs. It deletes nothing if it cannot determine what one of them needs.
    /// </summary>
    /// <returns>The path of an object that a backup needs, but that does not exist, or null.</returns>
    public async Task<string?> CollectAsync(CancellationToken token)
    {
        CollectionPlan plan = await PlanCollectionAsync(token);
        await DeleteGarbageAsync(plan.Garbage, token);
        foreach (string name in plan.Tombstones)
        {
            await store.DeleteAsync($"{Records}/{name}{Tombstone}", token);
        }

        foreach (string name in _pendingTombstones)
        {
            await WriteTombstoneAsync(name, token);
        }

        _pendingTombstones.Clear();
        return plan.Missing;
    }

    private static BackupException CreateDamage(string path, string problem) =>
        new(ErrorCode.DataCorrupt, $"{path} {problem}");

    private static bool IsValid(StartRecord record) =>
        record is { Size: >= 0, CreatedUnixMs: >= 0 and < 253_402_300_800_000 }
        && record.Size % SegmentMap.BlockBytes == 0;

    private async Task WriteTombstoneAsync(string name, CancellationToken token)
    {
        string path = $"{Records}/{name}{Tombstone}";
        byte[]? existing = await store.ReadAsync(path, token);
        if (existing is null)
        {
            await store.WriteAsync(path, ArraySegment<byte>.Empty, token);
        }
    }

    private async Task<CollectionPlan> PlanCollectionAsync(CancellationToken token)
    {
        while (true)
        {
            ChainState state = await ReadStateAsync(token);
            ChainReferences references = await ReadReferencesAsync(state, token);
            List<DataFile> stored = await ListStoredAsync(state.Owners, references, token);

            // Reading is not atomic, so a single pass could miss both a backup that is being removed and its new
            // successor.
            ChainState after = await ReadStateAsync(token);
            if (state.HasSameRecords(after))
            {
                return CollectionPlan.Create(state, references, stored);
            }
        }
    }

    private async Task RequireUnchangedAsync(ChainState confirmed, CancellationToken token)
    {
        ChainState state = await ReadStateAsync(token);
        if (!state.HasSameRecords(confirmed))
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"{Records} has changed during the adoption; try again"
            );
        }
    }

    private async Task DeleteGarbageAsync(IEnumerable<DataFile> garbage, CancellationToken token)
    {
        // The markers go first, because a new backup takes its parent's marker as a sign that the parent's data has not
        // been collected.
        ILookup<bool, DataFile> byKind = garbage.ToLookup(static file => file.Name == ChainState.Marker);
        foreach (DataFile marker in byKind[true])
        {
            await store.DeleteAsync(GetMarkerPath(marker.Owner), token);
        }

        foreach (IGrouping<string, DataFile> files in byKind[false].GroupBy(static file => file.Owner))
        {
            await DeleteDataAsync(files.Key, files.Select(static file => file.Name), token);
        }
    }

    private async Task<List<DataFile>> ListStoredAsync(
        string[] owners,
        ChainReferences references,
        CancellationToken token
    )
    {
        List<DataFile> stored = [];
        foreach (string owner in owners.Union(references.Needed.Select(static file => file.Owner)))
        {
            List<string> files = await ListDataAsync(owner, token);
            stored.AddRange(
                files.Where(static file => DataPattern().IsMatch(file)).Select(file => new DataFile(owner, file))
            );
        }

        return stored;
    }

    private async Task<ChainReferences> ReadReferencesAsync(ChainState state, CancellationToken token)
    {
        ChainReferences references = new();
        foreach (string name in state.GetBackups())
        {
            try
            {
                if (state.Has(name + End))
                {
                    references.AddManifest(name, await ReadManifestAsync(name, token));
                }
                else
                {
                    references.Starts[name] = await ReadStartAsync(state, name, token);
                }
            }
            catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
            {
                // The plan reports the backup, unless it has just been removed.
            }
        }

        return references;
    }

    private async Task<Inventory> ReadInventoryAsync(CancellationToken token)
    {
        try
        {
            return await ReadAsync(
                InventoryPath,
                Inventory.Parser,
                i => i.Backups.All(IsName) && i.Unfinished.Values.All(IsValid),
                token
            );
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            // An empty inventory allows no deletion. The collector reports that when it finds garbage.
            return new Inventory();
        }
    }

    private async Task<List<string>> FindExistingAsync(string[] files, CancellationToken token)
    {
        if (files.Length == 0)
        {
            return [];
        }

        ConcurrentQueue<string> found = [];
        await Parallel.ForEachAsync(files, InParallel(token), async (file, limit) =>
        {
            byte[]? content = await store.ReadAsync($"{Records}/{file}", limit);
            if (content is not null)
            {
                found.Enqueue(file);
            }
        });
        return [.. found];
    }

    private bool IsName(string text) => IsBackupId($"{id}-{text}");

    private async Task<StartRecord> ReadStartAsync(ChainState state, string name, CancellationToken token)
    {
        // Its writer may not have got as far as the start record.
        if (state.IsUnfinished(name))
        {
            return state.Inventory.Unfinished[name];
        }

        return await ReadAsync($"{Records}/{name}{Start}", StartRecord.Parser, IsValid, token);
    }

    /// <summary>Names come from the target, which may be less trusted than this process.</summary>
    private string GetDataDirectory(string owner) =>
        IsBackupId($"{id}-{owner}") ? $"data/{id}/{owner}" : throw CreateDamage(Records, "refers to an invalid name");

    private string GetMarkerPath(string name) => $"{GetDataDirectory(name)}/{ChainState.Marker}";

    private string GetDataPath(string owner, long segment, string suffix) =>
        $"{GetDataDirectory(owner)}/{segment}.{suffix}";

    private Task<int> WriteAsync(string path, byte[] content, CancellationToken token) =>
        content.Length <= MaxManifestBytes
            ? StoreAsync(path, codec.Encode(path, content), token)
            : throw new BackupException(ErrorCode.LimitExceeded, "the volume has too much data for one backup");

    private async Task<int> StoreAsync(string path, ArraySegment<byte> stored, CancellationToken token)
    {
        await store.WriteAsync(path, stored, token);
        return stored.Count;
    }

    private async Task<byte[]> ReadAsync(string path, int maxBytes, CancellationToken token) =>
        codec.TryDecode(path, await store.ReadAsync(path, token) ?? throw CreateDamage(path, "is missing"), maxBytes)
        ?? throw CreateDamage(path, "is corrupt");

    private async Task<T> ReadAsync<T>(
        string path,
        MessageParser<T> parser,
        Func<T, bool> isValid,
        CancellationToken token
    )
        where T : IMessage<T>
    {
        try
        {
            bool canBeLarge = typeof(T) == typeof(Manifest) || typeof(T) == typeof(Inventory);
            T message = parser.ParseFrom(await ReadAsync(path, canBeLarge ? MaxManifestBytes : 1 << 20, token));
            return isValid(message) ? message : throw CreateDamage(path, "is invalid");
        }
        catch (InvalidProtocolBufferException)
        {
            throw CreateDamage(path, "is invalid");
        }
    }

    [GeneratedRegex(@"^[0-9a-f]{16}-[0-9]{8}-[0-9a-f]{8}\z")]
    private static partial Regex IdPattern();

    [GeneratedRegex(@"^(finished|[0-9]+\.(index|[0-9]+))(\.partial)?\z")]
    private static partial Regex DataPattern();

    [GeneratedRegex(@"^(inventory|[0-9a-f-]+\.removed)\.[0-9a-f]{32}\.partial\z")]
    private static partial Regex TemporaryPattern();
}
