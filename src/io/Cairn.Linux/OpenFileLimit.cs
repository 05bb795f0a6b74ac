namespace Cairn.Linux;

/// <summary>
/// The file descriptor limit of this process. Listeners use only part of it, because a process that runs out cannot
/// open its own files.
/// </summary>
public static class OpenFileLimit
{
    private const int OpenFiles = 7; // RLIMIT_NOFILE
    private const int Unlimited = 1 << 20;

    /// <summary>
    /// The maximum number of open file descriptors. An administrator can change it while the process is running.
    /// </summary>
    public static int Max
    {
        get
        {
            Span<ulong> limits = [0, 0];
            if (Libc.getrlimit(OpenFiles, limits) != 0)
            {
                return Unlimited;
            }

            ulong softLimit = limits[0];
            return (int)Math.Min(softLimit, Unlimited);
        }
    }
}
