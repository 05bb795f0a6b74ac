using Cairn.Backups.Format;
using Cairn.Backups.Verification;
using Cairn.Buckets;
using Cairn.Buckets.Catalog;
using Cairn.Buckets.Export;
using Cairn.Buckets.Index;
using Cairn.Buckets.Records;

namespace Cairn.Backups.Archives;

/// <summary>Backs up one bucket to one target. protos/cairn/backups.proto describes the format.</summary>
/// <remarks>
/// Each key is recorded as it was at some moment of the run. The cursor in the header precedes all of those moments, so
/// the next backup reads every key that has changed since.
/// </remarks>
/// <param name="origin">What the start record says about the cluster, the target and the policy, and the time.</param>
internal sealed class BucketBackup(BackupChain chain, BucketStore store, BucketRecord record, StartRecord origin)
{
    private readonly Bucket _bucket = store.Open(record);

    /// <summary>It notices a loss of data in the catalog or the index, after which a missing key proves nothing.</summary>
    private readonly BucketMaintenance _lossDetector = new(store);

    private bool _hasUncollectedData;

    /// <summary>Whether the newest backup is known to have omitted no key, so that it can take the place of others.</summary>
    private bool _isNewestWhole;

    /// <summary>What the new backup has omitted, or null.</summary>
    private string? _omission;

    /// <summary>Whether to use nothing of earlier backups.</summary>
    public bool IsFull { get; init; }

    /// <summary>What the service has found by reading the bucket's backups.</summary>
    public ChainRecord Findings { get; init; } = new();

    public ArchiveOptions Options { get; init; } = new();

    /// <summary>Returns the keys for SSE-S3 by name. It is null if the target is not encrypted, and must not get them.</summary>
    public Func<CancellationToken, Task<IReadOnlyDictionary<string, byte[]>>>? GetMasterKeysAsync { get; init; }

    public IProgress<CopyProgress>? Progress { get; init; }

    /// <summary>Returns the name under which the backups to a target follow the changes of a bucket.</summary>
    public static string GetFollower(string target) => $"backup to {target}";

    /// <summary>Creates a backup. <see cref="RequireNoOmission"/> reports afterward whether it has all keys.</summary>
    public async Task<IReadOnlyList<BackupResult>> RunAsync(CancellationToken token)
    {
        try
        {
            return [await RunWithFallbackAsync(token)];
        }
        catch (S3Exception e)
        {
            throw new BackupException(ErrorCode.IoError, $"cannot read {BucketPath.Format(record)}: {e.Message}", e);
        }
    }

    /// <summary>Removes the expired backups of the policy, and frees space.</summary>
    public async Task PruneAsync(ExpiryRules rules, CancellationToken token)
    {
        if (!_isNewestWhole || await HasLossAsync(token))
        {
            rules = rules with { Schedule = null };
        }

        await ChainPruner.RunAsync(
            [new PrunedChain(chain, Findings.VerifiedBackup, _hasUncollectedData)],
            rules,
            token
        );
    }

    /// <summary>Throws if the new backup has omitted keys.</summary>
    public void RequireNoOmission()
    {
        if (_omission is not null)
        {
            throw new BackupException(ErrorCode.IoError, _omission);
        }
    }

    private async Task<bool> HasLossAsync(CancellationToken token)
    {
        await store.RefreshMapAsync(token);
        return _lossDetector.IsSuspended;
    }

    private async Task<BackupResult> RunWithFallbackAsync(CancellationToken token)
    {
        try
        {
            return await AttemptAsync(needsComparison: false, token);
        }
        catch (BackupException e) when (e.Code == ErrorCode.DataCorrupt)
        {
            // No check has found the damage of a page yet. A comparison of all keys does not need that page.
            return await AttemptAsync(needsComparison: true, token);
        }
    }

    private async Task<BackupResult> AttemptAsync(bool needsComparison, CancellationToken token)
    {
        await ReadCurrentRecordAsync(token);
        BackupInfo[] backups = await chain.ListAsync(token);
        (BackupInfo? parent, ArchiveBase parentContent) = await FindParentAsync(backups, token);
        _isNewestWhole = parentContent.Header.OmittedKeys == 0;

        (BackupInfo? interrupted, ArchiveBase? checkpoint) = await FindResumableAsync(
            backups,
            parent,
            parentContent,
            token
        );
        await RemoveUnfinishedAsync(backups, except: interrupted, token);

        ArchiveBase basis = checkpoint ?? parentContent;
        StartRecord start = await CreateStartRecordAsync(parent, basis, token);
        string name = chain.CreateName(backups);
        BackupRecorder recorder = new(chain, name);
        await recorder.StartAsync(start, parent, interrupted, token);

        ChangeSet? changes = await TryBeginChangesAsync(parentContent.Header.Cursor, token);
        basis = await basis.RetireSegmentsAsync(chain, new SuspectObjects(Findings), token);
        basis = basis with
        {
            NeedsComparison = basis.NeedsComparison || needsComparison || changes is not { IsFull: false },
        };

        await using ArchiveDraft draft = new(chain, name, basis, Options);
        OmittedKeys omitted = new(changes);
        long readBytes = await MergeAsync(basis, draft, changes, omitted, start.BucketBytes, token);

        // If no new cursor could be had, the old one still precedes every change that this backup lacks.
        ArchiveHeader header = await DescribeBucketAsync(token);
        header.Cursor = omitted.ArePostponed ? changes?.Cursor ?? parentContent.Header.Cursor : null;
        header.OmittedKeys = omitted.Count;
        await AddMasterKeysAsync(header, draft.MasterKeyNames, parentContent.Header, token);

        List<SegmentObjects> segments = await draft.CompleteAsync(header, token);

        // The backup can become the newest even if this step fails.
        _isNewestWhole = _isNewestWhole && omitted.Count == 0;
        BackupInfo backup = await recorder.FinishAsync(segments, token);
        _isNewestWhole = omitted.Count == 0;
        if (omitted.Count > 0)
        {
            _omission =
                $"backup {backup.Id} lacks the present state of {omitted.Count} key(s), and no backup of the bucket "
                + $"expires until they can be read or the affected versions are deleted: {omitted.Describe()}";
        }

        return new BackupResult(
            backup,
            IsFull: parent is null,
            IsResumed: interrupted is not null,
            readBytes,
            recorder.StoredBytes + draft.StoredBytes
        );
    }

    /// <summary>Returns the newest backup whose manifest and header can be read, or no backup and an empty base.</summary>
    private async Task<(BackupInfo? Backup, ArchiveBase Content)> FindParentAsync(
        BackupInfo[] backups,
        CancellationToken token
    )
    {
        IEnumerable<BackupInfo> candidates = IsFull ? [] : backups.Where(CanBuildOn).Reverse();
        foreach (BackupInfo candidate in candidates)
        {
            ArchiveBase? content = await ArchiveBase.TryReadAsync(chain, candidate.Name, token);
            if (content is not null)
            {
                return (candidate, content);
            }
        }

        return (null, ArchiveBase.CreateEmpty());

        bool CanBuildOn(BackupInfo backup) =>
            backup is { CanBeParent: true, IsOfBucket: true } && !CheckPolicy.HasDamagedRecords(Findings, backup.Name);
    }

    /// <summary>Returns the last interrupted attempt, if it has the same parent and a checkpoint.</summary>
    private async Task<(BackupInfo? Attempt, ArchiveBase? Checkpoint)> FindResumableAsync(
        BackupInfo[] backups,
        BackupInfo? parent,
        ArchiveBase parentContent,
        CancellationToken token
    )
    {
        BackupInfo? last = backups.LastOrDefault(static backup => backup.CanBeResumed);
        if (IsFull || last?.Record is null || last.Record.Parent != (parent?.Name ?? ""))
        {
            return (null, null);
        }

        ArchiveBase? checkpoint = await ArchiveBase.FindCheckpointAsync(chain, last, parentContent, token);
        return (checkpoint is null ? null : last, checkpoint);
    }

    /// <summary>Removes interrupted backups. The next pruning frees their space.</summary>
    private async Task RemoveUnfinishedAsync(BackupInfo[] backups, BackupInfo? except, CancellationToken token)
    {
        foreach (BackupInfo unfinished in backups.Where(static backup => backup.IsUnfinished))
        {
            _hasUncollectedData = true;
            if (unfinished != except)
            {
                await chain.SupersedeAsync(unfinished.Name, token);
            }
        }
    }

    private async Task<StartRecord> CreateStartRecordAsync(
        BackupInfo? parent,
        ArchiveBase basis,
        CancellationToken token
    )
    {
        BucketUsage usage = await _bucket.GetUsageAsync(publish: false, token);
        return new StartRecord(origin)
        {
            Bucket = record.Name,
            BucketOwner = record.Owner,
            BucketBytes = Math.Max(usage.Bytes, 0),
            Parent = parent?.Name ?? "",
            Resumes = { basis.Attempts },
        };
    }

    /// <returns>Null if the cluster is too full to start a new generation of changes.</returns>
    private async Task<ChangeSet?> TryBeginChangesAsync(ChangeCursor? since, CancellationToken token)
    {
        try
        {
            return await _bucket.Changes.BeginAsync(GetFollower(origin.Target), since, token);
        }
        catch (NoSpaceException)
        {
            return null;
        }
    }

    /// <returns>The number of bytes that were read from the bucket.</returns>
    private async Task<long> MergeAsync(
        ArchiveBase basis,
        ArchiveDraft draft,
        ChangeSet? changes,
        OmittedKeys omitted,
        long bucketBytes,
        CancellationToken token
    )
    {
        long readBytes = 0;
        IAsyncEnumerable<string> listing = basis.NeedsComparison
            ? _bucket.Histories.ListKeysAsync(after: "", token)
            : changes!.ListKeysAsync(after: "", token);

        await using IAsyncEnumerator<string> keys = listing.GetAsyncEnumerator(token);
        KeyArchiver archiver = new(_bucket, draft, Options, omitted, Count);
        await new ArchiveMerger(chain, basis, draft, archiver, keys).RunAsync(token);
        return readBytes;

        void Count(int bytes)
        {
            readBytes += bytes;
            Progress?.Report(new CopyProgress(readBytes, Math.Min(readBytes, bucketBytes), bucketBytes));
        }
    }

    /// <summary>Returns the bucket's present record, or throws if its keys are not those of a complete bucket.</summary>
    private async Task<BucketRecord> ReadCurrentRecordAsync(CancellationToken token)
    {
        S3CatalogView view = await store.Catalog.GetViewAsync();
        BucketRecord? current = await view.FindBucketAsync(record.Name, token);
        if (await HasLossAsync(token))
        {
            throw new BackupException(
                ErrorCode.Refused,
                $"the pool s3 has lost data, and a backup of {BucketPath.Format(record)} would record that as deleted; "
                    + "restore what 'cairn loss ls' lists, and acknowledge the loss"
            );
        }

        if (current?.Id != record.Id)
        {
            throw new BackupException(ErrorCode.NotFound, $"{BucketPath.Format(record)} has been removed");
        }

        string? restored = BucketRestore.FindUnfinished(current);
        if (restored is not null)
        {
            throw new BackupException(
                ErrorCode.Refused,
                ProtectionGaps.DescribeUnfinishedRestore(current.Name, restored)
            );
        }

        return current;
    }

    /// <summary>The configuration is read last, because a version can need versioning that was enabled during the run.</summary>
    private async Task<ArchiveHeader> DescribeBucketAsync(CancellationToken token)
    {
        BucketRecord current = await ReadCurrentRecordAsync(token);
        S3CatalogView view = await store.Catalog.GetViewAsync();
        UserRecord owner = await view.FindUserAsync(current.Owner, token)
            ?? new UserRecord { Name = current.Owner, MaxBuckets = 1 };
        return new ArchiveHeader
        {
            Bucket = store.Transfer.ExportBucket(current),
            Owner = await store.Transfer.ExportUserAsync(owner, unseal: null, token),
        };
    }

    private async Task AddMasterKeysAsync(
        ArchiveHeader header,
        IReadOnlyCollection<string> names,
        ArchiveHeader parent,
        CancellationToken token
    )
    {
        IReadOnlyDictionary<string, byte[]> present = new Dictionary<string, byte[]>();
        if (names.Count > 0 && GetMasterKeysAsync is not null)
        {
            present = await GetMasterKeysAsync(token);
        }

        foreach (string name in names)
        {
            // The parent may have the only copy of a key that the monitors have lost.
            ByteString inherited = parent.MasterKeys.FirstOrDefault(key => key.Name == name)?.Value ?? ByteString.Empty;
            ByteString value = present.TryGetValue(name, out byte[]? key) ? ByteString.CopyFrom(key) : inherited;
            header.MasterKeys.Add(new ArchiveHeader.Types.MasterKey { Name = name, Value = value });
        }
    }
}
