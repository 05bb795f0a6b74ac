using System.Collections.Concurrent;
using Cairn.Buckets.Maintenance;
using Cairn.Client;
using Cairn.Metrics;

namespace Cairn.S3.Maintenance;

/// <summary>
/// Knows the latest backlog of each partition, whichever gateway has measured it, and reports it in metrics and health.
/// While the stored backlogs are unavailable, it has only what this gateway has measured. Thread-safe.
/// </summary>
internal sealed class BacklogReporter(MaintenanceSettings settings)
{
    private const long GarbageOverdueMs = 6 * TimeSpan.MillisecondsPerHour;
    private const long LifecycleOverdueMs = 2 * TimeSpan.MillisecondsPerDay;

    /// <summary>Maintenance waits no longer for the stored backlogs, because their PG may be inactive.</summary>
    private static readonly TimeSpan StoreTimeout = TimeSpan.FromSeconds(2);

    private static readonly string[] Keys = [.. MaintenancePartition.All.Select(static partition => partition.Key)];

    private readonly BacklogStore _stored = new(settings.Store);
    private readonly ConcurrentDictionary<string, MaintenanceBacklog> _latest = new();

    private long NowMs => settings.Store.NowMs;

    public static MaintenanceBacklog Sum(IEnumerable<MaintenanceBacklog> backlogs)
    {
        MaintenanceBacklog total = new();
        foreach (MaintenanceBacklog backlog in backlogs)
        {
            total.Count += backlog.Count;
            total.Bytes += backlog.Bytes;
            bool isOldest = backlog.OldestMs != 0 && (total.OldestMs == 0 || backlog.OldestMs < total.OldestMs);
            if (isOldest)
            {
                total.OldestMs = backlog.OldestMs;
                total.OldestBucket = backlog.OldestBucket;
            }
        }

        return total;
    }

    /// <summary>Whether any gateway has surveyed a partition within the interval of its kind.</summary>
    public bool IsRecent(MaintenancePartition partition) =>
        GetDistanceMs(_latest.GetValueOrDefault(partition.Key))
        < settings.GetInterval(partition.Kind).TotalMilliseconds;

    /// <summary>Reads what the other gateways have measured.</summary>
    public Task RefreshAsync(CancellationToken stopping)
    {
        return UseStoreAsync(ReadAsync, stopping);

        async Task ReadAsync(CancellationToken token)
        {
            foreach ((string key, MaintenanceBacklog stored) in await _stored.ReadAsync(Keys, token))
            {
                _latest.AddOrUpdate(key, stored, (_, known) => ChooseCloserToNow(known, stored));
            }
        }
    }

    /// <summary>Records what this gateway has just measured.</summary>
    public Task PublishAsync(MaintenancePartition partition, MaintenanceBacklog backlog, CancellationToken stopping)
    {
        MaintenanceBacklog measured = new(backlog) { MeasuredMs = NowMs };
        _latest[partition.Key] = measured;
        return UseStoreAsync(token => _stored.WriteAsync(partition.Key, measured, token), stopping);
    }

    /// <summary>Describes the work that is overdue.</summary>
    public IEnumerable<string> ListProblems()
    {
        // DATA_LOST already says that maintenance waits for the administrator.
        if (new BucketMaintenance(settings.Store).IsSuspended)
        {
            yield break;
        }

        MaintenanceBacklog garbage = GetTotal(MaintenanceKind.Garbage);
        double garbageAgeMs = GetAgeMs(garbage, NowMs);
        if (garbageAgeMs > GarbageOverdueMs)
        {
            yield return $"garbage collection in the bucket '{garbage.OldestBucket}' is {FormatHours(garbageAgeMs)} "
                + "behind; see 'cairn s3 gc status', and catch up with 'cairn s3 gc run'";
        }

        MaintenanceBacklog lifecycle = GetTotal(MaintenanceKind.Lifecycle);
        double lifecycleAgeMs = GetAgeMs(lifecycle, settings.GetExpiryTimeMs());
        if (lifecycleAgeMs > LifecycleOverdueMs)
        {
            yield return $"no lifecycle pass of the bucket '{lifecycle.OldestBucket}' has been completed for "
                + $"{FormatHours(lifecycleAgeMs)}; free space if the cluster is full, or see 'cairn operation ls'";
        }
    }

    /// <summary>Adds the backlog of the whole cluster, so every gateway exports about the same values.</summary>
    public void AddTo(MetricPage page)
    {
        MaintenanceBacklog garbage = GetTotal(MaintenanceKind.Garbage);
        page.AddGauge("cairn_s3_gc_due_entries", "Garbage entries that are due.").Add(garbage.Count);
        page.AddGauge("cairn_s3_gc_due_bytes", "Size of the garbage that is due.").Add(garbage.Bytes);
        page.AddGauge("cairn_s3_gc_oldest_due_seconds", "Time since the oldest garbage became due.")
            .Add(GetAgeMs(garbage, NowMs) / 1000);

        MaintenanceBacklog lifecycle = GetTotal(MaintenanceKind.Lifecycle);
        page.AddGauge("cairn_s3_lifecycle_due_buckets", "Buckets whose lifecycle pass is due.").Add(lifecycle.Count);
        page.AddGauge("cairn_s3_lifecycle_oldest_pass_seconds", "Longest time since a bucket completed a pass.")
            .Add(GetAgeMs(lifecycle, settings.GetExpiryTimeMs()) / 1000);
    }

    private static double GetAgeMs(MaintenanceBacklog backlog, long nowMs) =>
        backlog.OldestMs == 0 ? 0 : Math.Max(0, (double)nowMs - backlog.OldestMs);

    private static string FormatHours(double ms) => $"{(long)(ms / TimeSpan.MillisecondsPerHour)} hours";

    private MaintenanceBacklog GetTotal(MaintenanceKind kind)
    {
        var partitions = MaintenancePartition.All.Where(partition => partition.Kind == kind);
        return Sum(
            partitions.Select(partition => _latest.GetValueOrDefault(partition.Key) ?? new MaintenanceBacklog())
        );
    }

    /// <summary>A time in the future comes from a wrong clock or from a thief, and must not count as recent.</summary>
    private double GetDistanceMs(MaintenanceBacklog? backlog) => Math.Abs((double)NowMs - (backlog?.MeasuredMs ?? 0));

    private MaintenanceBacklog ChooseCloserToNow(MaintenanceBacklog known, MaintenanceBacklog stored) =>
        GetDistanceMs(stored) < GetDistanceMs(known) ? stored : known;

    private async Task UseStoreAsync(Func<CancellationToken, Task> use, CancellationToken stopping)
    {
        using CancellationTokenSource timeout = new(StoreTimeout, settings.Time);
        using var limited = CancellationTokenSource.CreateLinkedTokenSource(stopping, timeout.Token);
        try
        {
            await use(limited.Token);
        }
        catch (OperationCanceledException) when (!stopping.IsCancellationRequested)
        {
            // The monitors report an inactive PG. Until it returns, each gateway surveys all partitions itself.
        }
        catch (CairnException e)
        {
            settings.Options.OnDeferred("share the backlog of maintenance", e);
        }
    }
}
