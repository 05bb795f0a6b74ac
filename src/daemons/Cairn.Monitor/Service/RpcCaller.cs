using Cairn.Common;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Security;

namespace Cairn.Monitor.Service;

/// <summary>The origin of a call.</summary>
/// <param name="Credential">The certificate with which the call was made.</param>
/// <param name="User">The client that the certificate's holder acts for as a gateway, or null.</param>
internal readonly record struct RpcCaller(Credential Credential, EntityName? User = null)
{
    /// <summary>The certificate of the monitor that has forwarded the call, or null.</summary>
    public Credential? Forwarder { get; init; }

    /// <summary>The certificate with which the gateway has admitted <see cref="User"/>, or null.</summary>
    public Credential? LoginKey { get; init; }

    /// <summary>The entity whose capabilities apply, and under whose name a command is logged.</summary>
    public EntityName Name => User ?? Credential.Name;

    /// <summary>The gateway's name, or an empty string if there is none.</summary>
    public string Via => User is null ? "" : Credential.Name.ToString();

    /// <summary>Returns the caller with the capabilities that it has in a map.</summary>
    public Principal ToPrincipal(OsdMap? map) => Principal.Find(map, Name, User is null ? null : Credential.Name);

    /// <summary>Returns a message if a key that the call has passed through is revoked, and null otherwise.</summary>
    public string? GetRevocationReason(OsdMap? map) =>
        Credential.GetRevocationReason(map)
        ?? LoginKey?.GetRevocationReason(map)
        ?? Forwarder?.GetRevocationReason(map);

    public override string ToString() => User is null ? Name.ToString() : $"{Name} via {Via}";
}
