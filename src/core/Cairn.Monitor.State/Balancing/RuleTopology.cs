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
    private readonly List<RuleSubtree> _subtrees = [];

    /// <summary>
    /// Reads the rule's steps. Each sequence of one take step, some choose steps and an emit step describes one subtree
    /// in which the rule places data.
    /// </summary>
    public RuleTopology(CrushMap crush, CrushRule rule, OsdMap map)
    {
        int? root = null;
        List<int> chosenTypes = [];
        foreach (CrushStep step in rule.Steps)
        {
            if (step.Op == CrushOp.Take)
            {
                // The argument of a take step is the id of the bucket at which the subtree starts.
                root = step.Arg1;
                chosenTypes.Clear();
            }
            else if (step.IsChoose)
            {
                int bucketType = step.Arg2;
                chosenTypes.Add(bucketType);
            }
            else if (step.Op == CrushOp.Emit && root is not null && chosenTypes.Count > 0)
            {
                // The subtree copies the list, so it can be reused.
                _subtrees.Add(new RuleSubtree(crush, root.Value, chosenTypes, map));
                root = null;
            }
        }
    }

    private RuleTopology() { }

    /// <summary>Returns the topology of a pool's rule. It has no OSDs if that rule does not exist.</summary>
    public static RuleTopology ForPool(OsdMap map, Pool pool)
    {
        CrushRule? rule = map.Crush.Rules.GetValueOrDefault(pool.CrushRule);
        return rule is null ? new RuleTopology() : new RuleTopology(map.Crush, rule, map);
    }

    /// <summary>
    /// Returns the OSDs that store data under the rule, in ascending order, with their weights: the CRUSH weight times
    /// the reweight.
    /// </summary>
    public SortedDictionary<int, double> GetWeights()
    {
        var weights = new SortedDictionary<int, double>();
        foreach (RuleSubtree subtree in _subtrees)
        {
            foreach ((int osd, OsdLocation location) in subtree.Locations)
            {
                if (location.Weight > 0)
                {
                    weights[osd] = Math.Max(weights.GetValueOrDefault(osd), location.Weight);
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

    /// <summary>
    /// Whether <paramref name="to"/> can take the place of <paramref name="from"/> at position <paramref name="at"/> of
    /// a PG without breaking the rule.
    /// </summary>
    private bool IsValidSubstitute(ReadOnlySpan<int> members, int at, int from, int to)
    {
        // A subtree is a part of the hierarchy in which the rule places data.
        foreach (RuleSubtree subtree in _subtrees)
        {
            if (!subtree.Locations.TryGetValue(from, out OsdLocation? original))
            {
                continue;
            }

            if (!subtree.Locations.TryGetValue(to, out OsdLocation? substitute))
            {
                continue;
            }

            // The substitute must be able to store data. It may be in another failure domain (the bucket, such as a
            // host, that no two replicas may share), but the rule's chosen buckets above that (Ancestors) must be the
            // same.
            bool hasSameAncestors = substitute.Ancestors.AsSpan().SequenceEqual(original.Ancestors);
            if (substitute.Weight > 0 && hasSameAncestors)
            {
                return IsDomainUnused(subtree, members, at, substitute.Domain);
            }
        }

        return false;
    }

    /// <summary>Whether a failure domain contains none of the members, apart from the one being replaced.</summary>
    private static bool IsDomainUnused(RuleSubtree subtree, ReadOnlySpan<int> members, int replacedIndex, int domain)
    {
        for (int i = 0; i < members.Length; i++)
        {
            if (i == replacedIndex)
            {
                continue;
            }

            if (subtree.Locations.TryGetValue(members[i], out OsdLocation? other) && other.Domain == domain)
            {
                return false;
            }
        }

        return true;
    }

    /// <summary>The position of an OSD under a take step.</summary>
    /// <param name="Ancestors">The OSD's buckets for all choose steps but the last.</param>
    /// <param name="Domain">The OSD's bucket for the last choose step, which is its failure domain.</param>
    /// <param name="Weight">The CRUSH weight times the reweight.</param>
    private sealed record OsdLocation(int[] Ancestors, int Domain, double Weight);

    /// <summary>
    /// The subtree of one take step. For each OSD, it records the buckets of the chosen types on the path to that OSD.
    /// </summary>
    private sealed class RuleSubtree
    {
        private readonly CrushMap _crush;
        private readonly List<int> _chosenTypes;
        private readonly OsdMap _map;

        public RuleSubtree(CrushMap crush, int root, List<int> chosenTypes, OsdMap map)
        {
            _crush = crush;
            _chosenTypes = [.. chosenTypes];
            _map = map;
            Walk(root, crushWeight: 0, parentPath: new int[chosenTypes.Count]);
        }

        public Dictionary<int, OsdLocation> Locations { get; } = [];

        /// <summary>Records the locations of all OSDs at or below a CRUSH item.</summary>
        /// <param name="id">The item: an OSD, or a bucket if the ID is negative.</param>
        /// <param name="crushWeight">The item's weight in its parent.</param>
        /// <param name="parentPath">
        /// The bucket above the item for each type that the rule chooses, such as a rack and then a host. The last type
        /// is the failure domain.
        /// </param>
        private void Walk(int id, uint crushWeight, int[] parentPath)
        {
            int[] path = ExtendPath(parentPath, id);

            bool isOsd = id >= 0;
            if (isOsd)
            {
                OsdState? osd = _map.GetOsd(new OsdId(id));
                double reweight = osd is null ? 0 : osd.Weight / (double)OsdState.FullWeight;
                OsdLocation location = new(Ancestors: path[..^1], Domain: path[^1], Weight: crushWeight * reweight);
                Locations.TryAdd(id, location);
            }
            else if (_crush.Buckets.TryGetValue(id, out CrushBucket? bucket))
            {
                foreach (CrushItem item in bucket.Items)
                {
                    Walk(item.Id, item.Weight, path);
                }
            }
        }

        /// <summary>Returns a copy of the path that includes the item, if the rule chooses items of its type.</summary>
        private int[] ExtendPath(int[] parentPath, int id)
        {
            int level = _chosenTypes.IndexOf(_crush.Tree.GetTypeId(id));
            if (level < 0)
            {
                return parentPath;
            }

            int[] path = [.. parentPath];
            path[level] = id;
            return path;
        }
    }
}
