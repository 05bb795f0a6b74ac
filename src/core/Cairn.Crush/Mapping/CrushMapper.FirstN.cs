using System.Runtime.CompilerServices;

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
            // The work budget limits how many items one mapping may examine.
            if (count == chosen.Length || context.IsOutOfWork)
            {
                break;
            }

            // The replica number only varies the hash. If it finds nothing, the next one fills the same position.
            if (TryChooseOne(ref context, start, choice, replica, chosen, position: count, leaves))
            {
                count++;
            }
        }

        return count;
    }

    /// <summary>
    /// Makes pseudorandom descents through the hierarchy below <paramref name="start"/> until one finds a usable item
    /// that is not chosen yet, and stores that at <paramref name="position"/>. The number <paramref name="replica"/>
    /// only varies the descents. <paramref name="leaves"/> receives a device below the item, if one is requested.
    /// </summary>
    /// <returns>False if the tries or the work limit ran out, or a descent reached a dead end.</returns>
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
        // Failures counts all failed descents, and FailuresSinceTop only those since the last restart from start.
        var retry = new RetryState(StartNode: start, Failures: 0, FailuresSinceTop: 0);
        do
        {
            // The attempt number is hashed, so each failure leads to a different descent. AttemptOffset varies a nested
            // search for a device, and position selects the weights if the map has separate ones for each position.
            int attempt = replica + choice.AttemptOffset + retry.Failures;
            Descent descent = DescendFirstN(
                ref context,
                retry.StartNode,
                choice.Type,
                attempt,
                retry.FailuresSinceTop,
                position
            );
            if (descent.Outcome is DescentOutcome.DeadEnd or DescentOutcome.OutOfWork)
            {
                return false;
            }

            // A descent that ended in an empty bucket has no item, and is retried like one whose item is rejected.
            bool hasItem = descent.Outcome == DescentOutcome.Found;
            bool isDuplicate = hasItem && chosen[..position].Contains(GetFoundItem(descent));
            bool hasNewItem = hasItem && !isDuplicate;
            if (hasNewItem && TryChooseLeafAndAccept(ref context, choice, descent, position, leaves))
            {
                chosen[position] = GetFoundItem(descent);
                context.RecordTries(retry.Failures);
                return true;
            }

            retry = GetNextRetry(context, retry, top: start, failedNode: descent.LastNode, isDuplicate);
        } while (retry.IsAllowed(choice.Tries));

        return false;
    }

    /// <summary>
    /// Counts a failed descent, and decides where the next one begins. That is the top, except that maps with legacy
    /// settings first retry a few times in the bucket in which the descent failed.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private RetryState GetNextRetry(
        scoped in RuleContext context,
        RetryState failed,
        int top,
        int failedNode,
        bool isDuplicate
    )
    {
        int failures = failed.Failures + 1;
        int failuresSinceTop = failed.FailuresSinceTop + 1;
        if (ShouldRetryInSameBucket(context, _buckets.Nodes[failedNode].Size, failuresSinceTop, isDuplicate))
        {
            return new RetryState(StartNode: failedNode, failures, failuresSinceTop);
        }

        return new RetryState(StartNode: top, failures, FailuresSinceTop: 0);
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

            // The work budget limits how many items one mapping may examine.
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

            // A null outcome means that the item is a bucket of another type. The descent continues at its node.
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

        bool isOutDevice = choice.Type == DeviceType && context.IsOut(GetFoundItem(descent));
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
        if (HasFoundDevice(descent))
        {
            leaves[position] = GetFoundItem(descent);
            return true;
        }

        // The item is a bucket, such as a host, so the same search runs again inside it, this time for one device. With
        // the VaryR setting, AttemptOffset lets a second visit to this bucket yield another device.
        var deviceChoice = new ChooseParameters
        {
            Wanted = 1,
            Type = DeviceType,
            Tries = choice.LeafTries,
            AttemptOffset = GetLeafAttemptOffset(context.VaryR, bucketAttempt: descent.Attempt),
        };

        // The replica number affects which device is picked. With the Stable setting it is always 0, so it does not
        // change when the bucket moves to another position of the result.
        int replica = context.Stable ? 0 : position;

        // The inner search writes its device directly into leaves, and needs no leaves of its own.
        int bucket = GetFoundBucketNode(descent);
        return TryChooseOne(ref context, bucket, deviceChoice, replica, chosen: leaves, position, leaves: default);
    }

    /// <summary>
    /// With the tunable chooseleaf_vary_r, the search for a device depends on the attempt that chose its bucket, so
    /// that choosing the same bucket again can yield another device. Higher values use fewer bits of the attempt.
    /// </summary>
    private static int GetLeafAttemptOffset(int varyR, int bucketAttempt) =>
        varyR > 0 ? bucketAttempt >> (varyR - 1) : 0;

    /// <summary>How far the search for one replica has come.</summary>
    /// <param name="StartNode">The bucket in which the next descent begins.</param>
    /// <param name="Failures">The number of descents that have failed.</param>
    /// <param name="FailuresSinceTop">How many of them have failed since the search last began at the top.</param>
    private readonly record struct RetryState(int StartNode, int Failures, int FailuresSinceTop)
    {
        /// <summary>Whether another descent may be made. The limit applies only to beginning at the top.</summary>
        public bool IsAllowed(int maxTries) => FailuresSinceTop > 0 || Failures < maxTries;
    }
}
