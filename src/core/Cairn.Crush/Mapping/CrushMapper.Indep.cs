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

                // The attempt writes chosen[position] and leaves[position]. It checks all the positions for duplicates.
                PositionOutcome outcome = AttemptPosition(
                    ref context,
                    start,
                    choice,
                    round,
                    chosen,
                    positions,
                    position,
                    leaves
                );
                if (outcome != PositionOutcome.RetryNextRound)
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
    /// Makes one attempt to fill a position of <paramref name="chosen"/>. It descends through the hierarchy from
    /// <paramref name="start"/> to an item, and stores that if it is usable and not yet in any of
    /// <paramref name="allPositions"/>. <paramref name="leaves"/> receives a device below it, if one is requested.
    /// </summary>
    private PositionOutcome AttemptPosition(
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
        // A map may have alternative weights (a weight set) for each position. As in Ceph, all positions here use those
        // of the first.
        int weightSetPosition = allPositions.Start.Value;
        Descent descent = DescendIndep(ref context, start, choice, round, position, weightSetPosition);

        // A descent that reached an invalid device, or missed the requested type, leaves the position empty for good.
        if (descent.Outcome == DescentOutcome.DeadEnd)
        {
            MarkAsHole(position, chosen, leaves);
            return PositionOutcome.Hole;
        }

        if (descent.Outcome != DescentOutcome.Found)
        {
            return PositionOutcome.RetryNextRound;
        }

        // The helper stores the device in leaves[position] if one is requested, and fails if none is usable.
        int item = GetFoundItem(descent);
        bool isDuplicate = chosen[allPositions].Contains(item);
        if (isDuplicate || !TryChooseLeafAndAcceptIndep(ref context, choice, descent, position, leaves))
        {
            return PositionOutcome.RetryNextRound;
        }

        chosen[position] = item;
        return PositionOutcome.Filled;
    }

    /// <summary>
    /// Checks the item that a descent found. If devices are requested, it first stores a device below the item. As in
    /// Ceph, that device stays in <paramref name="leaves"/> even if the item is then rejected.
    /// </summary>
    /// <returns>False if no device was found below the item, or the item is a device that is out.</returns>
    private bool TryChooseLeafAndAcceptIndep(
        scoped ref RuleContext context,
        in ChooseParameters choice,
        in Descent descent,
        int position,
        scoped Span<int> leaves
    )
    {
        if (choice.ToLeaf && !TryChooseLeafIndep(ref context, choice, descent, position, leaves))
        {
            return false;
        }

        bool isOutDevice = choice.Type == DeviceType && context.IsOut(GetFoundItem(descent));
        return !isOutDevice;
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
            // weightSetPosition only selects the weights.
            int attempt = position + choice.AttemptOffset + (GetRoundStride(node, choice.Wanted) * round);
            int itemIndex = _buckets.Choose(node, context.X, attempt, context.Args, weightSetPosition);
            DescentOutcome? outcome = GetOutcomeAtItem(itemIndex, wantedType: choice.Type);
            if (outcome is not null)
            {
                return new Descent(outcome.Value, nodeIndex, itemIndex, attempt);
            }

            // A null outcome means that the item is a bucket of another type. The descent continues at its node.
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
        if (HasFoundDevice(descent))
        {
            leaves[position] = GetFoundItem(descent);
            return true;
        }

        // The item is a bucket, such as a host, so the same search runs again inside it, this time for one device.
        // Wanted and AttemptOffset only feed the hash, so that choosing this bucket again can yield another device.
        var deviceChoice = new ChooseParameters
        {
            Wanted = choice.Wanted,
            Type = DeviceType,
            Tries = choice.LeafTries,
            AttemptOffset = descent.Attempt,
        };

        // The inner search fills just this position, directly in leaves. It picks a device, so it recurses no further.
        ChooseIndep(
            ref context,
            start: GetFoundBucketNode(descent),
            deviceChoice,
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

    private enum PositionOutcome
    {
        Filled,

        /// <summary>The position stays empty for good.</summary>
        Hole,

        RetryNextRound,
    }
}
