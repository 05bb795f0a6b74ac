namespace Cairn.Crush.Mapping.Batch;

/// <summary>Decides whether <see cref="BatchRun"/> can run a rule, and with which settings.</summary>
internal sealed class BatchPlanner(FlatBuckets buckets, CrushTunables tunables)
{
    // This is more positions than any pool has. A rule that asks for more is left to the scalar code.
    private const int CountMax = 1024;

    public BatchPlan? PlanFor(CrushRule? rule)
    {
        if (rule is null)
        {
            return null;
        }

        var run = new RuleRun
        {
            Tries = tunables.ChooseTotalTries + 1,
            LocalTries = tunables.ChooseLocalTries,
            FallbackTries = tunables.ChooseLocalFallbackTries,
            VaryR = tunables.ChooseLeafVaryR,
            Stable = tunables.ChooseLeafStable != 0,
        };
        int at = 0;
        for (; at < rule.Steps.Length && rule.Steps[at].Op is >= CrushOp.SetChooseTries or CrushOp.Noop; at++)
        {
            run.Set(rule.Steps[at]);
        }

        if (rule.Steps.Length != at + 3 || rule.Steps[at].Op != CrushOp.Take || !rule.Steps[at + 1].IsChoose
            || rule.Steps[at + 2].Op != CrushOp.Emit
                || run.Tries <= 0 || run.LocalTries > 0 || run.FallbackTries > 0)
        {
            return null;
        }

        int start = buckets.FindNode(rule.Steps[at].Arg1);
        if (start < 0 || !IsAllStraw2(start))
        {
            return null;
        }

        CrushStep choose = rule.Steps[at + 1];
        bool firstN = choose.Op is CrushOp.ChooseFirstN or CrushOp.ChooseLeafFirstN;
        bool toLeaf = choose.Op is CrushOp.ChooseLeafFirstN or CrushOp.ChooseLeafIndep;
        if (!firstN && toLeaf && choose.Arg2 == 0)
        {
            // "chooseleaf indep 0 type osd" leaves rejected devices in the result, as in Ceph: that oddity stays with the scalar code.
            return null;
        }

        int leafTries = run.LeafTries > 0 ? run.LeafTries : !firstN || tunables.ChooseLeafDescendOnce != 0 ? 1 : run.Tries;
        if (choose.Arg1 > CountMax || (long)run.Tries * (toLeaf ? leafTries : 1) > CrushMapper.WorkMax / LargestBelow(start))
        {
            return null; // The scalar code keeps count of its work.
        }

        return new BatchPlan(
            start, choose.Arg2, choose.Arg1, firstN, toLeaf && choose.Arg2 != 0, run.Tries, leafTries, run.VaryR, run.Stable);
    }

    private int LargestBelow(int start)
    {
        int largest = 1;
        foreach (int node in NodesBelow(start))
        {
            largest = Math.Max(largest, buckets.Nodes[node].Size);
        }

        return largest;
    }

    private bool IsAllStraw2(int start) =>
        NodesBelow(start).All(at => buckets.Nodes[at].Algorithm == BucketAlgorithm.Straw2 && buckets.Nodes[at].Hash == 0
            && buckets.Nodes[at].Type != 0);

    /// <summary>A node and all below it, each once.</summary>
    private List<int> NodesBelow(int start)
    {
        var seen = new HashSet<int> { start };
        var nodes = new List<int> { start };
        for (int i = 0; i < nodes.Count; i++)
        {
            CrushNode node = buckets.Nodes[nodes[i]];
            foreach (int child in buckets.Children.AsSpan(node.Offset, node.Size))
            {
                if (child >= 0 && seen.Add(child))
                {
                    nodes.Add(child);
                }
            }
        }

        return nodes;
    }
}
