using Cairn.Linux;
using Cairn.Messaging;

namespace Cairn.Dev;

/// <summary>Stops daemons: first with SIGTERM, then with SIGKILL.</summary>
internal static class DevDaemonStopper
{
    // Daemons are expected to exit within 10 s of SIGTERM.
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(12);
    private static readonly TimeSpan KillTimeout = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(20);

    /// <summary>Stops the daemons, and returns those that had to be killed.</summary>
    public static async Task<IReadOnlyList<DevDaemon>> StopAsync(
        IReadOnlyList<DevDaemon> daemons,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        foreach (DevDaemon daemon in daemons)
        {
            daemon.SendSignal(Signal.Terminate);

            // A frozen daemon does not receive SIGTERM until it is resumed.
            daemon.SendSignal(Signal.Continue);
        }

        await WaitForExitAsync(daemons, StopTimeout, time, cancellationToken);
        DevDaemon[] survivors = [.. daemons.Where(d => d.IsAlive)];
        await KillAsync(survivors, time, cancellationToken);
        return survivors;
    }

    public static async Task KillAsync(
        IReadOnlyList<DevDaemon> daemons,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        foreach (DevDaemon daemon in daemons)
        {
            daemon.SendSignal(Signal.Kill);
        }

        await WaitForExitAsync(daemons, KillTimeout, time, cancellationToken);
    }

    /// <summary>Waits until all the daemons have exited, or until the timeout, which is not an error.</summary>
    private static async Task WaitForExitAsync(
        IReadOnlyList<DevDaemon> daemons,
        TimeSpan timeout,
        TimeProvider time,
        CancellationToken cancellationToken
    )
    {
        DateTime deadline = time.GetDeadline(timeout);
        while (daemons.Any(d => d.IsAlive) && time.GetUtcNow().UtcDateTime < deadline)
        {
            await Task.Delay(PollInterval, time, cancellationToken);
        }
    }
}
