namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    /// <summary>
    /// Selects up to <c>Wanted</c> distinct items of a type below a bucket. The result has no gaps where none was
    /// found.
    /// </summary>
    /// <param name="context">The input and the settings.</param>
    /// <param name="start">The node at which each descent begins.</param>
    /// <param name="choice">The parameters of the choice.</param>
    /// <param name="chosen">Receives the items.</param>
    /// <param name="leaves">Receives the device below each item, if devices are requested.</param>
    /// <returns>The number of positions filled.</returns>
    private int ChooseFirstN(
        scoped ref RuleContext context,
        int start,
        in ChooseParameters choice,
        scoped Span<int> chosen,
        scoped Span<int> leaves
    )
    {
        int count = 0;
        for (int replica = 0; replica < choice.Wanted; replica++)
        {
            if (count == chosen.Length || context.IsOutOfWork)
            {
                break;
            }

            // A replica that cannot be placed leaves its position to the next one.
            if (TryChooseOne(ref context, start, choice, replica, chosen, position: count, leaves))
            {
                count++;
            }
        }

        return count;
    }

    /// <summary>
    /// Finds an item for one replica that differs from those at the earlier positions, and stores it at
    /// <paramref name="position"/>. It descends from the node <paramref name="start"/> again and again, until an item
    /// is accepted or the tries run out.
    /// </summary>
    /// <returns>False if the replica cannot be placed.</returns>
    private bool TryChooseOne(
        scoped ref RuleContext context,
        int start,
        in ChooseParameters choice,
        int replica,
        scoped Span<int> chosen,
        int position,
        scoped Span<int> leaves
    )
    {
        int descentStart = start;
        int failures = 0;

        // The local failures are those since the search last began at the top.
        int localFailures = 0;

        while (true)
        {
            // The attempt number is an input of the hash, so each failure leads to a different descent.
            int attempt = replica + choice.ParentR + failures;
            Descent descent = DescendFirstN(ref context, descentStart, choice.Type, attempt, localFailures, position);
            if (descent.Outcome is DescentOutcome.DeadEnd or DescentOutcome.OutOfWork)
            {
                return false;
            }

            // The attempt fails if it ended in an empty bucket, or its item is a duplicate or is not accepted.
            bool collides = false;
            if (descent.Outcome == DescentOutcome.Found)
            {
                int item = _buckets.Items[descent.ItemIndex];
                collides = chosen[..position].Contains(item);
                if (!collides && TryAcceptFirstN(ref context, choice, descent, position, leaves))
                {
                    chosen[position] = item;
                    context.RecordTries(failures);
                    return true;
                }
            }

            failures++;
            localFailures++;

            // Legacy tunables first retry in the bucket in which the attempt failed.
            int bucketSize = _buckets.Nodes[descent.LastNode].Size;
            if (ShouldRetryInSameBucket(context, bucketSize, localFailures, collides))
            {
                descentStart = descent.LastNode;
                continue;
            }

            // Otherwise the search begins at the top again, if tries are left.
            if (failures >= choice.Tries)
            {
                return false;
            }

            descentStart = start;
            localFailures = 0;
        }
    }

    /// <summary>
    /// Walks down the hierarchy from a node, picking one item per level, until it reaches an item of the type.
    /// </summary>
    /// <returns>The item that was found, or the reason why there is none.</returns>
    private Descent DescendFirstN(
        scoped ref RuleContext context,
        int start,
        int type,
        int attempt,
        int localFailures,
        int position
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

            // The pick is a hash of the input and the attempt number, and normally follows the bucket's algorithm.
            int itemIndex = ShouldSearchExhaustively(context, node.Size, localFailures)
                ? _buckets.ChooseByPermutation(node, context.X, attempt)
                : _buckets.Choose(node, context.X, attempt, context.Args, position);
            bool isInvalidDevice = _buckets.Items[itemIndex] >= MaxDevices;
            if (isInvalidDevice)
            {
                return new Descent(DescentOutcome.DeadEnd, current);
            }

            int itemNode = _buckets.Children[itemIndex];
            if (_buckets.GetNodeType(itemNode) == type)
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

    /// <summary>
    /// Whether a bucket has failed so often that its items are tried in the order of a permutation, which reaches every
    /// one of them.
    /// </summary>
    private static bool ShouldSearchExhaustively(scoped in RuleContext context, int bucketSize, int localFailures) =>
        context.FallbackTries > 0 && localFailures >= (bucketSize >> 1) && localFailures > context.FallbackTries;

    /// <summary>
    /// Whether the next attempt begins in the bucket in which this one failed, instead of at the top.
    /// </summary>
    private static bool ShouldRetryInSameBucket(
        scoped in RuleContext context,
        int bucketSize,
        int localFailures,
        bool collides
    )
    {
        if (collides && localFailures <= context.LocalTries)
        {
            return true;
        }

        return context.FallbackTries > 0 && localFailures <= bucketSize + context.FallbackTries;
    }

    /// <summary>
    /// Checks the item that a descent found. If devices are requested, it also stores a device below the item.
    /// </summary>
    /// <returns>False if no device was found below the item, or the item is a device that is out.</returns>
    private bool TryAcceptFirstN(
        scoped ref RuleContext context,
        in ChooseParameters choice,
        in Descent descent,
        int position,
        scoped Span<int> leaves
    )
    {
        if (choice.ToLeaf && !TryChooseLeafFirstN(ref context, choice, descent, position, leaves))
        {
            return false;
        }

        bool isOutDevice = choice.Type == 0 && context.IsOut(_buckets.Items[descent.ItemIndex]);
        return !isOutDevice;
    }

    /// <summary>
    /// Stores a device below the item that a descent found, or the item itself if it is a device, at
    /// <paramref name="position"/> of <paramref name="leaves"/>.
    /// </summary>
    /// <returns>False if no usable device was found below the item.</returns>
    private bool TryChooseLeafFirstN(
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

        // With the tunable chooseleaf_vary_r, the device depends on the attempt that chose its bucket. With
        // chooseleaf_stable, it does not depend on the position in the result.
        int parentAttempt = context.VaryR > 0 ? descent.R >> (context.VaryR - 1) : 0;
        int replica = context.Stable ? 0 : position;

        // A nested search chooses one device (type 0) below the bucket. Its chosen items are this search's leaves.
        var leafChoice = new ChooseParameters
        {
            Wanted = 1,
            Type = 0,
            Tries = choice.LeafTries,
            ParentR = parentAttempt,
        };
        return TryChooseOne(
            ref context,
            start: itemNode,
            leafChoice,
            replica,
            chosen: leaves,
            position,
            leaves: default
        );
    }
}
