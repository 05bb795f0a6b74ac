using Cairn.Buckets.Catalog;
using Cairn.Buckets.Conversion;
using Cairn.Common;
using Cairn.Control;
using Cairn.S3.Config;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Collects garbage and applies lifecycle rules, in one gateway at a time.</summary>
/// <param name="dayMs">The length of a day in lifecycle rules. They are applied four times a day.</param>
/// <remarks>
/// Lifecycle rules are applied by listing each bucket. The time of a pass is recorded only after it has finished, so a
/// pass that is interrupted is repeated from the start.
/// </remarks>
internal sealed class S3MaintenanceLoop(
    BucketStore store,
    ServiceKeyring keyring,
    BucketOptions options,
    long dayMs,
    TimeProvider time,
    ILogger logger
)
{
    /// <summary>The name under which the time of the last lifecycle pass is stored.</summary>
    private const string LastLifecycle = "lifecycle";

    private const int PassesPerPeriod = 4;
    private const int MinIntervalMs = 100;
    private const int MaxIntervalMs = 300_000;
    private const int PageSize = 1000;
    private const int MaxParallelKeys = 8;

    private readonly BucketMaintenance _maintenance = new(store);

    /// <summary>Returns the time between two passes.</summary>
    public static TimeSpan GetInterval(TimeSpan garbageDelay, TimeSpan day)
    {
        double periodMs = Math.Min(garbageDelay.TotalMilliseconds, day.TotalMilliseconds);
        double intervalMs = Math.Clamp(periodMs / PassesPerPeriod, MinIntervalMs, MaxIntervalMs);
        return TimeSpan.FromMilliseconds(intervalMs);
    }

    public async Task RunAsync(CancellationToken stopping)
    {
        TimeSpan interval = GetInterval(options.GarbageDelay, TimeSpan.FromMilliseconds(dayMs));
        using PeriodicTimer timer = new(interval, time);
        bool areKeysConverted = false;
        do
        {
            if (!areKeysConverted)
            {
                areKeysConverted = await TryConvertAccessKeysAsync(stopping);
            }

            try
            {
                await _maintenance.RunExclusivelyAsync(() => RunPassAsync(stopping), stopping);
            }
            catch (Exception e) when (!stopping.IsCancellationRequested)
            {
                options.OnDeferred("maintain the buckets", e);
            }
        } while (await timer.WaitForNextTickAsync(stopping));
    }

    /// <summary>Seals the secret keys of release 0.1. A failure must not delay garbage collection.</summary>
    private async Task<bool> TryConvertAccessKeysAsync(CancellationToken stopping)
    {
        try
        {
            await PlainAccessKeys.ConvertAsync(store.Catalog, GetSealerAsync, stopping);
            return true;
        }
        catch (Exception e) when (!stopping.IsCancellationRequested)
        {
            options.OnDeferred("seal the secret keys of release 0.1", e);
            return false;
        }

        async Task<SecretSealer> GetSealerAsync()
        {
            ServiceKey key = await keyring.GetCurrentAsync(stopping);
            return key.Seal;
        }
    }

    private async Task RunPassAsync(CancellationToken token)
    {
        long nowMs = await _maintenance.AdvanceClockAsync(token);
        long lastLifecycleMs = await _maintenance.ReadTimeAsync(LastLifecycle, token);
        bool isLifecycleDue = Math.Abs(nowMs - lastLifecycleMs) >= dayMs / PassesPerPeriod;
        if (!isLifecycleDue)
        {
            await _maintenance.RunAsync(nowMs, null, token);
            return;
        }

        await _maintenance.RunAsync(nowMs, bucket => ApplyLifecycleAsync(bucket.Record, nowMs, token), token);
        await _maintenance.WriteTimeAsync(LastLifecycle, nowMs, token);
    }

    private async Task ApplyLifecycleAsync(BucketRecord bucket, long nowMs, CancellationToken token)
    {
        long uploads = await ExpireListingAsync(bucket, ListingKind.Uploads, nowMs, token);
        long versions = await ExpireListingAsync(bucket, ListingKind.Versions, nowMs, token);
        if (uploads + versions > 0)
        {
            logger.Expired(bucket.Name, uploads + versions);
        }
    }

    /// <summary>Applies the rules to all uploads or to all versions of a bucket, one page at a time.</summary>
    /// <returns>The number of uploads or versions that were removed.</returns>
    private async Task<long> ExpireListingAsync(
        BucketRecord original,
        ListingKind kind,
        long nowMs,
        CancellationToken token
    )
    {
        long removedCount = 0;
        NoncurrentCounter counter = new();
        ListingQuery query = new(kind, PageSize);
        while (true)
        {
            // A pass over a large bucket takes long, so the bucket and its rules are looked up again for each page.
            S3CatalogView view = await store.Catalog.GetViewAsync();
            BucketRecord? current = await view.FindBucketAsync(original.Name, token);
            if (current is null || current.Id != original.Id)
            {
                // The bucket has been deleted, and possibly recreated under the same name.
                return removedCount;
            }

            LifecycleRule[] rules = BucketConfig.Of(current).Lifecycle;
            if (!CanExpire(rules, kind))
            {
                return removedCount;
            }

            Bucket bucket = store.Open(current);
            BucketListing page = await bucket.ListAsync(query, token);

            // A rule can keep the newest noncurrent versions of a key, so those are counted across pages.
            List<Candidate> candidates = counter.Rank(page.Items);
            removedCount += await ExpirePageAsync(bucket, rules, candidates, nowMs, token);
            if (!page.IsTruncated)
            {
                return removedCount;
            }

            ListedItem last = page.Items[^1];
            query = query with { AfterKey = last.Key, AfterId = GetRecord(last).Id };
        }
    }

    /// <summary>Whether the rules might remove anything from this kind of listing.</summary>
    private static bool CanExpire(LifecycleRule[] rules, ListingKind kind) =>
        kind == ListingKind.Uploads ? rules.Length > 0 : rules.Any(static rule => rule.ExpiresVersions);

    /// <summary>
    /// Removes the listed versions or uploads that are due. Different keys are processed in parallel, and the entries
    /// of one key in sequence.
    /// </summary>
    /// <returns>The number of uploads or versions that were removed.</returns>
    private async Task<long> ExpirePageAsync(
        Bucket bucket,
        LifecycleRule[] rules,
        List<Candidate> candidates,
        long nowMs,
        CancellationToken token
    )
    {
        long removedCount = 0;
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = MaxParallelKeys, CancellationToken = token };
        await Parallel.ForEachAsync(
            candidates.GroupBy(static candidate => candidate.Item.Key),
            parallel,
            async (ofOneKey, _) =>
            {
                long removedOfKey = await ExpireKeyAsync(bucket, rules, ofOneKey, nowMs, token);
                Interlocked.Add(ref removedCount, removedOfKey);
            }
        );
        return removedCount;
    }

    /// <summary>Removes the versions or uploads of one key that are due.</summary>
    /// <returns>The number of uploads or versions that were removed.</returns>
    private async Task<long> ExpireKeyAsync(
        Bucket bucket,
        LifecycleRule[] rules,
        IEnumerable<Candidate> candidates,
        long nowMs,
        CancellationToken token
    )
    {
        // Versions are listed newest first, but expired oldest first. A delete marker (which hides the older versions
        // of a deleted key) can be removed only once those have been removed.
        long removedCount = 0;
        foreach (Candidate candidate in candidates.Reverse())
        {
            // Only an upload has an initiator.
            bool isUpload = candidate.Item.Initiator != "";
            bool isRemoved = isUpload
                ? await AbortUploadIfDueAsync(bucket, rules, candidate.Item, nowMs, token)
                : await ExpireVersionIfDueAsync(bucket, rules, candidate, nowMs, token);
            if (isRemoved)
            {
                removedCount++;
            }
        }

        return removedCount;
    }

    /// <summary>Expires a listed version if any rule says that it is due.</summary>
    /// <returns>Whether the version was deleted.</returns>
    private async Task<bool> ExpireVersionIfDueAsync(
        Bucket bucket,
        LifecycleRule[] rules,
        Candidate candidate,
        long nowMs,
        CancellationToken token
    )
    {
        // A current delete marker expires only if it is its key's only version, which the listing does not show. This
        // first check assumes so, to skip what cannot be due. ExpireAsync calls IsDue again with the key's actual
        // state.
        ListedItem item = candidate.Item;
        ObjectRecord version = GetRecord(item);
        if (!IsDue(new VersionState(version, item.IsLatest, IsOnly: true)))
        {
            return false;
        }

        return await bucket.ExpireAsync(item.Key, version.Id, nowMs, IsDue, token);

        bool IsDue(VersionState state) =>
            rules.Any(rule => rule.IsDue(item.Key, state, candidate.NewerNoncurrentCount, nowMs, dayMs));
    }

    /// <summary>Aborts an incomplete upload if any rule says that it is due.</summary>
    /// <returns>False if the upload is not due, or turns out not to exist.</returns>
    private async Task<bool> AbortUploadIfDueAsync(
        Bucket bucket,
        LifecycleRule[] rules,
        ListedItem upload,
        long nowMs,
        CancellationToken token
    )
    {
        ObjectRecord template = GetRecord(upload);
        bool isDue = rules.Any(rule => rule.GetAbortTime(upload.Key, template.ModifiedMs, dayMs) <= nowMs);
        if (!isDue)
        {
            return false;
        }

        try
        {
            await bucket.Uploads.AbortIfOpenAsync(upload.Key, template.Id, token);
            return true;
        }
        catch (S3Exception e) when (e.Error == NoSuchUpload)
        {
            return false;
        }
    }

    /// <summary>Returns the record of a listed version or upload.</summary>
    private static ObjectRecord GetRecord(ListedItem item)
    {
        Invariant.Require(item.Object is not null, "a listing without a delimiter has no common prefixes");
        return item.Object;
    }

    /// <summary>A listed version or upload.</summary>
    /// <param name="NewerNoncurrentCount">The number of noncurrent versions of its key that are newer than it.</param>
    private readonly record struct Candidate(ListedItem Item, int NewerNoncurrentCount);

    /// <summary>Counts the noncurrent versions of each key, which are listed newest first and can span pages.</summary>
    private sealed class NoncurrentCounter
    {
        private string _key = "";
        private int _count;

        /// <summary>Pairs each item of the next page with the number of noncurrent versions that precede it.</summary>
        public List<Candidate> Rank(IReadOnlyList<ListedItem> items)
        {
            List<Candidate> candidates = [];
            foreach (ListedItem item in items)
            {
                if (item.Key != _key)
                {
                    _key = item.Key;
                    _count = 0;
                }

                if (item.IsLatest)
                {
                    candidates.Add(new Candidate(item, NewerNoncurrentCount: 0));
                }
                else
                {
                    candidates.Add(new Candidate(item, NewerNoncurrentCount: _count));
                    _count++;
                }
            }

            return candidates;
        }
    }
}
