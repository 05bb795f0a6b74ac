using System.Runtime.CompilerServices;
using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

/// <summary>
/// Maps inputs to devices by running the CRUSH algorithm on a flattened map. It is immutable and thread-safe, and
/// mapping does not allocate.
/// </summary>
/// <remarks>
/// Source: Weil et al., "CRUSH: Controlled, Scalable, Decentralized Placement of Replicated Data" (2006), with
/// everything Ceph has added since. Golden vectors generated with Ceph's own tools verify that the results are
/// identical.
/// </remarks>
public sealed partial class CrushMapper
{
    /// <summary>
    /// The maximum number of items that one mapping examines before it gives up. Tries and counts come from the map,
    /// and a map that specifies a billion must not hang the process. A hundred tries for each of six positions in one
    /// flat bucket of 10,000 devices use a third of this limit.
    /// </summary>
    public const int MaxWork = 1 << 24;

    private readonly FlatBucketTable _buckets;
    private readonly CrushRule?[] _rules;
    private readonly CrushTunables _tunables;
    private readonly SortedList<long, ChooseArgsTable> _chooseArgs = [];

    public CrushMapper(CrushMap map)
    {
        _tunables = map.Tunables;
        _buckets = new FlatBucketTable(map);
        MaxDevices = map.Devices.IsEmpty ? 0 : map.Devices.Keys.Max() + 1;
        MaxDevices = Math.Max(MaxDevices, _buckets.Items.Length == 0 ? 0 : _buckets.Items.Max() + 1);
        _rules = new CrushRule?[map.Rules.IsEmpty ? 0 : map.Rules.Keys.Max() + 1];
        foreach (CrushRule rule in map.Rules.Values)
        {
            _rules[rule.Id] = rule;
        }

        foreach ((long id, ChooseArgs args) in map.ChooseArgs)
        {
            _chooseArgs.Add(
                id,
                ChooseArgsTable.Build(args, _buckets.Nodes, _buckets.FindNode, _buckets.Items, _buckets.Weights)
            );
        }

        _batchTables = new BatchTables(_buckets.Items, _buckets.Weights);
        _plans = [.. _rules.Select(new BatchPlanner(_buckets, _tunables).CreatePlan)];
    }

    /// <summary>The highest device id + 1.</summary>
    public int MaxDevices { get; }

    /// <summary>Maps one input with a rule.</summary>
    /// <param name="rule">The rule's id. An unknown rule yields no devices.</param>
    /// <param name="x">The input: a PG's placement seed.</param>
    /// <param name="result">
    /// Receives the devices, starting at index 0. Its length is the number requested. <see cref="CrushMap.NoItem"/>
    /// marks a hole.
    /// </param>
    /// <param name="reweights">The 16.16 override weight of each device. A device beyond the end is out.</param>
    /// <param name="chooseArgs">
    /// The weight set to use. If the map does not have it, the default set is used, if there is one.
    /// </param>
    /// <returns>The number of positions of <paramref name="result"/> that were filled, including holes.</returns>
    public int Map(
        int rule,
        uint x,
        Span<int> result,
        ReadOnlySpan<uint> reweights,
        long chooseArgs = ChooseArgs.DefaultSet
    ) => Map(rule, x, result, reweights, chooseArgs, tries: default);

    /// <inheritdoc cref="Map(int, uint, Span{int}, ReadOnlySpan{uint}, long)"/>
    /// <param name="rule">The rule's id.</param>
    /// <param name="x">The input.</param>
    /// <param name="result">Receives the devices.</param>
    /// <param name="reweights">The override weight of each device.</param>
    /// <param name="chooseArgs">The weight set to use.</param>
    /// <param name="tries">
    /// A histogram of how many tries failed before each chosen item. Numbers beyond its length are not counted.
    /// </param>
    public int Map(
        int rule,
        uint x,
        Span<int> result,
        ReadOnlySpan<uint> reweights,
        long chooseArgs,
        Span<long> tries
    ) => Map(rule, x, result, reweights, chooseArgs, tries, out _);

    /// <inheritdoc cref="Map(int, uint, Span{int}, ReadOnlySpan{uint}, long)"/>
    /// <param name="rule">The rule's id.</param>
    /// <param name="x">The input.</param>
    /// <param name="result">Receives the devices.</param>
    /// <param name="reweights">The override weight of each device.</param>
    /// <param name="chooseArgs">The weight set to use.</param>
    /// <param name="tries">A histogram of failed tries.</param>
    /// <param name="work">
    /// The number of items examined. If it exceeds <see cref="MaxWork"/>, the mapper gave up.
    /// </param>
    [SkipLocalsInit]
    public int Map(
        int rule,
        uint x,
        Span<int> result,
        ReadOnlySpan<uint> reweights,
        long chooseArgs,
        Span<long> tries,
        out int work
    )
    {
        work = 0;
        if ((uint)rule >= (uint)_rules.Length || _rules[rule] is not { } found || result.IsEmpty)
        {
            return 0;
        }

        const int OnStack = 32;
        Span<int> scratch = result.Length <= OnStack ? stackalloc int[3 * OnStack] : new int[3 * result.Length];
        var context = new RuleContext
        {
            X = x,
            Reweights = reweights,
            Args = FindChooseArgs(chooseArgs),
            Tries = _tunables.ChooseTotalTries + 1,
            LocalTries = _tunables.ChooseLocalTries,
            FallbackTries = _tunables.ChooseLocalFallbackTries,
            VaryR = _tunables.ChooseLeafVaryR,
            Stable = _tunables.ChooseLeafStable != 0,
            TriesCounts = tries,
            RemainingWork = MaxWork,
        };
        int filled = ExecuteRule(found, ref context, result, scratch);
        work = MaxWork - context.RemainingWork;
        return filled;
    }

    private ChooseArgsTable? FindChooseArgs(long id)
    {
        if (_chooseArgs.Count == 0)
        {
            return null;
        }

        return
            _chooseArgs.TryGetValue(id, out ChooseArgsTable? args)
            || _chooseArgs.TryGetValue(ChooseArgs.DefaultSet, out args)
            ? args
            : null;
    }
}
