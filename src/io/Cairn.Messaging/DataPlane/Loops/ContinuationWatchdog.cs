namespace Cairn.Messaging.DataPlane.Loops;

/// <summary>
/// A thread that detects when a continuation blocks its event loop's thread. It sleeps while no loop is running
/// continuations.
/// </summary>
/// <remarks>
/// A timer would not work: timers need the thread pool, and all pool threads may be waiting for data that the blocked
/// loop should receive.
/// </remarks>
internal static class ContinuationWatchdog
{
    private const int PeriodMs = 10;
    private const int MaxIdleChecks = 20;

    private static readonly Lock Lock = new();
    private static readonly AutoResetEvent WakeEvent = new(false);
    private static InlineContinuationRunner[] Watched = [];
    private static int IsSleeping;

    /// <summary>Starts watching a loop's continuations. The first call starts the watchdog's thread.</summary>
    public static void Add(InlineContinuationRunner continuations)
    {
        lock (Lock)
        {
            if (Watched.Length == 0)
            {
                Thread thread = new(Run) { IsBackground = true, Name = "data-watch" };
                thread.Start();
            }

            Watched = [.. Watched, continuations];
        }
    }

    /// <summary>Wakes the watchdog. Call it after incrementing <see cref="InlineContinuationRunner.Runs"/>.</summary>
    public static void Wake()
    {
        if (Volatile.Read(ref IsSleeping) == 0)
        {
            return;
        }

        bool wasSleeping = Interlocked.Exchange(ref IsSleeping, 0) != 0;
        if (wasSleeping)
        {
            WakeEvent.Set();
        }
    }

    /// <summary>
    /// The watchdog's thread. It checks every loop periodically for a blocked continuation, and sleeps once no loop has
    /// run any continuations for a while.
    /// </summary>
    private static void Run()
    {
        long seenRuns = 0;
        int idleChecks = 0;
        while (true)
        {
            Thread.Sleep(PeriodMs);
            CheckLoopsForStalls();

            // Runs counts the times that any loop has started running continuations, so a change means activity.
            if (InlineContinuationRunner.Runs != seenRuns)
            {
                seenRuns = InlineContinuationRunner.Runs;
                idleChecks = 0;
            }
            else if (idleChecks > MaxIdleChecks)
            {
                SleepUntilNextRun(seenRuns);
                idleChecks = 0;
            }

            idleChecks++;
        }
    }

    /// <summary>Checks each watched loop for a blocked continuation.</summary>
    private static void CheckLoopsForStalls()
    {
        foreach (InlineContinuationRunner continuations in Volatile.Read(ref Watched))
        {
            continuations.CheckForStall();
        }
    }

    private static void SleepUntilNextRun(long seenRuns)
    {
        Interlocked.Exchange(ref IsSleeping, 1);

        // A loop increments the run count before it checks whether this thread is sleeping, so at least one of the two
        // sees the other.
        if (InlineContinuationRunner.Runs == seenRuns)
        {
            WakeEvent.WaitOne();
        }

        Interlocked.Exchange(ref IsSleeping, 0);
    }
}
