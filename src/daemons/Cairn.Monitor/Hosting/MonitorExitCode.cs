namespace Cairn.Monitor.Hosting;

/// <summary>The exit codes of a monitor.</summary>
internal static class MonitorExitCode
{
    public const int Failed = 1;

    /// <summary>
    /// A restart will not help until an administrator intervenes. The systemd unit does not restart on this code.
    /// </summary>
    public const int NoRestart = 78;
}
