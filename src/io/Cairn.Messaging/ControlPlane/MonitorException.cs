using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>The monitors could not be asked, or refused the question. The message is for people.</summary>
public sealed class MonitorException(
    StatusCode status, string message, Exception? inner = null) : IOException(message, inner), IHasErrorCode
{
    public ErrorCode Code { get; init; } = status == StatusCode.Unavailable ? ErrorCode.MonitorUnreachable
        : inner is RpcException or IHasErrorCode ? ExceptionCodes.Of(inner)
        : RpcErrors.CodeOf(status);

    /// <summary><see cref="StatusCode.Unavailable"/>: no monitor answered in time, or there is no quorum.</summary>
    public StatusCode Status { get; } = status;
}
