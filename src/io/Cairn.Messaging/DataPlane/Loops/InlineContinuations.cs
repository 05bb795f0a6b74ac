using System.Diagnostics;

namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// Runs the continuations of <c>await</c>s in the loop's own thread, at the end of an iteration. Most are shorter than waking another
/// thread would take. They are the application's code, though, and may block or compute for long. When one does, another thread takes over
/// the loop, and for a while the thread pool runs the continuations.
/// </summary>
internal sealed class InlineContinuations
{
    /// <summary>The longest time for which a continuation's sends are held back, to leave together with others.</summary>
    public const int HoldMaxMs = 1;

    /// <summary>For this long the thread pool runs continuations, once they were found to be slow.</summary>
    private const int InPoolMs = 2000;

    /// <summary>
    /// The watch looks every 10 ms. When it has found the same continuations running this many times more, it gives the loop to another
    /// thread: after 20 to 30 ms.
    /// </summary>
    private const int ChecksMax = 2;

    /// <summary>
    /// A single blocked continuation may be a program's main code, which waits there for everything else: that happens once. Two within
    /// this time mean that the application's continuations block as a rule, so the pool is to run them.
    /// </summary>
    private const int BlockedApartMs = 1000;

    /// <summary>
    /// A slow iteration adds this much to the weight and a quick one takes 1 away. So the weight grows when more than one in four is slow:
    /// on a busy machine any of them may be interrupted now and then.
    /// </summary>
    private const int SlowWeight = 3;
    private const int WeightMax = 48;

    /// <summary>50 us, in ticks of <see cref="Stopwatch"/>: continuations that take longer on average count as slow.</summary>
    private static readonly long s_quick = Stopwatch.Frequency / 20_000;

    private static long s_runs;

    [ThreadStatic]
    private static long t_run;

    private readonly EventLoop _loop;
    private readonly TimeProvider? _testClock;
    private readonly Lock _lock = new();
    private readonly Queue<IThreadPoolWorkItem> _waiting = new();
    private readonly List<IHeldSends> _held = [];
    private long _heldSince;
    private long _run; // The number of the present run. Zero: the loop's thread runs no continuation.
    private bool _isWatched;
    private long _seenRun;
    private int _checks;
    private int _weight;
    private long _blockedMs = -BlockedApartMs;
    private long _inPoolUntilMs;

    /// <param name="testClock">If set, it replaces the system clock, and the test calls <see cref="Check"/> instead of the watch.</param>
    public InlineContinuations(EventLoop loop, TimeProvider? testClock)
    {
        _loop = loop;
        _testClock = testClock;
        _isWatched = testClock is not null;
    }

    /// <summary>Grows whenever a loop of this process begins to run continuations.</summary>
    public static long Runs => Interlocked.Read(ref s_runs);

    /// <summary>Whether this thread runs a continuation.</summary>
    public static bool IsRunning => t_run != 0;

    /// <summary>Whether any wait to be run. Only the loop's thread may ask.</summary>
    public bool AreWaiting => _waiting.Count > 0;

    public bool HaveHeldSends => _held.Count > 0;

    private long Timestamp => _testClock?.GetTimestamp() ?? Stopwatch.GetTimestamp();

    private long NowMs => _testClock?.GetMonotonicMs() ?? Environment.TickCount64;

    /// <summary>Adds a continuation, to be run at the end of the iteration. Only the loop's thread may call this.</summary>
    /// <returns>False: continuations were slow here of late, so the thread pool has to run it.</returns>
    public bool TryAdd(IThreadPoolWorkItem continuation)
    {
        if (_inPoolUntilMs != 0)
        {
            if (NowMs < _inPoolUntilMs)
            {
                return false;
            }

            _inPoolUntilMs = 0;
        }

        _waiting.Enqueue(continuation);
        return true;
    }

    /// <summary>Runs all that wait. The loop's thread calls this between two iterations.</summary>
    /// <returns>False: that took so long that another thread has the loop now, and this one has to end.</returns>
    public bool Run()
    {
        if (!AreWaiting)
        {
            return true;
        }

        if (!_isWatched)
        {
            _isWatched = true;
            ContinuationWatch.Add(this);
        }

        long run = Interlocked.Increment(ref s_runs);
        lock (_lock)
        {
            _run = t_run = run;
        }

        ContinuationWatch.Wake();
        long began = Timestamp;
        int count = 0;
        while (TryTake(run) is { } continuation)
        {
            continuation.Execute();
            count++;
        }

        t_run = 0;
        lock (_lock)
        {
            if (_run != run)
            {
                return false;
            }

            _run = 0;
        }

        _weight = Timestamp - began > s_quick * count ? _weight + SlowWeight : Math.Max(0, _weight - 1);
        if (_weight > WeightMax)
        {
            _weight = 0;
            _inPoolUntilMs = NowMs + InPoolMs;
        }

        return true;
    }

    /// <summary>
    /// Holds sends back until the continuations that run now have returned. From then on the loop offers to send after each iteration. Any
    /// thread may call this.
    /// </summary>
    /// <returns>False: no continuation runs, and the loop may sleep for long.</returns>
    public bool TryHold(IHeldSends sends)
    {
        lock (_lock)
        {
            if (_run == 0)
            {
                return false;
            }

            if (_held.Count == 0)
            {
                _heldSince = Timestamp;
            }

            _held.Add(sends);
            return true;
        }
    }

    /// <summary>Lets those send whose sends are held back. The loop's thread calls this between two iterations.</summary>
    public void SendHeld()
    {
        bool isDue = Stopwatch.GetElapsedTime(_heldSince, Timestamp).TotalMilliseconds >= HoldMaxMs;
        for (int i = _held.Count - 1; i >= 0; i--)
        {
            if (_held[i].TrySend(isDue))
            {
                _held.RemoveAt(i);
            }
        }
    }

    /// <summary>
    /// Has another thread take over the loop if a continuation does not return. <see cref="ContinuationWatch"/> calls this every 10 ms.
    /// </summary>
    public void Check()
    {
        lock (_lock)
        {
            _checks = _run != 0 && _run == _seenRun ? _checks + 1 : 0;
            _seenRun = _run;
            if (_checks < ChecksMax)
            {
                return;
            }

            _run = 0;
            _checks = 0;
            long nowMs = NowMs;
            _inPoolUntilMs = nowMs - _blockedMs < BlockedApartMs ? nowMs + InPoolMs : 0;
            _blockedMs = nowMs;
            while (_waiting.TryDequeue(out IThreadPoolWorkItem? continuation))
            {
                ThreadPool.UnsafeQueueUserWorkItem(continuation, preferLocal: false);
            }
        }

        _loop.Start();
    }

    private IThreadPoolWorkItem? TryTake(long run)
    {
        lock (_lock)
        {
            return _run == run && _waiting.TryDequeue(out IThreadPoolWorkItem? continuation) ? continuation : null;
        }
    }
}
