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
    /// Finds an item for one replica, and stores it at <paramref name="position"/>. Each attempt is a pseudorandom
    /// descent through the hierarchy from the top, which is the node <paramref name="start"/>. Attempts are repeated
    /// until one yields a usable item that no earlier position has, or the tries run out.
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
        int nextStart = start;
        int totalFailures = 0;
        int failuresSinceTop = 0;

        while (true)
        {
            // The attempt number is an input of the hash, so each failure leads to a different descent.
            int attempt = replica + choice.AttemptOffset + totalFailures;
            Descent descent = DescendFirstN(ref context, nextStart, choice.Type, attempt, failuresSinceTop, position);
            if (descent.Outcome is DescentOutcome.DeadEnd or DescentOutcome.OutOfWork)
            {
                return false;
            }

            // The attempt fails if it ended in an empty bucket, or its item is a duplicate or is not accepted.
            bool isDuplicate = false;
            if (descent.Outcome == DescentOutcome.Found)
            {
                int item = _buckets.Items[descent.ItemIndex];
                isDuplicate = chosen[..position].Contains(item);
                if (!isDuplicate && TryChooseLeafAndAccept(ref context, choice, descent, position, leaves))
                {
                    chosen[position] = item;
                    context.RecordTries(totalFailures);
                    return true;
                }
            }

            totalFailures++;
            failuresSinceTop++;

            // Maps with legacy settings retry a few times in the bucket in which the attempt failed.
            int bucketSize = _buckets.Nodes[descent.LastNode].Size;
            if (ShouldRetryInSameBucket(context, bucketSize, failuresSinceTop, isDuplicate))
            {
                nextStart = descent.LastNode;
                continue;
            }

            // Otherwise the search begins at the top again, if tries are left.
            if (totalFailures >= choice.Tries)
            {
                return false;
            }

            nextStart = start;
            failuresSinceTop = 0;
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
        int failuresSinceTop,
        int position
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

            // A hash of the input (X) and the attempt number picks an item. After many failures, legacy settings
            // replace the bucket's own algorithm with a permutation, which eventually reaches every item.
            int itemIndex = ShouldSearchExhaustively(context, node.Size, failuresSinceTop)
                ? _buckets.ChooseByPermutation(node, context.X, attempt)
                : _buckets.Choose(node, context.X, attempt, context.Args, position);
            DescentOutcome? outcome = GetOutcomeAtItem(itemIndex, wantedType: type);
            if (outcome is not null)
            {
                return new Descent(outcome.Value, nodeIndex, itemIndex, attempt);
            }

            // The item is a bucket of another type, so the next pick is made inside it.
            nodeIndex = _buckets.Children[itemIndex];
        }
    }

    /// <summary>
    /// Whether a bucket has failed so often that its items are tried in the order of a permutation, which reaches every
    /// one of them.
    /// </summary>
    private static bool ShouldSearchExhaustively(scoped in RuleContext context, int bucketSize, int failuresSinceTop) =>
        context.FallbackTries > 0 && failuresSinceTop >= (bucketSize >> 1) && failuresSinceTop > context.FallbackTries;

    /// <summary>
    /// Whether the next attempt begins in the bucket in which this one failed, instead of at the top.
    /// </summary>
    private static bool ShouldRetryInSameBucket(
        scoped in RuleContext context,
        int bucketSize,
        int failuresSinceTop,
        bool isDuplicate
    )
    {
        if (isDuplicate && failuresSinceTop <= context.LocalTries)
        {
            return true;
        }

        return context.FallbackTries > 0 && failuresSinceTop <= bucketSize + context.FallbackTries;
    }

    /// <summary>
    /// Checks the item that a descent found. If devices are requested, it also stores a device below the item.
    /// </summary>
    /// <returns>False if no device was found below the item, or the item is a device that is out.</returns>
    private bool TryChooseLeafAndAccept(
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

        bool isOutDevice = choice.Type == DeviceType && context.IsOut(_buckets.Items[descent.ItemIndex]);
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

        // The item is a bucket, so a nested search chooses one device below it, directly into the leaves. With the
        // Stable setting, that device does not depend on the position in the result.
        int replica = context.Stable ? 0 : position;
        var leafChoice = new ChooseParameters
        {
            Wanted = 1,
            Type = DeviceType,
            Tries = choice.LeafTries,
            AttemptOffset = GetLeafAttemptOffset(context.VaryR, bucketAttempt: descent.Attempt),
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

    /// <summary>
    /// With the tunable chooseleaf_vary_r, the search for a device depends on the attempt that chose its bucket, so
    /// that choosing the same bucket again can yield another device. Higher values use fewer bits of the attempt.
    /// </summary>
    private static int GetLeafAttemptOffset(int varyR, int bucketAttempt) =>
        varyR > 0 ? bucketAttempt >> (varyR - 1) : 0;
}
