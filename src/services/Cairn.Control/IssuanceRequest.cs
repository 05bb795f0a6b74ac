using Cairn.Common;

namespace Cairn.Control;

/// <summary>Describes a certificate to issue.</summary>
/// <param name="Hosts">Host names or addresses to include, for an NBD server that uses TLS.</param>
/// <param name="KeepOld">Whether the entity's existing certificates stay valid.</param>
/// <param name="Confirm">
/// Whether to proceed even if revoking them locks out a monitor, a running OSD, a client that has volumes open, or this
/// client.
/// </param>
public sealed record IssuanceRequest(
    EntityName Entity,
    IReadOnlyList<string> Hosts,
    bool KeepOld = false,
    bool Confirm = false
);
