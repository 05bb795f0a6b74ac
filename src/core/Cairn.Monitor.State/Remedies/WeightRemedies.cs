using System.Globalization;
using Cairn.Maps;
using Cairn.Maps.Stats;
using Cairn.Monitor.State.Health;
using Cairn.Monitor.State.Redundancy;
using static Cairn.Monitor.State.Remedies.RemedyFactory;

namespace Cairn.Monitor.State.Remedies;

/// <summary>The remedy for hosts whose weights differ so much that CRUSH does not find enough of them.</summary>
/// <remarks>
/// CRUSH draws hosts by weight, and gives up if it keeps drawing those that it already has. With n replicas, each PG
/// has one outside the n - 1 largest hosts. None of those can therefore store more than all other hosts together, and
/// reducing its weight to that sum costs no capacity.
/// </remarks>
internal static class WeightRemedies
{
    /// <summary>CRUSH copes with a host that has up to this multiple of the weight that it can use.</summary>
    private const double ToleratedExcess = 2;

    public static IEnumerable<Remedy> ForUnevenHosts(HealthInput input)
    {
        OsdMap map = input.Map;
        Host[] hosts = ListHostsByWeight(map);
        IEnumerable<int> sizes = map.Pools.Values.Select(RedundancyPolicy.GetDesiredSize).Append(input.DefaultPoolSize);
        int replicas = Math.Min(sizes.Max(), hosts.Length);
        if (replicas < 2)
        {
            yield break;
        }

        double usableWeight = hosts[(replicas - 1)..].Sum(static host => host.Weight);
        List<RemedyStep> steps = [];
        foreach (Host host in hosts.Where(host => host.Weight > ToleratedExcess * usableWeight))
        {
            foreach (OsdId osd in host.Osds)
            {
                double weight = GetWeight(map, osd) * usableWeight / host.Weight;
                steps.Add(
                    Run("osd crush reweight", $"{osd}", weight.ToString("0.#####", CultureInfo.InvariantCulture))
                );
            }
        }

        if (steps.Count > 0)
        {
            yield return Safe("Reduce the weight of the largest hosts until the others have grown", [.. steps]);
        }
    }

    /// <summary>Lists the hosts that have OSDs in service, the heaviest first.</summary>
    private static Host[] ListHostsByWeight(OsdMap map)
    {
        IEnumerable<OsdId> inService = Enumerable
            .Range(0, map.Osds.Length)
            .Select(static id => new OsdId(id))
            .Where(osd => map.GetOsd(osd) is { In: true } && GetWeight(map, osd) > 0);
        IEnumerable<Host> hosts = inService
            .GroupBy(map.GetHostId)
            .Select(osds => new Host([.. osds], osds.Sum(osd => GetWeight(map, osd))));
        return [.. hosts.OrderByDescending(static host => host.Weight)];
    }

    private static double GetWeight(OsdMap map, OsdId osd) =>
        FixedPoint.ToDouble(map.Crush.Tree.GetWeight(osd.Value) ?? 0);

    private sealed record Host(OsdId[] Osds, double Weight);
}
