using Cairn.Backups.Recovery;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;
using Cairn.Common;

namespace Cairn.Backups.Archives;

/// <summary>Restores a backup to a new bucket. Repeating it transfers only what is still missing.</summary>
/// <remarks>
/// The bucket is created with a document that names the backup, and is suspended until it is complete. Clients and
/// lifecycle rules therefore cannot change it, it is not backed up, and no other bucket is ever written. An approval or
/// another run can open it to clients at any time, so a restore only adds versions, and stops once the document is
/// removed.
/// </remarks>
internal sealed class BucketRestore
{
    /// <summary>The name of the document with the ID of the backup that is being restored.</summary>
    public const string MarkerDocument = "cairn-restore";

    private const int KeysInFlight = 16;

    /// <summary>The keys of this many pages are restored in the order of their data, so that few packs are read twice.</summary>
    private const int BatchPages = 64;

    private readonly string _id;
    private readonly long _backupMs;
    private readonly LockoutState _lockoutAtBackup;
    private readonly ArchiveReader _reader;

    private BucketRestore(BackupInfo backup, ArchiveReader reader, ArchiveHeader header)
    {
        _id = backup.Id;
        _backupMs = backup.Record!.CreatedUnixMs;
        _lockoutAtBackup = new(backup.Cluster, header.Bucket.LockoutId, backup.Created!.Value);
        _reader = reader;
        Header = header;
    }

    public ArchiveHeader Header { get; }

    /// <summary>Receives a description of each loss, possibly concurrently. If it is null, damage is an error.</summary>
    public Action<string>? OnLost { get; set; }

    /// <summary>
    /// Whether the bucket gets the original's creation time. Under the same name, it then continues the original's backups,
    /// so the original must not be in use in another cluster.
    /// </summary>
    public bool KeepsIdentity { get; set; }

    /// <summary>The lockouts that the target and the destination know of.</summary>
    public LockoutHistory Lockouts { get; set; } = LockoutHistory.Empty;

    /// <summary>
    /// Whether the bucket's policy and ACLs are trusted unless <see cref="Lockouts"/> has a later lockout. Only an
    /// administrator can decide that, because even the cluster that a backup names can be forged.
    /// </summary>
    public bool TrustsSettings { get; set; }

    /// <summary>Whether the bucket must stay suspended, because a lockout may have withdrawn its settings.</summary>
    public bool NeedsReview =>
        !TrustsSettings || Header.Bucket.IsSuspended || Lockouts.HasLockoutSince(_lockoutAtBackup);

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
        ArchiveHeader header = await reader.ReadHeaderAsync(token);
        if (header.Owner?.Settings?.Name != header.Bucket.Settings.Owner)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"backup {backup.Id} has been tampered with: the user in it is not the owner of its bucket"
            );
        }

        return new BucketRestore(backup, reader, header);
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
            S3CatalogView view = await store.Catalog.GetViewAsync();
            BucketRecord? current = await view.FindBucketAsync(name, token);
            RequireUnfinished(name, current?.Id == record.Id ? current : null);

            await RestoreKeyAsync(bucket, key, token);
            progress?.Report(key.Versions.Sum(static version => version.Description.Attributes.Size));
        }

        void Release(BucketRecord current)
        {
            RequireUnfinished(name, current);
            current.Documents.Remove(MarkerDocument);

            // The suspension has inverted the ID. If there has been a lockout since, the bucket stays suspended.
            if (!NeedsReview && current.LockoutId == record.LockoutId)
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

    /// <summary>Returns whether a failure means that the backup's content is damaged or invalid.</summary>
    private static bool IsDamage(Exception failure) =>
        failure
            is BackupException { Code: ErrorCode.DataCorrupt }
                or S3Exception { Error: S3Error.InvalidArgument or S3Error.IncompleteBody or S3Error.EntityTooLarge };

    /// <param name="current">The bucket's present record, or null if it has been removed.</param>
    private void RequireUnfinished(string name, BucketRecord? current)
    {
        if (current is null || FindUnfinished(current) != _id)
        {
            throw new BackupException(
                ErrorCode.ConcurrentChange,
                $"the restore has stopped, because bucket '{name}' has been approved, or completed by another run"
            );
        }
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
            ?? await store.CreateAsync(template, ignoresLimit: true, token);

        // The origin is recorded only once the bucket is suspended and empty. Until then the owner may have written to it.
        if (bucket.Restored is null)
        {
            bucket = await store.Catalog.UpdateBucketAsync(bucket, Suspend, token);

            BucketUsage usage = await store.Open(bucket).GetUsageAsync(publish: false, token);
            if (usage.Objects > 0)
            {
                throw new BackupException(
                    ErrorCode.AlreadyExists,
                    $"a client has written to bucket '{name}'; choose another name, and run "
                        + $"'cairn s3 approve {name} --yes-i-really-mean-it'"
                );
            }

            await store.Catalog.UpdateBucketAsync(bucket, RecordOrigin, token);
        }

        // A restore that skips damage can continue what a recovery has begun.
        long originalCreatedMs = Header.Bucket.Settings.CreatedMs;
        bool keepsIdentity = KeepsIdentity || bucket.CreatedMs == originalCreatedMs;

        BucketDescription description = new(Header.Bucket) { IsSuspended = true };
        description.Settings.Name = name;
        description.Settings.CreatedMs = keepsIdentity ? originalCreatedMs : bucket.CreatedMs;
        description.Settings.Documents[MarkerDocument] = _id;
        return await store.Transfer.ImportBucketAsync(description, current => RequireUnfinished(name, current), token);

        void Suspend(BucketRecord current)
        {
            RequireUnfinished(name, current);
            current.LockoutId = ~store.Catalog.LockoutId;
        }

        void RecordOrigin(BucketRecord current)
        {
            RequireUnfinished(name, current);
            current.Restored = new RestoreOrigin
            {
                Backup = _id,
                BackupMs = _backupMs,
                OriginalCreatedMs = Header.Bucket.Settings.CreatedMs,
            };
        }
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

    private void ReportLoss(string key, string id, Exception damage)
    {
        string description = $"version {id} of the key '{key}': {damage.Message}";
        if (OnLost is null)
        {
            throw new BackupException(
                ErrorCode.DataCorrupt,
                $"cannot restore {PrintableText.Sanitize(description)}",
                damage
            );
        }

        OnLost(description);
    }

    /// <summary>Returns the versions of a key that can be imported, by ID, and reports the others as lost.</summary>
    private Dictionary<string, ArchivedVersion> SelectValidVersions(BucketRecord bucket, ArchivedKey key)
    {
        Dictionary<string, ArchivedVersion> versions = [];
        VersionDescription[] nullVersion = [];
        foreach (ArchivedVersion version in key.Versions)
        {
            VersionDescription description = version.Description;
            try
            {
                ImportValidator.ValidateHistory(bucket, key.Key, [.. nullVersion, description]);
            }
            catch (S3Exception e)
            {
                ReportLoss(key.Key, description.Attributes.Id, e);
                continue;
            }

            versions[description.Attributes.Id] = version;
            if (description.Attributes.IsNull)
            {
                nullVersion = [description];
            }
        }

        return versions;
    }

    private async Task RestoreKeyAsync(Bucket bucket, ArchivedKey key, CancellationToken token)
    {
        Dictionary<string, ArchivedVersion> versions = SelectValidVersions(bucket.Record, key);

        // The versions of a key are imported one after the other, so damage is in the one that was opened last.
        string openedId = "";
        while (versions.Count > 0)
        {
            try
            {
                VersionDescription[] history = [.. versions.Values.Select(static version => version.Description)];
                await bucket.Histories.AddMissingAsync(key.Key, history, OpenAsync, token);
                return;
            }
            catch (Exception e) when (IsDamage(e) && versions.ContainsKey(openedId))
            {
                ReportLoss(key.Key, openedId, e);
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
