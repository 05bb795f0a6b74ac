namespace Cairn.Maps;

/// <summary>The names of the OSDMap flags, as administrators type them.</summary>
public static class OsdMapFlagNames
{
    private static readonly (OsdMapFlags Flag, string Name)[] All =
    [
        (OsdMapFlags.NoOut, "noout"),
        (OsdMapFlags.NoDown, "nodown"),
        (OsdMapFlags.NoUp, "noup"),
        (OsdMapFlags.NoIn, "noin"),
        (OsdMapFlags.NoRecover, "norecover"),
        (OsdMapFlags.NoBackfill, "nobackfill"),
        (OsdMapFlags.NoRebalance, "norebalance"),
        (OsdMapFlags.NoScrub, "noscrub"),
        (OsdMapFlags.NoDeepScrub, "nodeep-scrub"),
        (OsdMapFlags.Pause, "pause"),
        (OsdMapFlags.Full, "full"),
    ];

    public static string[] Names { get; } = [.. All.Select(static f => f.Name)];

    public static string List { get; } = string.Join(' ', Names);

    public static OsdMapFlags? Find(string name)
    {
        foreach ((OsdMapFlags flag, string flagName) in All)
        {
            if (flagName == name)
            {
                return flag;
            }
        }

        return null;
    }

    public static IEnumerable<string> GetNames(OsdMapFlags flags) =>
        All.Where(f => flags.HasFlag(f.Flag)).Select(f => f.Name);

    public static string Format(OsdMapFlags flags) => string.Join(',', GetNames(flags));
}
