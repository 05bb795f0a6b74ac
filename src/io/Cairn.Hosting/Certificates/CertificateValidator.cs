using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Security;

namespace Cairn.Hosting.Certificates;

/// <summary>
/// Determines which certificates are still accepted. Certificates are valid for years, and keys remain on discarded
/// disks and in backups, so an OSD's certificate is accepted only while the OSD is in the map, and no certificate is
/// accepted once the map has revoked it.
/// </summary>
/// <remarks>Clients are authorized by their capabilities, and monitors by their membership.</remarks>
public static class CertificateValidator
{
    /// <returns>The reason why the certificate is rejected, or null if it is accepted.</returns>
    public static string? GetRefusalReason(Credential holder, OsdMap map) =>
        GetRefusalReason(holder.Name, map) ?? holder.GetRevocationReason(map);

    /// <returns>
    /// The reason why all of the OSD's certificates are rejected, or null if the OSD is in the map or the entity is not
    /// an OSD.
    /// </returns>
    public static string? GetRefusalReason(EntityName entity, OsdMap map)
    {
        if (!entity.IsOsd)
        {
            return null;
        }

        OsdId id = new(int.Parse(entity.Id, CultureInfo.InvariantCulture));
        OsdState? state = map.GetOsd(id);
        if (state is null)
        {
            return $"{entity} does not exist in the OSD map (epoch {map.Epoch}); create it first with 'cairn osd new'";
        }

        if (state.Destroyed)
        {
            return $"{entity} was destroyed and its data was discarded; create a new store with 'cairn-osd mkfs'";
        }

        return null;
    }
}
