using System.Globalization;

namespace Cairn.Dev;

/// <summary>The status of a process, read from /proc/PID/stat.</summary>
internal readonly record struct ProcessStat(
    char State,
    ulong Threads,
    ulong StartTicks,
    double CpuSeconds,
    long ResidentBytes
)
{
    /// <summary>USER_HZ, which is the same on every Linux that .NET runs on.</summary>
    private const double TicksPerSecond = 100;

    // The fields are numbered as in proc(5), starting at 1.
    private const int StateField = 3;
    private const int UserTicksField = 14;
    private const int SystemTicksField = 15;
    private const int ThreadsField = 20;
    private const int StartTicksField = 22;
    private const int ResidentPagesField = 24;

    /// <summary>
    /// Whether the process is running. A zombie is not, but the state is that of the main thread only: while other
    /// threads are still exiting, possibly waiting for the disk, the process keeps its files and their locks.
    /// </summary>
    public bool IsRunning => State is not ('Z' or 'X') || Threads > 1;

    /// <summary>Whether a signal has stopped the process.</summary>
    public bool IsFrozen => State == 'T';

    /// <summary>Reads the status of a process, or returns null if it does not exist or cannot be read.</summary>
    public static ProcessStat? Read(int pid)
    {
        if (pid <= 0)
        {
            return null;
        }

        try
        {
            string stat = File.ReadAllText(string.Create(CultureInfo.InvariantCulture, $"/proc/{pid}/stat"));
            return Parse(stat);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    private static ProcessStat Parse(string stat)
    {
        // The second field, the name in parentheses, may itself contain spaces and parentheses. The state follows it.
        int stateOffset = stat.LastIndexOf(')') + ") ".Length;
        string[] fields = stat[stateOffset..].Split(' ');
        ulong Field(int number) => ulong.Parse(fields[number - StateField], CultureInfo.InvariantCulture);

        return new ProcessStat(
            State: fields[0][0],
            Threads: Field(ThreadsField),
            StartTicks: Field(StartTicksField),
            CpuSeconds: (Field(UserTicksField) + Field(SystemTicksField)) / TicksPerSecond,
            ResidentBytes: (long)Field(ResidentPagesField) * Environment.SystemPageSize
        );
    }
}
