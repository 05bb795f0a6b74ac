using Cairn.Maps;
using Cairn.Store;
using Cairn.Store.Tools;

namespace Cairn.Osd.Disks;

/// <summary>
/// Decides whether a disk may be wiped without confirmation, which is allowed only if its contents are known to be
/// unneeded.
/// </summary>
internal static class ZapPolicy
{
    /// <summary>Allows an empty disk to be wiped, as well as the store of an OSD that has left this cluster.</summary>
    /// <param name="map">The cluster's newest map. It is needed only for a store of this cluster.</param>
    /// <returns>The reason not to wipe the disk, or null if there is none.</returns>
    public static string? GetRefusalReason(DiskContent content, Guid fsid, OsdMap? map)
    {
        if (content.Kind == DiskContentKind.Empty)
        {
            return null;
        }

        StoreIdentity? owner = content.Owner;
        if (owner is null)
        {
            // The disk contains something other than a store, which may still be needed.
            return content.ToString();
        }

        if (owner.Fsid != fsid)
        {
            return $"contains {content} of another cluster ({owner.Fsid})";
        }

        ArgumentNullException.ThrowIfNull(map);
        if (IsInCluster(owner, map))
        {
            return $"contains {content}, which is still part of the cluster; "
                + $"run 'cairn osd replace {owner.OsdId}' or 'cairn osd retire {owner.OsdId}' first";
        }

        return null;
    }

    private static bool IsInCluster(StoreIdentity owner, OsdMap map)
    {
        // A replacement reuses the ID of an OSD, but has a new UUID.
        OsdState? osd = map.GetOsd(new OsdId(owner.OsdId));
        return osd is not null && !osd.Destroyed && osd.Uuid == owner.OsdUuid;
    }
}
