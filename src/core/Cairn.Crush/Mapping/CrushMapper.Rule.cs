namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    private int ExecuteRule(
        CrushRule rule,
        scoped ref RuleContext context,
        scoped Span<int> result,
        scoped Span<int> scratch
    )
    {
        int max = result.Length;
        Span<int> from = scratch[..max];
        Span<int> to = scratch.Slice(max, max);
        Span<int> leaves = scratch.Slice(2 * max, max);
        int fromCount = 0;
        int count = 0;
        foreach (CrushStep step in rule.Steps)
        {
            switch (step.Op)
            {
                case CrushOp.Take:
                    if (_buckets.FindNode(step.Arg1) >= 0 || (step.Arg1 >= 0 && step.Arg1 < MaxDevices))
                    {
                        from[0] = step.Arg1;
                        fromCount = 1;
                    }

                    break;
                case CrushOp.ChooseFirstN:
                case CrushOp.ChooseLeafFirstN:
                case CrushOp.ChooseIndep:
                case CrushOp.ChooseLeafIndep:
                    if (fromCount > 0)
                    {
                        int toCount = ExecuteChooseStep(step, ref context, from[..fromCount], to, leaves);
                        Span<int> spent = from;
                        from = to;
                        to = spent;
                        fromCount = toCount;
                    }

                    break;
                case CrushOp.Emit:
                    for (int i = 0; i < fromCount && count < max; i++)
                    {
                        result[count++] = from[i];
                    }

                    fromCount = 0;
                    break;
                default:
                    context.ApplySetStep(step);
                    break;
            }
        }

        return count;
    }

    private int ExecuteChooseStep(
        CrushStep step,
        scoped ref RuleContext context,
        scoped ReadOnlySpan<int> from,
        scoped Span<int> to,
        scoped Span<int> leaves
    )
    {
        bool toLeaf = step.Op is CrushOp.ChooseLeafFirstN or CrushOp.ChooseLeafIndep;
        bool firstN = step.Op is CrushOp.ChooseFirstN or CrushOp.ChooseLeafFirstN;
        int count = 0;
        foreach (int source in from)
        {
            int wanted = step.Arg1 > 0 ? step.Arg1 : step.Arg1 + to.Length;
            int node = _buckets.FindNode(source);
            if (wanted <= 0 || node < 0)
            {
                continue; // A count of -N selects nothing here, or the source is a hole or a device.
            }

            if (firstN)
            {
                int leafTries =
                    context.LeafTries > 0 ? context.LeafTries
                    : _tunables.ChooseLeafDescendOnce != 0 ? 1
                    : context.Tries;
                var choice = new ChooseFirstNParameters(
                    wanted,
                    step.Arg2,
                    to.Length - count,
                    context.Tries,
                    leafTries,
                    toLeaf,
                    ParentR: 0
                );
                count += ChooseFirstN(ref context, node, choice, to[count..], 0, leaves[count..]);
            }
            else
            {
                int positions = Math.Min(wanted, to.Length - count);
                var choice = new ChooseIndepParameters(
                    wanted,
                    step.Arg2,
                    context.Tries,
                    context.LeafTries > 0 ? context.LeafTries : 1,
                    toLeaf,
                    ParentR: 0
                );
                ChooseIndep(
                    ref context,
                    node,
                    choice,
                    to.Slice(count, positions),
                    0,
                    positions,
                    leaves.Slice(count, positions)
                );
                count += positions;
            }
        }

        if (toLeaf)
        {
            leaves[..count].CopyTo(to);
        }

        return count;
    }
}
