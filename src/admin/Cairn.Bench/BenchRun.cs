namespace Cairn.Bench;

/// <summary>
/// Keeps a fixed number of operations in flight for a given time and measures each one. Each in-flight slot has its own
/// loop.
/// </summary>
internal sealed class BenchRun(BenchOptions options, TimeProvider time)
{
    private const int MaxSeconds = 3600;

    private readonly LatencyHistogram _latencies = new();
    private readonly long[] _completedBySecond = new long[MaxSeconds];
    private readonly Lock _gate = new();
    private readonly long[] _completedByThread = new long[options.Threads];
    private readonly TaskCompletionSource _measurementStarted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long _latestOperation = -1;
    private long _completedCount;
    private long _operationLimit = long.MaxValue;

    // These are timestamps of the TimeProvider. The end is long.MaxValue during the warm-up, and if there is no limit.
    private long _startedAt;
    private long _endsAt = long.MaxValue;
    private long _lastCompletedAt;

    private long _longestStallTicks;

    /// <summary>The numbers of the operations that failed.</summary>
    public HashSet<long> FailedOperations { get; } = [];

    public string? FirstError { get; private set; }

    /// <summary>The number of operations started, including the warm-up.</summary>
    public long StartedCount => Math.Min(Interlocked.Read(ref _latestOperation) + 1, _operationLimit);

    /// <summary>The number of operations measured.</summary>
    public long CompletedCount => Interlocked.Read(ref _completedCount);

    /// <summary>Runs the warm-up, if there is one, and then the measurement. Call it only once.</summary>
    /// <param name="work">The name of the workload in the report, such as "write".</param>
    /// <param name="operationLimit">The number of operations, or long.MaxValue to run until the time is up.</param>
    /// <param name="operation">Performs one operation, given the worker index and the operation number.</param>
    /// <param name="meter">
    /// Notified when the measurement begins and ends, or null to skip measuring resource usage.
    /// </param>
    public async Task<BenchReport> RunAsync(
        string work,
        long operationLimit,
        Func<int, long, Task> operation,
        ResourceUsageMeter? meter,
        CancellationToken cancellationToken
    )
    {
        _operationLimit = operationLimit;

        // The workers of the warm-up keep running into the measurement. Without a warm-up, they start after it begins.
        bool hasWarmUp = options.WarmUp > TimeSpan.Zero;
        Task[] workers = [];
        if (hasWarmUp)
        {
            workers = StartWorkers(operation, cancellationToken);
            await Task.Delay(options.WarmUp, time, cancellationToken);
        }

        if (meter is not null)
        {
            await meter.BeginAsync(cancellationToken);
        }

        long startedAt = StartMeasurement();
        if (!hasWarmUp)
        {
            workers = StartWorkers(operation, cancellationToken);
        }

        await Task.WhenAll(workers);
        TimeSpan elapsed = time.GetElapsedTime(startedAt);

        IReadOnlyList<ProcessResourceUsage> resourceUsage = [];
        if (meter is not null)
        {
            resourceUsage = await meter.EndAsync(CompletedCount, cancellationToken);
        }

        return CreateReport(work, elapsed, resourceUsage);
    }

    /// <summary>Ends the warm-up, and returns the timestamp at which the measurement started.</summary>
    private long StartMeasurement()
    {
        long now = time.GetTimestamp();
        long endsAt = long.MaxValue;
        if (options.Duration > TimeSpan.Zero)
        {
            endsAt = now + (long)(options.Duration.TotalSeconds * time.TimestampFrequency);
        }

        Volatile.Write(ref _startedAt, now);
        Volatile.Write(ref _lastCompletedAt, now);
        Volatile.Write(ref _endsAt, endsAt);
        _measurementStarted.SetResult();
        return now;
    }

    private BenchReport CreateReport(string work, TimeSpan elapsed, IReadOnlyList<ProcessResourceUsage> resourceUsage)
    {
        BenchReport report = BenchReport.Create(
            work,
            options,
            elapsed,
            CompletedCount,
            _latencies,
            resourceUsage,
            _completedByThread
        );
        int wholeSeconds = (int)Math.Min(elapsed.TotalSeconds, MaxSeconds);
        return report with
        {
            Errors = FailedOperations.Count,
            FirstError = FirstError,
            LongestStallMs = Math.Round(1000.0 * _longestStallTicks / time.TimestampFrequency, 2),
            OpsBySecond = _completedBySecond[..wholeSeconds],
        };
    }

    private Task[] StartWorkers(Func<int, long, Task> operation, CancellationToken cancellationToken)
    {
        Task StartWorker(int worker) =>
            Task.Run(() => RunWorkerAsync(worker, operation, cancellationToken), cancellationToken);

        return [.. Enumerable.Range(0, options.InFlight).Select(StartWorker)];
    }

    /// <summary>
    /// Performs one operation after another, until the time is up or none remain. Operations that begin during the
    /// warm-up are not measured. The worker's results are added to the run's totals at the end.
    /// </summary>
    private async Task RunWorkerAsync(int worker, Func<int, long, Task> operation, CancellationToken cancellationToken)
    {
        LatencyHistogram latencies = new();
        bool isMeasuring = false;
        while (true)
        {
            // Here isMeasuring still describes the previous operation, so the time limit applies only once this worker
            // has begun a measured one.
            long beganAt = time.GetTimestamp();
            if (isMeasuring && IsTimeUp(beganAt))
            {
                break;
            }

            cancellationToken.ThrowIfCancellationRequested();
            isMeasuring = IsWarmUpOver();
            if (!TryTakeOperationNumber(out long operationNumber))
            {
                break;
            }

            try
            {
                await operation(worker, operationNumber);
                if (isMeasuring)
                {
                    RecordCompletion();
                    latencies.Add(time.GetElapsedTime(beganAt));
                }
            }
            catch (IOException e)
            {
                RecordFailure(operationNumber, e.Message);
            }
        }

        AddToTotals(worker, latencies);
    }

    private bool IsTimeUp(long timestamp) => timestamp >= Volatile.Read(ref _endsAt);

    private bool IsWarmUpOver() => _measurementStarted.Task.IsCompleted;

    /// <summary>Draws the next number from the counter that all workers share.</summary>
    /// <returns>False if no operations remain.</returns>
    private bool TryTakeOperationNumber(out long number)
    {
        number = Interlocked.Increment(ref _latestOperation);
        return number < _operationLimit;
    }

    /// <summary>Adds a worker's measured operations to the totals of the run and of the worker's client.</summary>
    private void AddToTotals(int worker, LatencyHistogram latencies)
    {
        lock (_gate)
        {
            _latencies.Add(latencies);
            _completedByThread[worker % options.Threads] += latencies.Count;
        }
    }

    private void RecordCompletion()
    {
        long now = time.GetTimestamp();
        long previousCompletion = Interlocked.Exchange(ref _lastCompletedAt, now);
        Interlocked.Increment(ref _completedCount);

        long second = (now - Volatile.Read(ref _startedAt)) / time.TimestampFrequency;
        if (second < MaxSeconds)
        {
            Interlocked.Increment(ref _completedBySecond[second]);
        }

        // Workers can race to update the longest stall. That can lose a microsecond, but never a stall.
        long stallTicks = now - previousCompletion;
        if (stallTicks > Interlocked.Read(ref _longestStallTicks))
        {
            Interlocked.Exchange(ref _longestStallTicks, stallTicks);
        }
    }

    private void RecordFailure(long number, string message)
    {
        lock (_gate)
        {
            FailedOperations.Add(number);
            FirstError ??= message;
        }
    }
}
