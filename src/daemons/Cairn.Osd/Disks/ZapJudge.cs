using Cairn.Maps;
using Cairn.Store.Tools;

namespace Cairn.Osd.Disks;

/// <summary>Decides whether a disk may be wiped without confirmation. It may only if its contents are known to be unneeded.</summary>
internal static class ZapJudge
{
    /// <param name="map">The cluster's newest map. It is needed only for a store of this cluster.</param>
    /// <returns>The reason not to wipe the disk, or null if there is none.</returns>
    public static string? Objection(DiskContent content, Guid fsid, OsdMap? map) => content switch
    {
        { Kind: DiskKind.Empty } => null,
        { Owner: null } => content.ToString(),
        { Owner: var owner } when owner.Fsid != fsid => $"holds {content} of another cluster, {owner.Fsid}",
        { Owner: var owner } when map!.Osd(new OsdId(owner.OsdId)) is { Destroyed: false } osd && osd.Uuid == owner.OsdUuid =>
            $"holds {content}, which the cluster still counts on: first 'cairn osd replace {owner.OsdId}' or "
            + $"'cairn osd retire {owner.OsdId}'",
        _ => null,
    };
}
