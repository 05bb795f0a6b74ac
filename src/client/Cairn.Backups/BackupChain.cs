using System.Collections.Concurrent;
using System.Globalization;
using System.Runtime.InteropServices;
using System.Security.Cryptography;
using System.Text;
using System.Text.RegularExpressions;
using Cairn.Backups.Format;
using Cairn.Backups.Stores;

namespace Cairn.Backups;

/// <summary>The objects of one volume's backups in a target. protos/cairn/backups.proto has the layout.</summary>
/// <remarks>
/// The target needs no locks or conditional writes, because names are never reused. A writer lists what it builds on in its start record,
/// and only then reads that. The collector reads the records after it has chosen its candidates. So either the collector sees the new
/// references, or the writer sees the removal.
/// <para>
/// That a record cannot be found does not prove that its backup has been removed. Writers therefore keep the names in an inventory, and a
/// removal leaves a tombstone. The collector deletes data only if every known backup has either a record or a tombstone.
/// </para>
/// </remarks>
internal sealed partial class BackupChain(IBackupStore store, BackupObjectCodec codec, string id)
{
    public const int IdLength = 16;
    public const int Concurrency = 8;

    /// <summary>Enough for at least 32 TiB of data.</summary>
    private const int MaxManifestBytes = IBackupStore.MaxObjectBytes - (2 << 20);

    private const string Start = ".start";
    private const string End = ".manifest";
    private const string Inventory = "inventory";
    private const string Tombstone = ".removed";
    private const string PartialMark = "partial";
    private const string TrustListing = "trust-listing";

    /// <summary>The backups that this instance has removed while the target had no room for their tombstones.</summary>
    private readonly HashSet<string> _pendingTombstones = [];

    private string Records => $"backups/{id}";

    private string InventoryPath => $"{Records}/{Inventory}";

    public static bool IsBackupId(string text) => IdPattern().IsMatch(text);

    /// <summary>Whether several processes may write this object at the same time.</summary>
    public static bool HasSeveralWriters(string path) => Path.GetFileName(path) == Inventory || Path.GetExtension(path) == Tombstone;

    public static ParallelOptions InParallel(CancellationToken token, int limit = Concurrency) =>
        new() { MaxDegreeOfParallelism = limit, CancellationToken = token };

    /// <summary>Returns a new name that sorts after all of these. A record that cannot be read may have been planted.</summary>
    public static string CreateName(IEnumerable<BackupInfo> backups) =>
        backups.Max(static b => b.Record is null ? null : (int?)int.Parse(b.Name[..8], CultureInfo.InvariantCulture)) + 1 is var next
        && next is not > 99_999_999
            ? $"{next ?? 1:d8}-{RandomNumberGenerator.GetHexString(8, lowercase: true)}"
            : throw new BackupException(ErrorCode.LimitExceeded, "the volume's backups have used up their sequence numbers");

    /// <summary>Lists the backups, oldest first, including those that have lost one or both of their records.</summary>
    public async Task<BackupInfo[]> ListAsync(CancellationToken token)
    {
        RecordListing listing = await ListRecordsAsync(token);
        HashSet<string> files = [.. listing.All];
        BackupInfo?[] backups = [.. GetUnremoved(listing).Select(name => new BackupInfo($"{id}-{name}", false))];
        await Parallel.ForAsync(0, backups.Length, InParallel(token), async (i, limit) =>
        {
            BackupInfo backup = backups[i]!;
            backup = backup with { IsComplete = files.Contains(backup.Name + Start) && files.Contains(backup.Name + End) };
            try
            {
                backups[i] = backup with { Record = await ReadStartAsync(backup.Name, limit) };
            }
            catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
            {
                bool isRemoved = files.Contains(backup.Name + Start) && !await ExistsAsync(backup.Name, limit);
                backups[i] = isRemoved ? null : backup with { Damage = e.Message };
            }
        });
        return [.. backups.OfType<BackupInfo>()];
    }

    public async Task<bool> ExistsAsync(string name, CancellationToken token) =>
        await store.ReadAsync($"{Records}/{name}{Start}", token) is not null;

    /// <summary>Writes a backup's start record, and replaces the inventory with the backups that have not been removed.</summary>
    public async Task<(BackupInfo Backup, int Bytes)> StartAsync(string name, StartRecord record, CancellationToken token)
    {
        int bytes = await WriteAsync($"{Records}/{name}{Start}", record.ToByteArray(), token);
        RecordListing listing = await ListRecordsAsync(token);
        List<string> lines = [.. GetUnremoved(listing).Union([name])];
        bool hasHistory = listing.Owners.Length > 0 || listing.All.Any(static file => Path.GetExtension(file) == End);
        bool isFirst = !hasHistory && listing.Inventory == InventoryState.Absent && listing.Listed.Contains(name + Start);
        if (!isFirst && listing.Inventory != InventoryState.Complete)
        {
            lines.Add(PartialMark);
        }

        byte[] inventory = Encoding.ASCII.GetBytes(string.Join('\n', lines));
        bytes += await WriteAsync(InventoryPath, inventory, token);
        return (new BackupInfo($"{id}-{name}", IsComplete: false) { Record = record }, bytes);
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
        SegmentObjects.Decode(await ReadAsync($"{Records}/{name}{End}", Manifest.Parser, SegmentObjects.IsValid, token));

    /// <param name="size">The size of the volume, which the index must not exceed.</param>
    public Task<SegmentIndex> ReadIndexAsync(string owner, long segment, long size, CancellationToken token) => ReadAsync(
        GetDataPath(owner, segment, "index"), SegmentIndex.Parser,
        index => SegmentMap.IsValid(index, (size - (segment * SegmentMap.Bytes)) / SegmentMap.BlockBytes), token);

    public async Task<byte[]> ReadPackAsync(long segment, SegmentIndex.Types.Pack pack, CancellationToken token)
    {
        (string path, int bytes) = (GetDataPath(pack.Owner, segment, $"{pack.Number}"), pack.Blocks * SegmentMap.BlockBytes);
        return await ReadAsync(path, bytes, token) is var data && data.Length == bytes ? data : throw CreateDamage(path, "is corrupt");
    }

    /// <summary>Lists the names of the indexes and packs that a backup has written.</summary>
    public Task<List<string>> ListDataAsync(string name, CancellationToken token) => store.ListAsync(GetDataDirectory(name), token);

    /// <summary>Removes a backup, but not its data. If this is interrupted, the start record still shows when it expires.</summary>
    public async Task RemoveAsync(string name, CancellationToken token)
    {
        try
        {
            await WriteTombstoneAsync(name, token);
        }
        catch (BackupException e) when (e.Code is ErrorCode.IoError or ErrorCode.PermissionDenied)
        {
            // The target may be full or over its quota. CollectAsync writes the tombstone after it has freed space.
            _pendingTombstones.Add(name);
        }

        foreach (string suffix in (string[])[End, $"{End}.partial", Start])
        {
            await store.DeleteAsync($"{Records}/{name}{suffix}", token);
        }
    }

    public Task DeleteDataAsync(string name, IEnumerable<string> files, CancellationToken token) => Parallel.ForEachAsync(
        files.Where(static file => DataPattern().IsMatch(file)), InParallel(token),
        async (file, limit) => await store.DeleteAsync($"{GetDataDirectory(name)}/{file}", limit));

    /// <summary>Deletes the objects that no backup needs. It deletes nothing if it cannot determine what one of them needs.</summary>
    /// <returns>The path of an object that a backup needs, but that does not exist, or null.</returns>
    public async Task<string?> CollectAsync(CancellationToken token)
    {
        string? missing = await SweepAsync(token);
        foreach (string name in _pendingTombstones)
        {
            await WriteTombstoneAsync(name, token);
        }

        _pendingTombstones.Clear();
        return missing;
    }

    private static BackupException CreateDamage(string path, string problem) => new(ErrorCode.DataCorrupt, $"{path} {problem}");

    private async Task WriteTombstoneAsync(string name, CancellationToken token)
    {
        string path = $"{Records}/{name}{Tombstone}";
        byte[]? existing = await store.ReadAsync(path, token);
        if (existing is null)
        {
            await store.WriteAsync(path, ArraySegment<byte>.Empty, token);
        }
    }

    private async Task<string?> SweepAsync(CancellationToken token)
    {
        (RecordListing listing, Marks marks) = await MarkStableAsync(token);
        List<string> records = listing.Listed;
        bool hasBackups = GetNames(records).Any();
        if (marks.Orphan is { } orphan)
        {
            bool isNewest = !records.Any(file => Path.GetExtension(file) == End && string.CompareOrdinal(file, orphan) > 0);
            return isNewest ? null : $"{Records}/{orphan}{End}";
        }

        string? missing = null;
        foreach (string owner in listing.Owners.Union(marks.Objects.Keys))
        {
            HashSet<string> files = [.. await ListDataAsync(owner, token)];
            string[] needed =
                [.. marks.Objects.GetValueOrDefault(owner, []).Select(static o => $"{o.Segment}.{(o.Pack < 0 ? "index" : o.Pack)}")];
            missing ??= needed.FirstOrDefault(file => !files.Contains(file)) is { } lost ? $"{GetDataDirectory(owner)}/{lost}" : null;
            if (marks.Owners.Contains(owner))
            {
                continue;
            }

            string[] garbage = [.. files.Except(needed).Where(static file => DataPattern().IsMatch(file))];
            if (garbage.Length > 0)
            {
                await RequireAllBackupsKnownAsync(listing, token);
                await DeleteDataAsync(owner, garbage, token);
            }
        }

        // Another collector may have deleted what was needed by a backup that it has removed, or a new backup may need the inventory.
        List<string> current = await store.ListAsync(Records, token);
        if (!records.SequenceEqual(current))
        {
            return null;
        }

        // A tombstone is needed for as long as anything else names its backup.
        HashSet<string> named = [];
        if (hasBackups)
        {
            named = [.. listing.Inventoried, .. listing.Owners, .. GetNames(records)];
        }
        else if (listing.Inventory != InventoryState.Absent)
        {
            await store.DeleteAsync(InventoryPath, token);
        }

        foreach (string name in GetRemoved(records).Except(named))
        {
            await store.DeleteAsync($"{Records}/{name}{Tombstone}", token);
        }

        return missing;
    }

    /// <summary>Without a complete inventory, only the user can confirm that the listing shows every backup.</summary>
    private async Task RequireAllBackupsKnownAsync(RecordListing listing, CancellationToken token)
    {
        if (listing.Inventory == InventoryState.Complete)
        {
            return;
        }

        // An empty listing is never trusted, because even the removal of the last backup leaves a tombstone.
        byte[]? consent = await store.ReadAsync(TrustListing, token);
        if (consent is null || listing.Listed.Count == 0)
        {
            throw new BackupException(
                ErrorCode.NotFound,
                $"cannot free space: {InventoryPath} does not cover the volume's oldest backups (release 0.1 wrote none); if "
                + $"'cairn backup ls' shows every backup that you need, create the empty file '{TrustListing}' next to "
                + $"'{BackupRepository.Header}' in the target and try again, or delete data/{id} if you need no backup of this volume");
        }
    }

    /// <summary>Lists the records, and tries to read those that are expected but not listed.</summary>
    private async Task<RecordListing> ListRecordsAsync(CancellationToken token)
    {
        List<string> directories = await store.ListAsync($"data/{id}", token);
        string[] owners = [.. directories.Where(IsName)];
        List<string> listed = await store.ListAsync(Records, token);
        (InventoryState state, string[] inventoried) = await ReadInventoryAsync(listed, token);

        string[] expected = [.. inventoried.Union(owners).Except(GetRemoved(listed)).Except(_pendingTombstones).Union(GetNames(listed))];
        IEnumerable<string> records = expected.SelectMany(static name => new[] { name + Start, name + End });
        List<string> unlisted = await FindExistingAsync(records.Except(listed), token);

        // A removal writes the tombstone before it deletes the records, so they are read in the opposite order.
        string[] absent = [.. expected.Except(GetNames(listed.Concat(unlisted)))];
        unlisted.AddRange(await FindExistingAsync(absent.Select(static name => name + Tombstone), token));

        RecordListing listing = new(listed, unlisted, state) { Owners = owners, Inventoried = inventoried };
        foreach (string name in absent.Except(GetRemoved(unlisted)))
        {
            if (inventoried.Contains(name))
            {
                listing.Lost.Add(name);
            }
            else if (state == InventoryState.Complete)
            {
                // Data without a tombstone is normal only if release 0.1 may have removed its backup.
                List<string> files = await ListDataAsync(name, token);
                if (files.Count > 0)
                {
                    listing.Lost.Add(name);
                }
            }
        }

        return listing;
    }

    private async Task<(InventoryState State, string[] Names)> ReadInventoryAsync(List<string> listed, CancellationToken token)
    {
        byte[]? stored = await store.ReadAsync(InventoryPath, token);
        if (stored is null)
        {
            return (listed.Contains(Inventory) ? InventoryState.Damaged : InventoryState.Absent, []);
        }

        byte[]? content = codec.TryDecode(InventoryPath, stored, MaxManifestBytes);
        if (content is null)
        {
            return (InventoryState.Damaged, []);
        }

        string[] lines = Encoding.ASCII.GetString(content).Split('\n');
        InventoryState state = lines.Contains(PartialMark) ? InventoryState.Partial : InventoryState.Complete;
        return (state, [.. lines.Where(IsName)]);
    }

    private async Task<List<string>> FindExistingAsync(IEnumerable<string> files, CancellationToken token)
    {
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

    /// <summary>A listing is not atomic, so a single one could miss both a backup that is being removed and its new successor.</summary>
    private async Task<(RecordListing Listing, Marks Marks)> MarkStableAsync(CancellationToken token)
    {
        while (true)
        {
            RecordListing listing = await ListRecordsAsync(token);
            Marks? marks = null;
            BackupException? damage = null;
            try
            {
                marks = await MarkAsync(listing.Listed, token);
            }
            catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
            {
                damage = e;
            }

            List<string> after = await store.ListAsync(Records, token);
            if (!listing.Listed.SequenceEqual(after))
            {
                continue;
            }

            RequireComplete(listing);
            if (damage is not null)
            {
                throw new BackupException(
                    damage.Code, $"cannot free space: {damage.Message}; remove that backup with 'cairn backup rm'", damage);
            }

            return (listing, marks!);
        }
    }

    /// <summary>A listing that omits one file may omit others, so nothing may be deleted because of it.</summary>
    private void RequireComplete(RecordListing listing)
    {
        if (listing.Inventory == InventoryState.Damaged)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"cannot free space: {InventoryPath} is corrupt; create a backup, which replaces that file, or delete the file");
        }

        bool omitsInventory = listing.Inventory != InventoryState.Absent && !listing.Listed.Contains(Inventory);
        string? omitted = omitsInventory ? Inventory : listing.Unlisted.FirstOrDefault();
        if (omitted is not null)
        {
            throw new BackupException(
                ErrorCode.IoError,
                $"cannot free space: the target's listing omits {Records}/{omitted}, which exists; no data was deleted. "
                + "Check the target, and try again");
        }

        if (listing.Lost.Count > 0)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"cannot free space: the records of backup {id}-{listing.Lost[0]} are missing, but nothing shows that it was removed; "
                + "no data was deleted. Check that the target is complete, or remove that backup with 'cairn backup rm'");
        }
    }

    private async Task<Marks> MarkAsync(List<string> records, CancellationToken token)
    {
        HashSet<string> files = [.. records];
        string[] names = [.. GetNames(records)];
        Marks marks = new([.. names], []);
        foreach (string name in names)
        {
            if (files.Contains(name + End))
            {
                foreach (SegmentObjects segment in await ReadManifestAsync(name, token))
                {
                    foreach ((string owner, int pack) in segment.Packs.Append((segment.Owner, -1)))
                    {
                        (CollectionsMarshal.GetValueRefOrAddDefault(marks.Objects, owner, out _) ??= []).Add((segment.Number, pack));
                    }
                }

                continue;
            }

            StartRecord record = await ReadStartAsync(name, token);
            marks.Owners.UnionWith(record.Resumes);
            if (record.Parent != "" && !files.Contains(record.Parent + End))
            {
                return marks with { Orphan = name };
            }
        }

        return marks;
    }

    private IEnumerable<string> GetNames(IEnumerable<string> records) => records.Where(static f => Path.GetExtension(f) is Start or End)
        .Select(static f => Path.GetFileNameWithoutExtension(f)).Where(IsName).Distinct();

    private IEnumerable<string> GetRemoved(IEnumerable<string> records) => records.Where(static f => Path.GetExtension(f) == Tombstone)
        .Select(static f => Path.GetFileNameWithoutExtension(f)).Where(IsName);

    private IEnumerable<string> GetUnremoved(RecordListing listing) =>
        GetNames(listing.All).Concat(listing.Lost).Order(StringComparer.Ordinal);

    private bool IsName(string text) => IsBackupId($"{id}-{text}");

    private Task<StartRecord> ReadStartAsync(string name, CancellationToken token) => ReadAsync(
        $"{Records}/{name}{Start}", StartRecord.Parser,
        static r => r is { Size: >= 0, CreatedUnixMs: >= 0 and < 253_402_300_800_000 } && r.Size % SegmentMap.BlockBytes == 0, token);

    /// <summary>Names come from the target, which may be less trusted than this process.</summary>
    private string GetDataDirectory(string owner) =>
        IsBackupId($"{id}-{owner}") ? $"data/{id}/{owner}" : throw CreateDamage(Records, "refers to an invalid name");

    private string GetDataPath(string owner, long segment, string suffix) => $"{GetDataDirectory(owner)}/{segment}.{suffix}";

    private Task<int> WriteAsync(string path, byte[] content, CancellationToken token) => content.Length <= MaxManifestBytes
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

    private async Task<T> ReadAsync<T>(string path, MessageParser<T> parser, Func<T, bool> isValid, CancellationToken token)
        where T : IMessage<T>
    {
        try
        {
            T message = parser.ParseFrom(await ReadAsync(path, typeof(T) == typeof(Manifest) ? MaxManifestBytes : 1 << 20, token));
            return isValid(message) ? message : throw CreateDamage(path, "is invalid");
        }
        catch (InvalidProtocolBufferException)
        {
            throw CreateDamage(path, "is invalid");
        }
    }

    [GeneratedRegex(@"^[0-9a-f]{16}-[0-9]{8}-[0-9a-f]{8}\z")]
    private static partial Regex IdPattern();

    [GeneratedRegex(@"^[0-9]+\.(index|[0-9]+)(\.partial)?\z")]
    private static partial Regex DataPattern();

    /// <param name="Owners">The backups whose own objects are all kept.</param>
    /// <param name="Objects">The objects that manifests refer to, by owner. An index has the pack number -1.</param>
    /// <param name="Orphan">A backup whose needs are unknown, because neither it nor its parent has a manifest.</param>
    private sealed record Marks(
        HashSet<string> Owners, Dictionary<string, HashSet<(long Segment, int Pack)>> Objects, string? Orphan = null);
}
