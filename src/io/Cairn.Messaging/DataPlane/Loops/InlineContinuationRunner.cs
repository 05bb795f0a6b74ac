using System.Diagnostics;
using System.Diagnostics.CodeAnalysis;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// Runs <c>await</c> continuations on the loop's own thread at the end of an iteration. Most take less time than waking
/// another thread. They are application code, however, and may block or run for a long time. If one does, another
/// thread takes over the loop, and continuations run on the thread pool for a while.
/// </summary>
/// <remarks>
/// Each call of <see cref="Run"/> that has work to do is a run, with a number that is unique in the process. The
/// watchdog takes the loop away from a blocked thread by clearing that number under the lock. When the continuation
/// finally returns, the thread finds that its run is no longer the current one, and exits.
/// </remarks>
internal sealed class InlineContinuationRunner
{
    /// <summary>The maximum time for which a continuation's sends are deferred for batching.</summary>
    public const int MaxDeferMs = 1;

    /// <summary>How long continuations run on the thread pool after they were found to be slow.</summary>
    private const int PoolFallbackMs = 2000;

    /// <summary>
    /// The watchdog checks every 10 ms. After it has seen the same run this many more times, that is, after 20 to 30
    /// ms, it moves the loop to another thread.
    /// </summary>
    private const int MaxChecks = 2;

    /// <summary>
    /// A single blocked continuation may be an application's main code waiting for everything else, which happens only
    /// once. Two within this window mean that the application's continuations block regularly and should run on the
    /// thread pool.
    /// </summary>
    private const int BlockedWindowMs = 1000;

    /// <summary>
    /// A slow iteration adds this to the weight and a fast one subtracts 1, so the weight grows if more than one in
    /// four is slow. On a busy host, any iteration may occasionally be preempted.
    /// </summary>
    private const int SlowWeight = 3;
    private const int MaxWeight = 48;

    /// <summary>
    /// 50 us, in <see cref="Stopwatch"/> ticks. Continuations that take longer on average are considered slow.
    /// </summary>
    private static readonly long SlowThreshold = Stopwatch.Frequency / 20_000;

    private static long TotalRuns;

    [ThreadStatic]
    private static long CurrentRun;

    private readonly EventLoop _loop;
    private readonly TimeProvider? _testClock;
    private readonly Lock _lock = new();
    private readonly Queue<IThreadPoolWorkItem> _waiting = new();
    private readonly List<IDeferredSender> _deferred = [];
    private long _deferredSince;

    /// <summary>The number of the current run, or 0 if the loop's thread is not running continuations.</summary>
    private long _run;
    private bool _isWatched;

    /// <summary>The run that was current at the previous <see cref="CheckForStall"/>.</summary>
    private long _seenRun;
    private int _stalledChecks;
    private int _slownessWeight;
    private long _lastStallMs = -BlockedWindowMs;

    /// <summary>The time until which continuations run on the thread pool, or 0 if they run inline.</summary>
    private long _useThreadPoolUntilMs;

    /// <param name="testClock">
    /// If set, it replaces the system clock, and the test calls <see cref="CheckForStall"/> instead of the watchdog.
    /// </param>
    public InlineContinuationRunner(EventLoop loop, TimeProvider? testClock)
    {
        _loop = loop;
        _testClock = testClock;
        _isWatched = testClock is not null;
    }

    /// <summary>Incremented whenever a loop in this process starts running continuations.</summary>
    public static long Runs => Interlocked.Read(ref TotalRuns);

    /// <summary>Whether this thread is running a continuation.</summary>
    public static bool IsRunning => CurrentRun != 0;

    /// <summary>Whether any continuations are waiting to run. Only the loop's thread may read this.</summary>
    public bool HasPending => _waiting.Count > 0;

    public bool HasDeferredSends => _deferred.Count > 0;

    private long Timestamp => _testClock?.GetTimestamp() ?? Stopwatch.GetTimestamp();

    private long NowMs => _testClock?.GetMonotonicMs() ?? Environment.TickCount64;

    /// <summary>
    /// Adds a continuation, to be run at the end of the iteration. Only the loop's thread may call this.
    /// </summary>
    /// <returns>
    /// False if continuations have recently been slow on this loop, in which case the caller must use the thread pool.
    /// </returns>
    public bool TryAdd(IThreadPoolWorkItem continuation)
    {
        if (_useThreadPoolUntilMs != 0)
        {
            if (NowMs < _useThreadPoolUntilMs)
            {
                return false;
            }

            _useThreadPoolUntilMs = 0;
        }

        _waiting.Enqueue(continuation);
        return true;
    }

    /// <summary>Runs all pending continuations. The loop's thread calls this between iterations.</summary>
    /// <returns>
    /// False if this took so long that another thread has taken over the loop, in which case the calling thread must
    /// exit.
    /// </returns>
    public bool Run()
    {
        if (!HasPending)
        {
            return true;
        }

        long run = BeginRun();
        long start = Timestamp;
        int count = ExecuteContinuations(run);

        bool stillOwnsLoop = TryEndRun(run);
        if (!stillOwnsLoop)
        {
            return false;
        }

        RecordRunTime(Timestamp - start, count);
        return true;
    }

    /// <summary>
    /// Defers sends until the running continuations have returned. After that, the loop offers to send after each
    /// iteration. Thread-safe.
    /// </summary>
    /// <returns>False if no continuation is running, so the loop may sleep for a long time.</returns>
    public bool TryDeferSends(IDeferredSender sends)
    {
        lock (_lock)
        {
            if (_run == 0)
            {
                return false;
            }

            if (_deferred.Count == 0)
            {
                _deferredSince = Timestamp;
            }

            if (!_deferred.Contains(sends))
            {
                _deferred.Add(sends);
            }

            return true;
        }
    }

    /// <summary>
    /// Gives the owners of deferred sends an opportunity to send. The loop's thread calls this between iterations.
    /// </summary>
    public void FlushDeferredSends()
    {
        bool isDue = Stopwatch.GetElapsedTime(_deferredSince, Timestamp).TotalMilliseconds >= MaxDeferMs;
        for (int i = _deferred.Count - 1; i >= 0; i--)
        {
            if (_deferred[i].TrySend(isDue))
            {
                _deferred.RemoveAt(i);
            }
        }
    }

    /// <summary>
    /// Moves the loop to another thread if a continuation does not return. <see cref="ContinuationWatchdog"/> calls
    /// this every 10 ms.
    /// </summary>
    public void CheckForStall()
    {
        lock (_lock)
        {
            bool isSameRun = _run != 0 && _run == _seenRun;
            _stalledChecks = isSameRun ? _stalledChecks + 1 : 0;
            _seenRun = _run;
            if (_stalledChecks < MaxChecks)
            {
                return;
            }

            AbandonRun();
        }

        _loop.StartThread();
    }

    /// <summary>Records that this thread is running continuations, and makes the watchdog watch it.</summary>
    /// <returns>The number of the run.</returns>
    private long BeginRun()
    {
        // The watchdog learns of a loop only when that loop first runs a continuation.
        if (!_isWatched)
        {
            _isWatched = true;
            ContinuationWatchdog.Add(this);
        }

        long run = Interlocked.Increment(ref TotalRuns);
        lock (_lock)
        {
            CurrentRun = run;
            _run = run;
        }

        ContinuationWatchdog.Wake();
        return run;
    }

    /// <summary>Records that this thread has stopped running continuations.</summary>
    /// <returns>False if the watchdog has abandoned the run and given the loop to another thread.</returns>
    private bool TryEndRun(long run)
    {
        CurrentRun = 0;
        lock (_lock)
        {
            if (_run != run)
            {
                return false;
            }

            _run = 0;
            return true;
        }
    }

    /// <summary>
    /// Ends the run of a blocked thread, and moves the waiting continuations to the thread pool. The lock must be held.
    /// </summary>
    private void AbandonRun()
    {
        _run = 0;
        _stalledChecks = 0;

        long nowMs = NowMs;
        bool hasStalledRecently = nowMs - _lastStallMs < BlockedWindowMs;
        _useThreadPoolUntilMs = hasStalledRecently ? nowMs + PoolFallbackMs : 0;
        _lastStallMs = nowMs;

        while (_waiting.TryDequeue(out IThreadPoolWorkItem? continuation))
        {
            ThreadPool.UnsafeQueueUserWorkItem(continuation, preferLocal: false);
        }
    }

    /// <summary>Executes continuations until none is left or the run is abandoned, and returns their number.</summary>
    private int ExecuteContinuations(long run)
    {
        int count = 0;
        while (TryDequeueContinuation(run, out IThreadPoolWorkItem? continuation))
        {
            continuation.Execute();
            count++;
        }

        return count;
    }

    private bool TryDequeueContinuation(long run, [NotNullWhen(true)] out IThreadPoolWorkItem? continuation)
    {
        lock (_lock)
        {
            if (_run != run)
            {
                continuation = null;
                return false;
            }

            return _waiting.TryDequeue(out continuation);
        }
    }

    /// <summary>Switches to the thread pool for a while if too many of the recent runs were slow.</summary>
    private void RecordRunTime(long elapsedTicks, int continuationCount)
    {
        bool wasSlow = elapsedTicks > SlowThreshold * continuationCount;
        _slownessWeight = wasSlow ? _slownessWeight + SlowWeight : Math.Max(0, _slownessWeight - 1);
        if (_slownessWeight > MaxWeight)
        {
            _slownessWeight = 0;
            _useThreadPoolUntilMs = NowMs + PoolFallbackMs;
        }
    }
}
