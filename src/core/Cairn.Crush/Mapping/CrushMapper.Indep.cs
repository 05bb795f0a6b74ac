namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    /// <summary>
    /// Marks a position that is not filled yet. <see cref="CrushMap.NoItem"/> marks one that cannot be filled.
    /// </summary>
    internal const int Undecided = CrushMap.NoItem - 1;

    /// <summary>
    /// Fills positions <paramref name="first"/> to <paramref name="end"/> with distinct items of a type. Items keep
    /// their positions, and a position that cannot be filled is a hole.
    /// </summary>
    /// <remarks>
    /// Each round makes one attempt for every position that is still undecided. <paramref name="leaves"/> receives the
    /// device below each item if devices are requested, and may otherwise be empty.
    /// </remarks>
    private void ChooseIndep(
        scoped ref RuleContext context,
        int start,
        in ChooseParameters choice,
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

        int undecided = end - first;
        int round = 0;
        while (undecided > 0 && round < choice.Tries && !context.IsOutOfWork)
        {
            for (int position = first; position < end; position++)
            {
                if (chosen[position] != Undecided)
                {
                    continue;
                }

                if (TryFillPosition(ref context, start, choice, round, chosen, first, end, position, leaves))
                {
                    undecided--;
                }
            }

            round++;
        }

        context.RecordTries(round);

        chosen[first..end].Replace(Undecided, CrushMap.NoItem);
        if (!leaves.IsEmpty)
        {
            leaves[first..end].Replace(Undecided, CrushMap.NoItem);
        }
    }

    /// <summary>Makes the attempt of one round for one position.</summary>
    /// <returns>Whether the position is decided: filled, or known to remain a hole.</returns>
    private bool TryFillPosition(
        scoped ref RuleContext context,
        int start,
        in ChooseParameters choice,
        int round,
        scoped Span<int> chosen,
        int first,
        int end,
        int position,
        scoped Span<int> leaves
    )
    {
        Descent descent = DescendIndep(ref context, start, choice, round, position, weightSetPosition: first);
        if (descent.Outcome is DescentOutcome.EmptyBucket or DescentOutcome.OutOfWork)
        {
            return false;
        }

        if (descent.Outcome == DescentOutcome.DeadEnd)
        {
            MarkAsHole(position, chosen, leaves);
            return true;
        }

        int item = _buckets.Items[descent.ItemIndex];
        if (chosen[first..end].Contains(item))
        {
            return false;
        }

        if (choice.ToLeaf && !TryChooseLeafIndep(ref context, choice, descent, position, leaves))
        {
            return false;
        }

        if (choice.Type == 0 && context.IsOut(item))
        {
            return false;
        }

        chosen[position] = item;
        return true;
    }

    /// <summary>Picks one item per level until it reaches an item of the requested type.</summary>
    private Descent DescendIndep(
        scoped ref RuleContext context,
        int start,
        in ChooseParameters choice,
        int round,
        int position,
        int weightSetPosition
    )
    {
        int current = start;
        while (true)
        {
            ref readonly CrushNode node = ref _buckets.Nodes[current];
            if (!context.TryConsumeWorkBudget(node.Size))
            {
                return new Descent(DescentOutcome.OutOfWork, current);
            }

            if (node.Size == 0)
            {
                return new Descent(DescentOutcome.EmptyBucket, current);
            }

            int r = position + choice.ParentR + (GetRoundStride(node, choice.Wanted) * round);
            int index = _buckets.Choose(node, context.X, r, context.Args, weightSetPosition);
            if (_buckets.Items[index] >= MaxDevices)
            {
                return new Descent(DescentOutcome.DeadEnd, current);
            }

            int child = _buckets.Children[index];
            if (_buckets.GetNodeType(child) == choice.Type)
            {
                return new Descent(DescentOutcome.Found, current, index, r);
            }

            if (child < 0)
            {
                // The item is a device above the requested level.
                return new Descent(DescentOutcome.DeadEnd, current);
            }

            current = child;
        }
    }

    /// <summary>Returns how much the attempt number of a position grows from one round to the next.</summary>
    private static int GetRoundStride(in CrushNode node, int wanted)
    {
        // A uniform bucket picks from a permutation. If its size is a multiple of the stride, each position would be
        // offered the same few items in every round.
        bool wouldRepeat = node.Algorithm == BucketAlgorithm.Uniform && node.Size % wanted == 0;
        return wouldRepeat ? wanted + 1 : wanted;
    }

    /// <summary>Stores a device below the item that a descent found, or the item itself if it is a device.</summary>
    private bool TryChooseLeafIndep(
        scoped ref RuleContext context,
        in ChooseParameters choice,
        in Descent descent,
        int position,
        scoped Span<int> leaves
    )
    {
        int child = _buckets.Children[descent.ItemIndex];
        if (child < 0)
        {
            leaves[position] = _buckets.Items[descent.ItemIndex];
            return true;
        }

        var leafChoice = new ChooseParameters
        {
            Wanted = choice.Wanted,
            Type = 0,
            Tries = choice.LeafTries,
            ParentR = descent.R,
        };
        ChooseIndep(
            ref context,
            child,
            leafChoice,
            chosen: leaves,
            first: position,
            end: position + 1,
            leaves: default
        );
        return leaves[position] != CrushMap.NoItem;
    }

    private static void MarkAsHole(int position, scoped Span<int> chosen, scoped Span<int> leaves)
    {
        chosen[position] = CrushMap.NoItem;
        if (!leaves.IsEmpty)
        {
            leaves[position] = CrushMap.NoItem;
        }
    }
}
