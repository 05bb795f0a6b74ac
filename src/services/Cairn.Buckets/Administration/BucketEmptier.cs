using Cairn.Buckets.Catalog;
using Cairn.Buckets.Index;

namespace Cairn.Buckets.Administration;

/// <summary>The versions that object lock protects. One with a legal hold is counted only as that.</summary>
public readonly record struct LockCounts(long Governance, long Compliance, long LegalHolds)
{
    /// <summary>The versions that no client can delete, whatever its permissions.</summary>
    public long Strict => Compliance + LegalHolds;
}

/// <summary>Deletes everything in a bucket for an administrator, regardless of its owner and its policy.</summary>
/// <remarks>
/// Each version is deleted by an ordinary transaction, which needs no space. The work has no other state than the
/// <see cref="BucketClosure"/>, so after a kill it is simply repeated. It addresses the index by the bucket's ID.
/// Retention in governance mode is always bypassed.
/// </remarks>
public sealed class BucketEmptier(BucketStore store, BucketRecord record)
{
    /// <summary>
    /// A pass misses only the writes that were under way, or that a bucket without a lease has accepted.
    /// </summary>
    private const int MaxPasses = 4;

    private const int PageEntries = 1000;
    private const int GarbageConcurrency = 16;

    // Under a quota, each deletion would publish the usage. That is done once for each pass instead.
    private readonly Bucket _bucket = store.Open(new BucketRecord(record) { Quota = null });
    private readonly BucketClosure _closure = new(store, record);
    private readonly RemovalGuard _guard = store.CreateRemovalGuard();
    private bool _isRemoved;

    /// <summary>Whether versions in compliance mode or with a legal hold are deleted too.</summary>
    public bool OverridesLocks { get; init; }

    /// <summary>Receives <see cref="DeletedVersions"/> after each page of versions.</summary>
    public Func<long, Task> OnProgress { get; init; } = static _ => Task.CompletedTask;

    public long DeletedVersions { get; private set; }

    public long AbortedUploads { get; private set; }

    /// <summary>Whether the data of some deleted versions is left to the gateways' garbage collection.</summary>
    public bool HasLeftGarbage { get; private set; }

    /// <summary>Counts the locked versions. That takes one read for every thousand versions.</summary>
    public async Task<LockCounts> CountLocksAsync(CancellationToken token)
    {
        LockCounts counts = default;
        await foreach (
            IReadOnlyList<ListedItem> page in BucketWalk.ListPagesAsync(_bucket, ListingKind.Versions, token)
        )
        {
            long nowMs = store.NowMs;
            foreach (ListedItem item in page)
            {
                counts = Count(counts, item.Object!, nowMs);
            }
        }

        return counts;
    }

    /// <summary>Deletes all versions and uploads, and frees their data at once.</summary>
    /// <exception cref="S3Exception">Some versions are locked, or clients could not be kept from writing.</exception>
    public Task EmptyAsync(CancellationToken token) => RunWhileClosedAsync(IsEmptyAsync, token);

    /// <summary>Empties the bucket, and then removes it. Maintenance removes its index.</summary>
    /// <inheritdoc cref="EmptyAsync"/>
    public Task RemoveAsync(CancellationToken token) => RunWhileClosedAsync(TryRemoveAsync, token);

    private static LockCounts Count(LockCounts counts, ObjectRecord version, long nowMs)
    {
        if (version.LegalHold)
        {
            return counts with { LegalHolds = counts.LegalHolds + 1 };
        }

        if (version.IsRetained(nowMs, bypassGovernance: true))
        {
            return counts with { Compliance = counts.Compliance + 1 };
        }

        if (version.IsRetained(nowMs, bypassGovernance: false))
        {
            return counts with { Governance = counts.Governance + 1 };
        }

        return counts;
    }

    /// <summary>Repeats the passes until a last step succeeds, and then lets clients write again.</summary>
    private async Task RunWhileClosedAsync(Func<CancellationToken, Task<bool>> tryFinish, CancellationToken token)
    {
        try
        {
            for (int pass = 0; pass < MaxPasses; pass++)
            {
                await RunPassAsync(token);
                if (await tryFinish(token))
                {
                    return;
                }
            }
        }
        finally
        {
            await ReopenAsync();
        }

        throw new S3Exception(
            S3Error.OperationAborted,
            $"Clients are still writing to the bucket '{record.Name}', because its catalog is too full to stop them; "
                + "repeat the command."
        );
    }

    private async Task ReopenAsync()
    {
        if (_isRemoved)
        {
            return;
        }

        // If the catalog does not answer, the lease expires instead.
        using CancellationTokenSource timeout = new(TimeSpan.FromSeconds(5), store.Time);
        try
        {
            await _closure.ReopenAsync(timeout.Token);
        }
        catch (Exception e) when (e is CairnException or S3Exception or OperationCanceledException)
        {
            store.Options.OnDeferred($"reopen the bucket '{record.Name}'", e);
        }
    }

    /// <exception cref="S3Exception">Some versions are locked. All others have been deleted.</exception>
    private async Task RunPassAsync(CancellationToken token)
    {
        await RenewClosureAsync(token);

        // A small write relies for this long on the record that it has read.
        await Task.Delay(Bucket.ConfigLifetime, store.Time, token);

        await AbortUploadsAsync(token);
        await CleanUpFinishedUploadsAsync(token);
        long lockedVersions = await DeleteVersionsAsync(token);
        await _bucket.GetUsageAsync(publish: true, token);
        HasLeftGarbage = !await TryCollectGarbageAsync(token);

        if (lockedVersions > 0)
        {
            throw new S3Exception(
                S3Error.BucketNotEmpty,
                $"The bucket '{record.Name}' still has {lockedVersions} locked version(s), and the others have been "
                    + "deleted; an administrator can add --override-locks and --reason."
            );
        }
    }

    private Task RenewClosureAsync(CancellationToken token) =>
        _isRemoved ? Task.CompletedTask : _closure.RenewAsync(token);

    private async Task AbortUploadsAsync(CancellationToken token)
    {
        await foreach (IReadOnlyList<ListedItem> page in BucketWalk.ListPagesAsync(_bucket, ListingKind.Uploads, token))
        {
            await RenewClosureAsync(token);
            AbortedUploads += await BucketWalk.ChangeEachAsync(page, AbortAsync);
        }

        async Task<long> AbortAsync(ListedItem upload)
        {
            await _bucket.Uploads.AbortIfOpenAsync(upload.Key, upload.Object!.Id, token);
            return 1;
        }
    }

    /// <summary>
    /// Removes the parts that remain if a process was killed after it had completed or aborted an upload.
    /// </summary>
    private async Task CleanUpFinishedUploadsAsync(CancellationToken token)
    {
        IndexCursor cursor = new(_bucket.Index.Map, [Space.Upload], prefix: "", after: "", PageEntries);
        while (await cursor.NextAsync(token) is IndexItem item)
        {
            if (item.Entry.Upload.IsFinished)
            {
                await _bucket.Uploads.CleanUpAsync(item.Key, id: item.Suffix, token);
            }
        }
    }

    /// <returns>The number of versions that stay because they are locked.</returns>
    private async Task<long> DeleteVersionsAsync(CancellationToken token)
    {
        // Removing the latest version of a key first would make older data current again, and for good after a kill.
        if (record.Versioning != Versioning.Unversioned)
        {
            await DeleteVersionsAsync(static item => !item.IsLatest, token);
        }

        return await DeleteVersionsAsync(static _ => true, token);
    }

    /// <returns>The number of selected versions that stay because they are locked.</returns>
    private async Task<long> DeleteVersionsAsync(Func<ListedItem, bool> isSelected, CancellationToken token)
    {
        long lockedVersions = 0;
        await foreach (
            IReadOnlyList<ListedItem> page in BucketWalk.ListPagesAsync(_bucket, ListingKind.Versions, token)
        )
        {
            await RenewClosureAsync(token);
            ListedItem[] selected = [.. page.Where(isSelected)];
            long deleted = await BucketWalk.ChangeEachAsync(selected, DeleteAsync);
            DeletedVersions += deleted;
            lockedVersions += selected.Length - deleted;
            await OnProgress(DeletedVersions);
        }

        return lockedVersions;

        async Task<long> DeleteAsync(ListedItem item)
        {
            string id = item.Object!.Id;
            string[] entryNames = Bucket.GetNamesForDeletion(item.Key, id);
            BucketIndex index = _bucket.Index.ForCleanup;
            bool isDeleted = await index.RunAsync(item.Key, entryNames, entries => TryDelete(entries, id), token);
            return isDeleted ? 1 : 0;
        }
    }

    /// <returns>False if the version stays because it is locked.</returns>
    private bool TryDelete(KeyTransaction entries, string id)
    {
        ObjectRecord? version = entries.Find(id);
        if (version is null)
        {
            return true;
        }

        long nowMs = store.NowMs;
        if (OverridesLocks)
        {
            version = new ObjectRecord(version) { LegalHold = false, RetainUntilMs = 0 };
        }

        if (version.IsLocked(nowMs, bypassGovernance: true))
        {
            return false;
        }

        entries.Remove(version, nowMs, bypassGovernance: true);
        return true;
    }

    /// <summary>
    /// Frees the data of deleted versions without the usual delay, so that no gateway is needed for it.
    /// </summary>
    /// <returns>
    /// False if a loss of data has suspended garbage collection, or this client cannot use the data pool.
    /// </returns>
    private async Task<bool> TryCollectGarbageAsync(CancellationToken token)
    {
        if (!await _guard.AllowsRemovalAsync(token))
        {
            return false;
        }

        try
        {
            await CollectGarbageAsync(token);
            return true;
        }
        catch (CairnException e) when (e is FencedException || e.Status == CairnStatus.PermissionDenied)
        {
            return false;
        }
    }

    private async Task CollectGarbageAsync(CancellationToken token)
    {
        IndexCursor cursor = new(_bucket.Index.Map, [Space.Garbage], prefix: "", after: "", PageEntries);
        List<IndexItem> batch = [];
        while (await cursor.NextAsync(token) is IndexItem item)
        {
            // Pending data belongs to a write in progress, which removes it when it is refused.
            if (!item.Entry.Garbage.IsPending)
            {
                batch.Add(item);
            }

            if (batch.Count == GarbageConcurrency)
            {
                await CollectBatchAsync(batch, token);
                batch.Clear();
            }
        }

        await CollectBatchAsync(batch, token);
    }

    private async Task CollectBatchAsync(List<IndexItem> batch, CancellationToken token)
    {
        await RenewClosureAsync(token);
        await Task.WhenAll(batch.Select(CollectAsync));

        Task CollectAsync(IndexItem item) =>
            BucketMaintenance.CollectAsync(_bucket, item.Key, item.Suffix, item.Entry.Garbage, token);
    }

    private async Task<bool> IsEmptyAsync(CancellationToken token)
    {
        // The bytes include those of open uploads.
        BucketUsage usage = await _bucket.GetUsageAsync(publish: false, token);
        return usage is { Objects: 0, Bytes: 0 };
    }

    private async Task<bool> TryRemoveAsync(CancellationToken token)
    {
        if (!await IsEmptyAsync(token))
        {
            return false;
        }

        try
        {
            await store.RemoveAsync(record, token);
            _isRemoved = true;
            return true;
        }
        catch (S3Exception e) when (e.Error == S3Error.BucketNotEmpty)
        {
            return false;
        }
        catch (NoSpaceException)
        {
            await store.Catalog.UpdateAsync(RemoveWithoutSpaceAsync, token);
            _isRemoved = true;
        }

        // The shards could not be sealed, so a write that was under way may have reached the index.
        await RunPassAsync(token);
        return true;
    }

    /// <summary>
    /// Replaces the bucket with an orphan. A full OSD accepts that, because the transaction has read all entries that
    /// it removes, and the new ones are smaller.
    /// </summary>
    private async Task<bool> RemoveWithoutSpaceAsync(CatalogTransaction transaction)
    {
        BucketRecord current = await transaction.GetBucketAsync(record);
        await transaction.GetAsync<ReferenceRecord>(S3Catalog.GetOwnedPrefix(current.Owner) + current.Name);
        await BucketStore.ReplaceWithOrphanAsync(transaction, current);
        return true;
    }
}
