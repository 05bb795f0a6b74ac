using System.Buffers;
using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    private readonly BatchPlan?[] _plans;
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
        if (
            Straw2Kernel.IsSupported
            && inputs.Length > 1
            && wanted > 0
            && (uint)rule < (uint)_plans.Length
            && _plans[rule] is { } plan
        )
        {
            int[] hosts = ArrayPool<int>.Shared.Rent(Straw2Batch.Width * wanted);
            BatchTables tables = FindChooseArgs(chooseArgs) is { } args ? args.Batch : _batchTables;
            new BatchMapper(_buckets, plan, tables, inputs, wanted, results, counts, reweights, hosts).Execute();
            ArrayPool<int>.Shared.Return(hosts);
            return;
        }

        for (int i = 0; i < inputs.Length; i++)
        {
            counts[i] = Map(rule, inputs[i], results.Slice(i * wanted, wanted), reweights, chooseArgs);
        }
    }
}
