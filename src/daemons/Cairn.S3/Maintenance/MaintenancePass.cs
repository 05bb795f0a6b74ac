using System.Collections.Concurrent;
using Cairn.Buckets.Maintenance;
using Cairn.Client;
using Cairn.Control;
using Cairn.Maps.Commands;
using Cairn.Messaging.Operations;
using Google.Protobuf;

namespace Cairn.S3.Maintenance;

/// <summary>
/// This gateway's attempt at the operation of one partition. It runs a job for each bucket, and ends when all jobs have
/// ended. While a large or unavailable bucket keeps it running, it starts new jobs for the others at the usual interval.
/// </summary>
/// <remarks>
/// A gateway that has lost its attempt works until its next heartbeat is answered, so two passes can overlap. That is
/// harmless, because each removal is a transaction that checks its entry again.
/// </remarks>
internal sealed class MaintenancePass(
    MaintenanceSettings settings,
    MaintenancePartition partition,
    SliceQueue queue,
    BacklogReporter reporter,
    OperationRun run
)
{
    private const int MaxCursorBytes = 4096;

    private static readonly TimeSpan CheckpointInterval = TimeSpan.FromSeconds(1);

    /// <summary>With shorter rounds, some job might always be running, and the pass would never end.</summary>
    private static readonly TimeSpan MinRound = TimeSpan.FromSeconds(5);

    private readonly BucketMaintenance _maintenance = new(settings.Store);

    /// <summary>The latest job of each bucket, by the bucket's ID.</summary>
    private readonly Dictionary<string, StartedJob> _jobs = [];

    /// <summary>Where the work on each unfinished bucket continues, by the bucket's ID.</summary>
    private readonly ConcurrentDictionary<string, BucketPosition> _positions = new();

    private long _bucketCount;
    private long _runningCount;

    /// <summary>What the jobs have found and not done, or null if none has started. Read it after the pass.</summary>
    public MaintenanceBacklog? Backlog { get; private set; }

    /// <exception cref="AdminException">Some buckets could not be maintained. All others have been.</exception>
    public async Task RunAsync(CancellationToken token)
    {
        LoadCheckpoint();
        using var stopping = CancellationTokenSource.CreateLinkedTokenSource(token);
        try
        {
            await RunRoundsAsync(stopping.Token);
        }
        finally
        {
            await stopping.CancelAsync();
            await WaitForJobsAsync();
            SetCheckpoint();
        }

        string?[] failures = await WaitForJobsAsync();
        string? firstFailure = Array.Find(failures, static failure => failure is not null);
        if (firstFailure is not null)
        {
            throw new AdminException(ErrorCode.Failed, firstFailure);
        }

        run.Outcome = DescribeOutcome();
    }

    /// <summary>Returns the cursor for some positions. If not all fit, it has those that save the most work.</summary>
    internal static MaintenanceCursor CreateCursor(IEnumerable<BucketPosition> positions)
    {
        MaintenanceCursor cursor = new();
        foreach (BucketPosition position in positions.OrderByDescending(static position => position.Slices))
        {
            cursor.Buckets.Add(position);
            if (cursor.CalculateSize() > MaxCursorBytes)
            {
                cursor.Buckets.RemoveAt(cursor.Buckets.Count - 1);
                break;
            }
        }

        return cursor;
    }

    /// <summary>Whether the same slice is likely to succeed later. Only other slices can free space.</summary>
    private static bool IsOutage(Exception failure) =>
        failure is CairnException { IsTransient: true, Status: not CairnStatus.IoError } and not NoSpaceException;

    private async Task RunRoundsAsync(CancellationToken token)
    {
        while (!_maintenance.IsSuspended)
        {
            await StartJobsAsync(token);
            bool haveAllEnded = await WaitForRoundAsync(token);
            Backlog = BacklogReporter.Sum(_jobs.Values.Select(static started => started.Job.Backlog));
            if (haveAllEnded)
            {
                return;
            }

            await reporter.PublishAsync(partition, Backlog, token);
        }
    }

    /// <summary>Starts a job for each bucket that has no running one, and forgets the buckets that no longer exist.</summary>
    private async Task StartJobsAsync(CancellationToken token)
    {
        List<MaintainedBucket> buckets = await _maintenance
            .ListAsync(settings.Store.NowMs, token)
            .Where(partition.Contains)
            .ToListAsync(token);

        string[] endedIds = [.. _jobs.Keys.Where(id => _jobs[id].Result.IsCompleted)];
        foreach (string id in endedIds)
        {
            _jobs.Remove(id);
        }

        foreach (string id in _positions.Keys.Except(buckets.Select(static bucket => bucket.Record.Id)))
        {
            _positions.TryRemove(id, out _);
        }

        Volatile.Write(ref _bucketCount, buckets.Count);
        foreach (MaintainedBucket bucket in buckets.Where(bucket => !_jobs.ContainsKey(bucket.Record.Id)))
        {
            BucketPosition? start = _positions.GetValueOrDefault(bucket.Record.Id);
            IMaintenanceJob job = partition.CreateJob(settings, _maintenance, bucket, start);
            _jobs.Add(bucket.Record.Id, new StartedJob(job, RunJobAsync(bucket.Record, job, token)));
        }
    }

    /// <returns>Whether all jobs have ended. If not, it is time to start further ones.</returns>
    private async Task<bool> WaitForRoundAsync(CancellationToken token)
    {
        long startedAt = settings.Time.GetTimestamp();
        Task allEnded = WaitForJobsAsync();
        while (true)
        {
            await allEnded
                .WaitAsync(CheckpointInterval, settings.Time, token)
                .ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

            // A cancellation ends the jobs too, so it is checked after their state has been read.
            bool haveAllEnded = allEnded.IsCompleted;
            token.ThrowIfCancellationRequested();
            if (haveAllEnded)
            {
                return true;
            }

            SetCheckpoint();
            TimeSpan elapsed = settings.Time.GetElapsedTime(startedAt);
            if (elapsed >= MinRound && elapsed >= settings.GetInterval(partition.Kind))
            {
                return false;
            }
        }
    }

    private Task<string?[]> WaitForJobsAsync() => Task.WhenAll(_jobs.Values.Select(static started => started.Result));

    /// <returns>What has failed, or null. The task itself never fails.</returns>
    private async Task<string?> RunJobAsync(BucketRecord bucket, IMaintenanceJob job, CancellationToken token)
    {
        Interlocked.Increment(ref _runningCount);
        try
        {
            await queue.RunAsync(sliceToken => SurveySliceAsync(job, sliceToken), token);
            if (job.IsDue)
            {
                await queue.RunAsync(sliceToken => RunSliceAsync(bucket, job, sliceToken), token);
            }

            _positions.TryRemove(bucket.Id, out _);
            return null;
        }
        catch (Exception) when (token.IsCancellationRequested)
        {
            // The position remains for the next attempt.
            return null;
        }
        catch (Exception e)
        {
            return RecordFailure(bucket, e);
        }
        finally
        {
            Interlocked.Decrement(ref _runningCount);
        }
    }

    private async Task<bool> SurveySliceAsync(IMaintenanceJob job, CancellationToken token)
    {
        bool hasMore = await job.SurveySliceAsync(token);
        ReportProgress();
        return hasMore;
    }

    private async Task<bool> RunSliceAsync(BucketRecord bucket, IMaintenanceJob job, CancellationToken token)
    {
        bool hasMore = await job.RunSliceAsync(token);
        long earlierSlices = _positions.GetValueOrDefault(bucket.Id)?.Slices ?? 0;
        _positions[bucket.Id] = new BucketPosition(job.Position) { BucketId = bucket.Id, Slices = earlierSlices + 1 };
        ReportProgress();
        return hasMore;
    }

    private void ReportProgress()
    {
        long total = Volatile.Read(ref _bucketCount);
        long done = Math.Max(0, total - Volatile.Read(ref _runningCount));
        run.Report(done, total, _maintenance.CollectedBytes);
    }

    /// <returns>The message for the operation, or null if the failure is harmless.</returns>
    private string? RecordFailure(BucketRecord bucket, Exception failure)
    {
        // Damage can last, and the entries before it must still be maintained meanwhile.
        if (!IsOutage(failure))
        {
            _positions.TryRemove(bucket.Id, out _);
        }

        if (BucketMaintenance.IsHarmless(failure))
        {
            return null;
        }

        string what =
            partition.Kind == MaintenanceKind.Garbage
                ? $"collect garbage in the bucket '{bucket.Name}'"
                : $"complete the lifecycle pass of the bucket '{bucket.Name}'";
        settings.Options.OnDeferred(what, failure);
        return $"cannot {what}: {failure.Message}";
    }

    private void LoadCheckpoint()
    {
        try
        {
            foreach (BucketPosition position in MaintenanceCursor.Parser.ParseFrom(run.Checkpoint.Cursor).Buckets)
            {
                _positions[position.BucketId] = position;
            }
        }
        catch (InvalidProtocolBufferException e)
        {
            // Every retry would inherit this checkpoint, and without it the jobs merely repeat some work.
            settings.Options.OnDeferred("read the checkpoint of a maintenance pass", e);
        }
    }

    private void SetCheckpoint()
    {
        ByteString cursor = CreateCursor(_positions.Values).ToByteString();
        if (cursor != run.Checkpoint.Cursor)
        {
            run.SetCheckpoint(new OperationCheckpoint { Cursor = cursor });
        }
    }

    private string DescribeOutcome()
    {
        if (_maintenance.IsSuspended)
        {
            return "stopped because data was lost; see 'cairn health detail'";
        }

        return partition.Kind == MaintenanceKind.Garbage
            ? $"collected {_maintenance.CollectedEntries} garbage entries in {_bucketCount} bucket(s)"
            : $"applied the lifecycle rules that were due in {_bucketCount} bucket(s)";
    }

    /// <param name="Result">The result of <see cref="RunJobAsync"/>.</param>
    private sealed record StartedJob(IMaintenanceJob Job, Task<string?> Result);
}
