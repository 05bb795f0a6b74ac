using Cairn.Crush;
using Cairn.Maps;
using Cairn.Monitor.State.Commands;

namespace Cairn.Monitor.State.Redundancy;

/// <summary>
/// Computes the best redundancy that the hosts and disks of a cluster allow, for new pools, for health, and for
/// <c>cairn pool widen</c>.
/// </summary>
/// <remarks>
/// Copies on different hosts are worth more than a larger number of copies on one. The failure domain is therefore the
/// disk only as long as there is a single host, or too few hosts for the shards of an erasure-coded pool.
/// </remarks>
internal static class RedundancyPolicy
{
    public const string HostDomain = "host";
    public const string OsdDomain = "osd";

    /// <summary>
    /// Returns the placement of a new pool. It differs from the desired one only if the cluster is too small for that.
    /// An OSD that is out counts, because a temporary failure must not weaken a pool.
    /// </summary>
    public static PoolPlacement FitNewPool(OsdMap map, PoolPlacement desired)
    {
        if (!IsAdjustable(desired.Rule))
        {
            return desired;
        }

        OsdId[] osds = ListOsds(map, desired.Rule.Root);
        int hosts = CountHosts(map, osds);
        if (hosts == 0)
        {
            return desired;
        }

        if (hosts == 1 || desired.Rule.FailureDomain == OsdDomain)
        {
            SimpleRule byOsd = desired.Rule with { FailureDomain = OsdDomain };
            return new PoolPlacement(byOsd, Math.Min(desired.Size, osds.Length));
        }

        return desired with
        {
            Size = Math.Min(desired.Size, hosts),
        };
    }

    /// <summary>Returns a better placement for a pool on the OSDs that are in, or null if there is none.</summary>
    public static PoolPlacement? FindWider(OsdMap map, Pool pool)
    {
        CrushRule? crushRule = map.Crush.Rules.GetValueOrDefault(pool.CrushRule);
        SimpleRule? rule = crushRule is null ? null : SimpleRule.Parse(map.Crush, crushRule);
        if (rule is null || !IsAdjustable(rule))
        {
            return null;
        }

        int desiredSize = GetDesiredSize(pool);
        bool usesHosts = rule.FailureDomain == HostDomain;
        if (desiredSize == 1 || (usesHosts && desiredSize == pool.Size))
        {
            return null;
        }

        OsdId[] osds = [.. ListOsds(map, rule.Root).Where(osd => map.GetOsd(osd)!.In)];
        int hosts = CountHosts(map, osds);
        int hostsForSpreading = pool.Type == PoolType.Erasure ? pool.Size : 2;
        if (!usesHosts && hosts >= hostsForSpreading)
        {
            return new PoolPlacement(rule with { FailureDomain = HostDomain }, Math.Min(desiredSize, hosts));
        }

        int domains = usesHosts ? hosts : osds.Length;
        int size = Math.Min(desiredSize, domains);
        return size > pool.Size ? new PoolPlacement(rule, size) : null;
    }

    /// <summary>Returns the size that a pool would have in a cluster that is large enough.</summary>
    public static int GetDesiredSize(Pool pool)
    {
        if (pool.Type == PoolType.Erasure)
        {
            return pool.Size;
        }

        ulong desired = Math.Min(PoolOptions.DesiredSize.GetNumericValue(pool), PoolLimits.MaxSize);
        return Math.Max(pool.Size, (int)desired);
    }

    /// <summary>A rule for racks or other buckets is the administrator's own design, and is never adjusted.</summary>
    private static bool IsAdjustable(SimpleRule rule) => rule.FailureDomain is HostDomain or OsdDomain;

    /// <summary>Lists the OSDs below a bucket that can store data, or could if they were in.</summary>
    private static OsdId[] ListOsds(OsdMap map, int root)
    {
        CrushTree tree = map.Crush.Tree;
        IEnumerable<OsdId> osds = tree.GetDevicesUnder(root).Select(static id => new OsdId(id));
        return [.. osds.Where(osd => map.GetOsd(osd) is { Destroyed: false } && tree.GetWeight(osd.Value) > 0)];
    }

    private static int CountHosts(OsdMap map, OsdId[] osds)
    {
        int? hostType = map.Crush.FindType(HostDomain);
        if (hostType is null)
        {
            return 0;
        }

        IEnumerable<int?> hosts = osds.Select(osd => map.Crush.Tree.FindAncestorOfType(osd.Value, hostType.Value));
        return hosts.Where(static host => host is not null).Distinct().Count();
    }
}

/// <summary>How many replicas or shards a pool has, and where they are placed.</summary>
internal sealed record PoolPlacement(SimpleRule Rule, int Size)
{
    /// <summary>Returns a phrase such as "3 replicas on different hosts".</summary>
    public string Describe()
    {
        if (Size == 1)
        {
            return "1 replica";
        }

        string copies = Rule.Type == CrushRuleType.Erasure ? "shards" : "replicas";
        string domains = Rule.FailureDomain == RedundancyPolicy.OsdDomain ? "disks" : $"{Rule.FailureDomain}s";
        return $"{Size} {copies} on different {domains}";
    }
}
