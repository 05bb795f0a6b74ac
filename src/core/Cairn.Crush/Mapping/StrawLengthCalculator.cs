namespace Cairn.Crush.Mapping;

/// <summary>
/// Computes the straw lengths of a straw (version 1) bucket. They scale each draw so that shares follow weights.
/// </summary>
/// <remarks>
/// The lengths are computed in doubles, by ascending weight, each from the one before. Calculation version 0 counts
/// items of equal or zero weight wrongly, and old maps depend on that. The results are tested against
/// <c>hash/straw-lengths.txt</c>.
/// </remarks>
public static class StrawLengthCalculator
{
    /// <summary>
    /// Returns the straw length of each item in 16.16 fixed point: the factor that scales its random draw so that it
    /// wins in proportion to its weight. The items are visited from lightest (length 1.0) to heaviest, and each length
    /// is derived from the previous one.
    /// </summary>
    /// <remarks>The arithmetic must match Ceph's exactly, including the flaws of calculation version 0.</remarks>
    public static uint[] Compute(int calcVersion, ReadOnlySpan<uint> weights)
    {
        var lengths = new uint[weights.Length];
        int[] order = GetAscendingOrder(weights);
        bool isVersion0 = calcVersion == 0;

        int itemsLeft = weights.Length;
        double currentLength = 1.0;
        double weightBelow = 0;
        double previousWeight = 0;
        for (int rank = 0; rank < order.Length; rank++)
        {
            uint weight = weights[order[rank]];
            if (weight == 0)
            {
                // An item without weight keeps the length 0. Version 0 still counts it among the items that are left.
                if (calcVersion >= 1)
                {
                    itemsLeft--;
                }

                continue;
            }

            lengths[order[rank]] = (uint)(long)(currentLength * CrushWeight.One);
            if (rank == order.Length - 1)
            {
                break;
            }

            uint nextWeight = weights[order[rank + 1]];

            // Version 0 gives items of equal weight the same length, without updating the totals.
            if (isVersion0 && nextWeight == weight)
            {
                continue;
            }

            // The total weight is added up in layers. The layer from the previous weight up to this one is shared by
            // all items that are left.
            weightBelow += (weight - previousWeight) * itemsLeft;

            // Version 1 counts one item per step. Version 0 subtracts all items that have the next weight.
            int finishedItems = isVersion0 ? CountEqualWeights(weights, order, rank + 1) : 1;
            itemsLeft -= finishedItems;

            currentLength *= GetGrowthFactor(weightBelow, weightStep: nextWeight - weight, itemsLeft);
            previousWeight = weight;
        }

        return lengths;
    }

    /// <summary>Returns how much the remaining straws grow, so that the lighter items win only their share.</summary>
    private static double GetGrowthFactor(double weightBelow, uint weightStep, int itemsLeft)
    {
        // This product has 32 bits and may wrap around. Widening it would change the lengths.
        double weightAbove = unchecked((uint)itemsLeft * weightStep);
        double shareBelow = weightBelow / (weightBelow + weightAbove);
        return Math.Pow(1.0 / shareBelow, 1.0 / itemsLeft);
    }

    /// <summary>Counts the items from a rank upward that have the same weight as the item at that rank.</summary>
    private static int CountEqualWeights(ReadOnlySpan<uint> weights, int[] order, int firstRank)
    {
        uint weight = weights[order[firstRank]];
        int end = firstRank;
        while (end < order.Length && weights[order[end]] == weight)
        {
            end++;
        }

        return end - firstRank;
    }

    /// <summary>Returns the indexes of the items by ascending weight. Items of equal weight keep their order.</summary>
    private static int[] GetAscendingOrder(ReadOnlySpan<uint> weights)
    {
        uint[] copy = weights.ToArray();
        return [.. Enumerable.Range(0, copy.Length).OrderBy(i => copy[i])];
    }
}
