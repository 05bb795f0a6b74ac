using System.Buffers;
using System.Collections.Concurrent;
using System.Globalization;
using System.Security.Cryptography;
using System.Text.RegularExpressions;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;
using Cairn.Common;

namespace Cairn.Backups;

/// <summary>The objects of one volume's backups in a target. protos/cairn/backups.proto has the layout.</summary>
/// <remarks>
/// The target needs no locks or conditional writes, because names are never reused. A writer lists what it builds on in
/// its start record, and only then reads that. The collector reads the records after it has chosen its candidates. So
/// either the collector sees the new references, or the writer sees the removal.
/// <para>
/// A writer cannot know whether an unfinished backup is interrupted or still running. It deletes that backup's claim,
/// and then looks for its marker. The backup writes its marker, and then looks for its claim. So either the backup
/// stays, or it does not report success.
/// </para>
/// <para>
/// <see cref="ChainState"/> and <see cref="CollectionPlan"/> make the decisions, and allow for a target that hides
/// files.
/// </para>
/// </remarks>
internal sealed partial class BackupChain(IBackupStore store, BackupObjectCodec codec, string id)
{
    public const int IdLength = 16;

    /// <summary>The most requests to the target that one step has in flight.</summary>
    public const int MaxRequests = 8;

    /// <summary>Enough for at least 32 TiB of data.</summary>
    private const int MaxManifestBytes = IBackupStore.MaxObjectBytes - (2 << 20);

    /// <summary>The limit for start records and indexes.</summary>
    private const int MaxRecordBytes = 1 << 20;

    /// <summary>The name of a backup starts with a sequence number of this many decimal digits.</summary>
    public const int SequenceDigits = 8;

    private const int MaxSequence = 99_999_999;

    /// <summary>The name of a backup ends with this many random hexadecimal digits.</summary>
    private const int RandomDigits = 8;

    /// <summary>The start of the year 10000, which a <see cref="DateTimeOffset"/> cannot represent.</summary>
    private const long EndOfTimeUnixMs = 253_402_300_800_000;

    private const string StartSuffix = ChainState.Start;
    private const string ManifestSuffix = ChainState.Manifest;
    private const string TombstoneSuffix = ChainState.Tombstone;

    public const string InventoryFile = "inventory";

    /// <summary>The backups that this instance has removed while the target had no room for their tombstones.</summary>
    private readonly HashSet<string> _pendingTombstones = [];

    /// <summary>Is called for each object or backup that is read, listed or removed. Calls can be concurrent.</summary>
    public Action OnStep { get; set; } = static () => { };

    public string Id => id;

    /// <summary>Returns a number of random hexadecimal digits for a name. The simulator replaces it.</summary>
    public Func<int, string> CreateRandomDigits { get; init; } =
        static count => RandomNumberGenerator.GetHexString(count, lowercase: true);

    /// <summary>The directory of the inventory, the start records, the manifests and the tombstones.</summary>
    private string Records => $"backups/{id}";

    private string InventoryPath => $"{Records}/{InventoryFile}";

    public static bool IsBackupId(string text) => IdPattern().IsMatch(text);

    public static bool IsChainId(string text) => text.Length == IdLength && text.All(char.IsAsciiHexDigitLower);

    /// <summary>Returns the ID of the chain from that of a volume, a chain or a backup.</summary>
    public static string GetChainId(string id) => id[..IdLength];

    /// <summary>Returns the part of a backup's ID that follows the ID of its chain.</summary>
    public static string GetName(string backupId) => backupId[(IdLength + 1)..];

    /// <summary>Whether several processes may write this object at the same time.</summary>
    public static bool HasSeveralWriters(string path) =>
        Path.GetFileName(path) == InventoryFile || Path.GetExtension(path) == TombstoneSuffix;

    /// <summary>Runs an action for each item, with up to <see cref="MaxRequests"/> in flight.</summary>
    public static Task ForEachAsync<T>(
        IEnumerable<T> items,
        Func<T, CancellationToken, Task> action,
        CancellationToken token
    ) => Concurrency.ForEachAsync(items, MaxRequests, item => action(item, token), token);

    /// <summary>Returns another chain in the same target.</summary>
    public BackupChain GetSibling(string chain) => new(store, codec, chain) { OnStep = OnStep };

    /// <summary>Returns a new name that sorts after those of these backups.</summary>
    public string CreateName(IEnumerable<BackupInfo> backups)
    {
        // A name is SEQUENCE-RANDOM. A backup whose record cannot be read is ignored, because its name may be forged.
        int lastSequence = 0;
        foreach (BackupInfo backup in backups.Where(static backup => backup.Record is not null))
        {
            int sequence = int.Parse(backup.Name[..SequenceDigits], CultureInfo.InvariantCulture);
            lastSequence = Math.Max(lastSequence, sequence);
        }

        if (lastSequence >= MaxSequence)
        {
            throw new BackupException(
                ErrorCode.LimitExceeded,
                "the volume's backups have used up their sequence numbers"
            );
        }

        string random = CreateRandomDigits(RandomDigits);
        return $"{lastSequence + 1:d8}-{random}";
    }

    /// <summary>Lists the backups, oldest first, including those that have lost one or both of their records.</summary>
    public async Task<BackupInfo[]> ListAsync(CancellationToken token)
    {
        ChainState state = await ReadStateAsync(token);
        return await ListAsync(state, token);
    }

    /// <summary>Lists the backups in a state that has been read, and reads their start records.</summary>
    public async Task<BackupInfo[]> ListAsync(ChainState state, CancellationToken token)
    {
        string[] names = state.GetBackups();
        HashSet<string> removed = state.GetRemoved();
        HashSet<string> protectedNames = state.GetProtected();

        BackupInfo?[] backups = new BackupInfo?[names.Length];
        await ForEachAsync(Enumerable.Range(0, names.Length), ReadBackupAsync, token);
        return [.. backups.OfType<BackupInfo>()];

        async Task ReadBackupAsync(int position, CancellationToken innerToken)
        {
            string name = names[position];
            BackupInfo backup = Describe(state, name, removed.Contains(name), protectedNames.Contains(name));
            backups[position] = await AddStartRecordAsync(state, backup, innerToken);
        }
    }

    /// <summary>Returns whether a backup's start record exists now.</summary>
    public async Task<bool> ExistsAsync(string name, CancellationToken token)
    {
        byte[]? start = await store.ReadAsync(GetStartPath(name), token);
        return start is not null;
    }

    /// <summary>Enters a backup in the inventory as unfinished, and writes its start record.</summary>
    /// <returns>The backup, and the number of bytes that were written to the target.</returns>
    public Task<(BackupInfo Backup, int Bytes)> StartAsync(string name, StartRecord record, CancellationToken token) =>
        StartAsync(name, record, resumed: "", token);

    /// <summary>
    /// Enters a new backup in the inventory, the file that lists the volume's backups, and writes its start record.
    /// </summary>
    /// <param name="resumed">The name of the attempt that the backup continues, or an empty string.</param>
    /// <returns>The backup, and the number of bytes that were written to the target.</returns>
    public async Task<(BackupInfo Backup, int Bytes)> StartAsync(
        string name,
        StartRecord record,
        string resumed,
        CancellationToken token
    )
    {
        ChainState state = await ReadStateAsync(token);

        // A backup may build only on backups whose data the inventory protects from garbage collection.
        RequireProtected(state, sources: [record.Parent, resumed]);

        foreach (string leftover in state.GetLeftoverClaims())
        {
            await store.DeleteAsync(GetClaimPath(leftover), token);
        }

        // The claim must exist before another writer can learn of the backup, or deleting it would have no effect.
        await store.WriteAsync(GetClaimPath(name), ArraySegment<byte>.Empty, token);

        // The inventory names the backup before any of its records or data exists.
        Inventory inventory = CreateInventoryWithNewBackup(state, name, record);
        int bytes = await WriteAsync(InventoryPath, inventory.ToByteArray(), token);
        bytes += await WriteAsync(GetStartPath(name), record.ToByteArray(), token);

        BackupInfo backup = new($"{id}-{name}", IsComplete: false) { Record = record };
        return (backup, bytes);
    }

    /// <summary>Records that a backup has its manifest, so that it is never taken for an interrupted one.</summary>
    /// <remarks>
    /// The manifest lists the data of a backup, and is written last. The inventory lists the backups of the volume, and
    /// protects the data of those that it names from garbage collection.
    /// </remarks>
    /// <returns>The number of bytes that were written to the target.</returns>
    /// <exception cref="BackupException">
    /// The inventory no longer protects the backup, or another writer has superseded it. It has then been removed.
    /// </exception>
    public async Task<int> FinishAsync(string name, CancellationToken token)
    {
        ChainState state = await ReadStateAsync(token);
        if (!state.GetProtected().Contains(name))
        {
            await RemoveAsync(name, token);
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"backup {id}-{name} was removed while it ran, or {InventoryPath} was lost or replaced; "
                    + "check the target, and try again"
            );
        }

        // The inventory may later be replaced by an older one, which omits this backup or lists it as unfinished. The
        // empty marker file then shows that it was finished.
        await store.WriteAsync(GetMarkerPath(name), ArraySegment<byte>.Empty, token);

        await RequireClaimAsync(name, token);
        await store.DeleteAsync(GetClaimPath(name), token);
        await DeleteTemporaryFilesAsync(state, token);

        // The next inventory lists the backups that exist now, with this one still marked as unfinished.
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

    /// <summary>
    /// Finds out which files exist for one volume's backups. A backup can have a start record, a manifest once it is
    /// complete, and a tombstone once it is removed. The inventory lists the backups.
    /// </summary>
    /// <remarks>A listing can omit files, so each file that is expected but not listed is also read by name.</remarks>
    public async Task<ChainState> ReadStateAsync(CancellationToken token)
    {
        List<string> directories = await store.ListAsync($"data/{id}", token);
        List<string> listed = await store.ListAsync(Records, token);
        Inventory inventory = await ReadInventoryAsync(token);
        ChainState state = new(id, Listed: [.. listed], Owners: [.. directories.Where(IsName)], inventory)
        {
            PendingTombstones = [.. _pendingTombstones],
        };

        string[] backups = state.GetBackups();
        await AddUnlistedFilesAsync(state, ListExpectedRecords(state, backups), token);

        // A removal writes the tombstone before it deletes the start record, so they are read in the opposite order.
        await AddUnlistedFilesAsync(state, ListExpectedTombstones(state, backups), token);

        await AddMarkersAsync(state, backups, token);
        return state;
    }

    /// <returns>The number of bytes that were written to the target.</returns>
    public Task<int> WriteManifestAsync(string name, IEnumerable<SegmentObjects> segments, CancellationToken token) =>
        WriteAsync(GetManifestPath(name), SegmentObjects.Encode(segments).ToByteArray(), token);

    /// <returns>The number of bytes that were written to the target.</returns>
    public Task<int> WriteIndexAsync(string name, long segment, SegmentIndex index, CancellationToken token) =>
        WriteAsync(GetIndexPath(name, segment), index.ToByteArray(), token);

    /// <summary>Compresses a pack, and returns the function that uploads it, which may be called only once.</summary>
    public Func<CancellationToken, Task<int>> EncodePack(string name, long segment, int number, ReadOnlySpan<byte> data)
    {
        string path = GetPackPath(name, segment, number);

        // A new array for each pack would cost a thousand page faults, and frequent full collections.
        byte[] buffer = ArrayPool<byte>.Shared.Rent(codec.GetMaxStoredBytes(data.Length));
        ArraySegment<byte> stored = codec.Encode(path, data, buffer);
        bool isUploadStarted = false;
        return UploadAsync;

        async Task<int> UploadAsync(CancellationToken token)
        {
            Invariant.Require(
                !isUploadStarted,
                $"{path} would be uploaded again, from a buffer that may have been reused"
            );
            isUploadStarted = true;
            int storedBytes = await StoreAsync(path, stored, token);

            // The buffer is not returned in a finally block, because a failed or canceled request may still use it.
            BufferRelease.ReturnToSharedPool(buffer, storedBytes);
            return storedBytes;
        }
    }

    public async Task<IEnumerable<SegmentObjects>> ReadManifestAsync(string name, CancellationToken token)
    {
        string path = GetManifestPath(name);
        Manifest manifest = await ReadAsync(path, MaxManifestBytes, Manifest.Parser, SegmentObjects.IsValid, token);
        return SegmentObjects.Decode(manifest);
    }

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
    public Task<SegmentIndex> ReadIndexAsync(string owner, long segment, long size, CancellationToken token)
    {
        string path = GetIndexPath(owner, segment);
        long blocks = (size - (segment * SegmentMap.Bytes)) / SegmentMap.BlockBytes;
        return ReadAsync(path, MaxRecordBytes, SegmentIndex.Parser, index => SegmentMap.IsValid(index, blocks), token);
    }

    public async Task<byte[]> ReadPackAsync(long segment, SegmentIndex.Types.Pack pack, CancellationToken token)
    {
        string path = GetPackPath(pack.Owner, segment, pack.Number);
        int expectedBytes = pack.Blocks * SegmentMap.BlockBytes;
        byte[] data = await ReadAsync(path, expectedBytes, token);
        if (data.Length != expectedBytes)
        {
            throw CreateDamage(path, "is corrupt");
        }

        return data;
    }

    /// <summary>Lists the names of the files in a backup's data directory.</summary>
    public Task<List<string>> ListDataAsync(string name, CancellationToken token)
    {
        OnStep();
        return store.ListAsync(GetDataDirectory(name), token);
    }

    /// <summary>
    /// Removes a backup, but not its data. If this is interrupted, the start record still shows when it expires.
    /// </summary>
    public async Task RemoveAsync(string name, CancellationToken token)
    {
        // The manifest goes first, so that no new backup can build on one that has a tombstone.
        await store.DeleteAsync(GetManifestPath(name), token);
        try
        {
            await WriteTombstoneAsync(name, token);
        }
        catch (BackupException e) when (e.Code is ErrorCode.IoError or ErrorCode.PermissionDenied)
        {
            // The target may be full or over its quota. CollectAsync writes the tombstone after it has freed space.
            _pendingTombstones.Add(name);
        }

        // A killed writer may have left the temporary file of either record.
        await store.DeleteAsync($"{GetManifestPath(name)}.partial", token);
        await store.DeleteAsync($"{GetStartPath(name)}.partial", token);
        await store.DeleteAsync(GetStartPath(name), token);
        await store.DeleteAsync(GetClaimPath(name), token);
        OnStep();
    }

    /// <summary>Removes a backup that was listed as unfinished, unless it can have reported success since.</summary>
    /// <remarks>Its writer may still be running, and this process may be paused at any step.</remarks>
    public async Task SupersedeAsync(string name, CancellationToken token)
    {
        await store.DeleteAsync(GetClaimPath(name), token);

        byte[]? marker = await store.ReadAsync(GetMarkerPath(name), token);
        if (marker is null)
        {
            await RemoveAsync(name, token);
        }
    }

    /// <summary>Reads what the backups refer to. Unlike a collection, it accepts that they change meanwhile.</summary>
    public async Task<(ChainState State, ChainReferences References)> ReadReferencesAsync(CancellationToken token)
    {
        ChainState state = await ReadStateAsync(token);
        return (state, await ReadReferencesAsync(state, token));
    }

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
            await store.DeleteAsync(GetTombstonePath(name), token);
        }

        foreach (string name in _pendingTombstones)
        {
            await WriteTombstoneAsync(name, token);
        }

        _pendingTombstones.Clear();
        return plan.Missing;
    }

    /// <summary>Frees space before a backup. The pruning after that backup tries again, and reports any error.</summary>
    public async Task TryCollectAsync(CancellationToken token)
    {
        try
        {
            await CollectAsync(token);
        }
        catch (BackupException)
        {
            // The backup may fit into the target anyway.
        }
    }

    /// <summary>Returns the next inventory, with a new backup entered as unfinished.</summary>
    private static Inventory CreateInventoryWithNewBackup(ChainState state, string name, StartRecord record)
    {
        Inventory inventory = state.GetNextInventory();
        inventory.Backups.Add(name);
        inventory.Unfinished[name] = record;

        // Only covered data may ever be deleted. New data is covered, because all of its users will be listed here.
        inventory.Covered.Add(name);

        // The parent has a manifest, so it is finished, even if its writer was killed before it could record that.
        inventory.Unfinished.Remove(record.Parent);
        return inventory;
    }

    private static BackupException CreateDamage(string path, string problem) =>
        new(ErrorCode.DataCorrupt, $"{path} {problem}");

    private static bool IsDataFile(string file) => DataPattern().IsMatch(file);

    private static bool IsValid(StartRecord record)
    {
        bool hasValidSize = record.Size >= 0 && record.BucketBytes >= 0 && record.Size % SegmentMap.BlockBytes == 0;
        bool hasValidTime = record.CreatedUnixMs is >= 0 and < EndOfTimeUnixMs;
        bool hasValidLimits = record.OperationsPerSecond >= 0 && record.BytesPerSecond >= 0;
        bool hasValidGroup = record.Group.Count <= GroupBackup.MaxVolumes && record.Group.Keys.All(IsChainId);
        return hasValidSize && hasValidTime && hasValidLimits && hasValidGroup;
    }

    /// <summary>
    /// Lists the start record and the manifest of each known backup, and of each data directory that the inventory does
    /// not cover.
    /// </summary>
    private static IEnumerable<string> ListExpectedRecords(ChainState state, string[] backups)
    {
        IEnumerable<string> uncoveredOwners = state.Owners.Except(state.Inventory.Covered);
        IEnumerable<string> expected = backups.Union(uncoveredOwners);
        return expected.SelectMany(static name => new[] { name + StartSuffix, name + ManifestSuffix });
    }

    /// <summary>Returns the file names of the tombstones of the backups that have no start record.</summary>
    private static IEnumerable<string> ListExpectedTombstones(ChainState state, string[] backups)
    {
        IEnumerable<string> withoutStart = backups.Where(name => !state.Has(name + StartSuffix));
        return withoutStart.Select(static name => name + TombstoneSuffix);
    }

    private bool IsValid(Inventory inventory) =>
        inventory.Backups.All(IsName) && inventory.Unfinished.Values.All(IsValid);

    /// <summary>Throws unless the inventory protects each backup that a new one builds on.</summary>
    /// <param name="sources">The names of those backups. An empty string stands for none.</param>
    private void RequireProtected(ChainState state, string[] sources)
    {
        string? unusable = sources.Except(state.GetProtected()).FirstOrDefault(static source => source != "");
        if (unusable is not null)
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"cannot build on backup {id}-{unusable}: it was removed, "
                    + $"or {InventoryPath} was lost or replaced; try again"
            );
        }
    }

    /// <summary>Removes a backup and throws if its claim is missing, because its removal may then be under way.</summary>
    private async Task RequireClaimAsync(string name, CancellationToken token)
    {
        byte[]? claim = await store.ReadAsync(GetClaimPath(name), token);
        if (claim is not null)
        {
            return;
        }

        await RemoveAsync(name, token);
        throw new BackupException(
            ErrorCode.ConcurrentChange,
            $"another backup has taken over from {id}-{name}, or the target has lost {GetClaimPath(name)}; try again"
        );
    }

    /// <summary>
    /// Deletes the temporary files that killed writers have left. If a writer is still running, its write fails and
    /// changes nothing.
    /// </summary>
    private async Task DeleteTemporaryFilesAsync(ChainState state, CancellationToken token)
    {
        foreach (string file in state.Listed.Where(static file => TemporaryPattern().IsMatch(file)))
        {
            await store.DeleteAsync($"{Records}/{file}", token);
        }
    }

    /// <summary>Returns what a state shows about a backup, without its start record.</summary>
    /// <param name="isRemoved">Whether the backup is in <see cref="ChainState.GetRemoved"/>.</param>
    /// <param name="isProtected">Whether the backup is in <see cref="ChainState.GetProtected"/>.</param>
    private BackupInfo Describe(ChainState state, string name, bool isRemoved, bool isProtected)
    {
        bool isStarted = state.Has(name + StartSuffix);
        bool hasBothRecords = isStarted && state.Has(name + ManifestSuffix);
        bool isUnfinished = state.IsUnfinished(name);

        // A backup is not complete while the inventory calls it unfinished, because the next backup would remove it if
        // the target hid its manifest.
        bool isComplete = hasBothRecords && !state.Inventory.Unfinished.ContainsKey(name) && !isRemoved;
        return new BackupInfo($"{id}-{name}", isComplete)
        {
            Damage = isRemoved ? "it was removed, but still has records; repeat 'cairn backup rm'" : "",
            CanBeParent = hasBothRecords && isProtected,
            CanBeResumed = isStarted && isUnfinished && isProtected,
            HasBothRecords = hasBothRecords,
            IsUnfinished = isUnfinished,
        };
    }

    /// <summary>Returns a backup with its start record, or with the reason why that cannot be read.</summary>
    /// <returns>Null if the backup has been removed since the state was read.</returns>
    private async Task<BackupInfo?> AddStartRecordAsync(ChainState state, BackupInfo backup, CancellationToken token)
    {
        string name = backup.Name;
        try
        {
            StartRecord record = await ReadStartAsync(state, name, token);
            return backup with { Record = record };
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            // A missing record is also reported as corrupt. If it has disappeared since the state was read, the cause
            // is a concurrent removal rather than damage.
            bool existedEarlier = state.Has(name + StartSuffix);
            if (existedEarlier && !await ExistsAsync(name, token))
            {
                return null;
            }

            return backup with
            {
                Damage = e.Message,
            };
        }
    }

    private async Task WriteTombstoneAsync(string name, CancellationToken token)
    {
        string path = GetTombstonePath(name);
        byte[]? existing = await store.ReadAsync(path, token);
        if (existing is null)
        {
            await store.WriteAsync(path, ArraySegment<byte>.Empty, token);
        }
    }

    /// <summary>
    /// Reads the chain until its records are the same before and after, and then plans the collection.
    /// </summary>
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
        DataFile[] files = [.. garbage];
        foreach (DataFile marker in files.Where(static file => file.IsMarker))
        {
            await store.DeleteAsync(GetMarkerPath(marker.Owner), token);
        }

        IEnumerable<DataFile> data = files.Where(static file => !file.IsMarker);
        await ForEachAsync(data, DeleteAsync, token);

        async Task DeleteAsync(DataFile file, CancellationToken innerToken)
        {
            await store.DeleteAsync($"{GetDataDirectory(file.Owner)}/{file.Name}", innerToken);
            OnStep();
        }
    }

    /// <summary>Lists the data files of the given backups, and of those that own a file which is needed.</summary>
    private async Task<List<DataFile>> ListStoredAsync(
        string[] owners,
        ChainReferences references,
        CancellationToken token
    )
    {
        List<DataFile> stored = [];
        IEnumerable<string> neededOwners = references.Needed.Select(static file => file.Owner);
        foreach (string owner in owners.Union(neededOwners))
        {
            List<string> files = await ListDataAsync(owner, token);
            stored.AddRange(files.Where(IsDataFile).Select(file => new DataFile(owner, file)));
        }

        return stored;
    }

    /// <summary>Reads the manifest of each backup, or its start record if it has no manifest.</summary>
    private async Task<ChainReferences> ReadReferencesAsync(ChainState state, CancellationToken token)
    {
        ChainReferences references = new();
        foreach (string name in state.GetBackups())
        {
            try
            {
                if (state.Has(name + ManifestSuffix))
                {
                    IEnumerable<SegmentObjects> segments = await ReadManifestAsync(name, token);
                    references.AddManifest(name, segments);
                }
                else
                {
                    references.Starts[name] = await ReadStartAsync(state, name, token);
                }
            }
            catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
            {
                // The collection plan will report this backup as damaged, unless it has just been removed.
            }
        }

        return references;
    }

    /// <summary>Reads the inventory, or returns an empty one if it is missing or corrupt.</summary>
    private async Task<Inventory> ReadInventoryAsync(CancellationToken token)
    {
        try
        {
            return await ReadAsync(InventoryPath, MaxManifestBytes, Inventory.Parser, IsValid, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            // An empty inventory allows no deletion. The collector reports that when it finds garbage.
            return new Inventory();
        }
    }

    /// <summary>
    /// Tries to read the expected files that were not listed, and adds those that exist to the state.
    /// </summary>
    private async Task AddUnlistedFilesAsync(ChainState state, IEnumerable<string> expected, CancellationToken token)
    {
        string[] files = [.. expected.Except(state.Listed)];
        if (files.Length == 0)
        {
            return;
        }

        ConcurrentQueue<string> found = [];
        await ForEachAsync(files, TryReadAsync, token);
        state.Unlisted.UnionWith(found);

        async Task TryReadAsync(string file, CancellationToken innerToken)
        {
            byte[]? content = await store.ReadAsync($"{Records}/{file}", innerToken);
            if (content is not null)
            {
                found.Enqueue(file);
            }
        }
    }

    /// <summary>Adds to the state the backups that seem unfinished, but whose marker shows that they are not.</summary>
    private async Task AddMarkersAsync(ChainState state, string[] backups, CancellationToken token)
    {
        foreach (string name in backups.Where(state.IsUnfinished))
        {
            byte[]? marker = await store.ReadAsync(GetMarkerPath(name), token);
            if (marker is not null)
            {
                state.Marked.Add(name);
            }
        }
    }

    private bool IsName(string text) => IsBackupId($"{id}-{text}");

    private async Task<StartRecord> ReadStartAsync(ChainState state, string name, CancellationToken token)
    {
        // The writer of an unfinished backup may not have written the start record yet, but the inventory has a copy.
        if (state.IsUnfinished(name))
        {
            return state.Inventory.Unfinished[name];
        }

        return await ReadAsync(GetStartPath(name), MaxRecordBytes, StartRecord.Parser, IsValid, token);
    }

    private string GetStartPath(string name) => $"{Records}/{name}{StartSuffix}";

    private string GetManifestPath(string name) => $"{Records}/{name}{ManifestSuffix}";

    private string GetTombstonePath(string name) => $"{Records}/{name}{TombstoneSuffix}";

    private string GetClaimPath(string name) => $"{Records}/{name}{ChainState.Claim}";

    private string GetDataDirectory(string owner)
    {
        // The name comes from the target, which may be less trusted than this process.
        if (!IsName(owner))
        {
            throw CreateDamage(Records, "refers to an invalid name");
        }

        return $"data/{id}/{owner}";
    }

    private string GetMarkerPath(string name) => $"{GetDataDirectory(name)}/{ChainState.Marker}";

    private string GetIndexPath(string owner, long segment) =>
        $"{GetDataDirectory(owner)}/{DataFile.GetIndexName(segment)}";

    private string GetPackPath(string owner, long segment, int number) =>
        $"{GetDataDirectory(owner)}/{DataFile.GetPackName(segment, number)}";

    /// <summary>Encodes and stores an object, and returns its stored size.</summary>
    private Task<int> WriteAsync(string path, byte[] content, CancellationToken token)
    {
        if (content.Length > MaxManifestBytes)
        {
            throw new BackupException(ErrorCode.LimitExceeded, "the volume has too much data for one backup");
        }

        return StoreAsync(path, codec.Encode(path, content), token);
    }

    /// <summary>Stores an object that has been encoded, and returns its size.</summary>
    private async Task<int> StoreAsync(string path, ArraySegment<byte> stored, CancellationToken token)
    {
        await store.WriteAsync(path, stored, token);
        return stored.Count;
    }

    /// <summary>Reads and decodes an object. If it is missing or too large, that counts as damage.</summary>
    private async Task<byte[]> ReadAsync(string path, int maxBytes, CancellationToken token)
    {
        byte[]? stored = await store.ReadAsync(path, token);
        OnStep();
        if (stored is null)
        {
            throw CreateDamage(path, "is missing");
        }

        return codec.TryDecode(path, stored, maxBytes) ?? throw CreateDamage(path, "is corrupt");
    }

    /// <summary>Reads, parses and validates a message.</summary>
    private async Task<T> ReadAsync<T>(
        string path,
        int maxBytes,
        MessageParser<T> parser,
        Func<T, bool> isValid,
        CancellationToken token
    )
        where T : IMessage<T>
    {
        byte[] content = await ReadAsync(path, maxBytes, token);

        T message;
        try
        {
            message = parser.ParseFrom(content);
        }
        catch (InvalidProtocolBufferException)
        {
            throw CreateDamage(path, "is invalid");
        }

        if (!isValid(message))
        {
            throw CreateDamage(path, "is invalid");
        }

        return message;
    }

    [GeneratedRegex(@"^[0-9a-f]{16}-[0-9]{8}-[0-9a-f]{8}\z")]
    private static partial Regex IdPattern();

    [GeneratedRegex(@"^(finished|[0-9]+\.(index|[0-9]+))(\.partial)?\z")]
    private static partial Regex DataPattern();

    [GeneratedRegex(@"^((inventory|[0-9a-f-]+\.removed)\.[0-9a-f]{32}|[0-9a-f-]+\.running)\.partial\z")]
    private static partial Regex TemporaryPattern();
}
