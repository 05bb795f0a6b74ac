using Cairn.Maps;

namespace Cairn.Monitor.State.Health;

/// <summary>Formats the CRUSH location of an OSD, so that an administrator can find it.</summary>
internal static class OsdLocationFormatter
{
    /// <summary>Returns a location such as "root=default,host=h1".</summary>
    public static string Format(OsdMap map, int osd)
    {
        string location = string.Join(",", map.Crush.Tree.GetLocation(osd).Reverse().Select(l => l.ToString()));
        return location.Length > 0 ? location : "not in the CRUSH map";
    }
}
