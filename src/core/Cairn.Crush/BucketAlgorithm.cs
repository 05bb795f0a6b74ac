namespace Cairn.Crush;

/// <summary>How a bucket selects one of its items. The values are the same as in Ceph.</summary>
public enum BucketAlgorithm : byte
{
    /// <summary>
    /// Selects by a permutation. It is fast, but requires equal weights, and moves nearly all data when the size
    /// changes.
    /// </summary>
    Uniform = 1,

    /// <summary>
    /// Walks a list from the newest item back. That is optimal for adding items, and poor for removing them.
    /// </summary>
    List = 2,

    /// <summary>Descends a binary tree of weights, which is fast for large buckets.</summary>
    Tree = 3,

    /// <summary>
    /// Draws straws of precomputed length. It is obsolete, since changing one weight moves data between other items.
    /// </summary>
    Straw = 4,

    /// <summary>Draws straws by weight, and moves only the data that must move. This is the default.</summary>
    Straw2 = 5,
}
