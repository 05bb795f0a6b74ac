using Cairn.Daemons.Metrics;
using Cairn.Hosting;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Messaging.DataPlane;
using Cairn.Osd.Shards;
using Cairn.Osd.Smart;
using Cairn.Security;
using Cairn.Store;

namespace Cairn.Osd.Reports;

/// <summary>
/// Collects the statistics of the OSD as a whole from its components, for each report to the monitors.
/// </summary>
/// <param name="disk">The path of the OSD's disk, or an empty string if it is unknown.</param>
internal sealed class OsdStatCollector(
    OsdOptionsUpdater options,
    ShardServices services,
    OsdNetwork network,
    OsdWatchdog watchdog,
    DiskLatencyTracker diskLatency,
    SmartReporter smart,
    MetricsEndpoint metrics,
    EntityIdentity identity,
    string disk
)
{
    /// <summary>A stall of the disk or of a shard raises SLOW_OPS after this long.</summary>
    private const int ReportedStallSeconds = 5;

    /// <summary>The minimum wait for memory that is reported. Busy clients wait briefly all the time.</summary>
    private const long ShortageThresholdMs = 5000;

    private readonly CleaningCostTracker _cleaningCost = new();

    /// <summary>Returns the current statistics, and resets the slowest heartbeat for the next report.</summary>
    public OsdStat Collect()
    {
        RecordMemoryShortageIfAny();

        IReadOnlyList<Shard> shards = services.Shards.All;
        StoreUsage usage = services.Space.Usage;
        int damagedMetadataCopies = services.Store.MetadataRepairs.Count(static repair => repair.WasDamaged);
        double cleaningCost = _cleaningCost.Update(services.Store.CleaningCost, services.Clock.MonotonicMs);
        var stat = new OsdStat
        {
            Osd = services.Whoami.Value,
            UpFrom = services.Maps.Newest.GetOsd(services.Whoami)?.UpFrom.Value ?? 0,
            CapacityBytes = (ulong)usage.TotalBytes,
            UsedBytes = (ulong)usage.UsedBytes,
            AvailableBytes = (ulong)Math.Max(0, usage.TotalBytes - usage.UsedBytes),
            StoredBytes = (ulong)usage.DataBytes,
            Full = services.Space.IsFull,
            CleaningCostPercent = (uint)(100 * cleaningCost),
            Pgs = (uint)shards.Sum(static s => s.Stats.Pgs),
            ReadErrors = (ulong)(shards.Sum(static s => s.Stats.ReadErrors) + damagedMetadataCopies),
            SlowOps = (uint)shards.Sum(static s => s.Stats.SlowOps),
            OldestOpMs = (ulong)shards.Max(static s => s.Stats.OldestOpMs),
            SlowestHeartbeatMs = (ulong)network.Heartbeats.GetAndResetMaxResponseMs(),
            ScrubIntervalMs = (ulong)options.Current.Pg.ScrubTimeOptions.IntervalMs,
            DeepScrubIntervalMs = (ulong)options.Current.Pg.ScrubTimeOptions.DeepIntervalMs,
            ReportIntervalMs = (ulong)options.Current.ReportInterval.TotalMilliseconds,
            Version = ReleaseVersion.Text,
            FeatureLevel = FeatureLevel.Latest,
            RejectionReasons = { network.RejectionLog.Reasons },
            ClientExcesses = { network.RejectionLog.Excesses },
            CertificateExpiryUnixMs = identity.ExpiresUnixMs,
            CaExpiryUnixMs = identity.CaExpiresUnixMs,
            OrphanedPgs = (uint)shards.Sum(static s => s.Stats.Orphans),
            MetricsAddress = metrics.Address,
            MetricsProblem = metrics.Problem,
            Host = Environment.MachineName,
            Disk = disk,
            FailingDisks = { smart.FailingDisks },
        };

        AddStallAsSlowOp(stat);
        diskLatency.PopulateOsdStat(stat);
        stat.DiskIo = services.Shards.DiskIo;
        stat.SlowPeers.AddRange(network.Heartbeats.ListSlowPeers());
        stat.HeartbeatPeers.AddRange(network.Heartbeats.Peers.Select(static osd => osd.Value));
        return stat;
    }

    /// <summary>Adds a warning to the reported rejection reasons if requests have waited long for memory.</summary>
    private void RecordMemoryShortageIfAny()
    {
        string? shortage = network.RequestBudget.GetStarvationWarning(ShortageThresholdMs);
        if (shortage is not null)
        {
            network.RejectionLog.Record(shortage);
        }
    }

    /// <summary>
    /// Reports a long stall as at least one slow operation, because a shard that is stuck cannot count its operations.
    /// </summary>
    private void AddStallAsSlowOp(OsdStat stat)
    {
        int stalledSeconds = watchdog.StalledSeconds;
        if (stalledSeconds >= ReportedStallSeconds)
        {
            stat.SlowOps = Math.Max(stat.SlowOps, 1);
            stat.OldestOpMs = Math.Max(stat.OldestOpMs, (ulong)stalledSeconds * 1000);
        }
    }
}
