using System.Globalization;

namespace Cairn.Admin.Bench;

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
    private long _next = -1;
    private long _done;
    private long _last = long.MaxValue;
    private long _started;
    private long _lastCompletedAt;
    private long _longestStallTicks;

    /// <summary>The numbers of the operations that failed.</summary>
    public HashSet<long> FailedOperations { get; } = [];

    public string? FirstError { get; private set; }

    /// <summary>The number of operations started, including the warm-up.</summary>
    public long StartedCount => Math.Min(Interlocked.Read(ref _next) + 1, _last);

    /// <summary>The number of operations measured.</summary>
    public long CompletedCount => Interlocked.Read(ref _done);

    /// <param name="operations">The number of operations, or long.MaxValue to run until the time is up.</param>
    /// <param name="operation">Performs one operation, given the worker index and the operation number.</param>
    /// <param name="meter">
    /// Notified when the measurement begins and ends, or null to skip measuring resource usage.
    /// </param>
    public async Task<BenchReport> RunAsync(
        string work,
        long operations,
        Func<int, long, Task> operation,
        ResourceUsageMeter? meter,
        CancellationToken cancellationToken
    )
    {
        _last = operations;
        long end = long.MaxValue;
        Task[] workers = [];
        if (options.WarmUp > TimeSpan.Zero)
        {
            workers = StartWorkers(() => Volatile.Read(ref end), operation, cancellationToken);
            await Task.Delay(options.WarmUp, time, cancellationToken);
        }

        await (meter?.BeginAsync(cancellationToken) ?? Task.CompletedTask);
        long started = time.GetTimestamp();
        Volatile.Write(ref _started, started);
        Volatile.Write(ref _lastCompletedAt, started);
        Volatile.Write(
            ref end,
            options.Duration > TimeSpan.Zero
                ? started + (long)(options.Duration.TotalSeconds * time.TimestampFrequency)
                : long.MaxValue
        );
        _measurementStarted.SetResult();
        await Task.WhenAll(
            workers.Length > 0 ? workers : StartWorkers(() => Volatile.Read(ref end), operation, cancellationToken)
        );
        TimeSpan elapsed = time.GetElapsedTime(started);
        IReadOnlyList<ProcessResourceUsage> costs = meter is null
            ? []
            : await meter.EndAsync(CompletedCount, cancellationToken);
        return BenchReport.Create(work, options, elapsed, CompletedCount, _latencies, costs, _completedByThread) with
        {
            Errors = FailedOperations.Count,
            FirstError = FirstError,
            LongestStallMs = Math.Round(1000.0 * _longestStallTicks / time.TimestampFrequency, 2),
            OpsBySecond = _completedBySecond[..(int)Math.Min(elapsed.TotalSeconds, MaxSeconds)],
        };
    }

    private Task[] StartWorkers(Func<long> end, Func<int, long, Task> operation, CancellationToken cancellationToken) =>
        [
            .. Enumerable
                .Range(0, options.InFlight)
                .Select(worker =>
                    Task.Run(() => RunWorkerAsync(worker, end, operation, cancellationToken), cancellationToken)
                ),
        ];

    private async Task RunWorkerAsync(
        int worker,
        Func<long> end,
        Func<int, long, Task> operation,
        CancellationToken cancellationToken
    )
    {
        LatencyHistogram latencies = new();
        long done = 0;
        bool isMeasured = false;
        while (true)
        {
            long began = time.GetTimestamp();
            if (isMeasured && began >= end()) // A worker that starts late still performs one measured operation.
            {
                break;
            }

            cancellationToken.ThrowIfCancellationRequested();
            isMeasured = _measurementStarted.Task.IsCompleted;
            long number = Interlocked.Increment(ref _next);
            if (number >= _last)
            {
                break;
            }

            try
            {
                await operation(worker, number);
                if (isMeasured)
                {
                    RecordCompletion();
                    latencies.Add(time.GetElapsedTime(began));
                    done++;
                }
            }
            catch (IOException e)
            {
                RecordFailure(number, e.Message);
            }
        }

        lock (_gate)
        {
            _latencies.Add(latencies);
            _completedByThread[worker % options.Threads] += done;
        }
    }

    private void RecordCompletion()
    {
        long now = time.GetTimestamp();
        long before = Interlocked.Exchange(ref _lastCompletedAt, now);
        Interlocked.Increment(ref _done);
        long second = (now - Volatile.Read(ref _started)) / time.TimestampFrequency;
        if (second < MaxSeconds)
        {
            Interlocked.Increment(ref _completedBySecond[second]);
        }

        // A race here can lose a microsecond, but never a stall.
        if (now - before > Interlocked.Read(ref _longestStallTicks))
        {
            Interlocked.Exchange(ref _longestStallTicks, now - before);
        }
    }

    private void RecordFailure(long number, string message)
    {
        lock (_gate)
        {
            FailedOperations.Add(number);
            FirstError ??= string.Create(CultureInfo.InvariantCulture, $"{message}");
        }
    }
}
