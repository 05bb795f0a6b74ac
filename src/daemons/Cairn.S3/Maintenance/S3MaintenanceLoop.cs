using Cairn.Buckets.Catalog;
using Cairn.Buckets.Conversion;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.S3.Hosting;

namespace Cairn.S3.Maintenance;

/// <summary>
/// Decides on which partitions this gateway works. It takes on one that is queued, or that no gateway has surveyed
/// recently. If that keeps it busy, it pauses before it takes on another, so that the other gateways get their share.
/// </summary>
internal sealed class S3MaintenanceLoop(
    MaintenanceSettings settings,
    OperationChannel operations,
    BacklogReporter reporter
) : IDisposable
{
    private static readonly TimeSpan MaxPollInterval = TimeSpan.FromSeconds(10);

    private readonly SliceQueue _garbageQueue = new(settings.Time);
    private readonly SliceQueue _lifecycleQueue = new(settings.Time);

    /// <summary>This gateway's latest visit to each partition.</summary>
    private readonly Dictionary<MaintenancePartition, Visit> _visits = [];

    private TimeSpan PollInterval
    {
        get
        {
            TimeSpan interval = settings.GetInterval(MaintenanceKind.Garbage);
            return interval < MaxPollInterval ? interval : MaxPollInterval;
        }
    }

    public async Task RunAsync(ServiceKeyring keyring, CancellationToken stopping)
    {
        await Task.WhenAll(ConvertAccessKeysAsync(keyring, stopping), RunPartitionsAsync(stopping));
    }

    public void Dispose()
    {
        _garbageQueue.Dispose();
        _lifecycleQueue.Dispose();
    }

    /// <summary>Continues or retries the operation of a partition, or starts one if the partition has work.</summary>
    /// <param name="unfinished">The partition's queued or failed operation, or null.</param>
    internal async Task VisitAsync(
        MaintenancePartition partition,
        OperationRecord? unfinished,
        CancellationToken stopping
    )
    {
        SliceQueue queue = partition.Kind == MaintenanceKind.Garbage ? _garbageQueue : _lifecycleQueue;
        if (unfinished is null)
        {
            // Nothing is removed until a loss of data has been acknowledged.
            if (new BucketMaintenance(settings.Store).IsSuspended)
            {
                return;
            }

            MaintenanceBacklog? idle = await new PartitionProbe(settings, partition, queue).SurveyIfIdleAsync(stopping);
            if (idle is not null)
            {
                await reporter.PublishAsync(partition, idle, stopping);
                return;
            }
        }

        await using OperationRun? run = await TryBecomeRunnerAsync(partition, unfinished);
        if (run is null)
        {
            return;
        }

        MaintenancePass pass = new(settings, partition, queue, reporter, run);
        try
        {
            await run.RunAsync(pass.RunAsync, stopping);
        }
        catch (AdminException e)
        {
            // The pass was canceled or taken over, or it has already reported the buckets that have failed.
            settings.Logger.Deferred("complete the maintenance pass", e.Message);
        }

        if (pass.Backlog is not null)
        {
            await reporter.PublishAsync(partition, pass.Backlog, stopping);
        }
    }

    /// <returns>The visit that has begun, or null if no partition is due.</returns>
    internal async Task<Task?> TryBeginVisitAsync(CancellationToken stopping)
    {
        List<OperationStatus> unfinished;
        try
        {
            // Unlike a start that is refused, a listing adds nothing to the Raft log.
            await reporter.RefreshAsync(stopping);
            unfinished = await operations.ListAsync(new OperationQuery { Unfinished = true }, stopping);
        }
        catch (Exception e) when (!stopping.IsCancellationRequested)
        {
            settings.Options.OnDeferred("maintain the buckets", e);
            return null;
        }

        // The partition that this gateway has not visited for the longest time comes first.
        var partitions = MaintenancePartition.All.OrderBy(p => _visits.GetValueOrDefault(p)?.StartedAt);
        foreach (MaintenancePartition partition in partitions)
        {
            OperationRecord? operation = unfinished.Find(status => BelongsTo(status.Record, partition))?.Record;
            if (IsDue(partition, operation))
            {
                Visit visit = new(settings.Time.GetTimestamp(), VisitOrReportAsync(partition, operation, stopping));
                _visits[partition] = visit;
                return visit.Work;
            }
        }

        return null;
    }

    private static bool BelongsTo(OperationRecord operation, MaintenancePartition partition) =>
        operation.Kind == OperationKind.S3Maintenance && operation.Request.Key == partition.Key;

    private async Task RunPartitionsAsync(CancellationToken stopping)
    {
        try
        {
            while (true)
            {
                Task? visit = await TryBeginVisitAsync(stopping);
                Task pause = Task.Delay(PollInterval, settings.Time, stopping);
                await Task.WhenAny(visit ?? pause, pause);
                stopping.ThrowIfCancellationRequested();
            }
        }
        finally
        {
            // The passes leave their operations to the other gateways before this one exits.
            await Task.WhenAll(_visits.Values.Select(static visit => visit.Work));
        }
    }

    private bool IsDue(MaintenancePartition partition, OperationRecord? operation)
    {
        Visit? last = _visits.GetValueOrDefault(partition);
        if (last is { Work.IsCompleted: false } || operation?.Phase == OperationPhase.Running)
        {
            return false;
        }

        // A visit that has failed may have published nothing, so this gateway also limits its own rate.
        TimeSpan sinceLast = last is null ? TimeSpan.MaxValue : settings.Time.GetElapsedTime(last.StartedAt);
        if (operation?.Phase == OperationPhase.Queued)
        {
            return sinceLast >= PollInterval;
        }

        return sinceLast >= settings.GetInterval(partition.Kind) && !reporter.IsRecent(partition);
    }

    private async Task VisitOrReportAsync(
        MaintenancePartition partition,
        OperationRecord? unfinished,
        CancellationToken stopping
    )
    {
        try
        {
            await VisitAsync(partition, unfinished, stopping);
        }
        catch (Exception) when (stopping.IsCancellationRequested)
        {
            // The pass has stored its checkpoint, from which another gateway continues.
        }
        catch (Exception e)
        {
            settings.Options.OnDeferred("maintain the buckets", e);
        }
    }

    /// <summary>The commands are not canceled, so that a gateway that is stopping can release the pass at once.</summary>
    private async Task<OperationRun?> TryBecomeRunnerAsync(MaintenancePartition partition, OperationRecord? unfinished)
    {
        if (unfinished?.Phase == OperationPhase.Queued)
        {
            return await operations.TryClaimAsync(unfinished, CancellationToken.None);
        }

        try
        {
            return await operations.StartAsync(partition.Request, CancellationToken.None);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.InUse)
        {
            // Another gateway has just started a pass.
            return null;
        }
    }

    private async Task ConvertAccessKeysAsync(ServiceKeyring keyring, CancellationToken stopping)
    {
        while (!await TryConvertAccessKeysAsync(keyring, stopping))
        {
            await Task.Delay(settings.GetInterval(MaintenanceKind.Garbage), settings.Time, stopping);
        }
    }

    /// <summary>Seals the secret keys of release 0.1. A failure must not delay garbage collection.</summary>
    private async Task<bool> TryConvertAccessKeysAsync(ServiceKeyring keyring, CancellationToken stopping)
    {
        try
        {
            await PlainAccessKeys.ConvertAsync(settings.Store.Catalog, GetSealerAsync, AdoptAsync, stopping);
            return true;
        }
        catch (Exception e) when (!stopping.IsCancellationRequested)
        {
            settings.Options.OnDeferred("seal the secret keys of release 0.1", e);
            return false;
        }

        Task AdoptAsync() => keyring.ApproveAsync(new() { Adopts = true }, stopping);

        async Task<SecretSealer> GetSealerAsync()
        {
            ServiceKey key = await keyring.GetCurrentAsync(stopping);
            return key.Seal;
        }
    }

    /// <param name="StartedAt">A timestamp of the monotonic clock.</param>
    /// <param name="Work">It never fails.</param>
    private sealed record Visit(long StartedAt, Task Work);
}
