using Cairn.Maps;
using Cairn.Store.Tools;

namespace Cairn.Osd.Disks;

/// <summary>
/// Decides whether a disk may be wiped without confirmation, which is allowed only if its contents are known to be
/// unneeded.
/// </summary>
internal static class ZapPolicy
{
    /// <param name="map">The cluster's newest map. It is needed only for a store of this cluster.</param>
    /// <returns>The reason not to wipe the disk, or null if there is none.</returns>
    public static string? GetRefusalReason(DiskContent content, Guid fsid, OsdMap? map) =>
        content switch
        {
            { Kind: DiskContentKind.Empty } => null,
            { Owner: null } => content.ToString(),
            { Owner: var owner } when owner.Fsid != fsid => $"contains {content} of another cluster ({owner.Fsid})",
            { Owner: var owner }
                when map!.GetOsd(new OsdId(owner.OsdId)) is { Destroyed: false } osd && osd.Uuid == owner.OsdUuid =>
                $"contains {content}, which is still part of the cluster; run 'cairn osd replace {owner.OsdId}' or 'cairn osd retire "
                    + $"{owner.OsdId}' first",
            _ => null,
        };
}
