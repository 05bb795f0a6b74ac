namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    /// <summary>
    /// Marks a position that is not filled yet. <see cref="CrushMap.NoItem"/> marks one that cannot be filled.
    /// </summary>
    internal const int Undecided = CrushMap.NoItem - 1;

    /// <summary>
    /// Fills the positions from <paramref name="first"/> up to <paramref name="end"/> (exclusive) with distinct items
    /// of a type below the node <paramref name="start"/>. Items keep their positions, and a position that cannot be
    /// filled is a hole.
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

                if (TryDecidePosition(ref context, start, choice, round, chosen, first, end, position, leaves))
                {
                    undecided--;
                }
            }

            round++;
        }

        context.RecordTries(round);

        // Positions that are still undecided after the last round become holes.
        chosen[first..end].Replace(Undecided, CrushMap.NoItem);
        if (!leaves.IsEmpty)
        {
            leaves[first..end].Replace(Undecided, CrushMap.NoItem);
        }
    }

    /// <summary>
    /// Makes the attempt of one round for one position: descends from the node <paramref name="start"/>, and stores the
    /// item if it is acceptable. The positions from <paramref name="first"/> up to <paramref name="end"/> are chosen
    /// together.
    /// </summary>
    /// <returns>
    /// True if the position is decided: filled, or known to remain a hole. False if it is left to the next round.
    /// </returns>
    private bool TryDecidePosition(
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

        // A dead end is never retried.
        if (descent.Outcome == DescentOutcome.DeadEnd)
        {
            MarkAsHole(position, chosen, leaves);
            return true;
        }

        int item = _buckets.Items[descent.ItemIndex];
        bool isDuplicate = chosen[first..end].Contains(item);
        if (isDuplicate)
        {
            return false;
        }

        // A chooseleaf step accepts a bucket only together with a device below it.
        if (choice.ToLeaf && !TryChooseLeafIndep(ref context, choice, descent, position, leaves))
        {
            return false;
        }

        bool isOutDevice = choice.Type == 0 && context.IsOut(item);
        if (isOutDevice)
        {
            return false;
        }

        chosen[position] = item;
        return true;
    }

    /// <summary>
    /// Walks down the hierarchy from a node, picking one item per level, until it reaches an item of the requested
    /// type.
    /// </summary>
    /// <returns>The item that was found, or the reason why there is none.</returns>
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

            // The pick is a hash of the input and an attempt number, which varies with the position and the round.
            int attempt = position + choice.ParentR + (GetRoundStride(node, choice.Wanted) * round);
            int itemIndex = _buckets.Choose(node, context.X, attempt, context.Args, weightSetPosition);
            bool isInvalidDevice = _buckets.Items[itemIndex] >= MaxDevices;
            if (isInvalidDevice)
            {
                return new Descent(DescentOutcome.DeadEnd, current);
            }

            int itemNode = _buckets.Children[itemIndex];
            if (_buckets.GetNodeType(itemNode) == choice.Type)
            {
                return new Descent(DescentOutcome.Found, current, itemIndex, attempt);
            }

            bool isDevice = itemNode < 0;
            if (isDevice)
            {
                // The descent has reached the bottom without passing an item of the requested type.
                return new Descent(DescentOutcome.DeadEnd, current);
            }

            current = itemNode;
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

    /// <summary>
    /// Stores a device below the item that a descent found, or the item itself if it is a device, at
    /// <paramref name="position"/> of <paramref name="leaves"/>.
    /// </summary>
    /// <returns>False if no usable device was found below the item.</returns>
    private bool TryChooseLeafIndep(
        scoped ref RuleContext context,
        in ChooseParameters choice,
        in Descent descent,
        int position,
        scoped Span<int> leaves
    )
    {
        int itemNode = _buckets.Children[descent.ItemIndex];
        bool isDevice = itemNode < 0;
        if (isDevice)
        {
            leaves[position] = _buckets.Items[descent.ItemIndex];
            return true;
        }

        // A nested search chooses a device (type 0) below the bucket, for this position only. Its chosen items are this
        // search's leaves.
        var leafChoice = new ChooseParameters
        {
            Wanted = choice.Wanted,
            Type = 0,
            Tries = choice.LeafTries,
            ParentR = descent.R,
        };
        ChooseIndep(
            ref context,
            start: itemNode,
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
