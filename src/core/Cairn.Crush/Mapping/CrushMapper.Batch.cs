using System.Buffers;
using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

public sealed partial class CrushMapper
{
    private readonly BatchPlan?[] _plans;
    private readonly BatchTables _batchTables;

    /// <summary>
    /// Maps many inputs by one rule: several times faster than one by one, where the CPU has vectors and the rule is of the common shape.
    /// </summary>
    /// <param name="rule">As for <see cref="Map"/>.</param>
    /// <param name="inputs">The inputs.</param>
    /// <param name="wanted">The number of devices wanted for each.</param>
    /// <param name="results">Receives <paramref name="wanted"/> places for each input; those not filled are holes.</param>
    /// <param name="counts">Receives the number of places filled for each input.</param>
    /// <param name="reweights">As for <see cref="Map"/>.</param>
    /// <param name="chooseArgs">As for <see cref="Map"/>.</param>
    public void MapMany(
        int rule,
        ReadOnlySpan<uint> inputs,
        int wanted,
        Span<int> results,
        Span<int> counts,
        ReadOnlySpan<uint> reweights,
        long chooseArgs = ChooseArgs.DefaultSet)
    {
        results = results[..(inputs.Length * wanted)];
        counts = counts[..inputs.Length];
        results.Fill(CrushMap.NoItem);
        if (Straw2Kernel.IsSupported && inputs.Length > 1 && wanted > 0 && (uint)rule < (uint)_plans.Length && _plans[rule] is { } plan)
        {
            int[] hosts = ArrayPool<int>.Shared.Rent(DrawBlock.Width * wanted);
            BatchTables tables = FindChooseArgs(chooseArgs) is { } args ? args.Batch : _batchTables;
            new BatchRun(_buckets, plan, tables, inputs, wanted, results, counts, reweights, hosts).Execute();
            ArrayPool<int>.Shared.Return(hosts);
            return;
        }

        for (int i = 0; i < inputs.Length; i++)
        {
            counts[i] = Map(rule, inputs[i], results.Slice(i * wanted, wanted), reweights, chooseArgs);
        }
    }
}
