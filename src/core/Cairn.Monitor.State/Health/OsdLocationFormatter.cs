using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Health;

/// <summary>Formats the CRUSH location of an OSD, so that an administrator can find it.</summary>
internal static class OsdLocationFormatter
{
    /// <summary>Returns a location such as "root=default,host=h1".</summary>
    public static string Format(OsdMap map, int osd)
    {
        IEnumerable<CrushLocation> fromRoot = map.Crush.Tree.GetLocation(osd).Reverse();
        string location = string.Join(",", fromRoot);
        return location.Length > 0 ? location : "not in the CRUSH map";
    }
}
