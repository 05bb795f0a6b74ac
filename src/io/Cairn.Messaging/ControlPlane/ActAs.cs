using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Cairn.Messaging.ControlPlane;

/// <summary>Marks the gRPC calls that a gateway makes for a user. A header names the user.</summary>
public static class ActAs
{
    /// <summary>The header that names the user, such as <c>client.alice</c>.</summary>
    public const string Header = "cairn-act-as";

    /// <summary>
    /// Returns the options for a call on behalf of the user, or the same options if the user is null.
    /// </summary>
    public static CallOptions ForUser(this CallOptions options, string? user)
    {
        if (user is null)
        {
            return options;
        }

        Metadata headers = options.Headers ?? [];
        return options.WithHeaders([.. headers, new Metadata.Entry(Header, user)]);
    }

    /// <summary>Returns an invoker that makes all its calls on behalf of the user, unless that is null.</summary>
    public static CallInvoker ForUser(this ChannelBase channel, string? user) =>
        user is null
            ? channel.CreateCallInvoker()
            : channel.Intercept(headers => [.. headers, new Metadata.Entry(Header, user)]);
}
