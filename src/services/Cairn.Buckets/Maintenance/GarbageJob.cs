using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Maintenance;

/// <summary>
/// Cleans up the finished uploads of a bucket, and collects its garbage that is due. For an orphan, it also aborts the
/// open uploads, and removes the index and the record in the catalog once the index is empty. No step needs space.
/// </summary>
/// <param name="start">Where an earlier job has stopped, or null.</param>
/// <param name="nowMs">The time by which it decides what is due.</param>
public sealed class GarbageJob(
    BucketMaintenance maintenance,
    MaintainedBucket target,
    BucketPosition? start,
    long nowMs
) : IMaintenanceJob
{
    /// <summary>The number of garbage entries that are collected at once.</summary>
    private const int Concurrency = 8;

    private readonly Bucket _bucket = maintenance.Store.Open(target.Record);
    private readonly GarbageSurvey _survey = new(maintenance, target, nowMs);

    /// <summary>An orphan's index is tidied after its garbage has been collected, which merges the empty shards.</summary>
    private readonly IndexTidier _tidier = new(maintenance, target, start)
    {
        EventExpiryNowMs = target.IsRemoved ? nowMs : null,
    };

    private bool _isOrphanClaimed;
    private long _collectedEntries;
    private long _collectedBytes;

    /// <summary>Why an entry or a shard was skipped. That is reported after the rest has been collected.</summary>
    private Exception? _firstFailure;

    /// <inheritdoc/>
    public bool IsDue =>
        target.IsRemoved || _survey.DueEntries > 0 || _survey.HasFinishedUploads || _survey.Failure is not null;

    /// <inheritdoc/>
    public MaintenanceBacklog Backlog
    {
        get
        {
            long entries = _survey.DueEntries - Interlocked.Read(ref _collectedEntries);
            if (entries <= 0)
            {
                return new MaintenanceBacklog();
            }

            return new MaintenanceBacklog
            {
                Count = entries,
                Bytes = Math.Max(0, _survey.DueBytes - Interlocked.Read(ref _collectedBytes)),
                OldestMs = _survey.OldestDueMs,
                OldestBucket = target.Record.Name,
            };
        }
    }

    /// <inheritdoc/>
    public BucketPosition Position { get; private set; } = start ?? new BucketPosition();

    /// <inheritdoc/>
    public Task<bool> SurveySliceAsync(CancellationToken token) => _survey.ReadSliceAsync(token);

    /// <inheritdoc/>
    public async Task<bool> RunSliceAsync(CancellationToken token)
    {
        if (!target.IsRemoved)
        {
            return await RunStageAsync(token);
        }

        if (!_isOrphanClaimed)
        {
            _isOrphanClaimed = await maintenance.AllowsRemovalAsync(token) && await TryClaimOrphanAsync(token);
            return _isOrphanClaimed;
        }

        try
        {
            return await RunStageAsync(token);
        }
        catch (S3Exception e) when (e.Error == S3Error.NoSuchBucket)
        {
            // The index was never created, or an earlier attempt has removed it.
            await RemoveOrphanRecordAsync(token);
            return false;
        }
    }

    /// <summary>
    /// Whether a failure may concern only one entry: its data is damaged or unavailable, or its key is frozen by a
    /// split that a full cluster has no space to finish.
    /// </summary>
    private static bool CanSkipEntry(CairnException failure) =>
        failure is NoSpaceException || failure.Status is CairnStatus.IoError or CairnStatus.TimedOut;

    private Task<bool> RunStageAsync(CancellationToken token) =>
        Position.Stage switch
        {
            MaintenanceStage.Uploads => CleanUpUploadsAsync(token),
            MaintenanceStage.Garbage => CollectGarbageAsync(token),
            _ => target.IsRemoved ? RemoveIndexAsync(token) : Task.FromResult(false),
        };

    private Task<IndexSlice> ReadSliceAsync(Space space, CancellationToken token) =>
        IndexSlice.ReadAsync(
            _bucket,
            [space],
            Position.After,
            maintenance.Store.Options.SliceEntries,
            NoteFailure,
            token
        );

    private void NoteFailure(Exception failure) => _firstFailure ??= failure;

    private void MovePast(IndexSlice slice, MaintenanceStage nextStage)
    {
        MaintenanceStage stage = slice.Next is null ? nextStage : Position.Stage;
        Position = new BucketPosition { Stage = stage, After = slice.Next ?? "" };
    }

    /// <summary>This stage comes first, because it turns the parts of uploads into garbage.</summary>
    private async Task<bool> CleanUpUploadsAsync(CancellationToken token)
    {
        IndexSlice slice = await ReadSliceAsync(Space.Upload, token);
        foreach (IndexItem item in slice.Items)
        {
            if (maintenance.IsSuspended)
            {
                return false;
            }

            await CleanUpUploadAsync(item, token);
        }

        MovePast(slice, MaintenanceStage.Garbage);
        return true;
    }

    private async Task CleanUpUploadAsync(IndexItem item, CancellationToken token)
    {
        try
        {
            if (item.Entry.Upload is { IsFinished: true })
            {
                await _bucket.Uploads.CleanUpAsync(item.Key, id: item.Suffix, token);
            }
            else if (target.IsRemoved)
            {
                await _bucket.Uploads.AbortIfOpenAsync(item.Key, id: item.Suffix, token);
            }
        }
        catch (CairnException e) when (CanSkipEntry(e))
        {
            NoteFailure(e);
        }
    }

    private async Task<bool> CollectGarbageAsync(CancellationToken token)
    {
        IndexSlice slice = await ReadSliceAsync(Space.Garbage, token);
        foreach (IndexItem[] batch in slice.Items.Where(IsDueGarbage).Chunk(Concurrency))
        {
            if (maintenance.IsSuspended)
            {
                return false;
            }

            await Task.WhenAll(batch.Select(item => CollectAsync(item, token)));
        }

        if (slice.Next is null && _firstFailure is not null)
        {
            // With this status, the next job starts at the beginning, and so returns to what this one has skipped.
            throw new CairnException(CairnStatus.IoError, _firstFailure.Message, _firstFailure);
        }

        MovePast(slice, MaintenanceStage.Changes);
        return slice.Next is not null || target.IsRemoved;
    }

    private bool IsDueGarbage(IndexItem item) =>
        item.Entry.Garbage is not null && maintenance.IsDue(item.Entry.Garbage, nowMs);

    /// <summary>Collects one entry, or notes why it cannot.</summary>
    private async Task CollectAsync(IndexItem item, CancellationToken token)
    {
        GarbageRecord garbage = item.Entry.Garbage;
        bool isCollected;
        try
        {
            isCollected = await BucketMaintenance.CollectAsync(_bucket, item.Key, item.Suffix, garbage, token);
        }
        catch (CairnException e) when (CanSkipEntry(e))
        {
            NoteFailure(e);
            return;
        }

        long bytes = GarbageSurvey.GetBytes(garbage);
        Interlocked.Increment(ref _collectedEntries);
        Interlocked.Add(ref _collectedBytes, bytes);
        if (isCollected)
        {
            maintenance.CountCollected(bytes);
        }
    }

    /// <summary>Tidies an orphan's index, and removes it. If it is not empty yet, a later job continues.</summary>
    private async Task<bool> RemoveIndexAsync(CancellationToken token)
    {
        bool hasMore = await _tidier.RunSliceAsync(token);
        Position = _tidier.Position;
        if (hasMore || maintenance.IsSuspended)
        {
            return hasMore;
        }

        bool isIndexRemoved = await _bucket.Index.Map.Editor.TryRemoveRootAsync(token);
        if (isIndexRemoved)
        {
            await RemoveOrphanRecordAsync(token);
        }

        return false;
    }

    /// <summary>
    /// The bucket's creator may be slow rather than dead. Clearing the pending flag makes the creation fail.
    /// </summary>
    /// <returns>False if the orphan record no longer exists.</returns>
    private Task<bool> TryClaimOrphanAsync(CancellationToken token)
    {
        string name = S3Catalog.Orphans + target.Record.Id;
        return maintenance.Store.Catalog.UpdateAsync(ClaimAsync, token);

        async Task<bool> ClaimAsync(CatalogTransaction transaction)
        {
            OrphanRecord? orphan = await transaction.GetAsync<OrphanRecord>(name);
            if (orphan is { IsPending: true })
            {
                orphan.IsPending = false;
                transaction.Set(name, orphan);
            }

            return orphan is not null;
        }
    }

    private async Task RemoveOrphanRecordAsync(CancellationToken token)
    {
        string name = S3Catalog.Orphans + target.Record.Id;
        await maintenance.Store.Catalog.UpdateAsync(RemoveAsync, token);

        async Task<bool> RemoveAsync(CatalogTransaction transaction)
        {
            OrphanRecord? orphan = await transaction.GetAsync<OrphanRecord>(name);
            if (orphan is not null)
            {
                transaction.Remove(name);
            }

            return orphan is not null;
        }
    }
}
