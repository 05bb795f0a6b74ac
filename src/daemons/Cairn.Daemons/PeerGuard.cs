using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Cairn.Daemons;

/// <summary>
/// Refuses all calls from daemons that are no longer in the cluster, to any service. A removed daemon still has its key, and daemons may do
/// nearly everything.
/// </summary>
/// <param name="objection">Returns why the peer's valid certificate is not accepted, or null if it is.</param>
/// <param name="open">The names of the calls that check their callers themselves.</param>
public sealed class PeerGuard(Func<Credential, string?> objection, params string[] open) : Interceptor
{
    private const string RefusesPeer = "cairn-refuses-peer";

    /// <inheritdoc/>
    public override Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request, ServerCallContext context, UnaryServerMethod<TRequest, TResponse> continuation)
    {
        Require(context);
        return continuation(request, context);
    }

    /// <inheritdoc/>
    public override Task ServerStreamingServerHandler<TRequest, TResponse>(
        TRequest request,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        ServerStreamingServerMethod<TRequest, TResponse> continuation)
    {
        Require(context);
        return continuation(request, responseStream, context);
    }

    private void Require(ServerCallContext context)
    {
        bool isOpen = Array.Exists(open, name => context.Method.EndsWith($"/{name}", StringComparison.Ordinal));
        if (!isOpen && objection(context.GetPeerCredential()) is { } why)
        {
            Metadata trailers = ErrorCode.CertificateRejected.ToTrailers();
            trailers.Add(RefusesPeer, "1");
            throw new RpcException(new Status(StatusCode.PermissionDenied, why), trailers);
        }
    }

    /// <summary>Whether a call failed because the other end refuses all calls of this daemon, whoever it asks for.</summary>
    public static bool IsRefusal(RpcException e) => e.Trailers.GetValue(RefusesPeer) is not null;
}
