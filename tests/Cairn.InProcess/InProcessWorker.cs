using System.CommandLine;
using Cairn.Admin.Operations;
using Cairn.Monitor.Workers;

namespace Cairn.InProcess;

/// <summary>Runs a monitor's worker from its own command line, but in this process.</summary>
internal static class InProcessWorker
{
    /// <inheritdoc cref="WorkerLauncher"/>
    public static async Task<int> RunAsync(string[] arguments, Action<string> log, CancellationToken stop)
    {
        StringWriter error = new();
        InvocationConfiguration configuration = new()
        {
            Error = TextWriter.Synchronized(error),
            ProcessTerminationTimeout = null,
        };
        ParseResult parsed = WorkerCommandLine.Build(OperationWorker.RunAsync).Parse(arguments);
        int status = await Task.Run(() => parsed.InvokeAsync(configuration, stop), CancellationToken.None);

        foreach (string line in error.ToString().Split('\n', StringSplitOptions.RemoveEmptyEntries))
        {
            log(line);
        }

        return status;
    }
}
