using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Carries error codes in a gRPC trailer. Without the trailer, the gRPC status determines the code.</summary>
public static class RpcErrors
{
    private const string Trailer = "cairn-error-code";

    public static Metadata ToTrailers(this ErrorCode code) => new() { { Trailer, code.GetName() } };

    public static ErrorCode GetErrorCode(RpcException failure) =>
        ErrorCodes.FromName(failure.Trailers.GetValue(Trailer)) ?? GetErrorCode(failure.StatusCode);

    internal static ErrorCode GetErrorCode(StatusCode status) =>
        status switch
        {
            StatusCode.InvalidArgument => ErrorCode.InvalidArgument,
            StatusCode.NotFound => ErrorCode.NotFound,
            StatusCode.PermissionDenied or StatusCode.Unauthenticated => ErrorCode.PermissionDenied,
            StatusCode.FailedPrecondition => ErrorCode.Refused,
            StatusCode.ResourceExhausted => ErrorCode.LimitExceeded,
            StatusCode.DeadlineExceeded => ErrorCode.TimedOut,
            StatusCode.Unavailable => ErrorCode.Unavailable,
            StatusCode.Unimplemented => ErrorCode.UpgradeRequired,
            _ => ErrorCode.Failed,
        };
}
