using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Redundancy;
using Cairn.Monitor.State.Safety;

namespace Cairn.Monitor.State.Health;

/// <summary>
/// Reports a cluster that would not survive the loss of one host, or not recover from it, although it has enough hosts.
/// </summary>
/// <remarks>
/// Health is evaluated under the lock of the statistics, so these checks read rules and weights, and map no PGs.
/// </remarks>
internal static class HostLossHealth
{
    public static void Check(HealthInput input, HealthCheckCollector checks)
    {
        CheckMonitors(input, checks);
        CheckPools(input.Map, checks);
        CheckSpace(input, checks);
    }

    private static void CheckSpace(HealthInput input, HealthCheckCollector checks)
    {
        OsdMap map = input.Map;
        List<string> spaceShortages = [];
        foreach (IGrouping<int, Pool> pools in map.Pools.Values.GroupBy(static pool => pool.CrushRule))
        {
            if (!map.Crush.Rules.TryGetValue(pools.Key, out CrushRule? rule))
            {
                continue;
            }

            List<RuleHost> hosts = ListHosts(map, rule);

            // A pool with a replica on every host waits for the host or its replacement, and needs no spare room.
            bool recoversElsewhere = pools.Any(pool => pool.Size > 1 && pool.Size < hosts.Count);
            string? shortage = recoversElsewhere ? FindSpaceShortage(input, hosts) : null;
            if (shortage is not null && !spaceShortages.Contains(shortage))
            {
                spaceShortages.Add(shortage);
            }
        }

        checks.AddIfAny("LOW_RECOVERY_SPACE", HealthSeverity.HealthWarn, spaceShortages, _ =>
            "too little free space to recover from the loss of a host"
        );
    }

    private static void CheckMonitors(HealthInput input, HealthCheckCollector checks)
    {
        // The data of a single host does not survive its loss either.
        if (CountOsdHosts(input) < 2)
        {
            return;
        }

        int majority = (input.Monitors.Count / 2) + 1;
        List<string> detail = [];
        foreach (IGrouping<string, string> monitors in input.Monitors.GroupBy(name => GetMonitorHost(input, name)))
        {
            if (input.Monitors.Count - monitors.Count() < majority)
            {
                string names = string.Join(", ", monitors.Select(static name => $"mon.{name}"));
                detail.Add($"the loss of {monitors.Key}, which runs {names}, would end the quorum");
            }
        }

        checks.AddIfAny("MON_NO_REDUNDANCY", HealthSeverity.HealthWarn, detail, _ =>
            "the monitors would not survive the loss of a host"
        );
    }

    /// <summary>
    /// Counts the machines that run OSDs. Either count alone can be too high: a development cluster simulates several
    /// CRUSH hosts on one machine, and each container reports a host name of its own.
    /// </summary>
    private static int CountOsdHosts(HealthInput input)
    {
        OsdStat[] reports = [.. input.Stats.Osds];
        int reportedHosts = reports.Select(static report => report.Host).Distinct().Count();
        int crushHosts = OsdHostResolver.GetCrushHosts(input.Map, reports.Select(static r => new OsdId(r.Osd))).Count();
        return Math.Min(reportedHosts, crushHosts);
    }

    /// <summary>Returns the name of a monitor's host. One that has not reported is assumed to have its own.</summary>
    private static string GetMonitorHost(HealthInput input, string monitor)
    {
        string? host = input.MonitorStats.GetValueOrDefault(monitor)?.Host;
        return string.IsNullOrEmpty(host) ? $"the host of mon.{monitor}" : host;
    }

    /// <summary>Reports the pools that <c>cairn pool widen</c> would change.</summary>
    private static void CheckPools(OsdMap map, HealthCheckCollector checks)
    {
        List<Finding> findings = [];
        foreach (Pool pool in map.Pools.Values)
        {
            PoolPlacement? wider = RedundancyPolicy.FindWider(map, pool);
            if (wider is null)
            {
                continue;
            }

            SimpleRule rule = SimpleRule.Parse(map.Crush, map.Crush.Rules[pool.CrushRule])!;
            string current = new PoolPlacement(rule, pool.Size).Describe();
            string detail = $"pool '{pool.Name}' has {current}, but could have {wider.Describe()}";
            findings.Add(new Finding(HealthSubjectKind.Pool, pool.Name, detail));
        }

        checks.AddIfAny("POOL_WEAK_REDUNDANCY", HealthSeverity.HealthWarn, findings, count =>
            $"{count} pool(s) have less redundancy than the cluster allows"
        );
    }

    /// <summary>
    /// Estimates how full the fullest OSD would be after the loss of the heaviest host. The other OSDs all grow by the
    /// same factor, because CRUSH divides that host's data among them by weight.
    /// </summary>
    /// <returns>A description of the shortage, or null if the data would fit.</returns>
    private static string? FindSpaceShortage(HealthInput input, List<RuleHost> hosts)
    {
        RuleHost heaviest = hosts.MaxBy(static host => host.Weight)!;
        double totalWeight = hosts.Sum(static host => host.Weight);
        double growth = totalWeight / (totalWeight - heaviest.Weight);

        IEnumerable<OsdId> survivors = hosts.Where(host => host != heaviest).SelectMany(static host => host.Osds);
        OsdId fullest = survivors.MaxBy(osd => GetUtilization(input, osd));
        double utilization = GetUtilization(input, fullest) * growth;
        if (utilization <= input.Map.BackfillfullRatio)
        {
            return null;
        }

        return $"after the loss of {heaviest.Name}, {fullest} would be about {100 * utilization:0}% full, "
            + $"which exceeds backfillfull_ratio ({input.Map.BackfillfullRatio:0.##})";
    }

    /// <summary>Returns the fraction of an OSD that its data uses, or 0 if it has not reported.</summary>
    private static double GetUtilization(HealthInput input, OsdId osd)
    {
        OsdStat? stat = input.Stats.GetOsdStat(osd);
        if (stat is null || stat.CapacityBytes == 0)
        {
            return 0;
        }

        return (double)stat.UsedBytes / stat.CapacityBytes;
    }

    /// <summary>Lists the hosts on which a rule can store data.</summary>
    private static List<RuleHost> ListHosts(OsdMap map, CrushRule rule)
    {
        SortedDictionary<int, double> weights = new RuleTopology(map.Crush, rule, map).GetWeights();
        IEnumerable<OsdId> osds = weights.Keys.Select(static id => new OsdId(id));
        List<RuleHost> hosts = [];
        foreach (IGrouping<int, OsdId> host in osds.GroupBy(map.GetHostId))
        {
            double weight = host.Sum(osd => weights[osd.Value]);
            hosts.Add(new RuleHost(map.Crush.Tree.GetName(host.Key), [.. host], weight));
        }

        return hosts;
    }

    /// <summary>A host, with those of its OSDs that a rule uses, and their total weight.</summary>
    private sealed record RuleHost(string Name, OsdId[] Osds, double Weight);
}
