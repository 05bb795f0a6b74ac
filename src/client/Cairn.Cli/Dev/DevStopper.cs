using Cairn.Messaging;

namespace Cairn.Cli.Dev;

/// <summary>Ends daemons: asks first, then kills.</summary>
internal static class DevStopper
{
    // Daemons promise to stop within 10 s of SIGTERM.
    private static readonly TimeSpan StopMax = TimeSpan.FromSeconds(12);
    private static readonly TimeSpan KillMax = TimeSpan.FromSeconds(60);
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(20);

    /// <summary>Returns those that had to be killed.</summary>
    public static async Task<IReadOnlyList<DevDaemon>> StopAsync(
        IReadOnlyList<DevDaemon> daemons, TimeProvider time, CancellationToken cancellationToken)
    {
        foreach (DevDaemon daemon in daemons)
        {
            Signal.Send(daemon, Signal.Terminate);
            // A frozen daemon does not see SIGTERM until it continues.
            Signal.Send(daemon, Signal.Continue);
        }

        await WaitForEndAsync(daemons, StopMax, time, cancellationToken);
        DevDaemon[] stubborn = [.. daemons.Where(d => d.IsAlive)];
        await KillAsync(stubborn, time, cancellationToken);
        return stubborn;
    }

    public static async Task KillAsync(IReadOnlyList<DevDaemon> daemons, TimeProvider time, CancellationToken cancellationToken)
    {
        foreach (DevDaemon daemon in daemons)
        {
            Signal.Send(daemon, Signal.Kill);
        }

        await WaitForEndAsync(daemons, KillMax, time, cancellationToken);
    }

    private static async Task WaitForEndAsync(
        IReadOnlyList<DevDaemon> daemons, TimeSpan max, TimeProvider time, CancellationToken cancellationToken)
    {
        DateTime end = time.GetDeadline(max);
        while (daemons.Any(d => d.IsAlive) && time.GetUtcNow().UtcDateTime < end)
        {
            await Task.Delay(Poll, time, cancellationToken);
        }
    }
}
