namespace Cairn.Crush.Mapping;

/// <summary>The mapper's representation of a bucket: a slice of the flat item arrays.</summary>
internal readonly struct CrushNode
{
    public required int Id { get; init; }

    public required int Offset { get; init; }

    public required int Size { get; init; }

    public required int Type { get; init; }

    public required BucketAlgorithm Algorithm { get; init; }

    /// <summary>The hash function. With any value other than 0, every hash is 0.</summary>
    public required byte Hash { get; init; }

    /// <summary>For a tree bucket, the offset of its nodes, followed by their count.</summary>
    public int TreeOffset { get; init; }

    public int TreeSize { get; init; }
}
