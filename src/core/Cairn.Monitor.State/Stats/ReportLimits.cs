using Cairn.Maps.Stats;

namespace Cairn.Monitor.State.Stats;

/// <summary>
/// Bounds what an OSD can report. The leader keeps reports in memory, adds up their numbers, and converts them to dates,
/// so one false report could otherwise exhaust it or break the status of the whole cluster.
/// </summary>
/// <remarks>Numbers are clamped and not refused, because an honest OSD may have a wrong clock.</remarks>
internal static class ReportLimits
{
    private const int MaxOsdStatBytes = 128 << 10;
    private const int MaxPgStatBytes = 8 << 10;
    private const int MaxLoadBytes = 256 << 10;

    /// <summary>Four times the size of the largest store.</summary>
    private const ulong MaxOsdBytes = 1ul << 52;

    private const ulong MaxPgBytes = 1ul << 48;
    private const ulong MaxCount = 1ul << 40;
    private const double MaxRate = 1e15;

    /// <summary>About 140 years in milliseconds, and 50 days in microseconds.</summary>
    private const ulong MaxDuration = 1ul << 42;

    /// <summary>The end of the year 9999, after which there are no dates.</summary>
    private const long MaxUnixMs = 253_402_300_799_000;

    public static bool IsTooLarge(OsdStat stat) => stat.CalculateSize() > MaxOsdStatBytes;

    public static bool IsTooLarge(PgStat stat) => stat.CalculateSize() > MaxPgStatBytes;

    /// <summary>Whether the load is small enough to keep, and consists of ordinary numbers.</summary>
    public static bool IsPlausible(IReadOnlyList<ClientLoad> load) =>
        load.Sum(static row => row.CalculateSize() + 1L) <= MaxLoadBytes && load.All(HasPlausibleRates);

    /// <summary>Brings the numbers of a report into their ranges.</summary>
    public static void Clamp(OsdStat stat)
    {
        stat.CapacityBytes = Math.Min(stat.CapacityBytes, MaxOsdBytes);
        stat.UsedBytes = Math.Min(stat.UsedBytes, MaxOsdBytes);
        stat.AvailableBytes = Math.Min(stat.AvailableBytes, MaxOsdBytes);
        stat.StoredBytes = Math.Min(stat.StoredBytes, MaxOsdBytes);
        stat.ReadErrors = Math.Min(stat.ReadErrors, MaxCount);

        stat.OldestOpMs = Math.Min(stat.OldestOpMs, MaxDuration);
        stat.SlowestHeartbeatMs = Math.Min(stat.SlowestHeartbeatMs, MaxDuration);
        stat.ScrubIntervalMs = Math.Min(stat.ScrubIntervalMs, MaxDuration);
        stat.DeepScrubIntervalMs = Math.Min(stat.DeepScrubIntervalMs, MaxDuration);
        stat.ReportIntervalMs = Math.Min(stat.ReportIntervalMs, MaxDuration);
        stat.ClockAheadMs = Math.Clamp(stat.ClockAheadMs, -(long)MaxDuration, (long)MaxDuration);

        stat.CertificateExpiryUnixMs = ClampTime(stat.CertificateExpiryUnixMs);
        stat.CaExpiryUnixMs = ClampTime(stat.CaExpiryUnixMs);
        foreach (SmartReport disk in stat.FailingDisks)
        {
            disk.CheckedUnixMs = ClampTime(disk.CheckedUnixMs);
        }
    }

    /// <summary>Brings the numbers of a report into their ranges.</summary>
    public static void Clamp(PgStat stat)
    {
        stat.Bytes = Math.Min(stat.Bytes, MaxPgBytes);
        stat.SnapshotBytes = Math.Min(stat.SnapshotBytes, MaxPgBytes);
        stat.MetadataBytes = Math.Min(stat.MetadataBytes, MaxPgBytes);

        stat.Objects = Math.Min(stat.Objects, MaxCount);
        stat.ObjectsDegraded = Math.Min(stat.ObjectsDegraded, MaxCount);
        stat.ObjectsMisplaced = Math.Min(stat.ObjectsMisplaced, MaxCount);
        stat.ObjectsUnfound = Math.Min(stat.ObjectsUnfound, MaxCount);
        stat.ObjectCopies = Math.Min(stat.ObjectCopies, MaxCount);
        stat.ScrubErrors = Math.Min(stat.ScrubErrors, MaxCount);
        stat.UnrepairableScrubErrors = Math.Min(stat.UnrepairableScrubErrors, MaxCount);

        stat.LastScrubUnixMs = ClampTime(stat.LastScrubUnixMs);
        stat.LastDeepScrubUnixMs = ClampTime(stat.LastDeepScrubUnixMs);
        stat.LastActiveUnixMs = ClampTime(stat.LastActiveUnixMs);
        stat.LastCleanUnixMs = ClampTime(stat.LastCleanUnixMs);
        stat.LastChangeUnixMs = ClampTime(stat.LastChangeUnixMs);
    }

    private static long ClampTime(long unixMs) => Math.Clamp(unixMs, -(long)MaxDuration, MaxUnixMs);

    private static bool HasPlausibleRates(ClientLoad row)
    {
        double[] rates = [row.ReadOps, row.WriteOps, row.ReadBytes, row.WriteBytes, row.ReadSeconds, row.WriteSeconds];
        return Array.TrueForAll(rates, static rate => Math.Abs(rate) <= MaxRate);
    }
}
