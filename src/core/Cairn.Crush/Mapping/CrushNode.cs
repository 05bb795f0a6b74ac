namespace Cairn.Crush.Mapping;

/// <summary>The mapper's representation of a bucket: a slice of the flat item arrays.</summary>
internal readonly struct CrushNode
{
    public required int Id { get; init; }

    /// <summary>The index of the bucket's first item in the flat arrays.</summary>
    public required int Offset { get; init; }

    public required int Size { get; init; }

    public required int Type { get; init; }

    public required BucketAlgorithm Algorithm { get; init; }

    /// <summary>The hash function. With any value other than 0, every hash is 0.</summary>
    public required byte Hash { get; init; }

    /// <summary>For a tree bucket, the index of its first node in the table of tree weights.</summary>
    public int TreeOffset { get; init; }

    /// <summary>For a tree bucket, the number of its nodes.</summary>
    public int TreeSize { get; init; }
}
