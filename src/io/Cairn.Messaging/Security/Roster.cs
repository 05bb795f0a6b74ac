using System.Globalization;
using Cairn.Maps;

namespace Cairn.Messaging.Security;

/// <summary>
/// Whose certificates still count. They hold for years, and the key lies on disks and in backups that are thrown away: so an OSD's counts
/// only as long as the map has the OSD, and nobody's counts after the map has voided it.
/// </summary>
/// <remarks>Clients are told what they may do by their capabilities, and monitors by who is a member.</remarks>
public static class Roster
{
    /// <returns>Why the certificate is worth nothing; null: it counts.</returns>
    public static string? Objection(Credential holder, OsdMap map) => Objection(holder.Name, map) ?? holder.RevocationIn(map);

    /// <returns>Why no certificate of the OSD is worth anything; null: it is one of the map's, or no OSD.</returns>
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
