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
)
{
    /// <summary>
    /// The earliest time at which the replaced keys may have been stolen. The keys that they have obtained since then
    /// are revoked with them. If this is null, those stay valid.
    /// </summary>
    public DateTimeOffset? StolenSince { get; init; }
}
