using System.Net.Sockets;
using Cairn.Client;
using Cairn.Maps.Stats;
using Grpc.Core;

namespace Cairn.Control;

/// <summary>
/// An administrative request failed or was refused. Nothing was changed unless the message says otherwise.
/// </summary>
/// <param name="reason">The error code.</param>
/// <param name="message">A sentence that says what failed, why, and what to do.</param>
/// <param name="inner">The exception that caused this one.</param>
public sealed class AdminException(ErrorCode reason, string message, Exception? inner = null)
    : CairnException(ToStatus(reason), reason.GetName(), message, inner)
{
    /// <summary><see cref="CairnException.Code"/> as an enum.</summary>
    public ErrorCode Reason => reason;

    /// <summary>What to do about the error, safest first. Empty unless it depends on the state of the cluster.</summary>
    public IReadOnlyList<Remedy> Remedies { get; init; } = [];

    /// <summary>Whether the cause is a call that the caller canceled.</summary>
    public bool IsCancellation => InnerException is RpcException { StatusCode: StatusCode.Cancelled };

    /// <summary>Converts any exception into one with an error code and a message that is suitable for users.</summary>
    public static AdminException From(Exception exception)
    {
        if (exception is AdminException adminException)
        {
            return adminException;
        }

        return new AdminException(GetErrorCode(exception), FormatMessage(exception), exception);
    }

    private static string FormatMessage(Exception cause) =>
        cause switch
        {
            // gRPC errors come from individual OSDs. Calls to monitors fail over to the next monitor, and have their
            // own error messages.
            RpcException { StatusCode: StatusCode.Unavailable } rpc =>
                $"the OSD is currently unavailable: {rpc.Status.Detail}",
            RpcException { StatusCode: StatusCode.DeadlineExceeded } => "the request to the OSD timed out",
            RpcException { StatusCode: StatusCode.PermissionDenied or StatusCode.Unauthenticated } rpc =>
                $"permission denied: {rpc.Status.Detail}",
            RpcException rpc => rpc.Status.Detail,
            IHasErrorCode or IOException or UnauthorizedAccessException or SocketException or TimeoutException =>
                cause.Message,
            _ => $"unexpected {cause.GetType().Name}: {cause.Message}",
        };

    private static CairnStatus ToStatus(ErrorCode code) =>
        code switch
        {
            ErrorCode.NotFound
            or ErrorCode.OsdNotFound
            or ErrorCode.HostNotFound
            or ErrorCode.PoolNotFound
            or ErrorCode.PgNotFound
            or ErrorCode.MonitorNotFound
            or ErrorCode.ClientNotFound => CairnStatus.NotFound,
            ErrorCode.AlreadyExists or ErrorCode.PoolExists => CairnStatus.Exists,
            ErrorCode.InvalidArgument or ErrorCode.InvalidName or ErrorCode.Usage => CairnStatus.InvalidArgument,
            ErrorCode.PermissionDenied or ErrorCode.CertificateRejected => CairnStatus.PermissionDenied,
            ErrorCode.MonitorUnreachable or ErrorCode.Unavailable => CairnStatus.Unreachable,
            ErrorCode.TimedOut => CairnStatus.TimedOut,
            ErrorCode.OutcomeUnknown => CairnStatus.OutcomeUnknown,
            _ => CairnStatus.Refused,
        };
}
