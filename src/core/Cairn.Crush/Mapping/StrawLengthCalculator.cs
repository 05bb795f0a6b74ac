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
        // An item without weight keeps the length 0.
        var lengths = new uint[weights.Length];
        int[] order = OrderItemsWithWeight(weights);
        if (order.Length == 0)
        {
            return lengths;
        }

        // Version 0 wrongly counts the items without weight too.
        int itemCount = calcVersion >= 1 ? order.Length : weights.Length;
        Straw straw = Straw.ForLightestItem(weights[order[0]], itemCount);
        lengths[order[0]] = straw.FixedPointLength;

        for (int rank = 1; rank < order.Length; rank++)
        {
            int item = order[rank];
            straw =
                calcVersion == 0
                    ? GrowInVersion0(straw, weights, order, rank)
                    : straw.GrowTo(weights[item], finishedItems: 1);
            lengths[item] = straw.FixedPointLength;
        }

        return lengths;
    }

    /// <summary>
    /// Returns the straw of the item at a rank as version 0 computes it. Items of equal weight share one straw. At a
    /// new weight, the items that have it are wrongly counted as finished, instead of the lighter ones.
    /// </summary>
    private static Straw GrowInVersion0(Straw previous, ReadOnlySpan<uint> weights, int[] order, int rank)
    {
        uint weight = weights[order[rank]];
        if (weight == previous.Weight)
        {
            return previous;
        }

        return previous.GrowTo(weight, finishedItems: CountEqualWeights(weights, order, rank));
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

    /// <summary>
    /// Returns the indexes of the items whose weight is not zero, lightest first. Equal weights keep their order.
    /// </summary>
    private static int[] OrderItemsWithWeight(ReadOnlySpan<uint> weights)
    {
        uint[] copy = weights.ToArray();
        return [.. Enumerable.Range(0, copy.Length).Where(i => copy[i] > 0).OrderBy(i => copy[i])];
    }

    /// <summary>The straw of one item, with the totals from which that of the next heavier item is derived.</summary>
    /// <param name="Weight">The item's weight.</param>
    /// <param name="Length">The straw's length, relative to that of the lightest item.</param>
    /// <param name="ItemsLeft">The number of items from this one to the heaviest.</param>
    /// <param name="WeightBelow">The total weight if no item were heavier than this one.</param>
    private readonly record struct Straw(uint Weight, double Length, int ItemsLeft, double WeightBelow)
    {
        /// <summary>The length in 16.16 fixed point. The cast through long makes an overflow wrap around.</summary>
        public uint FixedPointLength => (uint)(long)(Length * CrushWeight.One);

        public static Straw ForLightestItem(uint weight, int itemCount) =>
            new(weight, Length: 1.0, ItemsLeft: itemCount, WeightBelow: (double)weight * itemCount);

        /// <summary>Returns the next item's straw, grown so that the lighter items win only their share.</summary>
        public Straw GrowTo(uint nextWeight, int finishedItems)
        {
            int itemsLeft = ItemsLeft - finishedItems;
            uint weightStep = nextWeight - Weight;

            // This product has 32 bits and may wrap around. Widening it would change the lengths.
            double weightAbove = unchecked((uint)itemsLeft * weightStep);
            double shareBelow = WeightBelow / (WeightBelow + weightAbove);
            double growth = Math.Pow(1.0 / shareBelow, 1.0 / itemsLeft);

            double nextWeightBelow = WeightBelow + ((double)weightStep * itemsLeft);
            return new Straw(nextWeight, Length * growth, itemsLeft, nextWeightBelow);
        }
    }
}
