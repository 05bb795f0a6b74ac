using Cairn.Monitor.Raft;
using Microsoft.Extensions.Logging;

namespace Cairn.Monitor.Leading;

/// <summary>Does a duty of the leader at intervals. A step that can't be committed is logged, and the loop goes on.</summary>
internal static class DutyLoop
{
    private static readonly TimeSpan Tick = TimeSpan.FromMilliseconds(500);

    /// <param name="interval">It is asked again and again, because a central option may be cut short while it is waited for.</param>
    public static async Task RunAsync(
        Func<TimeSpan> interval, Func<CancellationToken, Task> step, TimeProvider time, ILogger logger, CancellationToken stop)
    {
        long looked = time.GetTimestamp();
        while (!stop.IsCancellationRequested)
        {
            await Task.Delay(Tick, time, stop);
            if (time.GetElapsedTime(looked) < interval())
            {
                continue;
            }

            looked = time.GetTimestamp();
            try
            {
                await step(stop);
            }
            catch (Exception e) when (e is NotLeadingException or TimeoutException)
            {
                MonitorLog.DutyFailed(logger, e.Message);
            }
        }
    }
}
