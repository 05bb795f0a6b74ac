using Cairn.Crush;
using Cairn.Maps;
using Cairn.Monitor.State.Commands;

namespace Cairn.Monitor.State.Redundancy;

/// <summary>Explains to the administrator of a new cluster what its pools will survive.</summary>
public static class RedundancySummary
{
    /// <param name="defaultSize">The value of <c>osd_pool_default_size</c>.</param>
    /// <returns>Sentences, or null if the default rule is the administrator's own design.</returns>
    public static string? Describe(OsdMap map, int defaultSize)
    {
        if (!map.Osds.Any(static osd => osd is { Destroyed: false, New: false }))
        {
            return "It has no disk yet. Add one with 'cairn-bootstrap-osd' before you create a pool.";
        }

        CrushRule? defaultRule = PoolCreateHandler.FindRule(map, name: "");
        SimpleRule? rule = defaultRule is null ? null : SimpleRule.Parse(map.Crush, defaultRule);
        if (rule is null)
        {
            return null;
        }

        const string Widen =
            "When you have added disks or hosts, 'cairn health' shows the command that makes use of them.";
        PoolPlacement best = RedundancyPolicy.FitNewPool(map, new PoolPlacement(rule, defaultSize));
        if (best.Size == 1)
        {
            return $"New pools will have 1 replica: if its disk fails, the data is lost.\n{Widen}";
        }

        if (best.Rule.FailureDomain == RedundancyPolicy.OsdDomain)
        {
            return $"New pools will have {best.Describe()}: they survive the loss of a disk, but not of this host.\n{Widen}";
        }

        return $"New pools will have {best.Describe()}.";
    }
}
