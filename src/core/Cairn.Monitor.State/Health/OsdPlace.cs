using Cairn.Maps;

namespace Cairn.Monitor.State.Health;

/// <summary>Describes where an OSD is, so that an operator can find it.</summary>
internal static class OsdPlace
{
    /// <summary>"root=default,host=h1".</summary>
    public static string Of(OsdMap map, int osd)
    {
        string place = string.Join(",", map.Crush.Tree.LocationOf(osd).Reverse().Select(l => l.ToString()));
        return place.Length > 0 ? place : "not in the CRUSH map";
    }
}
