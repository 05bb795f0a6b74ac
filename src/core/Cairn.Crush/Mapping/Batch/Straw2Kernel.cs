using System.Runtime.CompilerServices;
using System.Runtime.Intrinsics;
using System.Runtime.Intrinsics.X86;

namespace Cairn.Crush.Mapping.Batch;

/// <summary>
/// Makes the sixteen straw2 choices of a <see cref="Straw2Batch"/> in parallel, in vectors of 16 (AVX-512) or 8 (AVX2)
/// lanes.
/// </summary>
/// <remarks>
/// A draw is (2^48 - ln(u)) / weight, and the smallest wins. Here it is a float, accurate to about 2^-22. The exact
/// integer division may also make draws equal that differ by 1. If the runner-up is within these errors, the caller
/// repeats the choice exactly. That is rare, and keeps the vectorized result exact.
/// </remarks>
internal static unsafe class Straw2Kernel
{
    // These bound the rounding error of a float draw, and the error of the exact integer division.
    private const float RelativeError = 1e-6f;
    private const float AbsoluteError = 2f;

    private static readonly float[] NegativeLogs = BuildLnTable();

    public static bool IsSupported => Avx2.IsSupported || CrushMapper.NativeKernel != null;

    /// <summary>
    /// Whether the winner is certain, because its margin over the runner-up exceeds any rounding error.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    public static bool HasClearWinner(float best, float second) =>
        second - best > (best * RelativeError) + AbsoluteError;

    /// <summary>
    /// Makes 16 independent weighted pseudorandom picks at once, with the fastest available code. Each vector lane
    /// picks one item from its own bucket (a list of weighted items), and the results are stored in
    /// <paramref name="block"/>.
    /// </summary>
    /// <param name="block">The inputs and results.</param>
    /// <param name="maxSize">The largest of the bucket sizes.</param>
    /// <param name="ids">The id that is hashed for each item.</param>
    /// <param name="reciprocals">1 / weight of each item.</param>
    public static void Run(ref Straw2Batch block, int maxSize, int[] ids, float[] reciprocals)
    {
        fixed (Straw2Batch* batch = &block)
        fixed (int* idTable = ids)
        fixed (float* reciprocalTable = reciprocals)
        fixed (float* negativeLogs = NegativeLogs)
        {
            if (CrushMapper.NativeKernel != null)
            {
                CrushMapper.NativeKernel(batch, maxSize, idTable, reciprocalTable, negativeLogs);
            }
            else if (Vector512.IsHardwareAccelerated)
            {
                PickItems512(batch, maxSize, idTable, reciprocalTable, negativeLogs);
            }
            else
            {
                // A 256-bit vector holds half of the lanes.
                PickItems256(batch, firstLane: 0, maxSize, idTable, reciprocalTable, negativeLogs);
                PickItems256(batch, firstLane: Vector256<int>.Count, maxSize, idTable, reciprocalTable, negativeLogs);
            }
        }
    }

    /// <summary>
    /// Picks one item from a bucket in each of 16 independent vector lanes. Every item gets a pseudorandom draw,
    /// -log(hash) / weight, and the smallest wins. The runner-up's draw is stored too, so that the caller can repeat a
    /// close choice with exact arithmetic.
    /// </summary>
    /// <param name="batch">The inputs and results. Each field is an array with one element per lane.</param>
    /// <param name="maxSize">The number of items in the largest bucket.</param>
    /// <param name="ids">The ids of the items of all buckets.</param>
    /// <param name="reciprocals">1 / weight for the items of all buckets.</param>
    /// <param name="negativeLogs">-log(hash) for every hash.</param>
    private static void PickItems512(Straw2Batch* batch, int maxSize, int* ids, float* reciprocals, float* negativeLogs)
    {
        // X is the value being mapped, and R is the attempt number. The offsets locate each lane's bucket in the
        // tables.
        Vector512<uint> input = Vector512.Load((uint*)&batch->X);
        Vector512<uint> attempt = Vector512.Load((uint*)&batch->R);
        Vector512<int> idOffset = Vector512.Load((int*)&batch->IdOffset);
        Vector512<int> weightOffset = Vector512.Load((int*)&batch->WeightOffset);
        Vector512<int> size = Vector512.Load((int*)&batch->Size);

        Vector512<int> lastIndex = size - Vector512<int>.One;

        // The hash of (input, id, attempt) starts from the XOR of all three and a constant. Only the id varies by item.
        Vector512<uint> seed = input ^ attempt ^ Vector512.Create(CrushHash.Seed);

        Vector512<float> noDraw = Vector512.Create(float.PositiveInfinity);
        Vector512<float> bestDraw = noDraw;
        Vector512<float> secondDraw = noDraw;
        Vector512<int> bestIndex = Vector512<int>.Zero;

        for (int i = 0; i < maxSize; i++)
        {
            Vector512<int> index = Vector512.Create(i);

            // A lane whose bucket has fewer items repeats its last item, and that draw is discarded below.
            Vector512<int> clamped = Vector512.Min(index, lastIndex);

            // A gather reads one table element for each lane.
            Vector512<uint> id = Gather(ids, idOffset + clamped).AsUInt32();
            Vector512<uint> hash = Hash(input, id, attempt, seed ^ id) & Vector512.Create(CrushHash.DrawMask);
            Vector512<float> negativeLog = Gather(negativeLogs, hash.AsInt32());
            Vector512<float> reciprocal = Gather(reciprocals, weightOffset + clamped);
            Vector512<float> draw = negativeLog * reciprocal;

            // An infinite draw never wins.
            Vector512<float> isInBucket = Vector512.LessThan(index, size).AsSingle();
            draw = Vector512.ConditionalSelect(isInBucket, draw, noDraw);

            // The smaller of this draw and the best so far leads, and the other competes for second place.
            Vector512<float> wins = Vector512.LessThan(draw, bestDraw);
            Vector512<float> loser = Vector512.ConditionalSelect(wins, bestDraw, draw);
            secondDraw = Vector512.MinNative(secondDraw, loser);
            bestDraw = Vector512.ConditionalSelect(wins, draw, bestDraw);
            bestIndex = Vector512.ConditionalSelect(wins.AsInt32(), index, bestIndex);
        }

        bestIndex.Store((int*)&batch->Best);
        bestDraw.Store((float*)&batch->BestDraw);
        secondDraw.Store((float*)&batch->SecondDraw);
    }

    /// <summary>
    /// Picks one item from a bucket in each of 8 independent vector lanes. Every item gets a pseudorandom draw,
    /// -log(hash) / weight, and the smallest wins. The runner-up's draw is stored too, so that the caller can repeat a
    /// close choice with exact arithmetic.
    /// </summary>
    /// <param name="batch">The inputs and results. Each field is an array with one element per lane.</param>
    /// <param name="firstLane">The first of the 8 lanes.</param>
    /// <param name="maxSize">The number of items in the largest bucket.</param>
    /// <param name="ids">The ids of the items of all buckets.</param>
    /// <param name="reciprocals">1 / weight for the items of all buckets.</param>
    /// <param name="negativeLogs">-log(hash) for every hash.</param>
    private static void PickItems256(
        Straw2Batch* batch,
        int firstLane,
        int maxSize,
        int* ids,
        float* reciprocals,
        float* negativeLogs
    )
    {
        // X is the value being mapped, and R is the attempt number. The offsets locate each lane's bucket in the
        // tables.
        Vector256<uint> input = Vector256.Load((uint*)&batch->X + firstLane);
        Vector256<uint> attempt = Vector256.Load((uint*)&batch->R + firstLane);
        Vector256<int> idOffset = Vector256.Load((int*)&batch->IdOffset + firstLane);
        Vector256<int> weightOffset = Vector256.Load((int*)&batch->WeightOffset + firstLane);
        Vector256<int> size = Vector256.Load((int*)&batch->Size + firstLane);

        Vector256<int> lastIndex = size - Vector256<int>.One;

        // The hash of (input, id, attempt) starts from the XOR of all three and a constant. Only the id varies by item.
        Vector256<uint> seed = input ^ attempt ^ Vector256.Create(CrushHash.Seed);

        Vector256<float> noDraw = Vector256.Create(float.PositiveInfinity);
        Vector256<float> bestDraw = noDraw;
        Vector256<float> secondDraw = noDraw;
        Vector256<int> bestIndex = Vector256<int>.Zero;

        for (int i = 0; i < maxSize; i++)
        {
            Vector256<int> index = Vector256.Create(i);

            // A lane whose bucket has fewer items repeats its last item, and that draw is discarded below.
            Vector256<int> clamped = Vector256.Min(index, lastIndex);

            // A gather reads one table element for each lane.
            Vector256<uint> id = Avx2.GatherVector256(ids, idOffset + clamped, sizeof(int)).AsUInt32();
            Vector256<uint> hash = Hash(input, id, attempt, seed ^ id) & Vector256.Create(CrushHash.DrawMask);
            Vector256<float> negativeLog = Avx2.GatherVector256(negativeLogs, hash.AsInt32(), sizeof(float));
            Vector256<float> reciprocal = Avx2.GatherVector256(reciprocals, weightOffset + clamped, sizeof(float));
            Vector256<float> draw = negativeLog * reciprocal;

            // An infinite draw never wins.
            Vector256<float> isInBucket = Vector256.LessThan(index, size).AsSingle();
            draw = Vector256.ConditionalSelect(isInBucket, draw, noDraw);

            // The smaller of this draw and the best so far leads, and the other competes for second place.
            Vector256<float> wins = Vector256.LessThan(draw, bestDraw);
            Vector256<float> loser = Vector256.ConditionalSelect(wins, bestDraw, draw);
            secondDraw = Vector256.MinNative(secondDraw, loser);
            bestDraw = Vector256.ConditionalSelect(wins, draw, bestDraw);
            bestIndex = Vector256.ConditionalSelect(wins.AsInt32(), index, bestIndex);
        }

        bestIndex.Store((int*)&batch->Best + firstLane);
        bestDraw.Store((float*)&batch->BestDraw + firstLane);
        secondDraw.Store((float*)&batch->SecondDraw + firstLane);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<int> Gather(int* table, Vector512<int> index) =>
        Vector512.Create(
            Avx2.GatherVector256(table, index.GetLower(), sizeof(int)),
            Avx2.GatherVector256(table, index.GetUpper(), sizeof(int))
        );

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<float> Gather(float* table, Vector512<int> index) =>
        Vector512.Create(
            Avx2.GatherVector256(table, index.GetLower(), sizeof(float)),
            Avx2.GatherVector256(table, index.GetUpper(), sizeof(float))
        );

    /// <summary>
    /// Computes <see cref="CrushHash.Hash(uint, uint, uint)"/> in each lane. The caller passes the seed XOR a, b and c
    /// as <paramref name="hash"/>.
    /// </summary>
    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector512<uint> Hash(Vector512<uint> a, Vector512<uint> b, Vector512<uint> c, Vector512<uint> hash)
    {
        Vector512<uint> x = Vector512.Create(CrushHash.X);
        Vector512<uint> y = Vector512.Create(CrushHash.Y);
        Mix(ref a, ref b, ref hash);
        Mix(ref c, ref x, ref hash);
        Mix(ref y, ref a, ref hash);
        Mix(ref b, ref x, ref hash);
        Mix(ref y, ref c, ref hash);
        return hash;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static Vector256<uint> Hash(Vector256<uint> a, Vector256<uint> b, Vector256<uint> c, Vector256<uint> hash)
    {
        Vector256<uint> x = Vector256.Create(CrushHash.X);
        Vector256<uint> y = Vector256.Create(CrushHash.Y);
        Mix(ref a, ref b, ref hash);
        Mix(ref c, ref x, ref hash);
        Mix(ref y, ref a, ref hash);
        Mix(ref b, ref x, ref hash);
        Mix(ref y, ref c, ref hash);
        return hash;
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Mix(ref Vector512<uint> a, ref Vector512<uint> b, ref Vector512<uint> c)
    {
        a = (a - b - c) ^ (c >>> 13);
        b = (b - c - a) ^ (a << 8);
        c = (c - a - b) ^ (b >>> 13);
        a = (a - b - c) ^ (c >>> 12);
        b = (b - c - a) ^ (a << 16);
        c = (c - a - b) ^ (b >>> 5);
        a = (a - b - c) ^ (c >>> 3);
        b = (b - c - a) ^ (a << 10);
        c = (c - a - b) ^ (b >>> 15);
    }

    [MethodImpl(MethodImplOptions.AggressiveInlining)]
    private static void Mix(ref Vector256<uint> a, ref Vector256<uint> b, ref Vector256<uint> c)
    {
        a = (a - b - c) ^ (c >>> 13);
        b = (b - c - a) ^ (a << 8);
        c = (c - a - b) ^ (b >>> 13);
        a = (a - b - c) ^ (c >>> 12);
        b = (b - c - a) ^ (a << 16);
        c = (c - a - b) ^ (b >>> 5);
        a = (a - b - c) ^ (c >>> 3);
        b = (b - c - a) ^ (a << 10);
        c = (c - a - b) ^ (b >>> 15);
    }

    /// <summary>Computes how far each 16-bit hash u is from the best possible draw, which is 2^48 - ln(u).</summary>
    private static float[] BuildLnTable()
    {
        ReadOnlySpan<long> negative = CrushLn.NegativeTable;
        var negativeLogs = new float[negative.Length];
        for (int u = 0; u < negativeLogs.Length; u++)
        {
            negativeLogs[u] = -negative[u];
        }

        return negativeLogs;
    }
}
