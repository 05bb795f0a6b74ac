using Cairn.Crush;
using Cairn.Maps;

namespace Cairn.Monitor.State.Balancing;

/// <summary>Decides which OSDs can replace another without breaking a CRUSH rule's failure domains.</summary>
/// <remarks>
/// A rule's choose steps name the types T1, ..., Tn. A substitute must be under the same take step, under the same
/// buckets of types T1 to Tn-1 as the OSD that it replaces, and under a bucket of type Tn that contains no other member
/// of the PG. This is stricter than CRUSH for multi-step rules (it never moves a shard to another rack if the rule
/// chose racks first), and exact for the usual single-step rules.
/// </remarks>
internal sealed class RuleTopology
{
    private readonly List<RuleSubtree> _branches = [];

    public RuleTopology(CrushMap crush, CrushRule rule, OsdMap map)
    {
        int root = 0;
        var types = new List<int>();
        bool taken = false;
        foreach (CrushStep step in rule.Steps)
        {
            if (step.Op == CrushOp.Take)
            {
                (root, taken) = (step.Arg1, true);
                types.Clear();
            }
            else if (step.IsChoose)
            {
                types.Add(step.Arg2);
            }
            else if (step.Op == CrushOp.Emit && taken && types.Count > 0)
            {
                _branches.Add(new RuleSubtree(crush, root, types, map));
                taken = false;
            }
        }
    }

    /// <summary>
    /// Returns the OSDs that store data under the rule, in ascending order, with their weights: the CRUSH weight times
    /// the reweight.
    /// </summary>
    public SortedDictionary<int, double> GetWeights()
    {
        var weights = new SortedDictionary<int, double>();
        foreach (RuleSubtree ruleSubtree in _branches)
        {
            foreach ((int osd, OsdLocation osdLocation) in ruleSubtree.Locations)
            {
                if (osdLocation.Weight > 0)
                {
                    weights[osd] = Math.Max(weights.GetValueOrDefault(osd), osdLocation.Weight);
                }
            }
        }

        return weights;
    }

    /// <summary>Whether <paramref name="to"/> can replace <paramref name="from"/> among the members of a PG.</summary>
    public bool CanReplace(ReadOnlySpan<int> members, int from, int to) =>
        !members.Contains(to) && IsValidSubstitute(members, members.IndexOf(from), from, to);

    /// <summary>
    /// Whether the member at a position is a valid substitute for <paramref name="from"/>, which CRUSH chose.
    /// </summary>
    public bool IsValidSubstitute(ReadOnlySpan<int> members, int at, int from) =>
        IsValidSubstitute(members, at, from, members[at]);

    private bool IsValidSubstitute(ReadOnlySpan<int> members, int at, int from, int to)
    {
        foreach (RuleSubtree ruleSubtree in _branches)
        {
            if (
                ruleSubtree.Locations.TryGetValue(from, out OsdLocation? old)
                && ruleSubtree.Locations.TryGetValue(to, out OsdLocation? substitute)
                && substitute.Weight > 0
                && substitute.Ancestors.AsSpan().SequenceEqual(old.Ancestors)
            )
            {
                return IsDomainUnused(ruleSubtree, members, at, substitute.Domain);
            }
        }

        return false;
    }

    private static bool IsDomainUnused(RuleSubtree ruleSubtree, ReadOnlySpan<int> members, int at, int domain)
    {
        for (int i = 0; i < members.Length; i++)
        {
            if (
                i != at
                && ruleSubtree.Locations.TryGetValue(members[i], out OsdLocation? other)
                && other.Domain == domain
            )
            {
                return false;
            }
        }

        return true;
    }

    private sealed record OsdLocation(int[] Ancestors, int Domain, double Weight);

    /// <summary>
    /// The subtree of one take step. For each OSD, it records the buckets of the chosen types on the path to that OSD.
    /// </summary>
    private sealed class RuleSubtree
    {
        public RuleSubtree(CrushMap crush, int root, List<int> types, OsdMap map) =>
            Walk(crush, root, types, new int[types.Count], 0, map);

        public Dictionary<int, OsdLocation> Locations { get; } = [];

        private void Walk(CrushMap crush, int id, List<int> types, int[] path, uint weight, OsdMap map)
        {
            int[] here = path;
            int level = types.IndexOf(crush.Tree.GetTypeId(id));
            if (level >= 0)
            {
                here = [.. path];
                here[level] = id;
            }

            if (id >= 0)
            {
                double inWeight = map.GetOsd(new OsdId(id)) is { } osd ? osd.Weight / (double)OsdState.FullWeight : 0;
                Locations.TryAdd(id, new OsdLocation(here[..^1], here[^1], weight * inWeight));
            }
            else if (crush.Buckets.TryGetValue(id, out CrushBucket? bucket))
            {
                foreach (CrushItem item in bucket.Items)
                {
                    Walk(crush, item.Id, types, here, item.Weight, map);
                }
            }
        }
    }
}
