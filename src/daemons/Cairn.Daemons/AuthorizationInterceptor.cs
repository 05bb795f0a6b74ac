using Cairn.Maps.Auth;
using Cairn.Messaging.ControlPlane;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Cairn.Daemons;

/// <summary>
/// Looks up each call, to any service, in the <see cref="AuthorizationTable"/>, and has it authorized before its
/// handler runs. A call without an entry is denied.
/// </summary>
/// <param name="authorize">Throws an <see cref="RpcException"/> unless the caller has one of the rights.</param>
/// <param name="checkDelivery">
/// Runs before each reply is sent, and throws an <see cref="RpcException"/> if the caller may no longer have it.
/// </param>
public sealed class AuthorizationInterceptor(
    Func<ServerCallContext, Right, ValueTask> authorize,
    Action<ServerCallContext>? checkDelivery = null
) : Interceptor
{
    private const string RefusalTrailer = "cairn-refuses-peer";

    /// <summary>
    /// Creates the error for a peer whose calls are all rejected, such as a daemon that is no longer in the cluster.
    /// </summary>
    public static RpcException CreatePeerRejection(string reason)
    {
        Metadata trailers = ErrorCode.CertificateRejected.ToTrailers();
        trailers.Add(RefusalTrailer, "1");
        return new RpcException(new Status(StatusCode.PermissionDenied, reason), trailers);
    }

    /// <summary>
    /// Whether a call failed because the server rejects all calls from this daemon, regardless of on whose behalf they
    /// are made.
    /// </summary>
    public static bool IsPeerRejection(RpcException e) => e.Trailers.GetValue(RefusalTrailer) is not null;

    /// <inheritdoc/>
    public override async Task<TResponse> UnaryServerHandler<TRequest, TResponse>(
        TRequest request,
        ServerCallContext context,
        UnaryServerMethod<TRequest, TResponse> continuation
    )
    {
        await AuthorizeAsync(context);
        TResponse response = await continuation(request, context);
        checkDelivery?.Invoke(context);
        return response;
    }

    /// <inheritdoc/>
    public override async Task ServerStreamingServerHandler<TRequest, TResponse>(
        TRequest request,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        ServerStreamingServerMethod<TRequest, TResponse> continuation
    )
    {
        await AuthorizeAsync(context);
        CheckedWriter<TResponse> writer = new(responseStream, () => checkDelivery?.Invoke(context));
        await continuation(request, writer, context);
    }

    /// <inheritdoc/>
    public override async Task<TResponse> ClientStreamingServerHandler<TRequest, TResponse>(
        IAsyncStreamReader<TRequest> requestStream,
        ServerCallContext context,
        ClientStreamingServerMethod<TRequest, TResponse> continuation
    )
    {
        await AuthorizeAsync(context);
        return await continuation(requestStream, context);
    }

    /// <inheritdoc/>
    public override async Task DuplexStreamingServerHandler<TRequest, TResponse>(
        IAsyncStreamReader<TRequest> requestStream,
        IServerStreamWriter<TResponse> responseStream,
        ServerCallContext context,
        DuplexStreamingServerMethod<TRequest, TResponse> continuation
    )
    {
        await AuthorizeAsync(context);
        await continuation(requestStream, responseStream, context);
    }

    private ValueTask AuthorizeAsync(ServerCallContext context)
    {
        Right required = AuthorizationTable.GetRights(context.Method);
        if (required == Right.None)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, "this call has no entry in the authorization table")
            );
        }

        return authorize(context, required);
    }

    private sealed class CheckedWriter<T>(IServerStreamWriter<T> inner, Action check) : IServerStreamWriter<T>
    {
        public WriteOptions? WriteOptions
        {
            get => inner.WriteOptions;
            set => inner.WriteOptions = value;
        }

        public Task WriteAsync(T message) => WriteAsync(message, CancellationToken.None);

        public Task WriteAsync(T message, CancellationToken cancellationToken)
        {
            check();
            return inner.WriteAsync(message, cancellationToken);
        }
    }
}
