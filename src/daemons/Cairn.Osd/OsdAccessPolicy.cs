using Cairn.Common;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Osd.Maps;
using Cairn.Osd.Shards;
using Cairn.Security;

namespace Cairn.Osd;

/// <summary>
/// Decides which peers may connect to this OSD and call its gRPC services, according to the newest local map.
/// Individual operations are authorized later.
/// </summary>
internal sealed class OsdAccessPolicy(OsdId whoami, SharedMapCache maps, ClientCapsCache clients)
{
    /// <summary>
    /// Returns the reason why a peer's certificate is rejected, or null if it is accepted. Ordinary clients are always
    /// accepted here, because their capabilities restrict them. Gateways and daemons are checked against the map.
    /// </summary>
    public string? GetRefusalReason(Credential peer)
    {
        // A credential with a user belongs to a gateway that acts on behalf of that user.
        bool isOrdinaryClient = peer.Name.Type == EntityType.Client && peer.User is null;
        if (isOrdinaryClient)
        {
            return null;
        }

        if (maps.IsEmpty)
        {
            return $"osd.{whoami.Value} has no OSD map yet and cannot authenticate {peer.Name}";
        }

        if (peer.User is not null)
        {
            return GetActAsRefusalReason(peer.Name, peer.User.Value);
        }

        // A monitor connects in order to back up the volume catalog, and must still be a member of the cluster.
        if (peer.Name.Type == EntityType.Monitor && maps.Newest.Monitors.FindMember(peer.Name.Id) is null)
        {
            return $"{peer.Name} is not a monitor in this cluster";
        }

        return CertificateValidator.GetRefusalReason(peer, maps.Newest);
    }

    /// <summary>
    /// Whether the entity is allowed to make any request to this OSD, according to the newest local map.
    /// </summary>
    public bool HasAnyAccess(Credential entity)
    {
        if (GetRefusalReason(entity) is not null)
        {
            return false;
        }

        return maps.IsEmpty || !clients.Get(entity).HasNoAccess(maps.Newest);
    }

    /// <summary>Whether the entity is allowed to write anything. No other entity has data to send.</summary>
    public bool CanWrite(Credential entity)
    {
        if (!HasAnyAccess(entity))
        {
            return false;
        }

        return maps.IsEmpty || clients.Get(entity).GetCaps(maps.Newest).AllowsAnyObject(Access.Write);
    }

    /// <summary>Returns the reason why a gateway may not act for this user, or null if it may.</summary>
    private string? GetActAsRefusalReason(EntityName gateway, EntityName user)
    {
        string? denial = MonCaps.GetActAsDenial(maps.Newest, $"{gateway}", $"{user}");
        if (denial is not null)
        {
            return denial;
        }

        bool isKnownClient = user.Type == EntityType.Client && ClientCaps.Exists(maps.Newest, $"{user}");
        return isKnownClient ? null : $"{user} is not a known client";
    }
}
