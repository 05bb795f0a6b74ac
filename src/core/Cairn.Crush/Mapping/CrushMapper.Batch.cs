using System.Buffers;
using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    /// <summary>The plan of each rule, by rule id. It is null if only the scalar code can run the rule.</summary>
    private readonly BatchPlan?[] _plans;

    /// <summary>The tables for mapping without a weight set.</summary>
    private readonly BatchTables _batchTables;

    /// <summary>
    /// The native executable's replacement for the loop in <see cref="Straw2Kernel"/>, or null. It is set at startup.
    /// </summary>
    public static unsafe delegate* unmanaged<void*, int, int*, float*, float*, void> NativeKernel { get; set; }

    /// <summary>
    /// Maps many inputs with one rule. This is several times faster than mapping them individually if the CPU supports
    /// vectors and the rule has the common shape.
    /// </summary>
    /// <param name="rule">As for <see cref="Map"/>.</param>
    /// <param name="inputs">The inputs.</param>
    /// <param name="wanted">The number of devices requested for each input.</param>
    /// <param name="results">
    /// Receives <paramref name="wanted"/> positions for each input. Unfilled positions are holes.
    /// </param>
    /// <param name="counts">Receives the number of positions filled for each input.</param>
    /// <param name="reweights">As for <see cref="Map"/>.</param>
    /// <param name="chooseArgs">As for <see cref="Map"/>.</param>
    public void MapMany(
        int rule,
        ReadOnlySpan<uint> inputs,
        int wanted,
        Span<int> results,
        Span<int> counts,
        ReadOnlySpan<uint> reweights,
        long chooseArgs = ChooseArgs.DefaultSet
    )
    {
        results = results[..(inputs.Length * wanted)];
        counts = counts[..inputs.Length];
        results.Fill(CrushMap.NoItem);

        BatchPlan? plan = FindBatchPlan(rule);
        bool isWorthBatching = Straw2Kernel.IsSupported && inputs.Length > 1 && wanted > 0;
        if (plan is null || !isWorthBatching)
        {
            // The scalar mapper handles one input at a time.
            for (int i = 0; i < inputs.Length; i++)
            {
                counts[i] = Map(rule, inputs[i], results.Slice(i * wanted, wanted), reweights, chooseArgs);
            }

            return;
        }

        int[] chosenBuckets = ArrayPool<int>.Shared.Rent(Straw2Batch.Width * wanted);
        BatchTables tables = FindChooseArgs(chooseArgs)?.Batch ?? _batchTables;
        var batch = new BatchMapper(_buckets, plan, tables, inputs, wanted, results, counts, reweights, chosenBuckets);
        batch.Execute();
        ArrayPool<int>.Shared.Return(chosenBuckets);
    }

    /// <summary>Returns null if the rule does not exist, or the vectorized mapper cannot run it.</summary>
    private BatchPlan? FindBatchPlan(int rule) => rule >= 0 && rule < _plans.Length ? _plans[rule] : null;
}
