using System.Security.Authentication;
using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Interprets failed gRPC calls.</summary>
internal static class RpcFailureClassifier
{
    /// <summary>The reason reported when the peer is running but this host rejected its certificate.</summary>
    public const string NotTrusted = "its certificate is not trusted by this host";

    /// <summary>Whether a call that failed with this status may succeed if it is retried.</summary>
    public static bool IsTransient(StatusCode status) =>
        status
            is StatusCode.Unavailable
                or StatusCode.DeadlineExceeded
                or StatusCode.Cancelled
                or StatusCode.Aborted
                or StatusCode.Internal
                or StatusCode.Unknown;

    public static MonitorException ToMonitorException(RpcException failure) =>
        new(failure.StatusCode, failure.Status.Detail, failure);

    /// <summary>
    /// Picks the more informative failure. An error returned by a monitor is more useful than a failure to reach
    /// another one.
    /// </summary>
    public static RpcException SelectErrorToReport(RpcException? previous, RpcException next)
    {
        if (previous is null || IsServerReportedUnavailable(next))
        {
            return next;
        }

        return IsServerReportedUnavailable(previous) ? previous : next;
    }

    /// <summary>Returns the cause of a failure, for an error message.</summary>
    public static string GetReason(RpcException failure)
    {
        Exception? cause = failure.Status.DebugException;
        if (cause is null)
        {
            return failure.Status.Detail;
        }

        // gRPC wraps the reason in its own message. The innermost exception has the system error.
        while (cause.InnerException is not null)
        {
            cause = cause.InnerException;
        }

        // Errors from the TLS library are nested more deeply, so an AuthenticationException is innermost only when
        // certificate validation fails.
        return cause is AuthenticationException ? NotTrusted : cause.Message;
    }

    private static bool IsServerReportedUnavailable(RpcException failure)
    {
        Status status = failure.Status;
        bool isFromServer = status.DebugException is null && !string.IsNullOrEmpty(status.Detail);
        return status.StatusCode == StatusCode.Unavailable && isFromServer;
    }
}
