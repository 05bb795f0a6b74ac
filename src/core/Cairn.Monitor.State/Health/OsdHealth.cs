using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Stats;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports OSDs that are down, full, slow or failing, and flags that restrict normal cluster operation.
/// </summary>
internal static class OsdHealth
{
    // Ceph's mon_osd_warn_num_repaired: a disk that often needs repair is about to fail.
    private const ulong ReadErrorWarningThreshold = 10;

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
        CheckDownOsds(input.Map, checks);
        CheckPlacement(input.Map, checks);
        CheckFullOsds(input, checks);
        CheckSlowOpsAndRepairs(input, checks);
        OsdMapFlags flags = input.Map.Flags & WarningFlags;
        checks.AddIfAny("OSDMAP_FLAGS", HealthSeverity.HealthWarn, [.. OsdMapFlagNames.GetNames(flags)], _ =>
            $"{OsdMapFlagNames.Format(flags)} flag(s) set"
        );
        CheckOsdCount(input, checks);
    }

    private static void CheckOsdCount(HealthInput input, HealthCheckCollector checks)
    {
        int osds = input.Map.Osds.Count(o => o is { Destroyed: false });
        if (osds < input.DefaultPoolSize)
        {
            checks.Add(
                "TOO_FEW_OSDS",
                HealthSeverity.HealthWarn,
                $"OSD count {osds} < osd_pool_default_size {input.DefaultPoolSize}",
                1,
                []
            );
        }
        else if (!input.Map.Osds.Any(static o => o is { Up: false, In: true }))
        {
            // These PGs keep their data on the OSDs that are out, so they are not degraded, but they stay remapped
            // forever.
            var pools = input
                .Pgs.Where(v =>
                    v.Mapping.Up.Count(IsValid)
                    < Math.Min(v.Mapping.Acting.Count(IsValid), input.Map.Pools[v.Pg.Pool].Size)
                )
                .GroupBy(static v => v.Pg.Pool);
            checks.AddIfAny(
                "TOO_FEW_OSDS",
                HealthSeverity.HealthWarn,
                [.. pools.Select(pgs => DescribeUnplacedPgs(input.Map, input.Map.Pools[pgs.Key], pgs))],
                n => $"too few OSDs are in to place the data of {n} pool(s)"
            );
        }

        static bool IsValid(OsdId osd) => osd.IsValid;
    }

    private static string DescribeUnplacedPgs(OsdMap map, Pool pool, IEnumerable<PgView> pgs)
    {
        int[] osds =
        [
            .. pgs.SelectMany(static v => v.Mapping.Acting)
                .Where(o => map.GetOsd(o) is { In: false })
                .Select(o => o.Value),
        ];
        return $"CRUSH cannot find {pool.Size} OSDs for {pgs.Count()} PG(s) of pool '{pool.Name}'; add OSDs in another failure domain"
            + (osds.Length > 0 ? $", or run 'cairn osd in {string.Join(' ', osds.Distinct().Order())}'" : "");
    }

    /// <summary>Returns the fraction of an OSD's capacity that is not available.</summary>
    public static double GetUsedRatio(OsdStat stat) =>
        (double)(stat.CapacityBytes - Math.Min(stat.AvailableBytes, stat.CapacityBytes)) / stat.CapacityBytes;

    // As in Ceph, an OSD that is out is not reported, because the cluster no longer depends on it.
    private static void CheckDownOsds(OsdMap map, HealthCheckCollector checks)
    {
        List<string> down = [];
        for (int i = 0; i < map.Osds.Length; i++)
        {
            if (map.Osds[i] is { Up: false, In: true } osd)
            {
                down.Add(
                    $"osd.{i} ({OsdLocationFormatter.Format(map, i)}) "
                        + (
                            osd.Destroyed
                                ? $"has been destroyed; give it a new disk, or run 'cairn osd out {i}' to recover its data on other OSDs"
                                : $"is down; check '{FailedDaemonHealth.GetJournalCommand($"osd.{i}")}' on its host"
                        )
                );
            }
        }

        checks.AddIfAny("OSD_DOWN", HealthSeverity.HealthWarn, down, n => $"{n} osds down");
    }

    private static void CheckPlacement(OsdMap map, HealthCheckCollector checks) =>
        checks.AddIfAny(
            "OSD_NOT_IN_CRUSH_MAP",
            HealthSeverity.HealthWarn,
            [
                .. Enumerable
                    .Range(0, map.Osds.Length)
                    .Where(i => map.Osds[i] is { Up: true, In: true } && map.Crush.Tree.GetLocation(i).IsEmpty)
                    .Select(static i =>
                        $"osd.{i} stores no data because it is not in the CRUSH map; see 'cairn log osd.{i}' for the reason, "
                        + "correct its crush_location, and restart it"
                    ),
            ],
            n => $"{n} osd(s) not in the CRUSH map"
        );

    private static void CheckFullOsds(HealthInput input, HealthCheckCollector checks)
    {
        List<string> nearfull = [],
            backfillfull = [],
            full = [];
        foreach (OsdStat stat in input.Stats.Osds)
        {
            if (stat is { CapacityBytes: 0, Full: false } || !input.Map.IsUp(new OsdId(stat.Osd)))
            {
                continue;
            }

            double used = GetUsedRatio(stat);
            List<string>? list =
                stat.Full || used >= input.Map.FullRatio ? full
                : used >= input.Map.BackfillfullRatio ? backfillfull
                : used >= input.Map.NearfullRatio ? nearfull
                : null;
            list?.Add(
                stat.CapacityBytes == 0
                    ? $"osd.{stat.Osd} has no capacity; free space in the file system of its store, or create it with a smaller osd_store_size"
                    : string.Create(CultureInfo.InvariantCulture, $"osd.{stat.Osd} is {used:P0} full")
            );
        }

        checks.AddIfAny("OSD_FULL", HealthSeverity.HealthErr, full, n => $"{n} full osd(s)");
        checks.AddIfAny("OSD_BACKFILLFULL", HealthSeverity.HealthWarn, backfillfull, n => $"{n} backfillfull osd(s)");
        checks.AddIfAny("OSD_NEARFULL", HealthSeverity.HealthWarn, nearfull, n => $"{n} nearfull osd(s)");
    }

    private static void CheckSlowOpsAndRepairs(HealthInput input, HealthCheckCollector checks)
    {
        OsdStat[] up = [.. input.Stats.Osds.Where(s => input.Map.IsUp(new OsdId(s.Osd)))];
        OsdStat[] slow = [.. up.Where(s => s.SlowOps > 0)];
        if (slow.Length > 0)
        {
            ulong oldest = slow.Max(s => s.OldestOpMs) / 1000;
            long ops = slow.Sum(s => (long)s.SlowOps);
            checks.Add(
                "SLOW_OPS",
                HealthSeverity.HealthWarn,
                $"{ops} slow ops, oldest one blocked for {oldest} sec, {string.Join(",", slow.Select(s => $"osd.{s.Osd}"))} have slow ops",
                (ulong)ops,
                [.. slow.Select(s => $"osd.{s.Osd}: {s.SlowOps} slow ops, oldest {s.OldestOpMs / 1000} sec")]
            );
        }

        checks.AddIfAny(
            "OSD_TOO_MANY_REPAIRS",
            HealthSeverity.HealthWarn,
            [
                .. up.Where(s => s.ReadErrors > ReadErrorWarningThreshold)
                    .Select(s => $"osd.{s.Osd} had {s.ReadErrors} reads repaired"),
            ],
            n => $"too many repaired reads on {n} OSD(s)"
        );
    }
}
