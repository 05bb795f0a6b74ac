using System.Globalization;
using System.Text;
using Cairn.Crush.Binary;
using Cairn.Crush.Mapping;

namespace Cairn.Crush.Tools;

/// <summary>Maps a range of inputs and prints what <c>crushtool --test</c> prints.</summary>
/// <param name="map">The map.</param>
/// <param name="options">The test options.</param>
/// <param name="output">Receives what the tool writes to standard output.</param>
/// <param name="error">Receives what the tool writes to standard error.</param>
public sealed class CrushTester(CrushMap map, CrushTestOptions options, TextWriter output, TextWriter error)
{
    // This many inputs are mapped at a time. That keeps the vectors full, and still fits in the cache.
    private const int ChunkSize = 4096;

    /// <summary>The table of override weights is as long as the highest device id. This limits it to 64 MiB.</summary>
    public const int DeviceLimit = 1 << 24;

    private const int MaxHistogramLength = 1 << 20;

    private static readonly InclusiveRange DefaultInputs = new(0, 1023);

    private readonly StringBuilder _line = new();

    /// <summary>The histogram of tries. It is empty unless it was requested.</summary>
    private readonly long[] _triesHistogram = new long[
        options.ShowChooseTries ? Math.Clamp(map.Tunables.ChooseTotalTries, 0, MaxHistogramLength) : 0
    ];

    private bool ShowsUtilization => options.ShowUtilization || options.ShowUtilizationAll;

    private bool ShowsStatistics => options.ShowStatistics || ShowsUtilization;

    /// <summary>Tests each rule in the requested range, and prints what the options ask for.</summary>
    /// <exception cref="CrushException">The map has a device id beyond <see cref="DeviceLimit"/>.</exception>
    public void Run()
    {
        uint[] weights = BuildWeights(map, options.Weights);
        if (options.ShowUtilizationAll)
        {
            PrintHexWeights(weights);
        }

        TestRequestedRules(weights);

        PrintTriesHistogram();
    }

    /// <summary>Tests the rules in the requested range of ids, or all rules if no range was requested.</summary>
    private void TestRequestedRules(uint[] weights)
    {
        int highestRule = map.Rules.IsEmpty ? -1 : map.Rules.Keys.Max();
        InclusiveRange rules = FindRange(options.MinRule, options.MaxRule) ?? new InclusiveRange(0, highestRule);
        int lastRule = Math.Min(rules.Last, highestRule);
        for (int id = rules.First; id <= lastRule; id++)
        {
            if (map.Rules.TryGetValue(id, out CrushRule? rule))
            {
                TestRule(rule, weights);
            }
            else if (ShowsStatistics)
            {
                // This is how crushtool abbreviates "does not exist".
                Print($"rule {id} dne");
            }
        }
    }

    private void PrintTriesHistogram()
    {
        // The histogram of tries is empty unless it was requested.
        for (int i = 0; i < _triesHistogram.Length; i++)
        {
            Print($"{i, 2}: {_triesHistogram[i], 9}");
        }
    }

    private void PrintHexWeights(uint[] weights)
    {
        IEnumerable<string> hexWeights = weights.Select(weight => weight.ToString("x", CultureInfo.InvariantCulture));
        error.Write($"devices weights (hex): [{string.Join(',', hexWeights)}]\n");
    }

    /// <summary>
    /// Returns the initial override weights of a test: the given ones, and 1.0 for every other device that is in a
    /// bucket.
    /// </summary>
    /// <exception cref="CrushException">A device id is beyond <see cref="DeviceLimit"/>.</exception>
    public static uint[] BuildWeights(CrushMap map, IReadOnlyDictionary<int, uint> given)
    {
        if (map.Mapper.MaxDevices > DeviceLimit)
        {
            throw new CrushException(
                ErrorCode.CrushMapTooComplex,
                $"cannot test a map with device id {map.Mapper.MaxDevices - 1}: the maximum is {DeviceLimit - 1}"
            );
        }

        var weights = new uint[map.Mapper.MaxDevices];
        foreach (CrushBucket bucket in map.Buckets.Values)
        {
            foreach (CrushItem item in bucket.Items)
            {
                bool isDevice = item.Id >= 0;
                if (isDevice)
                {
                    weights[item.Id] = CrushWeight.One;
                }
            }
        }

        foreach ((int device, uint weight) in given)
        {
            if (device >= 0 && device < weights.Length)
            {
                weights[device] = weight;
            }
        }

        return weights;
    }

    /// <summary>Returns the range that two options specify, or null if either is missing or negative.</summary>
    private static InclusiveRange? FindRange(int? first, int? last)
    {
        if (first is null or < 0 || last is null or < 0)
        {
            return null;
        }

        return new InclusiveRange(first.Value, last.Value);
    }

    /// <summary>Tests one rule with each result size in the requested range.</summary>
    private void TestRule(CrushRule rule, uint[] weights)
    {
        InclusiveRange sizes = FindRange(options.MinRep, options.MaxRep)
            ?? new InclusiveRange(rule.MinSize, rule.MaxSize);
        InclusiveRange xs = FindRange(options.MinX, options.MaxX) ?? DefaultInputs;
        if (ShowsStatistics)
        {
            Print($"rule {rule.Id} ({rule.Name}), x = {xs.First}..{xs.Last}, numrep = {sizes.First}..{sizes.Last}");
        }

        // If no device has any weight, crushtool prints nothing more.
        if (weights.All(weight => weight == 0))
        {
            return;
        }

        for (int numRep = sizes.First; numRep <= sizes.Last; numRep++)
        {
            TestResultSize(rule, numRep, xs, weights);
        }
    }

    /// <summary>
    /// Maps a range of inputs with one rule and one result size, and prints the requested statistics.
    /// </summary>
    private void TestResultSize(CrushRule rule, int numRep, InclusiveRange inputRange, uint[] weights)
    {
        Tally tally = MapAndPrintInputs(rule, numRep, inputRange, weights);
        long total = inputRange.Count;

        if (ShowsStatistics)
        {
            foreach ((int size, long count) in tally.ResultsBySize)
            {
                Print($"rule {rule.Id} ({rule.Name}) num_rep {numRep} result size == {size}:\t{count}/{total}");
            }
        }

        if (ShowsUtilization)
        {
            long objects = Math.Min(numRep, GetMaxResultSize(rule)) * total;
            PrintUtilization(objects, tally.StoredByDevice, weights);
        }
    }

    /// <summary>
    /// Maps a range of inputs to <paramref name="numRep"/> devices each, prints the requested mappings, and returns
    /// their statistics.
    /// </summary>
    private Tally MapAndPrintInputs(CrushRule rule, int numRep, InclusiveRange inputRange, uint[] weights)
    {
        var tally = new Tally(weights.Length);

        // The inputs are mapped in chunks, which all use the same buffers.
        var inputs = new uint[Math.Clamp(inputRange.Count, 0, ChunkSize)];
        var results = new int[inputs.Length * numRep];
        var resultSizes = new int[inputs.Length];

        for (long chunkStart = inputRange.First; chunkStart <= inputRange.Last; chunkStart += inputs.Length)
        {
            int chunkLength = (int)Math.Min(inputs.Length, inputRange.Last - chunkStart + 1);
            Span<uint> chunk = inputs.AsSpan(0, chunkLength);
            FillInputs(chunk, firstX: chunkStart);
            Map(rule, chunk, numRep, results, resultSizes, weights);

            for (int i = 0; i < chunkLength; i++)
            {
                ReadOnlySpan<int> result = results.AsSpan(i * numRep, resultSizes[i]);
                PrintMapping(rule, numRep, x: (int)(chunkStart + i), result);
                tally.Add(result);
            }
        }

        return tally;
    }

    /// <summary>Fills a buffer with the CRUSH inputs for consecutive values of x.</summary>
    private void FillInputs(Span<uint> inputs, long firstX)
    {
        for (int i = 0; i < inputs.Length; i++)
        {
            inputs[i] = GetInput((uint)(firstX + i));
        }
    }

    /// <summary>Returns the CRUSH input for x, which is hashed with the pool id if the options have one.</summary>
    private uint GetInput(uint x)
    {
        int? pool = options.PoolId;
        if (pool is null or -1)
        {
            return x;
        }

        return CrushHash.Hash(x, (uint)pool.Value);
    }

    /// <summary>
    /// Maps each input to its own <paramref name="numRep"/> positions of the results, and stores how many were filled.
    /// </summary>
    private void Map(
        CrushRule rule,
        ReadOnlySpan<uint> inputs,
        int numRep,
        Span<int> results,
        Span<int> counts,
        uint[] weights
    )
    {
        bool recordsTries = _triesHistogram.Length > 0;
        if (!recordsTries)
        {
            map.Mapper.MapMany(rule.Id, inputs, numRep, results, counts, weights, chooseArgs: 0);
            return;
        }

        // Only the scalar mapper records the histogram of tries.
        for (int i = 0; i < inputs.Length; i++)
        {
            Span<int> result = results.Slice(i * numRep, numRep);
            counts[i] = map.Mapper.Map(rule.Id, inputs[i], result, weights, chooseArgs: 0, _triesHistogram);
        }
    }

    /// <summary>Prints the lines that the options request for one mapping.</summary>
    private void PrintMapping(CrushRule rule, int numRep, int x, ReadOnlySpan<int> result)
    {
        if (options.ShowMappings)
        {
            _line.Clear();
            _line.Append(CultureInfo.InvariantCulture, $"CRUSH rule {rule.Id} x {x} ");
            PrintResultSet(result);
        }

        if (options.ShowBadMappings && CountPlaced(result) != numRep)
        {
            _line.Clear();
            _line.Append(CultureInfo.InvariantCulture, $"bad mapping rule {rule.Id} x {x} num_rep {numRep} result ");
            PrintResultSet(result);
        }
    }

    private static int CountPlaced(ReadOnlySpan<int> result) => result.Length - result.Count(CrushMap.NoItem);

    /// <summary>
    /// Prints how many of the objects each device stores, and how many it should store by its weight.
    /// </summary>
    private void PrintUtilization(long objects, long[] stored, uint[] weights)
    {
        // This uses single precision like crushtool, so that the printed digits are the same.
        float totalWeight = weights.Sum(weight => (long)weight);
        float totalObjects = objects;

        for (int device = 0; device < stored.Length; device++)
        {
            float expected = weights[device] / totalWeight * totalObjects;
            bool isInUse = expected > 0 && stored[device] > 0;
            if (isInUse || !options.ShowUtilization)
            {
                Print($"  device {device}:\t\t stored : {stored[device]}\t expected : {FormatFloat(expected)}");
            }
        }
    }

    /// <summary>Formats a float with six significant digits, as C++ streams do.</summary>
    private static string FormatFloat(float value)
    {
        string text = ((double)value).ToString("G6", CultureInfo.InvariantCulture);
        int marker = text.IndexOf('E', StringComparison.Ordinal);
        if (marker < 0)
        {
            return text;
        }

        string mantissa = text[..marker];
        char sign = text[marker + 1];
        string exponent = text[(marker + 2)..].PadLeft(2, '0');
        return $"{mantissa}e{sign}{exponent}";
    }

    /// <summary>
    /// Returns the maximum result size of the rule: the smallest number of buckets of any type that it chooses, or its
    /// count if that is lower.
    /// </summary>
    private int GetMaxResultSize(CrushRule rule)
    {
        int maxSize = Math.Max(CrushBinary.GetBucketSlotCount(map), map.Mapper.MaxDevices);

        // The second argument of a choose step is the bucket type.
        IEnumerable<CrushStep> chooseSteps = rule.Steps.Where(step => step.IsChoose);
        foreach (IGrouping<int, CrushStep> stepsOfType in chooseSteps.GroupBy(step => step.Arg2))
        {
            int reachable = CountReachableBuckets(stepsOfType);
            if (reachable > 0)
            {
                maxSize = Math.Min(maxSize, reachable);
            }
        }

        return maxSize;
    }

    /// <summary>
    /// Returns how many buckets the choose steps for one type can select. Like Ceph's crushtool, it counts the buckets
    /// of the type once per step, and limits that to the count of the last step.
    /// </summary>
    private int CountReachableBuckets(IGrouping<int, CrushStep> stepsOfType)
    {
        int bucketsOfType = map.Buckets.Values.Count(bucket => bucket.Type == stepsOfType.Key);
        int available = bucketsOfType * stepsOfType.Count();
        int wanted = stepsOfType.Last().Arg1;
        return wanted > 0 ? Math.Min(wanted, available) : available;
    }

    /// <summary>Appends a result to the line that was started in <see cref="_line"/>, and prints the line.</summary>
    private void PrintResultSet(ReadOnlySpan<int> set)
    {
        _line.Append('[');
        for (int i = 0; i < set.Length; i++)
        {
            if (i > 0)
            {
                _line.Append(',');
            }

            _line.Append(CultureInfo.InvariantCulture, $"{set[i]}");
        }

        _line.Append("]\n");
        output.Write(_line);
    }

    private void Print(FormattableString line)
    {
        output.Write(line.ToString(CultureInfo.InvariantCulture));
        output.Write('\n');
    }

    private readonly record struct InclusiveRange(int First, int Last)
    {
        public long Count => (long)Last - First + 1;
    }

    /// <summary>The statistics of the mappings of one rule and one result size.</summary>
    private sealed class Tally(int deviceCount)
    {
        /// <summary>How many results had each length, including holes.</summary>
        public SortedDictionary<int, long> ResultsBySize { get; } = [];

        /// <summary>How often each device appeared in a result.</summary>
        public long[] StoredByDevice { get; } = new long[deviceCount];

        public void Add(ReadOnlySpan<int> result)
        {
            foreach (int item in result)
            {
                bool isDevice = item >= 0 && item < StoredByDevice.Length;
                if (isDevice)
                {
                    StoredByDevice[item]++;
                }
            }

            ResultsBySize[result.Length] = ResultsBySize.GetValueOrDefault(result.Length) + 1;
        }
    }
}
