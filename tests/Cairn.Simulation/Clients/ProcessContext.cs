using Cairn.Common;
using Cairn.Messaging;
using Cairn.Simulation.Time;

namespace Cairn.Simulation.Clients;

/// <summary>
/// Runs all code of one client process, one callback at a time and in order, on the simulator's thread. Every await in
/// that code returns here, so a process is frozen by holding the callbacks and killed by dropping them.
/// </summary>
internal sealed class ProcessContext(EventQueue events) : SimulationContext
{
    /// <summary>
    /// No input causes nearly this many callbacks, so exceeding the limit indicates a loop that never waits.
    /// </summary>
    private const int CallbacksMax = 1_000_000;

    private readonly Queue<WorkItem> _ready = new();
    private bool _isDraining;

    public bool IsKilled { get; private set; }

    public bool IsFrozen { get; private set; }

    /// <summary>
    /// Runs an action in the process: now, unless the process is frozen or already running a callback.
    /// </summary>
    public void Run(Action action)
    {
        if (IsKilled)
        {
            return;
        }

        _ready.Enqueue(new WorkItem(static state => ((Action)state!)(), action));
        Drain();
    }

    public override void Post(SendOrPostCallback d, object? state)
    {
        if (!events.CheckThread() || IsKilled)
        {
            return;
        }

        _ready.Enqueue(new WorkItem(d, state));
        if (!_isDraining)
        {
            events.Schedule(0, Drain);
        }
    }

    public override void Send(SendOrPostCallback d, object? state) =>
        throw new NotSupportedException("a simulated process cannot block");

    public void Kill()
    {
        IsKilled = true;
        IsFrozen = false;
        _ready.Clear();
    }

    public void Freeze() => IsFrozen = !IsKilled;

    public void Thaw()
    {
        IsFrozen = false;
        Drain();
    }

    /// <summary>Runs the queued callbacks until none is left or the process is frozen.</summary>
    private void Drain()
    {
        if (_isDraining)
        {
            return;
        }

        SynchronizationContext? outer = Current;
        SetSynchronizationContext(this);
        _isDraining = true;
        try
        {
            int count = 0;
            while (!IsFrozen && _ready.TryDequeue(out WorkItem next))
            {
                Invariant.Require(count < CallbacksMax, "a client must become idle after an input");
                next.Callback(next.State);
                count++;
            }
        }
        finally
        {
            _isDraining = false;
            SetSynchronizationContext(outer);
        }
    }

    private readonly record struct WorkItem(SendOrPostCallback Callback, object? State);
}
