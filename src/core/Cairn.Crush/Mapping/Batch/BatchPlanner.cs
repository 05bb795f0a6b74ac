namespace Cairn.Crush.Mapping.Batch;

/// <summary>Decides whether <see cref="BatchMapper"/> can run a rule, and with which settings.</summary>
internal sealed class BatchPlanner(FlatBucketTable buckets, CrushTunables tunables)
{
    // This is more positions than any pool has. A rule that asks for more is left to the scalar code.
    private const int MaxCount = 1024;

    public BatchPlan? CreatePlan(CrushRule? rule)
    {
        if (rule is null)
        {
            return null;
        }

        var context = new RuleContext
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
            context.ApplySetStep(rule.Steps[at]);
        }

        if (
            rule.Steps.Length != at + 3
            || rule.Steps[at].Op != CrushOp.Take
            || !rule.Steps[at + 1].IsChoose
            || rule.Steps[at + 2].Op != CrushOp.Emit
            || context.Tries <= 0
            || context.LocalTries > 0
            || context.FallbackTries > 0
        )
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
            // As in Ceph, "chooseleaf indep 0 type osd" leaves rejected devices in the result. Only the scalar code
            // implements that quirk.
            return null;
        }

        int leafTries =
            context.LeafTries > 0 ? context.LeafTries
            : !firstN || tunables.ChooseLeafDescendOnce != 0 ? 1
            : context.Tries;
        if (
            choose.Arg1 > MaxCount
            || (long)context.Tries * (toLeaf ? leafTries : 1) > CrushMapper.MaxWork / GetLargestBucketSize(start)
        )
        {
            return null; // Only the scalar code enforces the work limit.
        }

        return new BatchPlan(
            start,
            choose.Arg2,
            choose.Arg1,
            firstN,
            toLeaf && choose.Arg2 != 0,
            context.Tries,
            leafTries,
            context.VaryR,
            context.Stable
        );
    }

    private int GetLargestBucketSize(int start)
    {
        int largest = 1;
        foreach (int node in GetSubtreeNodes(start))
        {
            largest = Math.Max(largest, buckets.Nodes[node].Size);
        }

        return largest;
    }

    private bool IsAllStraw2(int start) =>
        GetSubtreeNodes(start)
            .All(at =>
                buckets.Nodes[at].Algorithm == BucketAlgorithm.Straw2
                && buckets.Nodes[at].Hash == 0
                && buckets.Nodes[at].Type != 0
            );

    /// <summary>Returns a node and all its descendants, each once.</summary>
    private List<int> GetSubtreeNodes(int start)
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
