namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    /// <summary>
    /// Marks a position that is not filled yet. <see cref="CrushMap.NoItem"/> marks one that cannot be filled.
    /// </summary>
    internal const int Undecided = CrushMap.NoItem - 1;

    /// <summary>
    /// Fills the positions from <paramref name="firstPosition"/> to <paramref name="endPosition"/> (exclusive) with
    /// distinct items of a type below the node <paramref name="start"/>. Positions are independent, as erasure-coded
    /// shards need: one that cannot be filled becomes a hole, and the later items do not move up.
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
        int firstPosition,
        int endPosition,
        scoped Span<int> leaves
    )
    {
        Range positions = firstPosition..endPosition;
        MarkAsUndecided(positions, chosen, leaves);

        int undecided = endPosition - firstPosition;
        int round = 0;
        while (undecided > 0 && round < choice.Tries && !context.IsOutOfWork)
        {
            for (int position = firstPosition; position < endPosition; position++)
            {
                if (chosen[position] != Undecided)
                {
                    continue;
                }

                if (TryDecidePosition(ref context, start, choice, round, chosen, positions, position, leaves))
                {
                    undecided--;
                }
            }

            round++;
        }

        context.RecordTries(round);
        MarkUndecidedAsHoles(positions, chosen, leaves);
    }

    private static void MarkAsUndecided(Range positions, scoped Span<int> chosen, scoped Span<int> leaves)
    {
        chosen[positions].Fill(Undecided);
        if (!leaves.IsEmpty)
        {
            leaves[positions].Fill(Undecided);
        }
    }

    private static void MarkUndecidedAsHoles(Range positions, scoped Span<int> chosen, scoped Span<int> leaves)
    {
        chosen[positions].Replace(Undecided, CrushMap.NoItem);
        if (!leaves.IsEmpty)
        {
            leaves[positions].Replace(Undecided, CrushMap.NoItem);
        }
    }

    /// <summary>
    /// Makes one attempt to fill a position: descends from the node <paramref name="start"/> to an item, and stores it
    /// unless it is out (excluded from placement) or already chosen for one of <paramref name="allPositions"/>.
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
        Range allPositions,
        int position,
        scoped Span<int> leaves
    )
    {
        int firstPosition = allPositions.Start.Value;
        Descent descent = DescendIndep(ref context, start, choice, round, position, weightSetPosition: firstPosition);
        if (descent.Outcome is DescentOutcome.EmptyBucket or DescentOutcome.OutOfWork)
        {
            return false;
        }

        // A descent that reached an invalid device, or missed the requested type, is never retried.
        if (descent.Outcome == DescentOutcome.DeadEnd)
        {
            MarkAsHole(position, chosen, leaves);
            return true;
        }

        int item = _buckets.Items[descent.ItemIndex];
        bool isDuplicate = chosen[allPositions].Contains(item);
        if (isDuplicate)
        {
            return false;
        }

        // If the rule asks for devices (leaves), a bucket is accepted only together with a device below it.
        if (choice.ToLeaf && !TryChooseLeafIndep(ref context, choice, descent, position, leaves))
        {
            return false;
        }

        bool isOutDevice = choice.Type == DeviceType && context.IsOut(item);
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
        int nodeIndex = start;
        while (true)
        {
            ref readonly CrushNode node = ref _buckets.Nodes[nodeIndex];
            if (!context.TryConsumeWorkBudget(node.Size))
            {
                return new Descent(DescentOutcome.OutOfWork, nodeIndex);
            }

            if (node.Size == 0)
            {
                return new Descent(DescentOutcome.EmptyBucket, nodeIndex);
            }

            // The pick is a hash of the input and an attempt number, which varies with the position and the round.
            int attempt = position + choice.AttemptOffset + (GetRoundStride(node, choice.Wanted) * round);
            int itemIndex = _buckets.Choose(node, context.X, attempt, context.Args, weightSetPosition);
            DescentOutcome? outcome = GetOutcomeAtItem(itemIndex, wantedType: choice.Type);
            if (outcome is not null)
            {
                return new Descent(outcome.Value, nodeIndex, itemIndex, attempt);
            }

            // The item is a bucket of another type, so the next pick is made inside it.
            nodeIndex = _buckets.Children[itemIndex];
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

        // The item is a bucket, so a nested search chooses one device below it. That search stores its result directly
        // in this position of the leaves.
        var leafChoice = new ChooseParameters
        {
            Wanted = choice.Wanted,
            Type = DeviceType,
            Tries = choice.LeafTries,
            AttemptOffset = descent.Attempt,
        };
        ChooseIndep(
            ref context,
            start: itemNode,
            leafChoice,
            chosen: leaves,
            firstPosition: position,
            endPosition: position + 1,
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
