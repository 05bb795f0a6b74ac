namespace Cairn.Monitor.Hosting;

/// <summary>How a monitor ended.</summary>
internal static class MonitorExitCode
{
    public const int Failed = 1;

    /// <summary>A restart won't help until somebody intervenes. The systemd unit knows this code.</summary>
    public const int Final = 78;
}
