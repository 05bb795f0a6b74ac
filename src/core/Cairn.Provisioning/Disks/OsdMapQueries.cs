using Cairn.Maps;

namespace Cairn.Provisioning.Disks;

/// <summary>Relates disks and intents to the OSDs in the map.</summary>
internal static class OsdMapQueries
{
    /// <summary>Lists the IDs of all OSDs, including destroyed ones.</summary>
    public static IEnumerable<int> ListIds(this OsdMap map) =>
        Enumerable.Range(0, map.Osds.Length).Where(id => map.Osds[id] is not null);

    public static OsdState? FindOsd(this OsdMap map, int id) => map.GetOsd(new OsdId(id));

    /// <summary>Returns the ID of the OSD with a UUID, unless that OSD has been removed or destroyed.</summary>
    public static int? FindId(this OsdMap map, Guid uuid)
    {
        foreach (int id in map.ListIds())
        {
            OsdState osd = map.Osds[id]!;
            if (osd.Uuid == uuid && !osd.Destroyed)
            {
                return id;
            }
        }

        return null;
    }

    /// <summary>Whether a disk's OSD still exists. A replacement reuses the ID of an OSD, but has a new UUID.</summary>
    public static bool Contains(this OsdMap map, DiskOwner owner) => map.FindId(owner.Uuid) == owner.Id;

    /// <summary>Whether an existing OSD has never been up with its present disk, and therefore has no data.</summary>
    public static bool HasNeverBeenUp(this OsdMap map, int id)
    {
        OsdState osd = map.Osds[id]!;
        return osd.UpFrom < osd.CreatedIn;
    }

    /// <summary>Whether an OSD is directly below this bucket. One that has never started has no location.</summary>
    public static bool IsOnHost(this OsdMap map, int id, string host) =>
        map.Crush.Tree.GetLocation(id) is [var parent, ..] && parent.Name == host;
}
