using System.Globalization;
using Cairn.Common;
using Cairn.Maps;
using Cairn.Security;

namespace Cairn.Hosting.Certificates;

/// <summary>
/// Whose certificates still count. They hold for years, and the key lies on disks and in backups that are thrown away: so an OSD's counts
/// only as long as the map has the OSD, and nobody's counts after the map has voided it.
/// </summary>
/// <remarks>What clients may do is decided by their capabilities, and what monitors may do by their membership.</remarks>
public static class Roster
{
    /// <returns>The reason why the certificate is rejected, or null if it is accepted.</returns>
    public static string? Objection(Credential holder, OsdMap map) => Objection(holder.Name, map) ?? holder.RevocationIn(map);

    /// <returns>
    /// The reason why all of the OSD's certificates are rejected. It is null if the map has the OSD, or the entity is not an OSD.
    /// </returns>
    public static string? Objection(EntityName entity, OsdMap map)
    {
        if (!entity.IsOsd)
        {
            return null;
        }

        OsdState? state = map.Osd(new OsdId(int.Parse(entity.Id, CultureInfo.InvariantCulture)));
        return state is null ? $"the cluster has no {entity} (map {map.Epoch}): create it first (cairn osd new)"
            : state.Destroyed ? $"{entity} was destroyed: its data was given up; make a new store (cairn-osd mkfs)"
            : null;
    }
}
