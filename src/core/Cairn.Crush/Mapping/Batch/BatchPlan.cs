namespace Cairn.Crush.Mapping.Batch;

/// <summary>
/// A rule that the batch mapper can run: settings, one take, one choose and an emit, over straw2 buckets only.
/// </summary>
/// <param name="Start">The node each descent begins at.</param>
/// <param name="Type">The bucket type to choose.</param>
/// <param name="Count">The step's count. If not positive, it is relative to the requested result size.</param>
/// <param name="FirstN">Whether the result closes its gaps (firstn), or keeps its positions (indep).</param>
/// <param name="ToLeaf">Whether the search descends from each chosen item to a device.</param>
/// <param name="Tries">The maximum number of descents for one position.</param>
/// <param name="LeafTries">The maximum number of descents below a chosen item.</param>
/// <param name="VaryR">How the attempt number is passed down to the leaf.</param>
/// <param name="Stable">Whether the leaf search begins at position 0.</param>
internal sealed record BatchPlan(
    int Start,
    int Type,
    int Count,
    bool FirstN,
    bool ToLeaf,
    int Tries,
    int LeafTries,
    int VaryR,
    bool Stable
);
