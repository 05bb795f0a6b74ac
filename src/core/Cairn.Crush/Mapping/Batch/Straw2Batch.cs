using System.Runtime.CompilerServices;

namespace Cairn.Crush.Mapping.Batch;

/// <summary>Sixteen straw2 choices that are made in parallel, and their results.</summary>
/// <remarks>Cairn.App/Kernels/kernels.c declares the same layout.</remarks>
internal struct Straw2Batch
{
    public const int Width = 16;

    /// <summary>The input.</summary>
    public LaneArray<uint> X;

    /// <summary>The attempt number.</summary>
    public LaneArray<uint> R;

    /// <summary>Where the bucket's items begin in the table of ids.</summary>
    public LaneArray<int> IdOffset;

    /// <summary>Where the bucket's items begin in the table of reciprocal weights.</summary>
    public LaneArray<int> WeightOffset;

    /// <summary>The number of items in the bucket.</summary>
    public LaneArray<int> Size;

    /// <summary>The index of the winner in its bucket.</summary>
    public LaneArray<int> Best;

    /// <summary>The winner's draw.</summary>
    public LaneArray<float> BestDraw;

    /// <summary>The runner-up's draw.</summary>
    public LaneArray<float> SecondDraw;

    [InlineArray(Width)]
    public struct LaneArray<T>
        where T : unmanaged
    {
        private T _first;
    }
}
