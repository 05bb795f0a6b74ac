using System.Globalization;

namespace Cairn.Linux;

/// <summary>
/// The file descriptor limit of this process. Listeners use only part of it, because a process that runs out cannot open its own files.
/// </summary>
public static class OpenFileLimit
{
    private const string Line = "Max open files";
    private const int Unlimited = 1 << 20;

    /// <summary>The maximum number of open file descriptors.</summary>
    public static int Max { get; } = Read();

    private static int Read()
    {
        string limits = File.ReadLines("/proc/self/limits").First(static l => l.StartsWith(Line, StringComparison.Ordinal));
        string soft = limits[Line.Length..].Split(' ', StringSplitOptions.RemoveEmptyEntries)[0];
        return int.TryParse(soft, NumberStyles.None, CultureInfo.InvariantCulture, out int max) ? Math.Min(max, Unlimited) : Unlimited;
    }
}
