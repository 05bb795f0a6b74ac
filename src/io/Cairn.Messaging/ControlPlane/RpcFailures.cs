using System.Security.Authentication;
using Grpc.Core;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Interprets failed gRPC calls.</summary>
internal static class RpcFailures
{
    /// <summary>The reason if the other side runs, and its certificate was rejected here.</summary>
    public const string NotTrusted = "its certificate is not trusted here";

    /// <summary>Picks the more informative failure. A monitor's own answer says more than that another was unreachable.</summary>
    public static RpcException MoreTelling(RpcException? before, RpcException next) =>
        before is not null && IsAnswer(before) && !IsAnswer(next) ? before : next;

    // gRPC wraps the reason in its own words; the innermost exception has the system's.
    public static string ReasonOf(RpcException failure)
    {
        if (failure.Status.DebugException is { } exception)
        {
            while (exception.InnerException is { } inner)
            {
                exception = inner;
            }

            // The TLS library's own failures are further inside. This one is raised when the check of the certificate says no.
            return exception is AuthenticationException ? NotTrusted : exception.Message;
        }

        return failure.Status.Detail;
    }

    private static bool IsAnswer(RpcException failure) =>
        failure is { StatusCode: StatusCode.Unavailable, Status: { DebugException: null, Detail.Length: > 0 } };
}
