using Cairn.Common;

namespace Cairn.Simulation.Time;

/// <summary>
/// The simulated clock and its scheduled events. Events at the same time run in the order in which they were scheduled.
/// </summary>
public sealed class EventQueue
{
    /// <summary>The wall clock time at which every simulation starts.</summary>
    public const long UnixStartMs = 1_700_000_000_000;

    private readonly int _thread = Environment.CurrentManagedThreadId;
    private readonly PriorityQueue<Action, (long AtUs, ulong Order)> _events = new();
    private ulong _nextOrder;

    /// <summary>The stack trace of the first call from another thread, if there was one.</summary>
    private volatile string? _foreignCallStack;

    /// <summary>Microseconds since the simulation started.</summary>
    public long NowUs { get; private set; }

    public long NowMs => NowUs / 1000;

    public int Count => _events.Count;

    /// <summary>The number of events that have run.</summary>
    public long ProcessedCount { get; private set; }

    public void Schedule(long delayUs, Action action)
    {
        Invariant.Require(delayUs >= 0, "an event cannot be scheduled in the past");
        if (CheckThread())
        {
            _events.Enqueue(action, (NowUs + delayUs, _nextOrder));
            _nextOrder++;
        }
    }

    /// <summary>
    /// Returns whether this is the simulator's thread. If not, the run fails at its next event, because it could not be
    /// replayed. Throwing here would end the process along with all its other runs.
    /// </summary>
    public bool CheckThread()
    {
        if (Environment.CurrentManagedThreadId == _thread)
        {
            return true;
        }

        _foreignCallStack ??= Environment.StackTrace;
        return false;
    }

    /// <summary>Runs all events up to the given time.</summary>
    public void RunUntil(long untilUs)
    {
        while (RunNext(untilUs))
        {
            // Each call runs one event, which may schedule further ones.
        }

        NowUs = Math.Max(NowUs, untilUs);
    }

    /// <summary>Advances the clock to the next event and runs it.</summary>
    /// <returns>False if no event is scheduled up to the given time.</returns>
    public bool RunNext(long untilUs)
    {
        string? stack = _foreignCallStack;
        if (stack is not null)
        {
            throw new InvariantException($"simulated code ran on another thread:\n{stack}");
        }

        if (!_events.TryPeek(out _, out var first) || first.AtUs > untilUs)
        {
            return false;
        }

        Action action = _events.Dequeue();
        NowUs = first.AtUs;
        ProcessedCount++;
        action();
        return true;
    }
}
