using System.Collections.Immutable;
using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Groups OSDs by the CRUSH buckets that they share, since those OSDs fail together.</summary>
internal static class FailureDomainResolver
{
    /// <summary>
    /// Returns the bucket of the given type that contains the OSD, or the OSD itself if there is none.
    /// </summary>
    public static int GetDomain(OsdMap map, OsdId osd, string type)
    {
        int? typeId = map.Crush.FindType(type);
        if (typeId is null)
        {
            return osd.Value;
        }

        return map.Crush.Tree.FindAncestorOfType(osd.Value, typeId.Value) ?? osd.Value;
    }

    /// <summary>
    /// Returns the name of a bucket of this type or higher that contains the OSD and has no up OSDs, or null if there
    /// is none.
    /// </summary>
    /// <remarks>Source: Ceph, <c>OSDMap::containing_subtree_is_down</c>.</remarks>
    public static string? FindDownSubtree(OsdMap map, OsdId osd, string type)
    {
        int? typeId = map.Crush.FindType(type);
        if (typeId is null)
        {
            return null;
        }

        // The search climbs from the OSD toward the root for as long as everything below it is down. Larger kinds of
        // buckets have higher type IDs.
        CrushTree tree = map.Crush.Tree;
        int item = osd.Value;
        while (!HasUpOsd(map, item))
        {
            if (tree.GetTypeId(item) >= typeId.Value)
            {
                return $"{tree.GetTypeName(item)} {tree.GetName(item)}";
            }

            ImmutableArray<int> parents = tree.GetParents(item);
            if (parents.IsEmpty)
            {
                break;
            }

            item = parents[0];
        }

        return null;
    }

    /// <summary>Whether the item is an up OSD or contains one.</summary>
    public static bool HasUpOsd(OsdMap map, int item)
    {
        bool isOsd = item >= 0;
        if (isOsd)
        {
            return map.IsUp(new OsdId(item));
        }

        return map.Crush.Buckets[item].Items.Any(child => HasUpOsd(map, child.Id));
    }
}
