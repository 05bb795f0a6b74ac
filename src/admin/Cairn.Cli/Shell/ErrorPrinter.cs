using System.Text.Json.Serialization;
using Cairn.Admin.Status;
using Cairn.Common;

namespace Cairn.Cli.Shell;

/// <summary>Prints an error for the user. If $CAIRN_DEBUG is set, the stack trace is included.</summary>
internal static class ErrorPrinter
{
    /// <summary>Prints the exception that ended a command, and returns the exit status for it.</summary>
    public static int Write(Exception exception, TextWriter error, bool isJson, CancellationToken interrupted)
    {
        Exception cause = exception;
        if (exception is AggregateException aggregate && aggregate.InnerExceptions.Count == 1)
        {
            cause = aggregate.InnerExceptions[0];
        }

        if (interrupted.IsCancellationRequested && IsCancellation(cause))
        {
            return Write(ErrorCode.Interrupted, "interrupted", error, isJson);
        }

        // The reader of the output has exited, as in `cairn ls | head`, which needs no message.
        if (StandardOutput.IsBrokenPipe(cause))
        {
            return ExitCode.BrokenPipe;
        }

        AdminException failure = AdminException.From(cause);
        int exitCode = Write(failure.Reason, failure.Message, error, isJson, HealthRemedy.Of(failure));
        if (!string.IsNullOrEmpty(Environment.GetEnvironmentVariable("CAIRN_DEBUG")))
        {
            error.WriteLine(exception);
        }

        return exitCode;
    }

    /// <summary>Prints an error with its code and remedies, and returns the exit status for it.</summary>
    public static int Write(
        ErrorCode code,
        string message,
        TextWriter error,
        bool isJson,
        params IReadOnlyList<HealthRemedy> remedies
    )
    {
        IEnumerable<string> lines = message.Split(Environment.NewLine).Select(PrintableText.Sanitize);
        string text = string.Join(Environment.NewLine, lines);
        if (isJson)
        {
            ErrorView view = new(code.GetName(), text, remedies.Count > 0 ? remedies : null);
            error.WriteLine(Invocation.ToJson(view));
        }
        else
        {
            error.WriteLine(code.Format($"cairn: {text}"));
            foreach (string line in HealthRemedy.Format(remedies))
            {
                error.WriteLine($"  {PrintableText.Sanitize(line)}");
            }
        }

        return ExitCode.FromErrorCode(code);
    }

    private static bool IsCancellation(Exception exception) =>
        exception is OperationCanceledException || AdminException.From(exception).IsCancellation;
}

internal sealed record ErrorView(
    string Code,
    string Message,
    [property: JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)] IReadOnlyList<HealthRemedy>? Remedies
);
