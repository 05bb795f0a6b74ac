using Cairn.Linux;

namespace Cairn.Admin.Dev;

/// <summary>Linux signal numbers, and a way to send them to daemons.</summary>
internal static class Signal
{
    public const int Kill = 9;
    public const int Terminate = 15;
    public const int Continue = 18;
    public const int Stop = 19;

    /// <summary>Sends a signal if the daemon is running, and returns whether it was sent.</summary>
    public static bool Send(DevDaemon daemon, int signal) => daemon.IsAlive && Libc.kill(daemon.Pid, signal) == 0;
}
