using System.Runtime.CompilerServices;

namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    private const int DeviceType = 0;

    /// <summary>
    /// Runs the steps of a rule. They pass a working set of items along: a take step starts it, a choose step replaces
    /// each of its buckets with items below that bucket, and an emit step moves it to the result.
    /// </summary>
    /// <returns>The number of positions of the result that were filled.</returns>
    private int ExecuteRule(
        CrushRule rule,
        scoped ref RuleContext context,
        scoped Span<int> result,
        scoped Span<int> scratch
    )
    {
        // The scratch space holds the working set, the output of a choose step, and a buffer in which ExecuteChooseStep
        // collects the devices (leaves) below the buckets that it picks.
        int size = result.Length;
        Span<int> working = scratch[..size];
        Span<int> chosen = scratch.Slice(size, size);
        Span<int> leaves = scratch.Slice(2 * size, size);

        int workingCount = 0;
        int resultCount = 0;

        foreach (CrushStep step in rule.Steps)
        {
            switch (step.Op)
            {
                case CrushOp.Take:
                    // The step's argument is the item to take. If the map does not have it, the step is ignored.
                    if (IsKnownItem(step.Arg1))
                    {
                        working[0] = step.Arg1;
                        workingCount = 1;
                    }

                    break;

                case CrushOp.ChooseFirstN:
                case CrushOp.ChooseLeafFirstN:
                case CrushOp.ChooseIndep:
                case CrushOp.ChooseLeafIndep:
                    if (workingCount > 0)
                    {
                        workingCount = ExecuteChooseStep(step, ref context, working[..workingCount], chosen, leaves);

                        // The chosen items become the working set, and the old buffer receives the next choice.
                        Span<int> spare = working;
                        working = chosen;
                        chosen = spare;
                    }

                    break;

                case CrushOp.Emit:
                    resultCount += CopyAsManyAsFit(working[..workingCount], result[resultCount..]);
                    workingCount = 0;
                    break;

                default:
                    context.ApplySetStep(step);
                    break;
            }
        }

        return resultCount;
    }

    /// <summary>Copies items until the destination is full, and returns how many were copied.</summary>
    private static int CopyAsManyAsFit(scoped ReadOnlySpan<int> items, scoped Span<int> destination)
    {
        int count = Math.Min(items.Length, destination.Length);
        items[..count].CopyTo(destination);
        return count;
    }

    private bool IsKnownItem(int item) => item >= 0 ? item < MaxDevices : _buckets.FindNode(item) >= 0;

    /// <summary>
    /// Runs a choose step: selects items of one type (such as hosts) below each source bucket. The chooseleaf variant
    /// continues down to one device (a leaf) below each of them.
    /// </summary>
    /// <param name="step">The choose step.</param>
    /// <param name="context">The input and the settings.</param>
    /// <param name="sources">The working set of the rule.</param>
    /// <param name="chosen">Receives the items, or the devices below them if the step is a chooseleaf.</param>
    /// <param name="leaves">Scratch space for those devices.</param>
    /// <returns>The number of positions of <paramref name="chosen"/> that were filled.</returns>
    private int ExecuteChooseStep(
        CrushStep step,
        scoped ref RuleContext context,
        scoped ReadOnlySpan<int> sources,
        scoped Span<int> chosen,
        scoped Span<int> leaves
    )
    {
        int wanted = GetWantedCount(step, resultSize: chosen.Length);
        if (wanted <= 0)
        {
            return 0;
        }

        // The step's second argument is the type to select. leaves[i] will be the device below chosen[i].
        var choice = new ChooseParameters
        {
            Wanted = wanted,
            Type = step.Arg2,
            Tries = context.Tries,
            LeafTries = context.GetLeafTries(step),
            ToLeaf = step.IsChooseLeaf,
        };

        int count = 0;
        foreach (int source in sources)
        {
            int node = _buckets.FindNode(source);
            if (node < 0)
            {
                // The source is a device or a hole (an unfilled position), so there is nothing below it.
                continue;
            }

            if (step.IsFirstN)
            {
                // A firstn step uses only the positions that it can fill.
                count += ChooseFirstN(ref context, node, choice, chosen[count..], leaves[count..]);
            }
            else
            {
                // An indep step keeps its positions fixed, and leaves a hole in each one that it cannot fill.
                count += ChooseIndepWithHoles(ref context, node, choice, chosen[count..], leaves[count..]);
            }
        }

        // The result of a chooseleaf step is the devices, not the buckets above them.
        if (choice.ToLeaf)
        {
            leaves[..count].CopyTo(chosen);
        }

        return count;
    }

    /// <summary>
    /// Chooses items below a node for as many of the wanted positions as fit in <paramref name="chosen"/>. A position
    /// that cannot be filled becomes a hole.
    /// </summary>
    /// <returns>The number of positions used, including holes.</returns>
    private int ChooseIndepWithHoles(
        scoped ref RuleContext context,
        int node,
        in ChooseParameters choice,
        scoped Span<int> chosen,
        scoped Span<int> leaves
    )
    {
        int count = Math.Min(choice.Wanted, chosen.Length);
        ChooseIndep(ref context, node, choice, chosen[..count], firstPosition: 0, endPosition: count, leaves[..count]);
        return count;
    }

    /// <summary>
    /// Returns how many items a choose step asks for. A count that is not positive is relative to the result's size.
    /// </summary>
    private static int GetWantedCount(CrushStep step, int resultSize) =>
        step.Arg1 > 0 ? step.Arg1 : step.Arg1 + resultSize;

    /// <summary>Decides whether a descent ends at the item that it has just picked.</summary>
    /// <returns>Null if the item is a bucket of another type, in which the descent continues.</returns>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private DescentOutcome? GetOutcomeAtItem(int itemIndex, int wantedType)
    {
        bool isInvalidDevice = _buckets.Items[itemIndex] >= MaxDevices;
        if (isInvalidDevice)
        {
            return DescentOutcome.DeadEnd;
        }

        int itemNode = _buckets.Children[itemIndex];
        if (_buckets.GetNodeType(itemNode) == wantedType)
        {
            return DescentOutcome.Found;
        }

        bool isDevice = itemNode < 0;
        return isDevice ? DescentOutcome.DeadEnd : null;
    }

    /// <summary>Returns the id of the item that a descent has found.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int GetFoundItem(in Descent descent) => _buckets.Items[descent.ItemIndex];

    /// <summary>Whether the item that a descent has found is a device rather than a bucket.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private bool HasFoundDevice(in Descent descent) => _buckets.Children[descent.ItemIndex] < 0;

    /// <summary>Returns the node of the bucket that a descent has found.</summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private int GetFoundBucketNode(in Descent descent) => _buckets.Children[descent.ItemIndex];

    /// <summary>What to choose below a bucket, and how often to try.</summary>
    private readonly struct ChooseParameters
    {
        /// <summary>The number of items that the step asks for. The result may have room for fewer.</summary>
        public required int Wanted { get; init; }

        /// <summary>The bucket type to choose, or 0 for devices.</summary>
        public required int Type { get; init; }

        /// <summary>The maximum number of descents for one position.</summary>
        public required int Tries { get; init; }

        /// <summary>Whether an item is accepted only if a device is found below it.</summary>
        public bool ToLeaf { get; init; }

        /// <summary>The maximum number of descents from a chosen item to a device.</summary>
        public int LeafTries { get; init; }

        /// <summary>
        /// In the search for a device below a chosen item, what that choice adds to each attempt number.
        /// </summary>
        public int AttemptOffset { get; init; }
    }

    private enum DescentOutcome
    {
        /// <summary>The descent reached an item of the requested type.</summary>
        Found,

        /// <summary>The descent reached a bucket without items. Another attempt may succeed.</summary>
        EmptyBucket,

        /// <summary>
        /// The descent reached an invalid device, or a device instead of the requested type. It is not retried.
        /// </summary>
        DeadEnd,

        /// <summary>The mapping has exceeded <see cref="MaxWork"/>.</summary>
        OutOfWork,
    }

    /// <summary>Where one descent ended.</summary>
    /// <param name="Outcome">Why it ended.</param>
    /// <param name="LastNode">The last bucket that it entered.</param>
    /// <param name="ItemIndex">If an item was found, its index in the flat arrays.</param>
    /// <param name="Attempt">If an item was found, the attempt number with which it was picked.</param>
    private readonly record struct Descent(DescentOutcome Outcome, int LastNode, int ItemIndex = -1, int Attempt = 0);
}
