using System.CommandLine;
using System.Diagnostics;
using Cairn.Linux;
using Cairn.Monitor.Hosting;

namespace Cairn.Monitor.Workers;

/// <summary>Runs a <see cref="WorkerCommandLine"/>, and returns its exit status.</summary>
/// <param name="log">Receives each line of its standard error.</param>
/// <param name="stop">Asks the worker to release its operation and to exit.</param>
internal delegate Task<int> WorkerLauncher(string[] arguments, Action<string> log, CancellationToken stop);

/// <summary>
/// Both sides of a worker that is a child process. It stops when its standard input is closed, which the kernel also
/// does if the monitor dies.
/// </summary>
internal static class WorkerProcess
{
    private const string HighestOomScore = "1000";

    public static WorkerLauncher CreateLauncher(TimeProvider time)
    {
        // The path must be read before an upgrade replaces the file.
        string executable = Environment.ProcessPath!;
        return (arguments, log, stop) => LaunchAsync(new ProcessStartInfo(executable, arguments), log, time, stop);
    }

    /// <summary>The main function of the child.</summary>
    public static async Task<int> RunAsync(string[] arguments, WorkerBody body)
    {
        InvocationConfiguration configuration = new() { ProcessTerminationTimeout = null };

        // The score comes first, because a non-dumpable process cannot write its own files in /proc.
        await RaiseOomScoreAsync(configuration.Error);
        ProcessIsolation.SetNonDumpable();

        CurrentProcess.TerminateAtEndOfInput();
        return await WorkerCommandLine.Build(body).Parse(arguments).InvokeAsync(configuration);
    }

    private static async Task<int> LaunchAsync(
        ProcessStartInfo start,
        Action<string> log,
        TimeProvider time,
        CancellationToken stop
    )
    {
        start.RedirectStandardInput = true;
        start.RedirectStandardError = true;
        start.Environment.Remove("NOTIFY_SOCKET");

        using Process child = Process.Start(start) ?? throw new IOException($"cannot start {start.FileName}");
        Task logging = ForwardLinesAsync(child.StandardError, log);
        Task exit = child.WaitForExitAsync(CancellationToken.None);
        await exit.WaitAsync(stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);

        // These steps have no effect on a child that has already exited.
        child.StandardInput.Close();
        Task grace = exit.WaitAsync(WorkerCommandLine.StopTimeout, time, CancellationToken.None);
        await grace.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        child.Kill();

        await Task.WhenAll(exit, logging);
        return child.ExitCode;
    }

    private static async Task ForwardLinesAsync(StreamReader output, Action<string> log)
    {
        using (output)
        {
            while (await output.ReadLineAsync() is string line)
            {
                log(line);
            }
        }
    }

    /// <summary>The monitor is protected from the kernel's OOM killer, and its worker must not inherit that.</summary>
    private static async Task RaiseOomScoreAsync(TextWriter error)
    {
        try
        {
            await File.WriteAllTextAsync("/proc/self/oom_score_adj", HighestOomScore);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            await error.WriteLineAsync($"cannot raise the OOM score: {e.Message}");
        }
    }
}
