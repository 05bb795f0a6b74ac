using System.Net.Sockets;
using Cairn.Client;
using Cairn.Common;
using Cairn.Configuration;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Cli.Shell;

/// <summary>Prints an error for people. With $CAIRN_DEBUG it adds the stack trace.</summary>
internal static class ErrorReport
{
    public static int Write(Exception exception, TextWriter error, bool isJson, CancellationToken interrupted)
    {
        Exception cause = exception is AggregateException { InnerExceptions: [var only] } ? only : exception;
        if (interrupted.IsCancellationRequested && cause is OperationCanceledException or RpcException { StatusCode: StatusCode.Cancelled })
        {
            return Write(ErrorCode.Interrupted, "interrupted", error, isJson);
        }

        if (StandardOutput.HasNoReader(cause))
        {
            return ExitCode.Unread;
        }

        int exitCode = Write(CairnException.CodeOf(cause), Sentence(cause), error, isJson);
        if (Environment.GetEnvironmentVariable("CAIRN_DEBUG") is { Length: > 0 })
        {
            error.WriteLine(exception);
        }

        return exitCode;
    }

    /// <summary>Prints an error with its code, and returns the exit status for it.</summary>
    public static int Write(ErrorCode code, string message, TextWriter error, bool isJson)
    {
        string text = string.Join(Environment.NewLine, message.Split(Environment.NewLine).Select(PrintableText.Of));
        error.WriteLine(isJson ? Invocation.ToJson(new ErrorView(code.Name(), text)) : code.Format($"cairn: {text}"));
        return ExitCode.Of(code);
    }

    internal static string Sentence(Exception cause) => cause switch
    {
        IHasErrorCode => cause.Message,
        RpcException rpc => OfRpc(rpc),
        IOException or UnauthorizedAccessException or SocketException or TimeoutException => cause.Message,
        // The client library's own exceptions speak in sentences.
        _ when cause.GetType().Namespace?.StartsWith("Cairn.Client", StringComparison.Ordinal) == true => cause.Message,
        _ => $"unexpected {cause.GetType().Name}: {cause.Message}",
    };

    // These errors come from individual OSDs. Calls to monitors move on to the next one, and end with a message of their own.
    private static string OfRpc(RpcException rpc) => rpc.StatusCode switch
    {
        StatusCode.Unavailable => $"the OSD can't serve this now: {rpc.Status.Detail}",
        StatusCode.DeadlineExceeded => "the OSD did not answer in time",
        StatusCode.PermissionDenied or StatusCode.Unauthenticated => $"not allowed: {rpc.Status.Detail}",
        _ => rpc.Status.Detail,
    };
}

internal sealed record ErrorView(string Code, string Message);
