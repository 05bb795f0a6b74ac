using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>The monitors could not be reached or rejected the request. The message is user-facing.</summary>
public sealed class MonitorException(StatusCode status, string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code { get; init; } = GetDefaultCode(status, inner);

    /// <summary>
    /// The gRPC status. <see cref="StatusCode.Unavailable"/> means that no monitor replied in time or that there is no
    /// quorum.
    /// </summary>
    public StatusCode Status { get; } = status;

    private static ErrorCode GetDefaultCode(StatusCode status, Exception? inner)
    {
        if (status == StatusCode.Unavailable)
        {
            return ErrorCode.MonitorUnreachable;
        }

        if (inner is RpcException or IHasErrorCode)
        {
            return ErrorCodeMapper.FromException(inner);
        }

        return RpcErrors.GetErrorCode(status);
    }
}
