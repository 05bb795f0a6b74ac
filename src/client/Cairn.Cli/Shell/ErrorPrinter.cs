using Cairn.Admin;
using Cairn.Common;

namespace Cairn.Cli.Shell;

/// <summary>Prints an error for the user. If $CAIRN_DEBUG is set, the stack trace is included.</summary>
internal static class ErrorPrinter
{
    public static int Write(Exception exception, TextWriter error, bool isJson, CancellationToken interrupted)
    {
        Exception cause = exception is AggregateException { InnerExceptions: [var only] } ? only : exception;
        if (
            interrupted.IsCancellationRequested
            && (cause is OperationCanceledException || AdminException.From(cause).IsCancellation)
        )
        {
            return Write(ErrorCode.Interrupted, "interrupted", error, isJson);
        }

        if (StandardOutput.IsBrokenPipe(cause))
        {
            return ExitCode.BrokenPipe;
        }

        AdminException failure = AdminException.From(cause);
        int exitCode = Write(failure.Reason, failure.Message, error, isJson);
        if (Environment.GetEnvironmentVariable("CAIRN_DEBUG") is { Length: > 0 })
        {
            error.WriteLine(exception);
        }

        return exitCode;
    }

    /// <summary>Prints an error with its code, and returns the exit status for it.</summary>
    public static int Write(ErrorCode code, string message, TextWriter error, bool isJson)
    {
        string text = string.Join(
            Environment.NewLine,
            message.Split(Environment.NewLine).Select(PrintableText.Sanitize)
        );
        error.WriteLine(
            isJson ? Invocation.ToJson(new ErrorView(code.GetName(), text)) : code.Format($"cairn: {text}")
        );
        return ExitCode.FromErrorCode(code);
    }
}

internal sealed record ErrorView(string Code, string Message);
