using System.Runtime.CompilerServices;

namespace Cairn.Crush.Mapping.Batch;

/// <summary>Sixteen straw2 choices that are made in parallel, and their results.</summary>
/// <remarks>Cairn.App/Kernels/kernels.c declares the same layout.</remarks>
internal struct Straw2Batch
{
    public const int Width = 16;

    public LaneArray<uint> X;
    public LaneArray<uint> R;

    /// <summary>Where the bucket's items begin in the table of ids, and in that of reciprocal weights.</summary>
    public LaneArray<int> IdOffset;
    public LaneArray<int> WeightOffset;
    public LaneArray<int> Size;

    /// <summary>The index of the winner in its bucket, followed by its draw and the runner-up's draw.</summary>
    public LaneArray<int> Best;
    public LaneArray<float> BestDraw;
    public LaneArray<float> SecondDraw;

    [InlineArray(Width)]
    public struct LaneArray<T>
        where T : unmanaged
    {
        private T _first;
    }
}
