using System.Globalization;
using Cairn.Maps;

namespace Cairn.Cli.Pgs;

/// <summary>Formats a set of OSDs and its primary as Ceph does: [1,3,0]p1. An empty position is printed as NONE.</summary>
internal static class OsdSetFormatter
{
    public static string Format(IReadOnlyList<int> osds, int primary)
    {
        IEnumerable<string> names = osds.Select(static o => o == OsdId.None.Value ? "NONE" : o.ToString(CultureInfo.InvariantCulture));
        return string.Create(CultureInfo.InvariantCulture, $"[{string.Join(',', names)}]p{primary}");
    }
}
