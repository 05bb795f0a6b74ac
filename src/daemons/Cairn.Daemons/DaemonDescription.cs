using System.CommandLine;
using System.Net.Sockets;
using Cairn.Messaging;

namespace Cairn.Daemons;

/// <summary>What distinguishes one daemon from the others, as far as <see cref="DaemonHost"/> is concerned.</summary>
/// <param name="program">The name of the executable, such as "cairn-s3".</param>
/// <param name="logCategory">The category of its log messages.</param>
public sealed class DaemonDescription(string program, string logCategory)
{
    public string Program => program;

    public string LogCategory => logCategory;

    public DaemonOptions Options { get; } = new();

    /// <summary>Whether it is a client of the cluster, rather than a monitor or an OSD.</summary>
    public bool IsService { get; init; }

    /// <summary>
    /// The time after a signal or a failure at which the process exits even if its work has not ended. A daemon that
    /// stores data has no such limit, and bounds the steps of its shutdown itself.
    /// </summary>
    public TimeSpan StopTimeout { get; init; } = Timeout.InfiniteTimeSpan;

    /// <summary>Returns the code of an error. The client library's exceptions need a function of their own.</summary>
    public Func<Exception, ErrorCode> GetErrorCode { get; init; } = ErrorCodeMapper.FromException;

    /// <summary>Returns the cause of a failure if a restart cannot help, and otherwise null.</summary>
    public Func<Exception, Exception?> FindPermanentCause { get; init; } = static _ => null;

    /// <summary>Returns an error in the format that the command line asks for, or null for a line of text.</summary>
    public Func<ParseResult, ErrorCode, string, string?> FormatError { get; init; } = static (_, _, _) => null;

    /// <summary>Makes a command run the daemon until it is stopped.</summary>
    public void RunsDaemon(Command command, Func<DaemonHost, Task> run) =>
        command.SetAction((arguments, stopping) => DaemonHost.RunAsync(this, arguments, run, stopping));

    /// <summary>Runs a short command of the same program, such as mkfs, and returns its exit code.</summary>
    public async Task<int> RunToolAsync(Func<Task<int>> run)
    {
        try
        {
            return await run();
        }
        catch (Exception e) when (IsOperationalError(e))
        {
            return await PrintErrorAsync(e, arguments: null);
        }
    }

    /// <summary>
    /// Whether an exception is a failure of the cluster, the host or the configuration, so that its message is all
    /// that an administrator needs. Any other is a bug.
    /// </summary>
    public bool IsOperationalError(Exception e)
    {
        // Monitors and OSDs also throw this for a message that they cannot decode, which needs its stack trace.
        if (e is FormatException and not IHasErrorCode)
        {
            return IsService;
        }

        return e is IHasErrorCode or IOException or UnauthorizedAccessException or SocketException
            || FindPermanentCause(e) is not null;
    }

    /// <summary>Prints an operational error as one line.</summary>
    /// <returns>The exit code.</returns>
    internal async Task<int> PrintErrorAsync(Exception error, ParseResult? arguments)
    {
        Exception? permanentCause = FindPermanentCause(error);
        Exception shown = permanentCause ?? error;
        ErrorCode code = GetErrorCode(shown);

        string? formatted = arguments is null ? null : FormatError(arguments, code, shown.Message);
        TextWriter output = arguments?.InvocationConfiguration.Error ?? Console.Error;
        await output.WriteLineAsync(formatted ?? code.Format($"{program}: {shown.Message}"));
        return permanentCause is null ? DaemonExitCode.Failed : DaemonExitCode.NoRestart;
    }
}
