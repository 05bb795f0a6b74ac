using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Groups OSDs by the CRUSH buckets that they share, since those OSDs fail together.</summary>
internal static class FailureDomainResolver
{
    /// <summary>
    /// Returns the bucket of the given type that contains the OSD, or the OSD itself if there is none.
    /// </summary>
    public static int GetDomain(OsdMap map, OsdId osd, string type) =>
        map.Crush.FindType(type) is int number && map.Crush.Tree.FindAncestorOfType(osd.Value, number) is int bucket
            ? bucket
            : osd.Value;

    /// <summary>
    /// Returns the name of a bucket of this type or higher that contains the OSD and has no up OSDs, or null if there
    /// is none.
    /// </summary>
    /// <remarks>Source: Ceph, <c>OSDMap::containing_subtree_is_down</c>.</remarks>
    public static string? FindDownSubtree(OsdMap map, OsdId osd, string type)
    {
        if (map.Crush.FindType(type) is not int number)
        {
            return null;
        }

        CrushTree tree = map.Crush.Tree;
        int at = osd.Value;
        while (!HasUpOsd(map, at))
        {
            if (tree.GetTypeId(at) >= number)
            {
                return $"{tree.GetTypeName(at)} {tree.GetName(at)}";
            }

            if (tree.GetParents(at) is not [int parent, ..])
            {
                break;
            }

            at = parent;
        }

        return null;
    }

    /// <summary>Whether the item is an up OSD or contains one.</summary>
    public static bool HasUpOsd(OsdMap map, int item) =>
        item >= 0 ? map.IsUp(new OsdId(item)) : map.Crush.Buckets[item].Items.Any(below => HasUpOsd(map, below.Id));
}
