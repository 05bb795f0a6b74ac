using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.S3.Config;
using Google.Protobuf;
using Microsoft.AspNetCore.Http;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>
/// This gateway's attempt at one pass over all buckets, which applies their lifecycle rules if that is due, and
/// collects their garbage. It continues from the checkpoint of the previous attempt.
/// </summary>
/// <remarks>
/// A gateway that has lost its attempt works until its next heartbeat is answered, so two passes can overlap. That is
/// harmless, because each removal is a transaction that checks its entry again.
/// </remarks>
/// <param name="nowMs">The time to use for expiry.</param>
/// <param name="dayMs">The length of a day in lifecycle rules.</param>
internal sealed class MaintenancePass(
    BucketStore store,
    BucketOptions options,
    OperationRun run,
    long nowMs,
    long dayMs,
    ILogger logger
)
{
    /// <summary>The name under which the time of the last lifecycle pass is stored.</summary>
    private const string LastLifecycle = "lifecycle";

    private const int PageSize = 1000;
    private const int MaxParallelKeys = 8;

    /// <summary>A cursor has room for this many buckets in each list. A full list stands for all buckets.</summary>
    private const int MaxListedBuckets = 16;

    private readonly Lock _failureLock = new();
    private MaintenanceCursor _cursor = new();
    private BucketMaintenance _maintenance = null!;
    private long _bucketCount;
    private long _bucketsBegun;

    /// <exception cref="AdminException">Some buckets could not be maintained. All others have been.</exception>
    public async Task RunAsync(CancellationToken token)
    {
        _cursor = MaintenanceCursor.Parser.ParseFrom(run.Checkpoint.Cursor);
        try
        {
            await VisitBucketsAsync(token);
        }
        catch (Exception) when (!token.IsCancellationRequested)
        {
            // The pass may not have reached the buckets that it was to retry.
            Rewind(_cursor.FailedBuckets.Union(_cursor.RetriedBuckets));
            throw;
        }

        if (_cursor.Failure.Length > 0)
        {
            Rewind(_cursor.FailedBuckets);
            throw new AdminException(ErrorCode.Failed, _cursor.Failure);
        }

        if (_maintenance.IsSuspended)
        {
            run.Outcome = "stopped because data was lost; see 'cairn health detail'";
            return;
        }

        string work = _cursor.AppliesLifecycle ? "applied lifecycle rules and collected garbage" : "collected garbage";
        run.Outcome = $"{work} in {_bucketsBegun} bucket(s)";
    }

    /// <summary>
    /// Returns the last key of a truncated page that cannot have more entries on the next page, or null. Another
    /// attempt must begin with a key's newest version, in order to count the noncurrent ones that a rule keeps.
    /// </summary>
    internal static string? FindLastFinishedKey(IReadOnlyList<ListedItem> page) =>
        page.LastOrDefault(item => item.Key != page[^1].Key)?.Key;

    private async Task VisitBucketsAsync(CancellationToken token)
    {
        _maintenance = new BucketMaintenance(store)
        {
            FirstBucket = _cursor.Bucket,
            OnStep = ReportProgress,
            OnFailure = RecordFailure,
        };
        if (_cursor.Bucket.Length == 0)
        {
            long lastLifecycleMs = await _maintenance.ReadTimeAsync(LastLifecycle, token);
            _cursor.AppliesLifecycle = Math.Abs(nowMs - lastLifecycleMs) >= dayMs / S3MaintenanceLoop.PassesPerPeriod;
        }

        await CountBucketsAsync(token);
        await _maintenance.RunAsync(nowMs, bucket => BeginBucketAsync(bucket.Record, token), token);

        // The time is also stored after a failure, so that one damaged bucket does not make every pass list all others.
        if (_cursor.AppliesLifecycle && !_maintenance.IsSuspended)
        {
            await _maintenance.WriteTimeAsync(LastLifecycle, nowMs, token);
        }
    }

    private async Task CountBucketsAsync(CancellationToken token)
    {
        await foreach (BucketRecord bucket in store.Catalog.ListBucketsAsync(token))
        {
            _bucketCount++;
            if (string.CompareOrdinal(bucket.Name, _cursor.Bucket) < 0)
            {
                _bucketsBegun++;
            }
        }
    }

    private void ReportProgress() => run.Report(done: Math.Max(0, _bucketsBegun - 1), _bucketCount, bytes: 0);

    private void MoveCursor(MaintenanceStage stage, string afterKey)
    {
        _cursor.Stage = stage;
        _cursor.AfterKey = afterKey;
        run.SetCheckpoint(new OperationCheckpoint { Cursor = _cursor.ToByteString() });
        ReportProgress();
    }

    private void RecordFailure(string what, Exception failure)
    {
        options.OnDeferred(what, failure);
        if (failure is S3Exception { HttpStatus: StatusCodes.Status404NotFound })
        {
            // A client has just removed what the pass was working on.
            return;
        }

        string message = $"cannot {what}: {failure.Message}";
        lock (_failureLock)
        {
            if (_cursor.Failure.Length == 0)
            {
                _cursor.Failure = message[..Math.Min(message.Length, OperationRecord.MaxMessageLength)];
            }
        }
    }

    /// <summary>Makes the pass that follows a failure start with the first bucket.</summary>
    /// <param name="retried">The IDs of the buckets whose lifecycle rules it must apply even if that is not due.</param>
    private void Rewind(IEnumerable<string> retried)
    {
        MaintenanceCursor beginning = new() { RetriedBuckets = { retried.Take(MaxListedBuckets) } };
        run.SetCheckpoint(new OperationCheckpoint { Cursor = beginning.ToByteString() });
    }

    private bool AppliesLifecycleTo(BucketRecord bucket) =>
        _cursor.AppliesLifecycle
        || _cursor.RetriedBuckets.Contains(bucket.Id)
        || _cursor.RetriedBuckets.Count == MaxListedBuckets;

    /// <summary>Moves the cursor to a bucket, and does what precedes the collection of its garbage.</summary>
    private async Task BeginBucketAsync(BucketRecord bucket, CancellationToken token)
    {
        _bucketsBegun++;
        if (_cursor.BucketId != bucket.Id)
        {
            _cursor.Bucket = bucket.Name;
            _cursor.BucketId = bucket.Id;
            MoveCursor(AppliesLifecycleTo(bucket) ? MaintenanceStage.Uploads : MaintenanceStage.Garbage, afterKey: "");
        }

        try
        {
            await RunLifecycleStagesAsync(bucket, token);
        }
        catch (Exception) when (_cursor.FailedBuckets.Count < MaxListedBuckets)
        {
            _cursor.FailedBuckets.Add(bucket.Id);
            throw;
        }
    }

    private async Task RunLifecycleStagesAsync(BucketRecord bucket, CancellationToken token)
    {
        long removedCount = 0;
        if (_cursor.Stage == MaintenanceStage.Uploads)
        {
            removedCount += await ExpireListingAsync(bucket, ListingKind.Uploads, token);
            MoveCursor(MaintenanceStage.Versions, afterKey: "");
        }

        if (_cursor.Stage == MaintenanceStage.Versions)
        {
            removedCount += await ExpireListingAsync(bucket, ListingKind.Versions, token);
            MoveCursor(MaintenanceStage.Garbage, afterKey: "");
        }

        if (removedCount > 0)
        {
            logger.Expired(bucket.Name, removedCount);
        }
    }

    /// <summary>Applies the rules to the uploads or versions that follow the cursor, one page at a time.</summary>
    /// <returns>The number of uploads or versions that were removed.</returns>
    private async Task<long> ExpireListingAsync(BucketRecord original, ListingKind kind, CancellationToken token)
    {
        // Most buckets have no rules, and need no further request.
        if (!CanExpire(BucketConfig.Of(original).Lifecycle, kind))
        {
            return 0;
        }

        long removedCount = 0;
        NoncurrentCounter counter = new();
        ListingQuery query = new(kind, PageSize, AfterKey: _cursor.AfterKey);
        while (true)
        {
            // A pass over a large bucket takes long, so the bucket and its rules are looked up again for each page.
            BucketRecord? current = await _maintenance.FindForExpiryAsync(original, token);
            if (current is null)
            {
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
            removedCount += await ExpirePageAsync(bucket, rules, candidates, token);
            if (!page.IsTruncated)
            {
                return removedCount;
            }

            MoveCursor(_cursor.Stage, FindLastFinishedKey(page.Items) ?? _cursor.AfterKey);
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
                long removedOfKey = await ExpireKeyAsync(bucket, rules, ofOneKey, token);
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
                ? await AbortUploadIfDueAsync(bucket, rules, candidate.Item, token)
                : await ExpireVersionIfDueAsync(bucket, rules, candidate, token);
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
