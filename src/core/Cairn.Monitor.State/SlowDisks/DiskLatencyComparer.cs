using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.SlowDisks;

/// <summary>
/// Compares the current latency of each disk with the median of the other busy disks in its device class. A latency
/// alone proves nothing, because overload raises that of all disks.
/// </summary>
internal static class DiskLatencyComparer
{
    /// <summary>The write latency from which a slow disk is taken out of service. An SSD stays below it in a backfill.</summary>
    public const ulong VerySlowLatencyUs = 100_000;

    /// <summary>An uneven load does not slow a disk down this much.</summary>
    private const ulong SlowFactor = 8;

    /// <summary>This is lower than <see cref="SlowFactor"/>, so that a disk near that limit keeps its state.</summary>
    private const ulong NormalFactor = 4;

    /// <summary>Latencies below this are harmless, no matter how fast the other disks are.</summary>
    private const ulong MinWriteLatencyUs = 20_000;

    /// <summary>
    /// The threshold for reads is higher than that for writes, because a restarted OSD reads from disk what others have
    /// cached, and large objects take longer.
    /// </summary>
    private const ulong MinReadLatencyUs = 200_000;

    /// <summary>Returns a reading for each OSD that has a report.</summary>
    public static Dictionary<OsdId, DiskReading> Compare(OsdMap map, IEnumerable<OsdStat> reports)
    {
        Dictionary<OsdId, DiskReading> readings = [];
        foreach (IGrouping<string, OsdStat> deviceClass in reports.GroupBy(stat => GetDeviceClass(map, stat.Osd)))
        {
            string peers = deviceClass.Key.Length > 0 ? $"other OSDs of class {deviceClass.Key}" : "other OSDs";
            Latencies writes = new("write", MinWriteLatencyUs, Sort(deviceClass, static s => s.CommitLatencyUs), peers);
            Latencies reads = new("read", MinReadLatencyUs, Sort(deviceClass, static s => s.ReadLatencyUs), peers);
            foreach (OsdStat stat in deviceClass)
            {
                DiskReading writing = writes.Judge(stat.CommitLatencyUs);
                DiskReading reading = reads.Judge(stat.ReadLatencyUs);
                readings[new OsdId(stat.Osd)] = reading.Speed > writing.Speed ? reading : writing;
            }
        }

        return readings;
    }

    /// <summary>Sorts latencies, and omits the zeros that idle OSDs report.</summary>
    private static ulong[] Sort(IEnumerable<OsdStat> reports, Func<OsdStat, ulong> getLatencyUs) =>
        [.. reports.Select(getLatencyUs).Where(static us => us > 0).Order()];

    private static string GetDeviceClass(OsdMap map, int osd) => map.Crush.Devices.GetValueOrDefault(osd)?.Class ?? "";

    /// <summary>The latencies of one kind of operation in one device class, in ascending order.</summary>
    private sealed record Latencies(string Operation, ulong HarmlessBelowUs, ulong[] SortedUs, string Peers)
    {
        /// <param name="ownUs">One of the latencies, or 0 for an idle disk.</param>
        public DiskReading Judge(ulong ownUs)
        {
            if (ownUs == 0)
            {
                return new DiskReading(DiskSpeed.Unknown);
            }

            if (ownUs < HarmlessBelowUs)
            {
                return new DiskReading(DiskSpeed.Normal);
            }

            int peerCount = SortedUs.Length - 1;
            if (peerCount == 0)
            {
                return new DiskReading(DiskSpeed.Unknown);
            }

            // A much slower disk sorts after the median of the others, so excluding it just shortens the list by one.
            ulong medianUs = SortedUs[(peerCount - 1) / 2];
            ulong factor = ownUs / medianUs;
            if (factor < SlowFactor)
            {
                return new DiskReading(factor < NormalFactor ? DiskSpeed.Normal : DiskSpeed.Unknown);
            }

            string comparison = string.Create(
                CultureInfo.InvariantCulture,
                $"{Operation} latency is {ownUs / 1000.0:0.#} ms, compared with {medianUs / 1000.0:0.#} ms for {Peers}"
            );
            return new DiskReading(ownUs < VerySlowLatencyUs ? DiskSpeed.Slow : DiskSpeed.VerySlow, comparison);
        }
    }
}
