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

            if (TryChooseOne(ref context, start, choice, replica, chosen, position: count, leaves))
            {
                count++;
            }
        }

        return count;
    }

    /// <summary>
    /// Finds an item for one replica that differs from those at the earlier positions, and stores it at
    /// <paramref name="position"/>.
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
        int from = start;
        int failures = 0;

        // The local failures are those since the search last began at the top.
        int localFailures = 0;

        while (true)
        {
            int r = replica + choice.ParentR + failures;
            Descent descent = DescendFirstN(ref context, from, choice.Type, r, localFailures, position);
            if (descent.Outcome is DescentOutcome.DeadEnd or DescentOutcome.OutOfWork)
            {
                return false;
            }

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

            int bucketSize = _buckets.Nodes[descent.LastNode].Size;
            if (ShouldRetryInSameBucket(context, bucketSize, localFailures, collides))
            {
                from = descent.LastNode;
                continue;
            }

            if (failures >= choice.Tries)
            {
                return false;
            }

            from = start;
            localFailures = 0;
        }
    }

    /// <summary>
    /// Picks one item per level, all with the same attempt number, until it reaches an item of the type.
    /// </summary>
    private Descent DescendFirstN(
        scoped ref RuleContext context,
        int from,
        int type,
        int r,
        int localFailures,
        int position
    )
    {
        int current = from;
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

            int index = ShouldSearchExhaustively(context, node.Size, localFailures)
                ? _buckets.ChooseByPermutation(node, context.X, r)
                : _buckets.Choose(node, context.X, r, context.Args, position);
            if (_buckets.Items[index] >= MaxDevices)
            {
                return new Descent(DescentOutcome.DeadEnd, current);
            }

            int child = _buckets.Children[index];
            if (_buckets.GetNodeType(child) == type)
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

    /// <summary>Stores a device below the item that a descent found, or the item itself if it is a device.</summary>
    private bool TryChooseLeafFirstN(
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
            Wanted = 1,
            Type = 0,
            Tries = choice.LeafTries,
            ParentR = context.VaryR > 0 ? descent.R >> (context.VaryR - 1) : 0,
        };
        int replica = context.Stable ? 0 : position;
        return TryChooseOne(ref context, child, leafChoice, replica, chosen: leaves, position, leaves: default);
    }
}
