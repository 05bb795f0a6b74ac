using System.Net.Sockets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Cli.Shell;

/// <summary>Prints an error for the user. If $CAIRN_DEBUG is set, the stack trace is included.</summary>
internal static class ErrorPrinter
{
    public static int Write(Exception exception, TextWriter error, bool isJson, CancellationToken interrupted)
    {
        Exception cause = exception is AggregateException { InnerExceptions: [var only] } ? only : exception;
        if (interrupted.IsCancellationRequested && cause is OperationCanceledException or RpcException { StatusCode: StatusCode.Cancelled })
        {
            return Write(ErrorCode.Interrupted, "interrupted", error, isJson);
        }

        if (StandardOutput.IsBrokenPipe(cause))
        {
            return ExitCode.BrokenPipe;
        }

        int exitCode = Write(CairnException.GetErrorCode(cause), FormatMessage(cause), error, isJson);
        if (Environment.GetEnvironmentVariable("CAIRN_DEBUG") is { Length: > 0 })
        {
            error.WriteLine(exception);
        }

        return exitCode;
    }

    /// <summary>Prints an error with its code, and returns the exit status for it.</summary>
    public static int Write(ErrorCode code, string message, TextWriter error, bool isJson)
    {
        string text = string.Join(Environment.NewLine, message.Split(Environment.NewLine).Select(PrintableText.Sanitize));
        error.WriteLine(isJson ? Invocation.ToJson(new ErrorView(code.GetName(), text)) : code.Format($"cairn: {text}"));
        return ExitCode.FromErrorCode(code);
    }

    internal static string FormatMessage(Exception cause) => cause switch
    {
        IHasErrorCode => cause.Message,
        RpcException rpc => FormatRpcError(rpc),
        IOException or UnauthorizedAccessException or SocketException or TimeoutException => cause.Message,
        // The client library's exceptions have messages that are suitable for users.
        _ when cause.GetType().Namespace?.StartsWith("Cairn.Client", StringComparison.Ordinal) == true => cause.Message,
        _ => $"unexpected {cause.GetType().Name}: {cause.Message}",
    };

    // These errors come from individual OSDs. Calls to monitors fail over to the next monitor, and have their own error messages.
    private static string FormatRpcError(RpcException rpc) => rpc.StatusCode switch
    {
        StatusCode.Unavailable => $"the OSD is currently unavailable: {rpc.Status.Detail}",
        StatusCode.DeadlineExceeded => "the request to the OSD timed out",
        StatusCode.PermissionDenied or StatusCode.Unauthenticated => $"permission denied: {rpc.Status.Detail}",
        _ => rpc.Status.Detail,
    };
}

internal sealed record ErrorView(string Code, string Message);
