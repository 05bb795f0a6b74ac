using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Archives;

/// <summary>Restores a backup to a new bucket. Repeating it transfers only what is still missing.</summary>
/// <remarks>
/// The bucket is created with a document that names the backup, and is suspended until it is complete. Clients and
/// lifecycle rules therefore cannot change it, it is not backed up, and no other bucket is ever written.
/// </remarks>
internal sealed class BucketRestore
{
    /// <summary>The name of the document with the ID of the backup that is being restored.</summary>
    public const string MarkerDocument = "cairn-restore";

    private const int KeysInFlight = 16;

    /// <summary>The keys of this many pages are restored in the order of their data, so that few packs are read twice.</summary>
    private const int BatchPages = 64;

    private readonly string _id;
    private readonly ArchiveReader _reader;

    private BucketRestore(string id, ArchiveReader reader, ArchiveHeader header)
    {
        _id = id;
        _reader = reader;
        Header = header;
    }

    public ArchiveHeader Header { get; }

    /// <summary>Receives a description of each loss, possibly concurrently. If it is null, damage is an error.</summary>
    public Action<string>? OnLost { get; set; }

    /// <summary>Returns the ID of the backup whose restore into a bucket is unfinished, or null.</summary>
    public static string? FindUnfinished(BucketRecord bucket) => bucket.Documents.GetValueOrDefault(MarkerDocument);

    public static async Task<BucketRestore> OpenAsync(BackupChain chain, BackupInfo backup, CancellationToken token)
    {
        BackupRepository.RequireIntactRecords(backup);
        if (!backup.IsOfBucket)
        {
            throw new BackupException(
                ErrorCode.InvalidArgument,
                $"backup {backup.Id} is of a volume; restore it with --volume or --file"
            );
        }

        ArchiveReader reader = new(chain, await chain.ReadManifestAsync(backup.Name, token));
        return new BucketRestore(backup.Id, reader, await reader.ReadHeaderAsync(token));
    }

    /// <summary>Returns the bucket that an earlier run has left, or null. It throws if any other has the name.</summary>
    public async Task<BucketRecord?> FindDestinationAsync(BucketStore store, string name, CancellationToken token)
    {
        BucketNames.Validate(name);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord? bucket = await view.FindBucketAsync(name, token);
        if (bucket is null || FindUnfinished(bucket) == _id)
        {
            return bucket;
        }

        string? other = FindUnfinished(bucket);
        string problem = other is null
            ? $"bucket '{name}' already exists; choose another name"
            : ProtectionGaps.DescribeUnfinishedRestore(name, other);
        throw new BackupException(ErrorCode.AlreadyExists, problem);
    }

    /// <summary>Creates and fills the bucket. Its owner must exist.</summary>
    /// <param name="dataPool">The ID of the pool for its data, or 0 for that of new buckets.</param>
    /// <param name="progress">Receives the size of each key's versions.</param>
    public async Task RunAsync(
        BucketStore store,
        string name,
        long dataPool,
        IProgress<long>? progress,
        CancellationToken token
    )
    {
        BucketRecord record = await PrepareAsync(store, name, dataPool, token);
        Bucket bucket = store.Open(record);

        foreach (int[] positions in Enumerable.Range(0, Header.Pages.Count).Chunk(BatchPages))
        {
            List<ArchivedKey> keys = [];
            foreach (int position in positions)
            {
                keys.AddRange(await ReadPageAsync(position, token));
            }

            await Concurrency.ForEachAsync(keys.OrderBy(GetDataPosition), KeysInFlight, RestoreAndCountAsync, token);
        }

        await store.Open(record).GetUsageAsync(publish: true, token);
        await store.Catalog.UpdateBucketAsync(record, Release, token);

        async Task RestoreAndCountAsync(ArchivedKey key)
        {
            await RestoreKeyAsync(bucket, key, token);
            progress?.Report(key.Versions.Sum(static version => version.Description.Attributes.Size));
        }

        void Release(BucketRecord current)
        {
            current.Documents.Remove(MarkerDocument);

            // The suspension has inverted the ID. If there has been a lockout since, the bucket stays suspended.
            if (!Header.Bucket.IsSuspended && current.LockoutId == record.LockoutId)
            {
                current.LockoutId = ~record.LockoutId;
            }
        }
    }

    private static (long Segment, int Offset) GetDataPosition(ArchivedKey key)
    {
        ArchiveExtent? newest = key.Versions.SelectMany(static version => version.Extents).LastOrDefault();
        return (newest?.Segment ?? 0, newest?.Offset ?? 0);
    }

    /// <summary>Creates the bucket unless an earlier run has, suspends it, and gives it its configuration.</summary>
    private async Task<BucketRecord> PrepareAsync(
        BucketStore store,
        string name,
        long dataPool,
        CancellationToken token
    )
    {
        BucketRecord template = new()
        {
            Name = name,
            Owner = Header.Bucket.Settings.Owner,
            DataPool = dataPool,
            Documents = { [MarkerDocument] = _id },
        };
        BucketRecord bucket = await FindDestinationAsync(store, name, token)
            ?? await store.CreateAsync(template, token);

        // Only the import below sets the original time, so until then the owner may have written to the bucket.
        if (bucket.CreatedMs != Header.Bucket.Settings.CreatedMs)
        {
            ulong suspendedId = ~store.Catalog.LockoutId;
            bucket = await store.Catalog.UpdateBucketAsync(bucket, current => current.LockoutId = suspendedId, token);

            BucketUsage usage = await store.Open(bucket).GetUsageAsync(publish: false, token);
            if (usage.Objects > 0)
            {
                throw new BackupException(
                    ErrorCode.AlreadyExists,
                    $"a client has written to bucket '{name}'; run 'cairn s3 approve {name}', and choose another name"
                );
            }
        }

        BucketDescription description = new(Header.Bucket) { IsSuspended = true };
        description.Settings.Name = name;
        description.Settings.Documents[MarkerDocument] = _id;
        return await store.Transfer.ImportBucketAsync(description, token);
    }

    private async Task<IList<ArchivedKey>> ReadPageAsync(int position, CancellationToken token)
    {
        try
        {
            ArchivePage page = await _reader.ReadPageAsync(Header.Pages[position].Number, token);
            return page.Keys;
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt && OnLost is not null)
        {
            string end =
                position + 1 < Header.Pages.Count ? $"before '{Header.Pages[position + 1].FirstKey}'" : "the end";
            OnLost($"all keys from '{Header.Pages[position].FirstKey}' to {end}: {e.Message}");
            return [];
        }
    }

    private async Task RestoreKeyAsync(Bucket bucket, ArchivedKey key, CancellationToken token)
    {
        Dictionary<string, ArchivedVersion> versions = [];
        foreach (ArchivedVersion version in key.Versions)
        {
            versions[version.Description.Attributes.Id] = version;
        }

        // The versions of a key are imported one after the other, so damage is in the one that was opened last.
        string openedId = "";
        while (true)
        {
            try
            {
                VersionDescription[] history = [.. versions.Values.Select(static version => version.Description)];
                await bucket.Histories.SetAsync(key.Key, history, OpenAsync, token);
                return;
            }
            catch (BackupException e)
                when (e.Code == ErrorCode.DataCorrupt && OnLost is not null && versions.ContainsKey(openedId))
            {
                OnLost($"version {openedId} of the key '{key.Key}': {e.Message}");
                versions.Remove(openedId);
            }
        }

        Task<Stream> OpenAsync(VersionDescription version, CancellationToken _)
        {
            openedId = version.Attributes.Id;
            return Task.FromResult(_reader.Open(versions[openedId]));
        }
    }
}
