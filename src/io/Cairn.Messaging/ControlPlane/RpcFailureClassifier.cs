using System.Security.Authentication;
using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Interprets failed gRPC calls.</summary>
internal static class RpcFailureClassifier
{
    /// <summary>The reason reported when the peer is running but this host rejected its certificate.</summary>
    public const string NotTrusted = "its certificate is not trusted by this host";

    /// <summary>
    /// Picks the more informative failure. An error returned by a monitor is more useful than a failure to reach
    /// another one.
    /// </summary>
    public static RpcException SelectErrorToReport(RpcException? previous, RpcException next) =>
        previous is not null && IsServerReportedUnavailable(previous) && !IsServerReportedUnavailable(next)
            ? previous
            : next;

    // gRPC wraps the reason in its own message; the innermost exception has the system error.
    public static string GetReason(RpcException failure)
    {
        if (failure.Status.DebugException is { } exception)
        {
            while (exception.InnerException is { } inner)
            {
                exception = inner;
            }

            // Errors from the TLS library are nested more deeply. This exception is innermost only when certificate
            // validation fails.
            return exception is AuthenticationException ? NotTrusted : exception.Message;
        }

        return failure.Status.Detail;
    }

    private static bool IsServerReportedUnavailable(RpcException failure) =>
        failure is { StatusCode: StatusCode.Unavailable, Status: { DebugException: null, Detail.Length: > 0 } };
}
