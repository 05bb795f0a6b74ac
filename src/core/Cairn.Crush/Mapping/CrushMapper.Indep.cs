namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    // Marks a position that is not filled yet. CrushMap.NoItem marks one that cannot be filled.
    internal const int Undecided = CrushMap.NoItem - 1;

    private readonly record struct ChooseIndepParameters(
        int Wanted,
        int Type,
        int Tries,
        int LeafTries,
        bool ToLeaf,
        int ParentR
    );

    /// <summary>
    /// Fills positions <paramref name="first"/> to <paramref name="end"/> with distinct items of a type. Items keep
    /// their positions, and a position that cannot be filled is a hole.
    /// </summary>
    private void ChooseIndep(
        scoped ref RuleContext context,
        int start,
        in ChooseIndepParameters choice,
        scoped Span<int> chosen,
        int first,
        int end,
        scoped Span<int> leaves
    )
    {
        chosen[first..end].Fill(Undecided);
        if (!leaves.IsEmpty)
        {
            leaves[first..end].Fill(Undecided);
        }

        int left = end - first;
        int round = 0;
        for (; left > 0 && round < choice.Tries && context.RemainingWork >= 0; round++)
        {
            for (int position = first; position < end; position++)
            {
                if (
                    chosen[position] == Undecided
                    && TryFillPosition(ref context, start, choice, round, chosen, first, end, position, leaves)
                )
                {
                    left--;
                }
            }
        }

        context.RecordTries(round);
        chosen[first..end].Replace(Undecided, CrushMap.NoItem);
        if (!leaves.IsEmpty)
        {
            leaves[first..end].Replace(Undecided, CrushMap.NoItem);
        }
    }

    /// <returns>Whether the position is decided: filled, or known to remain a hole.</returns>
    private bool TryFillPosition(
        scoped ref RuleContext context,
        int start,
        in ChooseIndepParameters choice,
        int round,
        scoped Span<int> chosen,
        int first,
        int end,
        int position,
        scoped Span<int> leaves
    )
    {
        int at = start;
        while (true)
        {
            ref readonly CrushNode node = ref _buckets.Nodes[at];
            if (!context.TryConsumeWorkBudget(node.Size) || node.Size == 0)
            {
                return false;
            }

            // Without the extra step, a permutation of n * k items would offer each position the same few items in each
            // round.
            int stride =
                node.Algorithm == BucketAlgorithm.Uniform && node.Size % choice.Wanted == 0
                    ? choice.Wanted + 1
                    : choice.Wanted;
            int r = position + choice.ParentR + (stride * round);
            int index = _buckets.Choose(node, context.X, r, context.Args, first);
            int item = _buckets.Items[index];
            int child = _buckets.Children[index];
            if (item >= MaxDevices)
            {
                return MarkUnmapped(position, chosen, leaves);
            }

            if (GetNodeType(child) != choice.Type)
            {
                if (child < 0)
                {
                    return MarkUnmapped(position, chosen, leaves);
                }

                at = child;
                continue;
            }

            if (chosen[first..end].Contains(item))
            {
                return false;
            }

            if (choice.ToLeaf)
            {
                if (child < 0)
                {
                    leaves[position] = item;
                }
                else
                {
                    var leaf = new ChooseIndepParameters(choice.Wanted, 0, choice.LeafTries, 0, ToLeaf: false, r);
                    ChooseIndep(ref context, child, leaf, leaves, position, position + 1, default);
                    if (leaves[position] == CrushMap.NoItem)
                    {
                        return false;
                    }
                }
            }

            if (choice.Type == 0 && context.IsOut(item))
            {
                return false;
            }

            chosen[position] = item;
            return true;
        }
    }

    private static bool MarkUnmapped(int position, scoped Span<int> chosen, scoped Span<int> leaves)
    {
        chosen[position] = CrushMap.NoItem;
        if (!leaves.IsEmpty)
        {
            leaves[position] = CrushMap.NoItem;
        }

        return true;
    }
}
