using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports disks that have been much slower than others of their device class for several minutes. One slow disk delays
/// all writes to its PGs, and no other check identifies it.
/// </summary>
internal static class DiskHealth
{
    /// <summary>Backfill or an uneven load does not slow a disk down this much.</summary>
    private const int SlowdownFactor = 8;

    /// <summary>Latencies below this are harmless, no matter how fast the other disks are.</summary>
    private const ulong MinCommitLatencyUs = 20_000;

    /// <summary>
    /// Higher than the write threshold, because a restarted OSD reads from disk what others have cached, and large
    /// objects take longer.
    /// </summary>
    private const ulong MinReadLatencyUs = 200_000;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<string> slow = [],
            names = [];
        IEnumerable<OsdStat> up = input.Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)));
        foreach (IGrouping<string, OsdStat> deviceClass in up.GroupBy(s => GetDeviceClass(input.Map, s.Osd)))
        {
            OsdStat[] all = [.. deviceClass];
            ulong[] commits =
            [
                .. all.Select(static s => s.SustainedCommitLatencyUs).Where(static us => us > 0).Order(),
            ];
            ulong[] reads = [.. all.Select(static s => s.SustainedReadLatencyUs).Where(static us => us > 0).Order()];
            foreach (OsdStat stat in all)
            {
                if (
                    (
                        DescribeHighLatency(stat.SustainedCommitLatencyUs, commits, "write", MinCommitLatencyUs)
                        ?? DescribeHighLatency(stat.SustainedReadLatencyUs, reads, "read", MinReadLatencyUs)
                    ) is
                    { } comparison
                )
                {
                    string peers = deviceClass.Key.Length > 0 ? $"other OSDs of class {deviceClass.Key}" : "other OSDs";
                    names.Add($"osd.{stat.Osd}");
                    slow.Add(
                        $"osd.{stat.Osd} ({OsdLocationFormatter.Format(input.Map, stat.Osd)}): {comparison} for {peers}; "
                            + $"check the disk with 'smartctl -a', or migrate its data with 'cairn osd out {stat.Osd}'"
                    );
                }
            }
        }

        checks.AddIfAny("OSD_SLOW_DISK", HealthSeverity.HealthWarn, slow, n =>
            $"{n} OSD(s) have much higher disk latency than their peers: {string.Join(", ", names)}"
        );
    }

    /// <param name="all">The latencies of the OSD's device class in ascending order, including its own.</param>
    private static string? DescribeHighLatency(ulong own, ulong[] all, string operation, ulong min)
    {
        // A much slower disk sorts after the median of the others, so excluding it just shortens the list by one.
        return own >= min && all.Length > 1 && all[(all.Length - 2) / 2] is var median && own >= SlowdownFactor * median
            ? string.Create(
                CultureInfo.InvariantCulture,
                $"{operation} latency is {own / 1000.0:0.#} ms, compared with {median / 1000.0:0.#} ms"
            )
            : null;
    }

    private static string GetDeviceClass(OsdMap map, int osd) => map.Crush.Devices.GetValueOrDefault(osd)?.Class ?? "";
}
