using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leadership;

/// <summary>
/// Runs a leader task periodically. A step that cannot be committed is logged, and the loop continues.
/// </summary>
internal static class LeaderTaskLoop
{
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(500);

    /// <summary>Runs the step each time the interval has passed, until the monitor stops.</summary>
    /// <param name="interval">
    /// Returns the interval. It is called repeatedly, because the central configuration may shorten the interval during
    /// a wait.
    /// </param>
    public static async Task RunAsync(
        Func<TimeSpan> interval,
        Func<CancellationToken, Task> step,
        TimeProvider time,
        ILogger logger,
        CancellationToken stop
    )
    {
        long lastRun = time.GetTimestamp();
        while (!stop.IsCancellationRequested)
        {
            await Task.Delay(Tick, time, stop);
            if (time.GetElapsedTime(lastRun) < interval())
            {
                continue;
            }

            lastRun = time.GetTimestamp();
            try
            {
                await step(stop);
            }
            catch (Exception e) when (e is NotRaftLeaderException or TimeoutException)
            {
                MonitorLog.LeaderTaskFailed(logger, e.Message);
            }
        }
    }
}
