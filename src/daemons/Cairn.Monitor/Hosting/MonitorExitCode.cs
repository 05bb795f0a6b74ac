namespace Cairn.Monitor.Hosting;

/// <summary>How a monitor ended.</summary>
internal static class MonitorExitCode
{
    public const int Failed = 1;

    /// <summary>To start it again would not help before somebody has done something: systemd's unit knows this code.</summary>
    public const int Final = 78;
}
