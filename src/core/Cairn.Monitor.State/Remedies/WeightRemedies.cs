using System.Globalization;
using Cairn.Crush;
using Cairn.Maps;
using Cairn.Maps.Commands;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Balancing;
using Cairn.Monitor.State.Commands;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedy for hosts whose weights differ so much that CRUSH does not find enough of them.</summary>
/// <remarks>
/// CRUSH draws hosts by weight, and gives up if it keeps drawing those that it already has. If a pool has n replicas on
/// different hosts, each PG has one outside the n - 1 largest hosts. None of those can therefore store more of the pool
/// than all other hosts together, and reducing its weight to that sum costs this pool no capacity. It can cost other
/// pools most of theirs, so the remedy names them.
/// </remarks>
internal static class WeightRemedies
{
    /// <summary>CRUSH copes with a host that has up to this multiple of the weight that it can use.</summary>
    private const double ToleratedExcess = 2;

    /// <summary>The number of PGs that is assumed for a new pool whose command specifies none.</summary>
    private const uint AssumedPgNum = 64;

    /// <summary>Returns the remedies for PGs that have fewer OSDs than their pools' sizes.</summary>
    public static IEnumerable<Remedy> ForUndersizedPgs(OsdMap map, IEnumerable<PgId> pgs) =>
        pgs.GroupBy(static pg => pg.Pool).SelectMany(group => ForPool(map, map.Pools[group.Key], group));

    /// <summary>Returns the remedies for the pools that a refused command would have created or widened.</summary>
    public static IEnumerable<Remedy> ForRefusal(HealthInput input, Command command)
    {
        if (command.PoolWiden is not null)
        {
            return ForWidening(input.Map, command.PoolWiden);
        }

        if (command.PoolCreate is not null)
        {
            PoolDefaults defaults = new(input.DefaultPoolSize, MinSize: 0, AssumedPgNum);
            return ForCreation(input.Map, defaults.ApplyTo(command, input.Map).PoolCreate);
        }

        return [];
    }

    private static IEnumerable<Remedy> ForWidening(OsdMap map, PoolWiden command)
    {
        List<Pool> widenedPools = [];
        foreach (Pool pool in command.Pools.Distinct().Select(map.FindPool).OfType<Pool>())
        {
            PoolPlacement? wider = RedundancyPolicy.FindWider(map, pool);
            if (wider is null)
            {
                continue;
            }

            CrushMap crush = wider.Rule.AddIfMissing(map.Crush);
            Pool widened = pool with { Size = wider.Size, CrushRule = wider.Rule.Find(crush)!.Id };
            map = map with { Crush = crush, Pools = map.Pools.SetItem(pool.Id, widened) };
            widenedPools.Add(widened);
        }

        return widenedPools.SelectMany(pool => ForPool(map, pool, ListPgs(pool)));
    }

    private static IEnumerable<Remedy> ForCreation(OsdMap map, PoolCreate command)
    {
        SimpleRule? rule = FindRule(map, command);
        if (rule?.FailureDomain != RedundancyPolicy.HostDomain)
        {
            return [];
        }

        CrushMap crush = rule.AddIfMissing(map.Crush);
        Pool pool = new()
        {
            Id = map.MaxPoolId + 1,
            Name = command.Name,
            Type = command.DataShards > 0 ? PoolType.Erasure : PoolType.Replicated,
            Size = command.Size,
            MinSize = command.Size,
            PgNum = command.PgNum,
            PgpNum = command.PgNum,
            CrushRule = rule.Find(crush)!.Id,
        };
        return ForPool(map with { Crush = crush }, pool, ListPgs(pool));
    }

    /// <summary>Returns the rule that a command names, or else the default rule with the command's settings.</summary>
    private static SimpleRule? FindRule(OsdMap map, PoolCreate command)
    {
        CrushRule? crushRule = PoolCreateHandler.FindRule(map, command.CrushRule);
        SimpleRule? rule = crushRule is null ? null : SimpleRule.Parse(map.Crush, crushRule);
        if (rule is null || command.CrushRule.Length > 0)
        {
            return rule;
        }

        return rule with
        {
            Type = command.DataShards > 0 ? CrushRuleType.Erasure : CrushRuleType.Replicated,
            FailureDomain = command.FailureDomain.Length > 0 ? command.FailureDomain : rule.FailureDomain,
        };
    }

    /// <summary>Returns the weights that the remedy for a pool sets. There are none if the pool does not need it.</summary>
    public static Dictionary<OsdId, double> FindReducedWeights(OsdMap map, Pool pool) =>
        FindReducedWeights(map, pool, ListPgs(pool));

    /// <param name="pgs">The PGs of the pool for which CRUSH may find too few OSDs.</param>
    private static Dictionary<OsdId, double> FindReducedWeights(OsdMap map, Pool pool, IEnumerable<PgId> pgs)
    {
        if (pool.Size < 2 || FindRootOfHosts(map, pool) is null)
        {
            return [];
        }

        Host[] hosts = ListHostsByWeight(map, pool);
        if (hosts.Length < pool.Size)
        {
            return [];
        }

        double usableWeight = hosts[(pool.Size - 1)..].Sum(static host => host.Weight);
        Host[] largeHosts = Array.FindAll(hosts, host => host.Weight > ToleratedExcess * usableWeight);
        if (largeHosts.Length == 0 || !pgs.Any(pg => IsMappedShort(map, pool, pg)))
        {
            return [];
        }

        Dictionary<OsdId, double> weights = [];
        foreach (Host host in largeHosts)
        {
            foreach (OsdId osd in host.Osds)
            {
                weights.Add(osd, GetWeight(map, osd) * usableWeight / host.Weight);
            }
        }

        return weights;
    }

    private static IEnumerable<Remedy> ForPool(OsdMap map, Pool pool, IEnumerable<PgId> pgs)
    {
        Dictionary<OsdId, double> weights = FindReducedWeights(map, pool, pgs);
        if (weights.Count == 0)
        {
            return [];
        }

        OsdId[] reduced = [.. weights.Keys.Order()];
        List<RemedyStep> steps = [];
        foreach (OsdId osd in reduced)
        {
            RemedyStep reweight = Run("osd crush reweight", $"{osd}", Format(weights[osd]));
            steps.Add(reweight.Noting($"Instead of its current weight of {Format(GetWeight(map, osd))}"));
        }

        Remedy remedy = Safe("Reduce the weight of the largest hosts until the others have grown", [.. steps]);
        IEnumerable<Pool> others = map.Pools.Values.Where(other => CanUseMore(map, other, pool, reduced));
        string names = string.Join(", ", others.Select(static other => other.Name));
        if (names.Length == 0)
        {
            return [remedy];
        }

        return [remedy.If($"the other pools that use these OSDs ({names}) can spare the capacity that this removes")];
    }

    /// <summary>Whether another pool may be able to store more on some OSDs than the given pool can.</summary>
    private static bool CanUseMore(OsdMap map, Pool other, Pool pool, OsdId[] osds)
    {
        bool hasSameLimit = other.Size >= pool.Size && FindRootOfHosts(map, other) == FindRootOfHosts(map, pool);
        return !hasSameLimit && ListOsds(map, other).Intersect(osds).Any();
    }

    /// <summary>Returns the root of a pool's rule if that places each copy in a different host, or else null.</summary>
    private static int? FindRootOfHosts(OsdMap map, Pool pool)
    {
        CrushRule? crushRule = map.Crush.Rules.GetValueOrDefault(pool.CrushRule);
        SimpleRule? rule = crushRule is null ? null : SimpleRule.Parse(map.Crush, crushRule);
        return rule?.FailureDomain == RedundancyPolicy.HostDomain ? rule.Root : null;
    }

    /// <summary>Whether CRUSH itself finds too few OSDs. Those that are down count, as long as they are in.</summary>
    private static bool IsMappedShort(OsdMap map, Pool pool, PgId pg)
    {
        int[] osds = new int[map.GetMaxSetSize(pool)];
        int count = map.ComputeRawSet(pool, pg, osds);
        return osds.Take(count).Count(static osd => osd != CrushMap.NoItem) < pool.Size;
    }

    private static IEnumerable<PgId> ListPgs(Pool pool) =>
        Enumerable.Range(0, (int)pool.PgNum).Select(seed => new PgId(pool.Id, (uint)seed));

    /// <summary>Lists the OSDs that are in, and on which a pool's rule can place data.</summary>
    private static IEnumerable<OsdId> ListOsds(OsdMap map, Pool pool) =>
        UpmapBalancer.GetWeights(map, pool).Keys.Select(static id => new OsdId(id));

    /// <summary>Lists the hosts on which a pool's rule can place data, the heaviest first.</summary>
    private static Host[] ListHostsByWeight(OsdMap map, Pool pool)
    {
        IEnumerable<Host> hosts = ListOsds(map, pool)
            .GroupBy(map.GetHostId)
            .Select(group => new Host([.. group], group.Sum(osd => GetWeight(map, osd))));
        return [.. hosts.OrderByDescending(static host => host.Weight)];
    }

    private static double GetWeight(OsdMap map, OsdId osd) =>
        FixedPoint.ToDouble(map.Crush.Tree.GetWeight(osd.Value) ?? 0);

    private static string Format(double weight) => weight.ToString("0.#####", CultureInfo.InvariantCulture);

    private sealed record Host(OsdId[] Osds, double Weight);
}
