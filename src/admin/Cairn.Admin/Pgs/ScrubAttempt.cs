using System.Collections;
using Cairn.Admin.Connection;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Cairn.Volumes.Operations;
using Google.Protobuf;

namespace Cairn.Admin.Pgs;

/// <summary>
/// One attempt at a scrub or a repair. Its checkpoint has a bit for each PG of the request that was found consistent.
/// The next attempt scrubs all others, so its result includes every error.
/// </summary>
internal sealed class ScrubAttempt(MonitorConnection monitors, OperationRequest request, OperationRun run)
{
    private const int MaxListedPgs = 8;

    /// <summary>A checkpoint has no room for more.</summary>
    private const int MaxRememberedPgs = 32_768;

    private static readonly TimeSpan FirstPollInterval = TimeSpan.FromMilliseconds(300);
    private static readonly TimeSpan LaterPollInterval = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan RecheckInterval = TimeSpan.FromSeconds(15);

    private ScrubResult? _result;

    /// <summary>Whether a user receives the errors of this attempt.</summary>
    public bool HasCaller { get; init; }

    /// <summary>The time after which the operation is left to the cluster, or zero for no limit.</summary>
    public TimeSpan Timeout { get; init; }

    /// <summary>Runs the attempt, and records how it has ended.</summary>
    public async Task<ScrubResult> RunAsync(CancellationToken token)
    {
        run.ClassifyError = ClassifyError;
        try
        {
            await run.RunAsync(ScrubAsync, token);
        }
        catch (AdminException) when (_result is not null)
        {
            // The result has the errors that were found.
        }

        return _result!;
    }

    private OperationPhase ClassifyError(Exception error)
    {
        // Inconsistent PGs have their own health check, so they leave no failed operation behind.
        bool isCallerRefused = HasCaller && error is AdminException { Reason: ErrorCode.PermissionDenied };
        if (_result is not null || isCallerRefused)
        {
            return OperationPhase.Aborted;
        }

        bool hasTimedOut = error is AdminException { Reason: ErrorCode.TimedOut };
        return hasTimedOut ? OperationPhase.Interrupted : RunningJob.ClassifyError(error);
    }

    private async Task ScrubAsync(CancellationToken token)
    {
        long started = monitors.Time.GetTimestamp();
        ScrubDepth depth = ScrubRequests.GetDepth(request);
        bool isDeep = depth >= ScrubDepth.Deep;
        PgId[] pgs = ScrubRequests.GetPgs(request);
        ScrubTracker tracker = new(monitors, isDeep, repair: depth == ScrubDepth.Repair, pgs);

        BitArray isConsistent = new(run.Checkpoint.Cursor.ToByteArray()) { Length = pgs.Length };
        tracker.Consistent.UnionWith(pgs.Where((_, index) => isConsistent[index]));
        tracker.Waiting.ExceptWith(tracker.Consistent);
        await WaitForScrubsAsync(tracker, pgs, token);

        double seconds = monitors.Time.GetElapsedTime(started).TotalSeconds;
        _result = new ScrubResult(isDeep, tracker.CompletedCount, tracker.Inconsistent, tracker.Errors, seconds);
        string work = $"scrubbed {tracker.CompletedCount} PG(s)";
        if (tracker.Errors > 0)
        {
            string examples = string.Join(", ", tracker.Inconsistent.Take(MaxListedPgs));
            throw new AdminException(
                ErrorCode.DataCorrupt,
                $"{work}: {tracker.Errors} error(s) remain in {tracker.Inconsistent.Count} PG(s), "
                    + $"including {examples}; see 'cairn health detail'"
            );
        }

        int removed = pgs.Length - tracker.CompletedCount;
        run.Outcome = removed == 0 ? $"{work}: no errors" : $"{work}: no errors; {removed} PG(s) no longer exist";
    }

    /// <summary>Each round sends the requests that are due, collects the finished scrubs, and explains delays.</summary>
    private async Task WaitForScrubsAsync(ScrubTracker tracker, PgId[] pgs, CancellationToken token)
    {
        long started = monitors.Time.GetTimestamp();
        ScrubDelayReporter delays = new(monitors.Notify);
        run.GetWaitReason = () => delays.WaitReason;
        using OsdAdminClients admins = new(monitors);

        ReportProgress(tracker, pgs);
        while (tracker.Waiting.Count > 0)
        {
            TimeSpan elapsed = monitors.Time.GetElapsedTime(started);
            ThrowIfTimedOut(tracker, elapsed);

            int waitingBefore = tracker.Waiting.Count;
            await tracker.RequestScrubAsync(admins, RecheckInterval, token);
            await Task.Delay(elapsed < RecheckInterval ? FirstPollInterval : LaterPollInterval, monitors.Time, token);
            await tracker.CollectResultsAsync(token);
            await delays.ReportAsync([.. tracker.WaitingStats], () => monitors.GetMapAsync(token));

            if (tracker.Waiting.Count < waitingBefore)
            {
                ReportProgress(tracker, pgs);
            }
            else if (tracker.IsAnyPgScrubbing)
            {
                // One large PG can take longer than an operation may go without progress.
                run.ReportStep();
            }
        }
    }

    private void ThrowIfTimedOut(ScrubTracker tracker, TimeSpan elapsed)
    {
        if (Timeout > TimeSpan.Zero && elapsed > Timeout)
        {
            throw new AdminException(
                ErrorCode.TimedOut,
                $"{tracker.Waiting.Count} PG(s) were not scrubbed within {UnitFormatter.FormatDuration(Timeout)}: "
                    + $"{string.Join(", ", tracker.Waiting.Take(MaxListedPgs))}. The operation continues; "
                    + $"run 'cairn operation wait {run.Id}' or 'cairn operation cancel {run.Id}'"
            );
        }
    }

    private void ReportProgress(ScrubTracker tracker, PgId[] pgs)
    {
        run.Report(done: pgs.Length - tracker.Waiting.Count, pgs.Length, bytes: 0);

        bool[] isConsistent = [.. pgs.Take(MaxRememberedPgs).Select(tracker.Consistent.Contains)];
        byte[] cursor = new byte[(isConsistent.Length + 7) / 8];
        new BitArray(isConsistent).CopyTo(cursor, 0);
        run.SetCheckpoint(new OperationCheckpoint { Cursor = ByteString.CopyFrom(cursor) });
    }
}
