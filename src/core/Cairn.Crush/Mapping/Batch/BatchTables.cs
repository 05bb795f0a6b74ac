namespace Cairn.Crush.Mapping.Batch;

/// <summary>
/// The tables that the vector kernel gathers from: the ids to hash, and the reciprocal weights of all positions,
/// concatenated.
/// </summary>
internal sealed class BatchTables
{
    public BatchTables(int[] ids, params uint[][] weights)
    {
        Ids = ids.Length > 0 ? ids : [0];
        Weights = weights;
        Stride = ids.Length;

        IEnumerable<uint> concatenated = weights.SelectMany(weightsOfPosition => weightsOfPosition);
        Reciprocals = [.. concatenated.Select(weight => 1f / weight)];
    }

    public int[] Ids { get; }

    public uint[][] Weights { get; }

    /// <summary>The distance from one position's weights to those of the next.</summary>
    public int Stride { get; }

    /// <summary>The reciprocals of the weights. A weight of 0 gives infinity, and so loses to all others.</summary>
    public float[] Reciprocals { get; }

    /// <summary>
    /// Returns the index in <see cref="Weights"/> for a position. Positions beyond the last use the last array.
    /// </summary>
    public int ClampPosition(int position) => Math.Min(position, Weights.Length - 1);
}
