using Cairn.Client;
using Cairn.S3.Config;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>Collects garbage and applies lifecycle rules, in one gateway at a time.</summary>
/// <param name="dayMs">The length of a day in lifecycle rules. They are applied four times a day.</param>
internal sealed class S3MaintenanceLoop(
    BucketStore store,
    BucketOptions options,
    long dayMs,
    TimeProvider time,
    ILogger logger
)
{
    private const string LastLifecycle = "lifecycle";

    private readonly BucketMaintenance _maintenance = new(store);

    public static TimeSpan GetInterval(TimeSpan garbageDelay, TimeSpan day) =>
        TimeSpan.FromMilliseconds(
            Math.Clamp(Math.Min(garbageDelay.TotalMilliseconds, day.TotalMilliseconds) / 4, 100, 300_000)
        );

    public async Task RunAsync(CancellationToken stopping)
    {
        using PeriodicTimer timer = new(GetInterval(options.GarbageDelay, TimeSpan.FromMilliseconds(dayMs)), time);
        do
        {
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

    private async Task RunPassAsync(CancellationToken token)
    {
        long nowMs = await _maintenance.AdvanceClockAsync(token);
        bool isLifecycleDue = Math.Abs(nowMs - await _maintenance.ReadTimeAsync(LastLifecycle, token)) >= dayMs / 4;
        await _maintenance.RunAsync(
            nowMs,
            isLifecycleDue ? bucket => ApplyLifecycleAsync(bucket, nowMs, token) : null,
            token
        );
        await (isLifecycleDue ? _maintenance.WriteTimeAsync(LastLifecycle, nowMs, token) : Task.CompletedTask);
    }

    private async Task ApplyLifecycleAsync(Bucket bucket, long nowMs, CancellationToken token)
    {
        long count = 0;
        foreach (ListingKind kind in (ListingKind[])[ListingKind.Uploads, ListingKind.Versions])
        {
            (string Key, int Newer) history = ("", 0);
            for (ListingQuery? query = new(kind, 1000); query is not null; )
            {
                // A pass over a large bucket takes long, and must stop when a rule is removed.
                BucketRecord? current = await (await store.Catalog.GetViewAsync()).FindBucketAsync(
                    bucket.Record.Name,
                    token
                );
                LifecycleRule[] rules = current?.Id == bucket.Record.Id ? BucketConfig.Of(current).Lifecycle : [];
                if (!rules.Any(rule => kind == ListingKind.Uploads || rule.ExpiresVersions))
                {
                    break;
                }

                bucket = store.Open(current!);
                BucketListing page = await bucket.ListAsync(query, token);
                List<(ListedItem Item, int Newer)> items = [];
                foreach (ListedItem item in page.Items)
                {
                    history = (item.Key, item.Key == history.Key ? history.Newer : 0);
                    items.Add((item, item.IsLatest ? 0 : history.Newer++));
                }

                await Parallel.ForEachAsync(
                    items.GroupBy(static next => next.Item.Key),
                    new ParallelOptions { MaxDegreeOfParallelism = 8, CancellationToken = token },
                    async (versions, _) =>
                    {
                        // The oldest first, so that a delete marker is alone by the time it is examined.
                        foreach ((ListedItem item, int newer) in versions.Reverse())
                        {
                            Interlocked.Add(
                                ref count,
                                await ExpireAsync(bucket, rules, item, newer, nowMs, token) ? 1 : 0
                            );
                        }
                    }
                );
                query = page.IsTruncated
                    ? query with
                    {
                        AfterKey = page.Items[^1].Key,
                        AfterId = page.Items[^1].Object!.Id,
                    }
                    : null;
            }
        }

        if (count > 0)
        {
            logger.Expired(bucket.Record.Name, count);
        }
    }

    private async Task<bool> ExpireAsync(
        Bucket bucket,
        LifecycleRule[] rules,
        ListedItem item,
        int newer,
        long nowMs,
        CancellationToken token
    )
    {
        ObjectRecord listed = item.Object!;
        bool IsDue(VersionState state) => rules.Any(rule => rule.IsDue(item.Key, state, newer, nowMs, dayMs));
        if (item.Initiator == "")
        {
            return IsDue(new(listed, item.IsLatest, IsOnly: true))
                && await bucket.ExpireAsync(item.Key, listed.Id, nowMs, IsDue, token);
        }

        try
        {
            bool isDue = rules.Any(rule => rule.GetAbortTime(item.Key, listed.ModifiedMs, dayMs) <= nowMs);
            await (isDue ? bucket.Uploads.AbortIfOpenAsync(item.Key, listed.Id, token) : Task.CompletedTask);
            return isDue;
        }
        catch (S3Exception e) when (e.Error == NoSuchUpload)
        {
            return false;
        }
    }
}
