using System.Net;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Cairn.Messaging.ControlPlane;

/// <summary>
/// Marks the gRPC calls that a gateway makes for a user. A header names the user. An older daemon would ignore it and apply the gateway's
/// own rights, so such a call is also sent to a path that older daemons do not serve.
/// </summary>
public static class ActAs
{
    /// <summary>The header that names the user, such as <c>client.alice</c>.</summary>
    public const string Header = "cairn-act-as";

    /// <summary>The prefix of the method's path.</summary>
    public const string PathPrefix = "/act-as";

    /// <summary>Returns the options for a call on behalf of the user, or the same options if the user is null.</summary>
    public static CallOptions ForUser(this CallOptions options, string? user) =>
        user is null ? options : options.WithHeaders([.. options.Headers ?? [], new Metadata.Entry(Header, user)]);

    /// <summary>Returns an invoker that makes all its calls on behalf of the user, unless that is null.</summary>
    public static CallInvoker ForUser(this ChannelBase channel, string? user) => user is null
        ? channel.CreateCallInvoker()
        : channel.Intercept(headers => [.. headers, new Metadata.Entry(Header, user)]);

    /// <summary>Adds the prefix to the calls that have the header.</summary>
    internal sealed class PathRewriter(HttpMessageHandler inner) : DelegatingHandler(inner)
    {
        protected override Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken) =>
            request.Headers.Contains(Header) ? SendForUserAsync(request, cancellationToken) : base.SendAsync(request, cancellationToken);

        private async Task<HttpResponseMessage> SendForUserAsync(HttpRequestMessage request, CancellationToken cancellationToken)
        {
            request.RequestUri = new Uri(request.RequestUri!, PathPrefix + request.RequestUri!.AbsolutePath);
            HttpResponseMessage response = await base.SendAsync(request, cancellationToken).ConfigureAwait(false);
            if (response.StatusCode == HttpStatusCode.NotFound)
            {
                response.Headers.Add("grpc-status", $"{(int)StatusCode.Unimplemented}");
                response.Headers.Add(
                    "grpc-message",
                    $"the daemon at {request.RequestUri.Authority} is running an older release that cannot act for a user; upgrade it");
            }

            return response;
        }
    }
}
