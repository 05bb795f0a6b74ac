namespace Cairn.Messaging.DataPlane;

/// <summary>Work that a thread can run at the end of its loop iteration instead of waking another thread.</summary>
public interface ILoopWorkItem : IThreadPoolWorkItem
{
    /// <summary>Runs the work. If it has grown too large for this thread, it may be handed off to another.</summary>
    void RunOnLoop();
}

/// <summary>
/// One iteration of an event loop, from the return of epoll to the next wait. Work that arises during the iteration,
/// such as a connection's sends or a shard's tasks, is deferred to its end. The same thread then runs it in one batch,
/// which avoids waking another thread, a cost greater than that of most such work. Sends run last.
/// </summary>
/// <remarks>
/// Code that runs in an iteration must not wait for work that it has deferred, because that work would never start.
/// </remarks>
public static class LoopIteration
{
    [ThreadStatic]
    private static State? ThreadState;

    /// <summary>This thread's state, or null if the thread is not in an iteration.</summary>
    private static State? CurrentIteration => ThreadState is { Depth: > 0 } state ? state : null;

    /// <summary>Begins an iteration on this thread. Nothing may be awaited until <see cref="End"/>.</summary>
    /// <remarks>Iterations may nest. The deferred work runs when the outermost one ends.</remarks>
    public static void Begin()
    {
        ThreadState ??= new State();
        ThreadState.Depth++;
    }

    /// <summary>
    /// Ends this thread's batch of frames (an iteration). It runs the work that was deferred during the batch, and then
    /// the deferred sends, so that several replies can share one system call.
    /// </summary>
    public static void End()
    {
        State state = ThreadState ?? throw new InvalidOperationException("this thread has not begun an iteration");

        // A nested iteration leaves the deferred work to the outermost one.
        if (state.Depth > 1)
        {
            state.Depth--;
            return;
        }

        try
        {
            // The iteration lasts until the work is done, so sends that the work makes are deferred too.
            RunDeferredWork();

            RunDeferredSends(state);
        }
        finally
        {
            state.Sends.Clear();
            state.Depth = 0;
        }
    }

    /// <summary>Runs the deferred sends in order, including those that are added meanwhile.</summary>
    private static void RunDeferredSends(State state)
    {
        // A send may in turn defer more work, which runs before the next send. The list may grow meanwhile.
        for (int i = 0; i < state.Sends.Count; i++)
        {
            state.Sends[i].RunOnLoop();
            RunDeferredWork();
        }
    }

    /// <summary>Defers work to the end of this thread's iteration.</summary>
    /// <returns>
    /// False if the thread is not in an iteration, in which case the caller must schedule the work elsewhere.
    /// </returns>
    public static bool TryDefer(ILoopWorkItem work)
    {
        State? iteration = CurrentIteration;
        if (iteration is null)
        {
            return false;
        }

        iteration.Work.Add(work);
        return true;
    }

    /// <summary>Defers a send to the end of this thread's iteration, after all other work.</summary>
    /// <returns>False if the thread is not in an iteration, in which case the caller must send.</returns>
    internal static bool TryDeferSend(ILoopWorkItem send)
    {
        State? iteration = CurrentIteration;
        if (iteration is null)
        {
            return false;
        }

        iteration.Sends.Add(send);
        return true;
    }

    /// <summary>Runs the deferred work, but not the deferred sends.</summary>
    internal static void RunDeferredWork()
    {
        List<ILoopWorkItem> work = ThreadState!.Work;
        try
        {
            for (int i = 0; i < work.Count; i++)
            {
                work[i].RunOnLoop();
            }
        }
        finally
        {
            work.Clear();
        }
    }

    private sealed class State
    {
        public int Depth { get; set; }

        public List<ILoopWorkItem> Work { get; } = [];

        public List<ILoopWorkItem> Sends { get; } = [];
    }
}
