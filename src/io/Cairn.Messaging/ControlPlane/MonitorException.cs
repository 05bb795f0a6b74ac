using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>The monitors could not be reached or rejected the request. The message is user-facing.</summary>
public sealed class MonitorException(StatusCode status, string message, Exception? inner = null)
    : IOException(message, inner),
        IHasErrorCode
{
    public ErrorCode Code { get; init; } =
        status == StatusCode.Unavailable ? ErrorCode.MonitorUnreachable
        : inner is RpcException or IHasErrorCode ? ErrorCodeMapper.FromException(inner)
        : RpcErrors.GetErrorCode(status);

    /// <summary>
    /// The gRPC status. <see cref="StatusCode.Unavailable"/> means that no monitor replied in time or that there is no
    /// quorum.
    /// </summary>
    public StatusCode Status { get; } = status;
}
