using Cairn.Buckets.Maintenance;
using Cairn.Client;
using Cairn.Common;
using Cairn.S3.Config;
using Cairn.S3.Hosting;

namespace Cairn.S3.Maintenance;

/// <summary>
/// The lifecycle pass over one bucket. It applies the rules to the uploads and then to the versions below their
/// prefixes, tidies the index, and records the time at which it was completed.
/// </summary>
/// <param name="start">Where an earlier job has stopped, or null.</param>
internal sealed class LifecycleJob(
    MaintenanceSettings settings,
    BucketMaintenance maintenance,
    MaintainedBucket target,
    BucketPosition? start
) : IMaintenanceJob
{
    private const int PageSize = 500;
    private const int MaxParallelKeys = 8;

    private readonly Bucket _bucket = settings.Store.Open(target.Record);
    private readonly IndexTidier _tidier = new(maintenance, target, start);

    /// <summary>A rule can keep the newest noncurrent versions of a key, so those are counted across pages.</summary>
    private NoncurrentCounter _counter = new();

    /// <summary>The last version or upload that this stage has listed. It can be ahead of the position.</summary>
    private (string Key, string Id) _lastListed = (start?.After ?? "", "");

    /// <summary>The last prefix that this stage has listed to its end, or null.</summary>
    private string? _finishedPrefix;

    /// <summary>The time to use for expiry in the current slice.</summary>
    private long _nowMs;

    /// <summary>When the last pass was completed, or else when the bucket was created. It is 0 before the survey.</summary>
    private long _completedMs;

    private long _removedCount;
    private bool _lacksSpace;

    /// <inheritdoc/>
    public bool IsDue { get; private set; }

    /// <inheritdoc/>
    public MaintenanceBacklog Backlog =>
        new()
        {
            Count = IsDue ? 1 : 0,
            OldestMs = _completedMs,
            OldestBucket = target.Record.Name,
        };

    /// <inheritdoc/>
    public BucketPosition Position { get; private set; } = start ?? new BucketPosition();

    /// <inheritdoc/>
    public async Task<bool> SurveySliceAsync(CancellationToken token)
    {
        long completedMs = await LifecycleTime.ReadAsync(_bucket, token) ?? target.Record.CreatedMs;
        long nowMs = settings.GetExpiryTimeMs();

        // A time in the future comes from a wrong clock or from a thief, and must not postpone the rules.
        long periodMs = settings.LifecyclePeriodMs;
        IsDue = completedMs <= nowMs - periodMs || completedMs >= nowMs + periodMs;
        _completedMs = Math.Min(completedMs, nowMs);
        return false;
    }

    /// <inheritdoc/>
    public async Task<bool> RunSliceAsync(CancellationToken token)
    {
        switch (Position.Stage)
        {
            case MaintenanceStage.Uploads:
                await RunStageAsync(ListingKind.Uploads, nextStage: MaintenanceStage.Versions, token);
                return true;

            case MaintenanceStage.Versions:
                await RunStageAsync(ListingKind.Versions, nextStage: MaintenanceStage.Changes, token);
                return true;

            default:
                return await TidyAsync(token);
        }
    }

    /// <summary>
    /// Returns the last key of a truncated page that cannot have more entries on the next page, or null. Another
    /// attempt must begin with a key's newest version, in order to count the noncurrent ones that a rule keeps.
    /// </summary>
    internal static string? FindLastFinishedKey(IReadOnlyList<ListedItem> page) =>
        page.LastOrDefault(item => item.Key != page[^1].Key)?.Key;

    /// <summary>Returns the prefixes of the rules that might remove anything from a kind of listing.</summary>
    private static IEnumerable<string> GetPrefixes(LifecycleRule[] rules, ListingKind kind) =>
        rules
            .Where(rule => kind == ListingKind.Uploads ? rule.AbortsUploads : rule.ExpiresVersions)
            .Select(static rule => rule.Prefix);

    private async Task RunStageAsync(ListingKind kind, MaintenanceStage nextStage, CancellationToken token)
    {
        // Most buckets have no rules, and need no request.
        bool hasListed = target.HasRules && await TryExpireNextPageAsync(kind, token);
        if (hasListed)
        {
            return;
        }

        Position = new BucketPosition { Stage = nextStage };
        _counter = new NoncurrentCounter();
        _lastListed = ("", "");
        _finishedPrefix = null;
    }

    /// <summary>Applies the rules to the next page of uploads or versions.</summary>
    /// <returns>False if nothing is left to list.</returns>
    private async Task<bool> TryExpireNextPageAsync(ListingKind kind, CancellationToken token)
    {
        // A pass over a large bucket takes long, so the bucket and its rules are looked up again for each page.
        BucketRecord? current = await maintenance.FindForExpiryAsync(target.Record, token);
        if (current is null)
        {
            return false;
        }

        LifecycleRule[] rules = BucketConfig.Of(current).Lifecycle;
        string? prefix = PrefixSelector.FindNext(GetPrefixes(rules, kind), _lastListed.Key, _finishedPrefix);
        if (prefix is null)
        {
            return false;
        }

        Bucket bucket = settings.Store.Open(current);
        ListingQuery query = new(kind, PageSize, prefix, AfterKey: _lastListed.Key, AfterId: _lastListed.Id);
        BucketListing page = await bucket.ListAsync(query, token);

        _nowMs = settings.GetExpiryTimeMs();
        _removedCount += await ExpirePageAsync(bucket, rules, _counter.Rank(page.Items), token);
        MovePast(page, prefix);
        return true;
    }

    private void MovePast(BucketListing page, string prefix)
    {
        if (!page.IsTruncated)
        {
            _finishedPrefix = prefix;
        }

        if (page.Items.Count == 0)
        {
            return;
        }

        ListedItem last = page.Items[^1];
        _lastListed = (last.Key, GetRecord(last).Id);

        string? finishedKey = page.IsTruncated ? FindLastFinishedKey(page.Items) : last.Key;
        Position = new BucketPosition { Stage = Position.Stage, After = finishedKey ?? Position.After };
    }

    private async Task<bool> TidyAsync(CancellationToken token)
    {
        bool hasMore = await _tidier.RunSliceAsync(token);
        Position = _tidier.Position;
        if (!hasMore)
        {
            await FinishAsync(token);
        }

        return hasMore;
    }

    private async Task FinishAsync(CancellationToken token)
    {
        if (_removedCount > 0)
        {
            settings.Logger.Expired(target.Record.Name, _removedCount);
        }

        // A pass that had to skip something stays due, so it is repeated within minutes.
        if (_lacksSpace || maintenance.IsSuspended)
        {
            return;
        }

        long nowMs = settings.GetExpiryTimeMs();
        await LifecycleTime.WriteAsync(_bucket, nowMs, token);
        _completedMs = nowMs;
        IsDue = false;
    }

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

        try
        {
            return await bucket.ExpireAsync(item.Key, version.Id, _nowMs, IsDue, token);
        }
        catch (NoSpaceException)
        {
            // A delete marker needs space, which the removal of the other versions may be about to free.
            _lacksSpace = true;
            return false;
        }

        bool IsDue(VersionState state) =>
            rules.Any(rule => rule.IsDue(item.Key, state, candidate.NewerNoncurrentCount, _nowMs, settings.DayMs));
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
        bool isDue = rules.Any(rule => rule.GetAbortTime(upload.Key, template.ModifiedMs, settings.DayMs) <= _nowMs);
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
