using Cairn.Linux;

namespace Cairn.Daemons;

/// <summary>
/// Restarts the program as a crash and a restart would, but without a supervisor. It uses exec, so the process keeps its id, its service
/// and its log.
/// </summary>
public static class StartOver
{
    /// <summary>Returns only if it can't be done.</summary>
    public static void Now()
    {
        string[] arguments = File.ReadAllText("/proc/self/cmdline").Split('\0');
        arguments[^1] = null!; // The empty string after the last argument becomes the null that ends the list.
        _ = Libc.execv(Environment.ProcessPath!, arguments);
    }
}
