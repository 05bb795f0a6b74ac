namespace Cairn.Daemons;

/// <summary>The exit codes of all daemons, other than 0 and those of a stop that has timed out.</summary>
public static class DaemonExitCode
{
    public const int Failed = 1;

    /// <summary>The command line is invalid.</summary>
    public const int Usage = 2;

    /// <summary>
    /// A restart will not help until an administrator intervenes (EX_CONFIG). The systemd units do not restart on this
    /// code.
    /// </summary>
    public const int NoRestart = 78;
}
