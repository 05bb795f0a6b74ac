using System.Runtime.CompilerServices;
using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

/// <summary>
/// Maps inputs to devices: the CRUSH algorithm on a map laid out flat. Immutable and safe to share; mapping allocates nothing.
/// </summary>
/// <remarks>
/// Source: Weil et al., "CRUSH: Controlled, Scalable, Decentralized Placement of Replicated Data" (2006), with everything Ceph has added
/// since. Golden vectors made with Ceph's own tools check that the results are identical.
/// </remarks>
public sealed partial class CrushMapper
{
    /// <summary>
    /// Items one mapping may look at before it gives up. Tries and counts are numbers of the map, and a map that asks for a thousand
    /// million of them must not stop the world. A hundred tries for each of six places in one flat bucket of 10,000 devices are a third of
    /// this.
    /// </summary>
    public const int WorkMax = 1 << 24;

    private readonly FlatBuckets _buckets;
    private readonly CrushRule?[] _rules;
    private readonly CrushTunables _tunables;
    private readonly SortedList<long, ChooseArgsTable> _chooseArgs = [];

    public CrushMapper(CrushMap map)
    {
        _tunables = map.Tunables;
        _buckets = new FlatBuckets(map);
        MaxDevices = map.Devices.IsEmpty ? 0 : map.Devices.Keys.Max() + 1;
        MaxDevices = Math.Max(MaxDevices, _buckets.Items.Length == 0 ? 0 : _buckets.Items.Max() + 1);
        _rules = new CrushRule?[map.Rules.IsEmpty ? 0 : map.Rules.Keys.Max() + 1];
        foreach (CrushRule rule in map.Rules.Values)
        {
            _rules[rule.Id] = rule;
        }

        foreach ((long id, ChooseArgs args) in map.ChooseArgs)
        {
            _chooseArgs.Add(id, ChooseArgsTable.Build(args, _buckets.Nodes, _buckets.FindNode, _buckets.Items, _buckets.Weights));
        }

        _batchTables = new BatchTables(_buckets.Items, _buckets.Weights);
        _plans = [.. _rules.Select(new BatchPlanner(_buckets, _tunables).PlanFor)];
    }

    /// <summary>The highest device id + 1.</summary>
    public int MaxDevices { get; }

    /// <summary>Maps one input by a rule.</summary>
    /// <param name="rule">The rule's id. An unknown rule gives no device.</param>
    /// <param name="x">The input: a PG's placement seed.</param>
    /// <param name="result">
    /// Receives the devices from the front. Its length is the number wanted. <see cref="CrushMap.NoItem"/> is a hole.
    /// </param>
    /// <param name="reweights">The 16.16 override weight of each device. A device beyond the end is out.</param>
    /// <param name="chooseArgs">The weight set to use. If the map lacks it, the default set is used, if there is one.</param>
    /// <returns>How many places of <paramref name="result"/> were filled, holes among them.</returns>
    public int Map(int rule, uint x, Span<int> result, ReadOnlySpan<uint> reweights, long chooseArgs = ChooseArgs.DefaultSet) =>
        Map(rule, x, result, reweights, chooseArgs, tries: default);

    /// <inheritdoc cref="Map(int, uint, Span{int}, ReadOnlySpan{uint}, long)"/>
    /// <param name="rule">As above.</param>
    /// <param name="x">As above.</param>
    /// <param name="result">As above.</param>
    /// <param name="reweights">As above.</param>
    /// <param name="chooseArgs">As above.</param>
    /// <param name="tries">A histogram of how many tries failed before each chosen item. Numbers beyond its length are not counted.</param>
    public int Map(int rule, uint x, Span<int> result, ReadOnlySpan<uint> reweights, long chooseArgs, Span<long> tries) =>
        Map(rule, x, result, reweights, chooseArgs, tries, out _);

    /// <inheritdoc cref="Map(int, uint, Span{int}, ReadOnlySpan{uint}, long)"/>
    /// <param name="rule">As above.</param>
    /// <param name="x">As above.</param>
    /// <param name="result">As above.</param>
    /// <param name="reweights">As above.</param>
    /// <param name="chooseArgs">As above.</param>
    /// <param name="tries">As above.</param>
    /// <param name="work">The number of items looked at. If it is above <see cref="WorkMax"/>, the mapper gave up.</param>
    [SkipLocalsInit]
    public int Map(int rule, uint x, Span<int> result, ReadOnlySpan<uint> reweights, long chooseArgs, Span<long> tries, out int work)
    {
        work = 0;
        if ((uint)rule >= (uint)_rules.Length || _rules[rule] is not { } found || result.IsEmpty)
        {
            return 0;
        }

        const int OnStack = 32;
        Span<int> scratch = result.Length <= OnStack ? stackalloc int[3 * OnStack] : new int[3 * result.Length];
        var run = new RuleRun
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
            WorkLeft = WorkMax,
        };
        int filled = Execute(found, ref run, result, scratch);
        work = WorkMax - run.WorkLeft;
        return filled;
    }

    private ChooseArgsTable? FindChooseArgs(long id)
    {
        if (_chooseArgs.Count == 0)
        {
            return null;
        }

        return _chooseArgs.TryGetValue(id, out ChooseArgsTable? args)
            || _chooseArgs.TryGetValue(ChooseArgs.DefaultSet, out args) ? args : null;
    }
}
