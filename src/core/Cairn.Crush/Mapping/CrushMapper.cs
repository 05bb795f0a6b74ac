using System.Runtime.CompilerServices;
using Cairn.Crush.Mapping.Batch;

namespace Cairn.Crush.Mapping;

/// <summary>
/// Maps inputs to devices by running the CRUSH algorithm on a flattened map. It is immutable and thread-safe, and
/// mapping does not allocate.
/// </summary>
/// <remarks>
/// <para>
/// A choose step finds each item by a <em>descent</em>: it starts at a bucket and picks one item per level until it
/// reaches the requested type. Each pick is a hash of the input <c>x</c> and an attempt number <c>r</c>. If the item
/// that was found is a duplicate or is out, the descent is repeated with another <c>r</c>.
/// </para>
/// <para>
/// Source: Weil et al., "CRUSH: Controlled, Scalable, Decentralized Placement of Replicated Data" (2006), with
/// everything Ceph has added since. Golden vectors generated with Ceph's own tools verify that the results are
/// identical.
/// </para>
/// </remarks>
public sealed partial class CrushMapper
{
    /// <summary>
    /// The maximum number of items that one mapping examines before it gives up. Tries and counts come from the map,
    /// and a map that specifies a billion must not hang the process. A hundred tries for each of six positions in one
    /// flat bucket of 10,000 devices use a third of this limit.
    /// </summary>
    public const int MaxWork = 1 << 24;

    /// <summary>The largest result whose scratch space is allocated on the stack.</summary>
    private const int MaxResultOnStack = 32;

    /// <summary>Running a rule needs this many buffers, each as long as the result.</summary>
    private const int ScratchBuffers = 3;

    private readonly FlatBucketTable _buckets;
    private readonly CrushRule?[] _rules;
    private readonly CrushTunables _tunables;
    private readonly SortedList<long, ChooseArgsTable> _chooseArgs = [];

    /// <summary>Flattens a map into the tables that mapping reads.</summary>
    public CrushMapper(CrushMap map)
    {
        _tunables = map.Tunables;
        _buckets = new FlatBucketTable(map);

        MaxDevices = CountDeviceSlots(map, _buckets.Items);

        _rules = IndexRulesById(map);

        foreach ((long id, ChooseArgs args) in map.ChooseArgs)
        {
            _chooseArgs.Add(id, ChooseArgsTable.Build(args, _buckets));
        }

        // The vectorized mapper has its own tables, and a plan for each rule that it can run.
        _batchTables = new BatchTables(_buckets.Items, _buckets.Weights);
        var planner = new BatchPlanner(_buckets, _tunables);
        _plans = [.. _rules.Select(planner.CreatePlan)];
    }

    /// <summary>Returns the rules in an array that is indexed by id. An unused id has a null entry.</summary>
    private static CrushRule?[] IndexRulesById(CrushMap map)
    {
        int ruleSlots = map.Rules.IsEmpty ? 0 : map.Rules.Keys.Max() + 1;
        var rules = new CrushRule?[ruleSlots];
        foreach (CrushRule rule in map.Rules.Values)
        {
            rules[rule.Id] = rule;
        }

        return rules;
    }

    /// <summary>Returns the highest device id plus one. A bucket may contain a device that is not declared.</summary>
    private static int CountDeviceSlots(CrushMap map, int[] bucketItems)
    {
        int declaredDevices = map.Devices.IsEmpty ? 0 : map.Devices.Keys.Max() + 1;
        int referencedDevices = bucketItems.Length == 0 ? 0 : bucketItems.Max() + 1;
        return Math.Max(declaredDevices, referencedDevices);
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

    /// <summary>Maps one input with a rule, and reports how much work that took.</summary>
    /// <param name="rule">The rule's id. An unknown rule yields no devices.</param>
    /// <param name="x">The input, such as the hash of a placement group.</param>
    /// <param name="result">Receives the devices.</param>
    /// <param name="reweights">For each device, the fraction of its inputs that it accepts.</param>
    /// <param name="chooseArgs">The id of the weight set (a table of alternative weights) to use.</param>
    /// <param name="tries">A histogram of failed tries.</param>
    /// <param name="work">
    /// The number of items examined. If it exceeds <see cref="MaxWork"/>, the mapper gave up.
    /// </param>
    /// <returns>The number of positions of <paramref name="result"/> that were filled, including holes.</returns>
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
        CrushRule? found = (uint)rule < (uint)_rules.Length ? _rules[rule] : null;
        if (found is null || result.IsEmpty)
        {
            work = 0;
            return 0;
        }

        // The rule's steps pass their intermediate items to each other in these buffers, each as long as the result.
        Span<int> scratch =
            result.Length <= MaxResultOnStack
                ? stackalloc int[ScratchBuffers * MaxResultOnStack]
                : new int[ScratchBuffers * result.Length];
        var context = new RuleContext(_tunables)
        {
            X = x,
            Reweights = reweights,
            Args = FindChooseArgs(chooseArgs),
            TriesCounts = tries,
            RemainingWork = MaxWork,
        };

        int filled = ExecuteRule(found, ref context, result, scratch);
        work = MaxWork - context.RemainingWork;
        return filled;
    }

    /// <summary>Returns the weight set with this id, or else the default set, or else null.</summary>
    private ChooseArgsTable? FindChooseArgs(long id)
    {
        if (_chooseArgs.Count == 0)
        {
            return null;
        }

        if (_chooseArgs.TryGetValue(id, out ChooseArgsTable? args))
        {
            return args;
        }

        return _chooseArgs.TryGetValue(ChooseArgs.DefaultSet, out ChooseArgsTable? defaultArgs) ? defaultArgs : null;
    }
}
