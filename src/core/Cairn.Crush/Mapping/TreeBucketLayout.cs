namespace Cairn.Crush.Mapping;

/// <summary>
/// The layout of a tree bucket: a binary tree in an array, where item i is at node 2i + 1 and a node's height is its
/// number of trailing zeros.
/// </summary>
internal static class TreeBucketLayout
{
    public static int GetRoot(int nodeCount) => nodeCount >> 1;

    public static int GetLeaf(int index) => (index << 1) + 1;

    public static int GetItemIndex(int leaf) => leaf >> 1;

    public static bool IsLeaf(int node) => (node & 1) != 0;

    public static int GetLeft(int node) => node - (1 << (GetHeight(node) - 1));

    public static int GetRight(int node) => node + (1 << (GetHeight(node) - 1));

    /// <summary>Returns the weights of all nodes. An inner node's weight is the sum of the weights below it.</summary>
    public static uint[] ComputeWeights(ReadOnlySpan<CrushItem> items)
    {
        if (items.IsEmpty)
        {
            return [];
        }

        // The binary tree is just deep enough to have a leaf for each item. Its nodes are numbered from left to right,
        // starting at 1, so the leaves have the odd indexes and the root is in the middle of the array.
        int depth = 1 + GetBitLength(items.Length - 1);
        var nodes = new uint[1 << depth];
        for (int i = 0; i < items.Length; i++)
        {
            // An item's weight counts in its leaf and in each of the leaf's ancestors.
            int node = GetLeaf(i);
            nodes[node] = items[i].Weight;
            for (int level = 1; level < depth; level++)
            {
                node = GetParent(node);
                nodes[node] += items[i].Weight;
            }
        }

        return nodes;
    }

    private static int GetParent(int node)
    {
        int height = GetHeight(node);
        bool onRight = (node & (1 << (height + 1))) != 0;
        return onRight ? node - (1 << height) : node + (1 << height);
    }

    private static int GetHeight(int node) => int.TrailingZeroCount(node);

    private static int GetBitLength(int value) => 32 - int.LeadingZeroCount(value);
}
