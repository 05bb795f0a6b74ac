using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Liveness;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports OSDs that are down, full, slow or failing, and flags that restrict normal cluster operation.
/// </summary>
internal static class OsdHealth
{
    // Ceph's mon_osd_warn_num_repaired: a disk that often needs repair is about to fail.
    private const ulong ReadErrorWarningThreshold = 10;

    /// <summary>At this cost, cleaning takes six times as much of the disk's bandwidth as the writes themselves.</summary>
    private const uint CleaningCostWarningPercent = 250;

    /// <summary>The time that a report may take beyond its interval, for example to reach another monitor.</summary>
    private const long ReportDelayMs = 2000;

    /// <summary>A busy host can delay all of its daemons for a few seconds, however short their interval is.</summary>
    private const long MinSilenceMs = 7000;

    private const OsdMapFlags WarningFlags =
        OsdMapFlags.NoOut
        | OsdMapFlags.NoDown
        | OsdMapFlags.NoUp
        | OsdMapFlags.NoIn
        | OsdMapFlags.NoRecover
        | OsdMapFlags.NoBackfill
        | OsdMapFlags.NoRebalance
        | OsdMapFlags.NoScrub
        | OsdMapFlags.NoDeepScrub
        | OsdMapFlags.Pause
        | OsdMapFlags.Full;

    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckDownOsds(input, checks);
        CheckNeverStarted(input.Map, checks);
        CheckSilence(input, checks);
        CheckPlacement(input.Map, checks);
        CheckClaimedHosts(input, checks);
        CheckFullOsds(input, checks);
        CheckCleaning(input, checks);
        CheckSlowOps(input, checks);
        CheckRepairs(input, checks);
        CheckFlags(input.Map, checks);
        CheckOsdCount(input, checks);
    }

    /// <summary>Returns the fraction of an OSD's capacity that is not available.</summary>
    public static double GetUsedRatio(OsdStat stat)
    {
        ulong availableBytes = Math.Min(stat.AvailableBytes, stat.CapacityBytes);
        return (double)(stat.CapacityBytes - availableBytes) / stat.CapacityBytes;
    }

    // As in Ceph, an OSD that is out is not reported, because the cluster no longer depends on it. One that is held
    // is still reported, because it shows a fault in the network.
    private static void CheckDownOsds(HealthInput input, HealthCheckCollector checks)
    {
        OsdMap map = input.Map;
        Dictionary<OsdId, MarkOutForecast> forecasts = input.MarkOutForecasts.ToDictionary(static f => f.Osd);
        List<Finding> findings = [];
        for (int id = 0; id < map.Osds.Length; id++)
        {
            OsdState? osd = map.Osds[id];
            bool isHeld = osd is { IsKeptDown: true };
            if (osd is { Up: false } && (osd.In || isHeld))
            {
                HealthSubjectKind kind = osd.Destroyed ? HealthSubjectKind.DestroyedOsd : HealthSubjectKind.Osd;
                string detail = DescribeDownOsd(map, id, osd);
                if (isHeld)
                {
                    detail += $". {DescribeHold(map, osd.Hold!)}";
                }

                if (forecasts.TryGetValue(new OsdId(id), out MarkOutForecast? forecast))
                {
                    detail += $". {DescribeForecast(forecast)}";
                }

                findings.Add(new Finding(kind, $"osd.{id}", detail));
            }
        }

        checks.AddIfAny("OSD_DOWN", HealthSeverity.HealthWarn, findings, count => $"{count} osds down");
    }

    private static string DescribeHold(OsdMap map, OsdHold hold)
    {
        IEnumerable<string> witnesses = hold.Witnesses.Select(osd => DescribeWitness(map, osd));
        string names = string.Join(", ", witnesses);
        return $"It tried to boot, but is kept down until it and {names} can connect to each other";
    }

    private static string DescribeWitness(OsdMap map, OsdId osd)
    {
        int host = map.GetHostId(osd);
        return host == osd.Value ? $"{osd}" : $"{osd} on {map.Crush.Tree.GetName(host)}";
    }

    /// <summary>Reports new OSDs, which are out until their first start, and therefore not reported as down.</summary>
    private static void CheckNeverStarted(OsdMap map, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is { New: true, In: false, Destroyed: false })
            {
                findings.Add(Finding.ForOsd(id, $"osd.{id} has been created, but has not started"));
            }
        }

        checks.AddIfAny("OSD_NEVER_STARTED", HealthSeverity.HealthWarn, findings, count =>
            $"{count} OSD(s) have never started"
        );
    }

    /// <summary>
    /// Warns if all OSDs that are up have missed a report. A failed OSD is normally reported by its peers within
    /// seconds, but if none is left, only the much longer report timeout marks them down.
    /// </summary>
    private static void CheckSilence(HealthInput input, HealthCheckCollector checks)
    {
        IEnumerable<OsdId> allOsds = Enumerable.Range(0, input.Map.Osds.Length).Select(static id => new OsdId(id));
        OsdId[] upOsds = [.. allOsds.Where(input.Map.IsUp)];
        if (upOsds.Length == 0 || !upOsds.All(osd => HasMissedReport(input, osd)))
        {
            return;
        }

        checks.Add(
            "OSD_NOT_REPORTING",
            HealthSeverity.HealthWarn,
            $"{upOsds.Length} OSD(s) are marked up, but none is reporting to the monitors",
            (ulong)upOsds.Length,
            detail: []
        );
    }

    /// <summary>Whether an OSD's present process has reported to this leader, and its next report is overdue.</summary>
    private static bool HasMissedReport(HealthInput input, OsdId osd)
    {
        OsdStat? stat = input.Stats.GetOsdStat(osd);
        if (stat is null || stat.ReportIntervalMs == 0 || stat.UpFrom != input.Map.GetOsd(osd)!.UpFrom.Value)
        {
            return false;
        }

        long silentForMs = input.StatsNowMs - input.Stats.GetLastReportMs(osd)!.Value;
        return silentForMs > Math.Max((long)stat.ReportIntervalMs + ReportDelayMs, MinSilenceMs);
    }

    private static string DescribeDownOsd(OsdMap map, int id, OsdState osd)
    {
        string location = OsdLocationFormatter.Format(map, id);
        if (osd.SlowDisk == SlowDiskState.Held)
        {
            return $"osd.{id} ({location}) is kept down because its disk is slow";
        }

        return osd.Destroyed ? $"osd.{id} ({location}) has been destroyed" : $"osd.{id} ({location}) is down";
    }

    private static string DescribeForecast(MarkOutForecast forecast)
    {
        if (forecast.Blocker is not null)
        {
            return $"It will not be marked out automatically, because {forecast.Blocker}";
        }

        if (forecast.RemainingMs == 0)
        {
            return "It is about to be marked out";
        }

        long minutes = (long)Math.Ceiling(TimeSpan.FromMilliseconds(forecast.RemainingMs).TotalMinutes);
        return $"It will be marked out within {minutes} minute(s)";
    }

    private static void CheckPlacement(OsdMap map, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        for (int id = 0; id < map.Osds.Length; id++)
        {
            if (map.Osds[id] is { Up: true, In: true } && map.Crush.Tree.GetLocation(id).IsEmpty)
            {
                string detail = $"osd.{id} stores no data because it is not in the CRUSH map";
                findings.Add(Finding.ForOsd(id, detail));
            }
        }

        checks.AddIfAny("OSD_NOT_IN_CRUSH_MAP", HealthSeverity.HealthWarn, findings, count =>
            $"{count} osd(s) not in the CRUSH map"
        );
    }

    /// <summary>If such an OSD is right about its host, one host may have several replicas of a PG.</summary>
    private static void CheckClaimedHosts(HealthInput input, HealthCheckCollector checks)
    {
        OsdMap map = input.Map;
        List<Finding> findings = [];
        foreach ((OsdId osd, OsdRecord record) in input.State.Osds)
        {
            bool hasClaim = record.ClaimedHost.Length > 0 && map.IsUp(osd);
            if (hasClaim && Daemons.OsdPlacementHandler.IsOutside(map.Crush.Tree, osd, record.ClaimedHost))
            {
                string parent = map.Crush.Tree.GetLocation(osd.Value)[0].Name;
                string detail = $"{osd} is under {parent} in the CRUSH map, but claims to be on {record.ClaimedHost}";
                findings.Add(Finding.ForOsd(osd.Value, detail));
            }
        }

        checks.AddIfAny("OSD_HOST_MISMATCH", HealthSeverity.HealthWarn, findings, count =>
            $"{count} osd(s) claim another host than the CRUSH map has"
        );
    }

    /// <summary>
    /// Reports each up OSD under the highest of the three usage thresholds that it has reached, if any.
    /// </summary>
    private static void CheckFullOsds(HealthInput input, HealthCheckCollector checks)
    {
        List<string> nearfull = [];
        List<string> backfillfull = [];
        List<string> full = [];
        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            // Without a capacity, the usage is unknown, unless the OSD itself reports that it is full.
            if (stat.CapacityBytes == 0 && !stat.Full)
            {
                continue;
            }

            double usedRatio = GetUsedRatio(stat);
            if (stat.Full || usedRatio >= input.Map.FullRatio)
            {
                full.Add(DescribeUsage(stat));
            }
            else if (usedRatio >= input.Map.BackfillfullRatio)
            {
                backfillfull.Add(DescribeUsage(stat));
            }
            else if (usedRatio >= input.Map.NearfullRatio)
            {
                nearfull.Add(DescribeUsage(stat));
            }
        }

        checks.AddIfAny("OSD_FULL", HealthSeverity.HealthErr, full, n => $"{n} full osd(s)");
        checks.AddIfAny("OSD_BACKFILLFULL", HealthSeverity.HealthWarn, backfillfull, n => $"{n} backfillfull osd(s)");
        checks.AddIfAny("OSD_NEARFULL", HealthSeverity.HealthWarn, nearfull, n => $"{n} nearfull osd(s)");
    }

    private static string DescribeUsage(OsdStat stat)
    {
        if (stat.CapacityBytes == 0)
        {
            return $"osd.{stat.Osd} has no capacity";
        }

        return string.Create(CultureInfo.InvariantCulture, $"osd.{stat.Osd} is {GetUsedRatio(stat):P0} full");
    }

    /// <summary>Reports the OSDs that are fuller than their rate of overwrites and removals allows.</summary>
    private static void CheckCleaning(HealthInput input, HealthCheckCollector checks)
    {
        List<string> details = [];
        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            if (stat.CleaningCostPercent >= CleaningCostWarningPercent)
            {
                string cost = (stat.CleaningCostPercent / 100.0).ToString("F1", CultureInfo.InvariantCulture);
                details.Add(
                    $"{DescribeUsage(stat)}, and must move {cost} bytes to make room for each byte that is written"
                );
            }
        }

        checks.AddIfAny("OSD_WRITES_THROTTLED", HealthSeverity.HealthWarn, details, count =>
            $"writes are slowed down on {count} OSD(s) that are too full for their workload"
        );
    }

    private static void CheckSlowOps(HealthInput input, HealthCheckCollector checks)
    {
        OsdStat[] slow = [.. input.GetUpOsdStats().Where(stat => stat.SlowOps > 0)];
        if (slow.Length == 0)
        {
            return;
        }

        List<Finding> findings = [];
        foreach (OsdStat stat in slow)
        {
            string detail = $"osd.{stat.Osd}: {stat.SlowOps} slow ops, oldest {stat.OldestOpMs / 1000} sec";
            findings.Add(Finding.ForOsd(stat.Osd, detail));
        }

        long ops = slow.Sum(stat => (long)stat.SlowOps);
        ulong oldestSeconds = slow.Max(stat => stat.OldestOpMs) / 1000;
        string names = string.Join(",", slow.Select(stat => $"osd.{stat.Osd}"));
        string summary = $"{ops} slow ops, oldest one blocked for {oldestSeconds} sec, {names} have slow ops";
        string[] lines = [.. findings.Select(static finding => finding.Detail)];
        checks.Add("SLOW_OPS", HealthSeverity.HealthWarn, summary, (ulong)ops, lines, findings: findings);
    }

    private static void CheckRepairs(HealthInput input, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (OsdStat stat in input.GetUpOsdStats())
        {
            if (stat.ReadErrors > ReadErrorWarningThreshold)
            {
                string detail = $"osd.{stat.Osd} had {stat.ReadErrors} reads repaired";
                findings.Add(Finding.ForOsd(stat.Osd, detail));
            }
        }

        checks.AddIfAny("OSD_TOO_MANY_REPAIRS", HealthSeverity.HealthWarn, findings, count =>
            $"too many repaired reads on {count} OSD(s)"
        );
    }

    private static void CheckFlags(OsdMap map, HealthCheckCollector checks)
    {
        OsdMapFlags flags = map.Flags & WarningFlags;
        IEnumerable<string> names = OsdMapFlagNames.GetNames(flags);
        Finding[] findings = [.. names.Select(static name => new Finding(HealthSubjectKind.ClusterFlag, name, name))];
        checks.AddIfAny("OSDMAP_FLAGS", HealthSeverity.HealthWarn, findings, _ =>
            $"{OsdMapFlagNames.Format(flags)} flag(s) set"
        );
    }

    /// <summary>Reports that there are too few OSDs for any redundancy, or for the pools that exist.</summary>
    private static void CheckOsdCount(HealthInput input, HealthCheckCollector checks)
    {
        OsdMap map = input.Map;
        int osds = map.Osds.Count(osd => osd is { Destroyed: false });

        // A new pool gets as many replicas as there are OSDs, so two are enough unless an existing pool needs more.
        bool isRedundancyPossible = osds >= 2 && map.Pools.Values.All(pool => pool.Size <= osds);
        if (osds < input.DefaultPoolSize && !isRedundancyPossible)
        {
            string summary = $"OSD count {osds} < osd_pool_default_size {input.DefaultPoolSize}";
            checks.Add("TOO_FEW_OSDS", HealthSeverity.HealthWarn, summary, count: 1, detail: []);
            return;
        }

        CheckUnplacedPgs(input, checks);
    }

    /// <summary>Reports the pools with PGs for which CRUSH finds too few OSDs.</summary>
    private static void CheckUnplacedPgs(HealthInput input, HealthCheckCollector checks)
    {
        OsdMap map = input.Map;

        // An OSD that is down but in shortens the up sets too, which would be mistaken for a lack of OSDs.
        if (map.Osds.Any(static osd => osd is { Up: false, In: true }))
        {
            return;
        }

        List<string> detail = [];
        IEnumerable<PgView> unplaced = input.Pgs.Where(view => IsUnplaced(map, view));
        foreach (IGrouping<long, PgView> poolPgs in unplaced.GroupBy(static view => view.Pg.Pool))
        {
            detail.Add(DescribeUnplacedPgs(map, map.Pools[poolPgs.Key], poolPgs));
        }

        checks.AddIfAny("TOO_FEW_OSDS", HealthSeverity.HealthWarn, detail, count =>
            $"too few OSDs are in to place the data of {count} pool(s)"
        );
    }

    /// <summary>
    /// Whether CRUSH finds fewer OSDs for a PG than it has and needs. Such a PG keeps its data on the OSDs that are
    /// out, so it is not degraded, but it stays remapped forever.
    /// </summary>
    private static bool IsUnplaced(OsdMap map, PgView view)
    {
        int upCount = view.Mapping.Up.Count(static osd => osd.IsValid);
        int actingCount = view.Mapping.Acting.Count(static osd => osd.IsValid);
        return upCount < Math.Min(actingCount, map.Pools[view.Pg.Pool].Size);
    }

    private static string DescribeUnplacedPgs(OsdMap map, Pool pool, IEnumerable<PgView> pgs)
    {
        string line = $"CRUSH cannot find {pool.Size} OSDs for {pgs.Count()} PG(s) of pool '{pool.Name}'";

        IEnumerable<OsdId> actingOsds = pgs.SelectMany(static view => view.Mapping.Acting);
        SortedSet<int> outOsds =
        [
            .. actingOsds.Where(osd => map.GetOsd(osd) is { In: false }).Select(osd => osd.Value),
        ];
        if (outOsds.Count > 0)
        {
            line += $"; their data stays on {string.Join(", ", outOsds.Select(static id => $"osd.{id}"))}, marked out";
        }

        return line;
    }
}
