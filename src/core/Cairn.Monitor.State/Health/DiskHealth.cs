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
    /// The threshold for reads is higher than that for writes, because a restarted OSD reads from disk what others have
    /// cached, and large objects take longer.
    /// </summary>
    private const ulong MinReadLatencyUs = 200_000;

    /// <summary>
    /// Raises OSD_SLOW_DISK for the OSDs that write or read much more slowly than the others of their device class.
    /// </summary>
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        List<string> slowOsds = [];
        var deviceClasses = input.GetUpOsdStats().GroupBy(stat => GetDeviceClass(input.Map, stat.Osd));
        foreach (IGrouping<string, OsdStat> deviceClass in deviceClasses)
        {
            ulong[] commitsUs = SortKnownLatencies(deviceClass.Select(static stat => stat.SustainedCommitLatencyUs));
            ulong[] readsUs = SortKnownLatencies(deviceClass.Select(static stat => stat.SustainedReadLatencyUs));
            foreach (OsdStat stat in deviceClass)
            {
                string? comparison = DescribeSlowWritesOrReads(stat, commitsUs, readsUs);
                if (comparison is null)
                {
                    continue;
                }

                slowOsds.Add($"osd.{stat.Osd}");
                findings.Add(CreateFinding(input.Map, stat.Osd, deviceClass.Key, comparison));
            }
        }

        checks.AddIfAny("OSD_SLOW_DISK", HealthSeverity.HealthWarn, findings, count =>
            $"{count} OSD(s) have much higher disk latency than their peers: {string.Join(", ", slowOsds)}"
        );
    }

    private static Finding CreateFinding(OsdMap map, int osd, string deviceClass, string comparison)
    {
        string location = OsdLocationFormatter.Format(map, osd);
        string peers = deviceClass.Length > 0 ? $"other OSDs of class {deviceClass}" : "other OSDs";
        string detail = $"osd.{osd} ({location}): {comparison} for {peers}";
        return Finding.ForOsd(osd, detail);
    }

    /// <summary>
    /// Compares an OSD's latencies with the sorted ones of its device class. Returns null if neither is high.
    /// </summary>
    private static string? DescribeSlowWritesOrReads(OsdStat stat, ulong[] commitsUs, ulong[] readsUs)
    {
        // An OSD is listed only once, so its reads are compared only if its writes are not slow.
        string? comparison = DescribeHighLatency(stat.SustainedCommitLatencyUs, commitsUs, "write", MinCommitLatencyUs);
        comparison ??= DescribeHighLatency(stat.SustainedReadLatencyUs, readsUs, "read", MinReadLatencyUs);
        return comparison;
    }

    /// <summary>Sorts latencies, and omits the zeros that OSDs report if they have too few samples.</summary>
    private static ulong[] SortKnownLatencies(IEnumerable<ulong> latenciesUs) =>
        [.. latenciesUs.Where(static us => us > 0).Order()];

    /// <summary>Compares a disk's latency with that of its peers, and returns null unless it is much higher.</summary>
    /// <param name="classUs">The latencies of the OSD's device class in ascending order, including its own.</param>
    private static string? DescribeHighLatency(ulong ownUs, ulong[] classUs, string operation, ulong minUs)
    {
        int peers = classUs.Length - 1;
        if (ownUs < minUs || peers < 1)
        {
            return null;
        }

        // A much slower disk sorts after the median of the others, so excluding it just shortens the list by one.
        ulong medianUs = classUs[(peers - 1) / 2];
        if (ownUs < SlowdownFactor * medianUs)
        {
            return null;
        }

        return string.Create(
            CultureInfo.InvariantCulture,
            $"{operation} latency is {ownUs / 1000.0:0.#} ms, compared with {medianUs / 1000.0:0.#} ms"
        );
    }

    private static string GetDeviceClass(OsdMap map, int osd) => map.Crush.Devices.GetValueOrDefault(osd)?.Class ?? "";
}
