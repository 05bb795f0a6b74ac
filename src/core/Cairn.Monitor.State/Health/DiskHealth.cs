using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Disks that take many times as long as others of their device class, and have for minutes. One of them slows all that is written to its
/// PGs, and nothing else shows which it is.
/// </summary>
internal static class DiskHealth
{
    /// <summary>Backfill or an uneven load does not slow a disk down this much.</summary>
    private const int TimesSlower = 8;

    /// <summary>Latencies below this hurt nobody, however fast the other disks are.</summary>
    private const ulong CommitUsMin = 20_000;

    /// <summary>This is higher: a restarted OSD reads from disk what others have cached, and a large object takes a while.</summary>
    private const ulong ReadUsMin = 200_000;

    public static void Check(HealthInput input, HealthChecks checks)
    {
        List<string> slow = [], names = [];
        IEnumerable<OsdStat> up = input.Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)));
        foreach (IGrouping<string, OsdStat> likes in up.GroupBy(s => ClassOf(input.Map, s.Osd)))
        {
            OsdStat[] all = [.. likes];
            ulong[] commits = [.. all.Select(static s => s.LastingCommitLatencyUs).Where(static us => us > 0).Order()];
            ulong[] reads = [.. all.Select(static s => s.LastingReadLatencyUs).Where(static us => us > 0).Order()];
            foreach (OsdStat stat in all)
            {
                if ((Slowness(stat.LastingCommitLatencyUs, commits, "write", CommitUsMin)
                    ?? Slowness(stat.LastingReadLatencyUs, reads, "read", ReadUsMin)) is { } what)
                {
                    string like = likes.Key.Length > 0 ? $"the others of class {likes.Key}" : "the others";
                    names.Add($"osd.{stat.Osd}");
                    slow.Add(
                        $"osd.{stat.Osd} ({OsdPlace.Of(input.Map, stat.Osd)}): {what} with {like}: look at its disk (smartctl -a); "
                        + $"'cairn osd out {stat.Osd}' moves its data away");
                }
            }
        }

        checks.AddIfAny(
            "OSD_SLOW_DISK",
            HealthSeverity.HealthWarn,
            slow,
            n => $"{n} OSD(s) with a disk many times slower than its like: {string.Join(", ", names)}");
    }

    /// <param name="all">The latencies of the OSD's device class in ascending order, including its own.</param>
    private static string? Slowness(ulong own, ulong[] all, string what, ulong min)
    {
        // A much slower disk sorts after the median of the others, so leaving it out just shortens the list by one.
        return own >= min && all.Length > 1 && all[(all.Length - 2) / 2] is var median && own >= TimesSlower * median
            ? string.Create(CultureInfo.InvariantCulture, $"a {what} takes {own / 1000.0:0.#} ms, {median / 1000.0:0.#} ms")
            : null;
    }

    private static string ClassOf(OsdMap map, int osd) => map.Crush.Devices.GetValueOrDefault(osd)?.Class ?? "";
}
