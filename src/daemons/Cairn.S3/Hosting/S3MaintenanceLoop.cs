using Cairn.Buckets.Catalog;
using Cairn.Buckets.Conversion;
using Cairn.Common;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Microsoft.Extensions.Logging;

namespace Cairn.S3.Hosting;

/// <summary>
/// Decides when this gateway runs a <see cref="MaintenancePass"/>. Each pass is an operation, and all have the same
/// key, so the monitors let one gateway at a time run one.
/// </summary>
/// <param name="dayMs">The length of a day in lifecycle rules. They are applied four times a day.</param>
internal sealed class S3MaintenanceLoop(
    BucketStore store,
    OperationChannel operations,
    BucketOptions options,
    long dayMs,
    ILogger logger
)
{
    public const int PassesPerPeriod = 4;

    private const int MinIntervalMs = 100;
    private const int MaxIntervalMs = 300_000;

    private readonly BucketMaintenance _maintenance = new(store);
    private readonly TimeSpan _interval = GetInterval(options.GarbageDelay, TimeSpan.FromMilliseconds(dayMs));

    internal static OperationRequest Request =>
        new()
        {
            Kind = OperationKind.S3Maintenance,
            Key = "all buckets",
            Successor = OperationSuccessor.Service,
            Expendable = true,
        };

    /// <summary>Returns the time between two passes.</summary>
    public static TimeSpan GetInterval(TimeSpan garbageDelay, TimeSpan day)
    {
        double periodMs = Math.Min(garbageDelay.TotalMilliseconds, day.TotalMilliseconds);
        double intervalMs = Math.Clamp(periodMs / PassesPerPeriod, MinIntervalMs, MaxIntervalMs);
        return TimeSpan.FromMilliseconds(intervalMs);
    }

    public async Task RunAsync(ServiceKeyring keyring, CancellationToken stopping)
    {
        using PeriodicTimer timer = new(_interval, operations.Time);
        bool areKeysConverted = false;
        do
        {
            if (!areKeysConverted)
            {
                areKeysConverted = await TryConvertAccessKeysAsync(keyring, stopping);
            }

            try
            {
                await RunPassIfDueAsync(stopping);
            }
            catch (Exception e) when (!stopping.IsCancellationRequested)
            {
                options.OnDeferred("maintain the buckets", e);
            }
        } while (await timer.WaitForNextTickAsync(stopping));
    }

    /// <summary>Continues the pass that another gateway has left, or runs a new one if it is time for that.</summary>
    internal async Task RunPassIfDueAsync(CancellationToken stopping)
    {
        // A gateway may advance the clock in proportion to the time since it last did. So it also does that while
        // others run the passes, or a wrong clock could later make it jump by weeks.
        long nowMs = await _maintenance.AdvanceClockAsync(stopping);

        await using OperationRun? run = await TryBecomeRunnerAsync(stopping);
        if (run is null)
        {
            return;
        }

        try
        {
            MaintenancePass pass = new(store, options, run, nowMs, dayMs, logger);
            await run.RunAsync(pass.RunAsync, stopping);
        }
        catch (AdminException e)
        {
            // The pass was canceled or taken over, or it has already reported the buckets that have failed.
            logger.Deferred("complete the maintenance pass", e.Message);
        }
    }

    private async Task<OperationRun?> TryBecomeRunnerAsync(CancellationToken stopping)
    {
        // Unlike a start that is refused, a listing adds nothing to the Raft log.
        List<OperationStatus> all = await operations.ListAsync(new OperationQuery(), stopping);
        OperationRecord? latest = all.FindLast(static o => o.Record.Kind == OperationKind.S3Maintenance)?.Record;

        // The following commands are not canceled, so that a gateway that is stopping can release the pass at once.
        if (latest?.Phase == OperationPhase.Queued)
        {
            return await operations.TryClaimAsync(latest, CancellationToken.None);
        }

        if (latest is not null && IsRunningOrRecent(latest))
        {
            return null;
        }

        try
        {
            return await operations.StartAsync(Request, CancellationToken.None);
        }
        catch (AdminException e) when (e.Reason == ErrorCode.InUse)
        {
            // Another gateway has just started a pass.
            return null;
        }
    }

    /// <summary>
    /// Limits all gateways together to two passes per interval. With a limit of one, a single gateway would skip a pass
    /// whenever its previous one had started a little late.
    /// </summary>
    private bool IsRunningOrRecent(OperationRecord pass)
    {
        long lastActiveMs = Math.Max(pass.StartedUnixMs, pass.EndedUnixMs);
        bool isRecent = Math.Abs(store.NowMs - lastActiveMs) < _interval.TotalMilliseconds / 2;
        return pass.Phase == OperationPhase.Running || isRecent;
    }

    /// <summary>Seals the secret keys of release 0.1. A failure must not delay garbage collection.</summary>
    private async Task<bool> TryConvertAccessKeysAsync(ServiceKeyring keyring, CancellationToken stopping)
    {
        try
        {
            await PlainAccessKeys.ConvertAsync(store.Catalog, GetSealerAsync, AdoptAsync, stopping);
            return true;
        }
        catch (Exception e) when (!stopping.IsCancellationRequested)
        {
            options.OnDeferred("seal the secret keys of release 0.1", e);
            return false;
        }

        Task AdoptAsync() => keyring.ApproveAsync(new() { Adopts = true }, stopping);

        async Task<SecretSealer> GetSealerAsync()
        {
            ServiceKey key = await keyring.GetCurrentAsync(stopping);
            return key.Seal;
        }
    }
}
