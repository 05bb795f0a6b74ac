using System.Globalization;
using Cairn.Common;
using Cairn.Security;
using Grpc.Core;
using Grpc.Core.Interceptors;

namespace Cairn.Messaging.ControlPlane;

/// <summary>The client for which a gateway makes a call.</summary>
/// <param name="Name">The client's name, such as <c>client.alice</c>.</param>
/// <param name="LoginKey">
/// The certificate with which the user was admitted to the gateway, or null if there was none. The monitors refuse the
/// call once it has been revoked, whether or not the gateway has learned of that.
/// </param>
public sealed record GatewayUser(string Name, Credential? LoginKey = null);

/// <summary>Marks the gRPC calls that a gateway makes for a user. Headers name the user and the login key.</summary>
public static class ActAs
{
    /// <summary>The header that names the user, such as <c>client.alice</c>.</summary>
    public const string Header = "cairn-act-as";

    /// <summary>The header with the entity, generation and key ID of the login key, separated by spaces.</summary>
    public const string LoginKeyHeader = "cairn-login-key";

    /// <summary>
    /// Returns the options for a call on behalf of the user, or the same options if the user is null.
    /// </summary>
    public static CallOptions ForUser(this CallOptions options, GatewayUser? user) =>
        user is null ? options : options.WithHeaders(AddHeaders(options.Headers ?? [], user));

    /// <summary>Returns an invoker that makes all its calls on behalf of the user, unless that is null.</summary>
    public static CallInvoker ForUser(this ChannelBase channel, GatewayUser? user) =>
        user is null ? channel.CreateCallInvoker() : channel.Intercept(headers => AddHeaders(headers, user));

    /// <summary>Parses the value of <see cref="LoginKeyHeader"/>.</summary>
    /// <returns>False if it is malformed.</returns>
    public static bool TryParseLoginKey(string text, out Credential key)
    {
        key = default;
        string[] parts = text.Split(' ', count: 3);
        if (parts.Length != 3 || !EntityName.TryParse(parts[0], out EntityName entity))
        {
            return false;
        }

        bool hasGeneration = uint.TryParse(parts[1], NumberStyles.None, provider: null, out uint generation);
        bool hasKeyId = ulong.TryParse(parts[2], NumberStyles.None, provider: null, out ulong keyId);
        key = new Credential(entity, generation, keyId);
        return hasGeneration && hasKeyId;
    }

    private static Metadata AddHeaders(Metadata headers, GatewayUser user)
    {
        Metadata extended = [.. headers, new Metadata.Entry(Header, user.Name)];
        if (user.LoginKey is Credential key)
        {
            string value = string.Create(CultureInfo.InvariantCulture, $"{key.Name} {key.Generation} {key.KeyId}");
            extended.Add(LoginKeyHeader, value);
        }

        return extended;
    }
}
