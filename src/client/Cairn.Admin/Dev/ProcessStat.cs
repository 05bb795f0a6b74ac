using System.Globalization;

namespace Cairn.Admin.Dev;

/// <summary>The status of a process, read from /proc/PID/stat.</summary>
internal readonly record struct ProcessStat(
    char State,
    ulong Threads,
    ulong StartTicks,
    double CpuSeconds,
    long ResidentBytes
)
{
    // USER_HZ and the page size: the same on every Linux that .NET runs on (x64, and arm64 with 4 KiB pages).
    private const double TicksPerSecond = 100;

    /// <summary>
    /// Whether the process is running. A zombie is not, but the state is that of the main thread only: while other
    /// threads are still exiting, possibly waiting for the disk, the process keeps its files and their locks.
    /// </summary>
    public bool IsRunning => State is not ('Z' or 'X') || Threads > 1;

    public static ProcessStat? Read(int pid)
    {
        if (pid <= 0)
        {
            return null;
        }

        try
        {
            string stat = File.ReadAllText(string.Create(CultureInfo.InvariantCulture, $"/proc/{pid}/stat"));
            // The second field, the name in parentheses, may itself contain spaces and parentheses.
            string[] fields = stat[(stat.LastIndexOf(')') + 2)..].Split(' ');
            ulong Field(int number) => ulong.Parse(fields[number - 3], CultureInfo.InvariantCulture);
            return new ProcessStat(
                fields[0][0],
                Field(20),
                Field(22),
                (Field(14) + Field(15)) / TicksPerSecond,
                (long)Field(24) * Environment.SystemPageSize
            );
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }
}
