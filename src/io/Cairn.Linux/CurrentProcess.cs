namespace Cairn.Linux;

/// <summary>The name under which this process was started, restarting it in place, and ending it with its parent.</summary>
public static class CurrentProcess
{
    /// <summary>
    /// The file name in <c>argv[0]</c>. Unlike <see cref="Environment.ProcessPath"/>, it is the name of the link.
    /// </summary>
    public static string Name => Path.GetFileName(ReadArguments()[0]);

    /// <summary>
    /// Restarts the executable with the same arguments, as a crash and a restart would, but without a supervisor. The
    /// process keeps its ID, its service and its log. Returns only on failure.
    /// </summary>
    public static void Reexecute()
    {
        // The kernel names the process after the path, so going through the link keeps the daemon's name in ps and the
        // journal.
        string executable = Environment.ProcessPath!;
        string directory = Path.GetDirectoryName(executable)!;
        var link = new FileInfo(Path.Combine(directory, Name));
        bool isLinkToExecutable = link.LinkTarget == Path.GetFileName(executable);
        string path = isLinkToExecutable ? link.FullName : executable;

        _ = Libc.execv(path, [.. ReadArguments(), null]);
    }

    /// <summary>
    /// Sends SIGTERM to this process when its standard input is closed, which the kernel also does if its parent dies.
    /// The signal gives an orphan the same orderly stop and time limit as any other process.
    /// </summary>
    public static void TerminateAtEndOfInput()
    {
        Thread watcher = new(ReadInputAndTerminate) { IsBackground = true };
        watcher.Start();
    }

    private static void ReadInputAndTerminate()
    {
        const int Terminate = 15; // SIGTERM
        using Stream input = Console.OpenStandardInput();
        input.CopyTo(Stream.Null);
        _ = Libc.kill(Environment.ProcessId, Terminate);
    }

    private static string[] ReadArguments()
    {
        // Every argument ends with a NUL character, so the last part is empty.
        string[] parts = File.ReadAllText("/proc/self/cmdline").Split('\0');
        return parts[..^1];
    }
}
