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
        Reciprocals = [.. weights.SelectMany(position => position.Select(w => 1f / w))];
    }

    public int[] Ids { get; }

    public uint[][] Weights { get; }

    /// <summary>The distance from one position's weights to those of the next.</summary>
    public int Stride { get; }

    /// <summary>The reciprocals of the weights. A weight of 0 gives infinity, and so loses to all others.</summary>
    public float[] Reciprocals { get; }
}
