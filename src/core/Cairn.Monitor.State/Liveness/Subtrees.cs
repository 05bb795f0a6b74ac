using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Liveness;

/// <summary>Groups OSDs by the CRUSH buckets that they share, since those OSDs fail together.</summary>
internal static class Subtrees
{
    /// <summary>Returns the bucket of a type that holds the OSD, or the OSD itself if there is none.</summary>
    public static int DomainOf(OsdMap map, OsdId osd, string type) =>
        map.Crush.FindType(type) is int number && map.Crush.Tree.AncestorOfType(osd.Value, number) is int bucket ? bucket : osd.Value;

    /// <summary>Names a bucket of this type or a larger one that holds the OSD and has no OSD up; null if there is none.</summary>
    /// <remarks>Source: Ceph, <c>OSDMap::containing_subtree_is_down</c>.</remarks>
    public static string? DownSubtreeOf(OsdMap map, OsdId osd, string type)
    {
        if (map.Crush.FindType(type) is not int number)
        {
            return null;
        }

        CrushTree tree = map.Crush.Tree;
        int at = osd.Value;
        while (!HasOsdUp(map, at))
        {
            if (tree.TypeOf(at) >= number)
            {
                return $"{tree.TypeNameOf(at)} {tree.NameOf(at)}";
            }

            if (tree.RealParentsOf(at) is not [int parent, ..])
            {
                break;
            }

            at = parent;
        }

        return null;
    }

    /// <summary>Whether the item is an OSD that is up, or holds one.</summary>
    public static bool HasOsdUp(OsdMap map, int item) =>
        item >= 0 ? map.IsUp(new OsdId(item)) : map.Crush.Buckets[item].Items.Any(below => HasOsdUp(map, below.Id));
}
