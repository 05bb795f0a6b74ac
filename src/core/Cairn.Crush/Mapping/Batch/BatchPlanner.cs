namespace Cairn.Crush.Mapping.Batch;

/// <summary>Decides whether <see cref="BatchMapper"/> can run a rule, and with which settings.</summary>
internal sealed class BatchPlanner(FlatBucketTable buckets, CrushTunables tunables)
{
    // This is more positions than any pool has. A rule that asks for more is left to the scalar code.
    private const int MaxCount = 1024;

    /// <summary>
    /// Returns the settings with which the batch mapper runs a rule, or null if there is no rule or only the scalar
    /// code can run it.
    /// </summary>
    public BatchPlan? CreatePlan(CrushRule? rule)
    {
        if (rule is null)
        {
            return null;
        }

        // The leading steps only change settings.
        var context = new RuleContext(tunables);
        ReadOnlySpan<CrushStep> steps = rule.Steps.AsSpan();
        while (!steps.IsEmpty && IsSetOrNoop(steps[0]))
        {
            context.ApplySetStep(steps[0]);
            steps = steps[1..];
        }

        // The batch mapper supports only one shape: take (start at a bucket), choose (pick items below it) and emit
        // (output them). It always retries from the top, never locally in the bucket in which a pick failed.
        bool hasLocalRetries = context.LocalTries > 0 || context.FallbackTries > 0;
        if (!IsTakeChooseEmit(steps) || context.Tries <= 0 || hasLocalRetries)
        {
            return null;
        }

        // The vector code implements only the straw2 algorithm for picking an item, so the whole subtree must use it.
        CrushStep take = steps[0];
        int start = buckets.FindNode(item: take.Arg1);
        if (start < 0 || !IsAllStraw2(start))
        {
            return null;
        }

        // A chooseleaf indep step for devices leaves rejected ones in its result, which only the scalar code imitates.
        CrushStep choose = steps[1];
        if (IsChooseLeafIndepOfDevices(choose) || MayExceedWorkLimit(choose, context, start))
        {
            return null;
        }

        return CreateChoosePlan(choose, context, start);
    }

    /// <summary>Returns the plan for a choose step, whose arguments are a count (Arg1) and a type (Arg2).</summary>
    private static BatchPlan CreateChoosePlan(CrushStep choose, RuleContext context, int start)
    {
        int type = choose.Arg2;
        bool choosesDevices = type == 0;
        return new BatchPlan(
            Start: start,
            Type: type,
            Count: choose.Arg1,
            FirstN: choose.IsFirstN,
            ToLeaf: choose.IsChooseLeaf && !choosesDevices,
            Tries: context.Tries,
            LeafTries: context.GetLeafTries(choose),
            VaryR: context.VaryR,
            Stable: context.Stable
        );
    }

    /// <summary>
    /// As in Ceph, "chooseleaf indep 0 type osd" leaves rejected devices in the result. Only the scalar code implements
    /// that quirk.
    /// </summary>
    private static bool IsChooseLeafIndepOfDevices(CrushStep choose) =>
        choose.Op == CrushOp.ChooseLeafIndep && choose.Arg2 == 0;

    /// <summary>Whether a choose step needs the work limit, which only the scalar code enforces.</summary>
    private bool MayExceedWorkLimit(CrushStep choose, scoped in RuleContext context, int start)
    {
        int count = choose.Arg1;
        int leafTries = choose.IsChooseLeaf ? context.GetLeafTries(choose) : 1;
        long descentsPerPosition = (long)context.Tries * leafTries;
        return count > MaxCount || descentsPerPosition > CrushMapper.MaxWork / GetLargestBucketSize(start);
    }

    private static bool IsSetOrNoop(CrushStep step) => step.Op is >= CrushOp.SetChooseTries or CrushOp.Noop;

    private static bool IsTakeChooseEmit(ReadOnlySpan<CrushStep> steps) =>
        steps.Length == 3 && steps[0].Op == CrushOp.Take && steps[1].IsChoose && steps[2].Op == CrushOp.Emit;

    private int GetLargestBucketSize(int start)
    {
        int largest = 1;
        foreach (int node in GetSubtreeNodes(start))
        {
            largest = Math.Max(largest, buckets.Nodes[node].Size);
        }

        return largest;
    }

    private bool IsAllStraw2(int start) => GetSubtreeNodes(start).All(node => IsPlainStraw2(buckets.Nodes[node]));

    /// <summary>
    /// Whether a bucket uses straw2 with the standard hash function, and does not have the device type.
    /// </summary>
    private static bool IsPlainStraw2(CrushNode node) =>
        node.Algorithm == BucketAlgorithm.Straw2 && node.Hash == 0 && node.Type != 0;

    /// <summary>Returns a node and all its descendants, each once.</summary>
    private List<int> GetSubtreeNodes(int start)
    {
        // This is a breadth-first search, in which the result also serves as the queue.
        var seen = new HashSet<int> { start };
        var nodes = new List<int> { start };
        for (int i = 0; i < nodes.Count; i++)
        {
            CrushNode node = buckets.Nodes[nodes[i]];
            foreach (int child in buckets.Children.AsSpan(node.Offset, node.Size))
            {
                bool isDevice = child < 0;
                if (isDevice)
                {
                    continue;
                }

                if (seen.Add(child))
                {
                    nodes.Add(child);
                }
            }
        }

        return nodes;
    }
}
