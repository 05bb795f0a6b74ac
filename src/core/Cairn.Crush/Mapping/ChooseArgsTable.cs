using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

/// <summary>
/// A <see cref="ChooseArgs"/> applied to the mapper's flat arrays: the ids to hash, and the weights at each position.
/// </summary>
/// <param name="Ids">The id to hash for each item of the flat arrays.</param>
/// <param name="Weights">
/// One array per position, with a weight for each item of the flat arrays. Positions beyond the last use the last
/// array.
/// </param>
internal sealed record ChooseArgsTable(int[] Ids, uint[][] Weights)
{
    public BatchTables Batch { get; } = new(Ids, Weights);

    public uint[] GetWeights(int position) => Weights[Math.Min(position, Weights.Length - 1)];

    /// <summary>
    /// Builds the flat arrays of a weight set: the hierarchy's ids and weights, with the set's replacements applied.
    /// </summary>
    public static ChooseArgsTable Build(ChooseArgs args, in FlatBucketTable buckets)
    {
        int positions = 1;
        foreach (ChooseArg arg in args.Buckets.Values)
        {
            positions = Math.Max(positions, arg.WeightSet.Length);
        }

        // Start from copies of the hierarchy's ids and weights, and overwrite those that the set replaces.
        int[] ids = [.. buckets.Items];
        var weights = new uint[positions][];
        for (int position = 0; position < positions; position++)
        {
            weights[position] = [.. buckets.Weights];
        }

        foreach ((int bucket, ChooseArg arg) in args.Buckets)
        {
            int nodeIndex = buckets.FindNode(bucket);
            if (nodeIndex >= 0)
            {
                CopyReplacements(arg, buckets.Nodes[nodeIndex], ids, weights);
            }
        }

        return new ChooseArgsTable(ids, weights);
    }

    /// <summary>Overwrites one bucket's slice of the flat arrays with whatever its entry in the set replaces.</summary>
    private static void CopyReplacements(ChooseArg arg, CrushNode node, int[] ids, uint[][] weights)
    {
        arg.Ids.AsSpan().CopyTo(ids.AsSpan(node.Offset, node.Size));
        if (arg.WeightSet.IsEmpty)
        {
            return;
        }

        // If the entry has fewer positions than the table, its last list of weights is repeated.
        int lastPosition = arg.WeightSet.Length - 1;
        for (int position = 0; position < weights.Length; position++)
        {
            ReadOnlySpan<uint> replacements = arg.WeightSet[Math.Min(position, lastPosition)].AsSpan();
            replacements.CopyTo(weights[position].AsSpan(node.Offset, node.Size));
        }
    }
}
