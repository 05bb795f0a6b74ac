using Cairn.Common;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Cairn.Daemons;

/// <summary>
/// Rejects all calls, to any service, from daemons that are no longer in the cluster. A removed daemon still has its
/// key, and daemons are allowed to do nearly everything.
/// </summary>
/// <param name="getRefusalReason">
/// Returns the reason for rejecting a peer that has a valid certificate, or null to accept it.
/// </param>
/// <param name="exemptMethods">The names of the methods that authorize their callers themselves.</param>
public sealed class PeerAuthInterceptor(Func<Credential, string?> getRefusalReason, params string[] exemptMethods)
    : Interceptor
{
    private const string RefusalTrailer = "cairn-refuses-peer";

    /// <summary>
    /// Returns whether the service itself authorizes this request when a client sends it. Such a request is treated
    /// like a call to an exempt method.
    /// </summary>
    public Func<object, bool> IsExemptClientRequest { get; init; } = static _ => false;

    /// <inheritdoc/>
    public override Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request,
        ServerCallContext context,
        UnaryServerMethod<TRequest, TResponse> continuation
    )
    {
        bool isExempt = IsExemptClientRequest(request) && context.GetPeerEntity().Type == EntityType.Client;
        if (!isExempt)
        {
            Authorize(context);
        }

        return continuation(request, context);
    }

    /// <inheritdoc/>
    public override Task ServerStreamingServerHandler<TRequest, TResponse>(
        TRequest request,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        ServerStreamingServerMethod<TRequest, TResponse> continuation
    )
    {
        Authorize(context);
        return continuation(request, responseStream, context);
    }

    private void Authorize(ServerCallContext context)
    {
        bool isExempt = Array.Exists(exemptMethods, name =>
            context.Method.EndsWith($"/{name}", StringComparison.Ordinal)
        );
        if (isExempt)
        {
            return;
        }

        string? reason = getRefusalReason(context.GetPeerCredential());
        if (reason is not null)
        {
            Metadata trailers = ErrorCode.CertificateRejected.ToTrailers();
            trailers.Add(RefusalTrailer, "1");
            throw new RpcException(new Status(StatusCode.PermissionDenied, reason), trailers);
        }
    }

    /// <summary>
    /// Whether a call failed because the server rejects all calls from this daemon, regardless of on whose behalf they
    /// are made.
    /// </summary>
    public static bool IsPeerRejection(RpcException e) => e.Trailers.GetValue(RefusalTrailer) is not null;
}
