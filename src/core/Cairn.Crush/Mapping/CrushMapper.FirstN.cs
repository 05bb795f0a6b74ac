namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    private readonly record struct ChooseFirstNParameters(
        int Wanted,
        int Type,
        int Capacity,
        int Tries,
        int LeafTries,
        bool ToLeaf,
        int ParentR
    );

    /// <summary>
    /// Selects up to <c>Wanted</c> distinct items of a type below a bucket. The result has no gaps where none was
    /// found.
    /// </summary>
    /// <param name="context">The input and the settings.</param>
    /// <param name="start">Where each descent begins.</param>
    /// <param name="choice">The parameters of the choice.</param>
    /// <param name="chosen">Receives the items. Those before <paramref name="position"/> are already chosen.</param>
    /// <param name="position">The first position to fill.</param>
    /// <param name="leaves">Receives the device below each item, if devices are requested.</param>
    /// <returns>The number of positions filled, counted from the first.</returns>
    private int ChooseFirstN(
        scoped ref RuleContext context,
        int start,
        in ChooseFirstNParameters choice,
        scoped Span<int> chosen,
        int position,
        scoped Span<int> leaves
    )
    {
        int capacity = choice.Capacity;
        for (
            int replica = context.Stable ? 0 : position;
            replica < choice.Wanted && capacity > 0 && context.RemainingWork >= 0;
            replica++
        )
        {
            if (TryChooseOne(ref context, start, choice, replica, capacity, chosen, position, leaves))
            {
                position++;
                capacity--;
            }
        }

        return position;
    }

    private bool TryChooseOne(
        scoped ref RuleContext context,
        int start,
        in ChooseFirstNParameters choice,
        int replica,
        int capacity,
        scoped Span<int> chosen,
        int position,
        scoped Span<int> leaves
    )
    {
        int failures = 0,
            localFailures = 0,
            at = start;
        while (true)
        {
            ref readonly CrushNode node = ref _buckets.Nodes[at];
            if (!context.TryConsumeWorkBudget(node.Size))
            {
                return false;
            }

            bool collides = false;
            bool rejected = node.Size == 0;
            if (!rejected)
            {
                int r = replica + choice.ParentR + failures;
                bool permute =
                    context.FallbackTries > 0
                    && localFailures >= node.Size >> 1
                    && localFailures > context.FallbackTries;
                int index = permute
                    ? _buckets.ChooseByPermutation(node, context.X, r)
                    : _buckets.Choose(node, context.X, r, context.Args, position);
                int item = _buckets.Items[index];
                int child = _buckets.Children[index];
                if (item >= MaxDevices)
                {
                    return false;
                }

                if (GetNodeType(child) != choice.Type)
                {
                    if (child < 0)
                    {
                        return false; // A device above the requested level.
                    }

                    at = child;
                    continue;
                }

                collides = chosen[..position].Contains(item);
                rejected =
                    !collides
                    && (
                        (
                            choice.ToLeaf
                            && !TryChooseLeaf(ref context, choice, item, child, r, capacity, position, leaves)
                        ) || (choice.Type == 0 && context.IsOut(item))
                    );
                if (!collides && !rejected)
                {
                    chosen[position] = item;
                    context.RecordTries(failures);
                    return true;
                }
            }

            failures++;
            localFailures++;
            bool sameBucket =
                (collides && localFailures <= context.LocalTries)
                || (context.FallbackTries > 0 && localFailures <= node.Size + context.FallbackTries);
            if (sameBucket)
            {
                continue;
            }

            if (failures >= choice.Tries)
            {
                return false;
            }

            (at, localFailures) = (start, 0); // Restart the descent from the top.
        }
    }

    private bool TryChooseLeaf(
        scoped ref RuleContext context,
        in ChooseFirstNParameters choice,
        int item,
        int child,
        int r,
        int capacity,
        int position,
        scoped Span<int> leaves
    )
    {
        if (child < 0)
        {
            leaves[position] = item;
            return true;
        }

        int parentR = context.VaryR > 0 ? r >> (context.VaryR - 1) : 0;
        var leaf = new ChooseFirstNParameters(
            context.Stable ? 1 : position + 1,
            0,
            capacity,
            choice.LeafTries,
            0,
            ToLeaf: false,
            parentR
        );
        return ChooseFirstN(ref context, child, leaf, leaves, position, default) > position;
    }

    private int GetNodeType(int node) => node >= 0 ? _buckets.Nodes[node].Type : 0;
}
