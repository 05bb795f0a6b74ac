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
            if (nodeIndex < 0)
            {
                continue;
            }

            CrushNode node = buckets.Nodes[nodeIndex];
            arg.Ids.AsSpan().CopyTo(ids.AsSpan(node.Offset, node.Size));
            if (arg.WeightSet.IsEmpty)
            {
                continue;
            }

            int lastPosition = arg.WeightSet.Length - 1;
            for (int position = 0; position < positions; position++)
            {
                ReadOnlySpan<uint> replacements = arg.WeightSet[Math.Min(position, lastPosition)].AsSpan();
                replacements.CopyTo(weights[position].AsSpan(node.Offset, node.Size));
            }
        }

        return new ChooseArgsTable(ids, weights);
    }
}
