using System.Collections.Immutable;
using Cairn.Crush.Editing;

namespace Cairn.Crush.Text;

/// <summary>Builds a map from parsed text. It resolves names, assigns ids, and rejects inconsistencies.</summary>
internal sealed partial class CrushCompiler
{
    private readonly CrushSyntax _syntax;
    private readonly Dictionary<string, int> _types = new(StringComparer.Ordinal);

    /// <summary>The ids of the devices and buckets that have been added, by name.</summary>
    private readonly Dictionary<string, int> _items = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int> _classIds = new(StringComparer.Ordinal);
    private readonly SortedDictionary<int, CrushDevice> _devices = [];
    private readonly SortedDictionary<int, CrushBucket> _buckets = [];
    private readonly SortedDictionary<ShadowKey, int> _shadowIds = [];
    private CrushTunables _tunables = CrushTunables.Legacy;

    private readonly uint _maxDeviceWeight;

    private CrushCompiler(CrushSyntax syntax, CrushTextDialect dialect)
    {
        _syntax = syntax;
        _maxDeviceWeight =
            dialect == CrushTextDialect.Pacific ? CrushText.MaxPacificDeviceWeight : CrushText.MaxDeviceWeight;
    }

    public static CrushMap Compile(CrushSyntax syntax, CrushTextDialect dialect, long maxBytes)
    {
        var compiler = new CrushCompiler(syntax, dialect);
        compiler.SetTunables();
        compiler.AddDevices();
        compiler.AddTypes();
        compiler.AddBuckets();
        compiler.RequireShadowsWithin(maxBytes);
        return compiler.BuildMap();
    }

    /// <summary>Each class gets a shadow of each bucket, so a short text can describe a huge map.</summary>
    private void RequireShadowsWithin(long maxBytes)
    {
        const long BucketBytes = 256;
        const long ItemBytes = 16;

        // A shadow has the names of its bucket and its class, and links to the shadows of that bucket's child buckets.
        long bytesPerClass = _buckets.Values.Sum(static bucket =>
            BucketBytes + (sizeof(char) * bucket.Name.Length) + (ItemBytes * bucket.Items.Count(static i => i.Id < 0))
        );
        long classNameBytes = _classIds.Keys.Sum(static name => (long)sizeof(char) * name.Length);
        long bytes = (bytesPerClass * _classIds.Count) + (classNameBytes * _buckets.Count);
        if (bytes > maxBytes)
        {
            string problem = $"{_buckets.Count} buckets are too many for {_classIds.Count} device classes";
            throw _syntax.Buckets[^1].Name.CreateError(problem, ErrorCode.CrushMapTooComplex);
        }
    }

    /// <summary>
    /// Assembles the map from the devices, types and buckets that have been added, and compiles the rest.
    /// </summary>
    private CrushMap BuildMap()
    {
        var map = new CrushMap
        {
            Tunables = _tunables,
            Devices = _devices.ToImmutableSortedDictionary(),
            Types = BuildTypeNames(),
            Buckets = _buckets.ToImmutableSortedDictionary(),
            Classes = _classIds.ToImmutableSortedDictionary(entry => entry.Value, entry => entry.Key),
            Shadows = _shadowIds.ToImmutableSortedDictionary(),
        };

        ValidateHierarchy(map);

        // Rules and weight sets can refer to shadow buckets, so those are built first.
        map = ShadowTreeBuilder.PopulateClasses(map);
        map = map with { Rules = CompileRules(map) };
        return map with { ChooseArgs = CompileChooseArgs(map) };
    }

    private void ValidateHierarchy(CrushMap map)
    {
        try
        {
            map.ValidateHierarchy();
        }
        catch (CrushException e)
        {
            // The exception has no position in the text, so it is reported at the last bucket.
            throw _syntax.Buckets[^1].Name.CreateError(e.Message, e.Code);
        }
    }

    private ImmutableSortedDictionary<int, string> BuildTypeNames()
    {
        var types = ImmutableSortedDictionary.CreateBuilder<int, string>();
        foreach ((int id, Token name) in _syntax.Types)
        {
            // If an id has several names, the last one wins.
            types[id] = name.Text;
        }

        // Type 0 is the device type. It is named "osd" if the text has no name for it.
        types.TryAdd(0, "osd");
        return types.ToImmutable();
    }

    private void SetTunables()
    {
        foreach ((Token name, int value) in _syntax.Tunables)
        {
            _tunables = CrushTunableNames.WithValue(_tunables, name.Text, value)
                ?? throw name.CreateError($"tunable {name.Text} not recognized");
        }
    }

    /// <summary>Adds the declared devices, and creates their classes.</summary>
    private void AddDevices()
    {
        foreach ((int id, Token name, Token? deviceClass) in _syntax.Devices)
        {
            if (!_items.TryAdd(name.Text, id))
            {
                throw name.CreateError($"item {name.Text} defined twice");
            }

            if (deviceClass is not null)
            {
                GetOrAddClassId(deviceClass.Value.Text);
            }

            // If an id is defined twice, the last name wins, and so does the last class that is given.
            string? existingClass = _devices.GetValueOrDefault(id)?.Class;
            _devices[id] = new CrushDevice(id, name.Text, deviceClass?.Text ?? existingClass);

            if (id >= CrushMap.DeviceLimit)
            {
                throw name.CreateError($"device id {id} is too large");
            }
        }
    }

    /// <summary>
    /// Returns the id of a device class. Classes are numbered in the order in which they are first used.
    /// </summary>
    private int GetOrAddClassId(string name)
    {
        if (!_classIds.TryGetValue(name, out int id))
        {
            id = _classIds.Count;
            _classIds.Add(name, id);
        }

        return id;
    }

    private void AddTypes()
    {
        foreach ((int id, Token name) in _syntax.Types)
        {
            if (!_types.TryAdd(name.Text, id))
            {
                throw name.CreateError($"type '{name.Text}' is defined twice");
            }
        }
    }

    private ImmutableSortedDictionary<int, CrushRule> CompileRules(CrushMap map)
    {
        var rules = ImmutableSortedDictionary.CreateBuilder<int, CrushRule>();
        var names = new HashSet<string>(StringComparer.Ordinal);
        foreach (RuleSyntax rule in _syntax.Rules)
        {
            if (rule.Id >= CrushMap.RuleLimit)
            {
                throw rule.IdToken.CreateError($"rule id {rule.Id} must be less than {CrushMap.RuleLimit}");
            }

            if (!names.Add(rule.Name.Text))
            {
                throw rule.Name.CreateError($"rule name '{rule.Name.Text}' already defined");
            }

            if (rules.ContainsKey(rule.Id))
            {
                throw rule.IdToken.CreateError($"rule {rule.Id} already exists");
            }

            rules.Add(rule.Id, CompileRule(map, rule));
        }

        return rules.ToImmutable();
    }

    private CrushRule CompileRule(CrushMap map, RuleSyntax rule) =>
        new()
        {
            Id = rule.Id,
            Name = rule.Name.Text,
            Type = rule.Type,
            MinSize = rule.MinSize,
            MaxSize = rule.MaxSize,
            Steps = [.. rule.Steps.Select(step => CompileStep(map, rule, step))],
        };

    /// <summary>
    /// Compiles a step of a rule, resolving the item of a take step and the type of a choose step to their ids.
    /// </summary>
    private CrushStep CompileStep(CrushMap map, RuleSyntax rule, StepSyntax step)
    {
        if (step.Op == CrushOp.Take)
        {
            return new CrushStep(CrushOp.Take, ResolveTakeItem(map, rule, step));
        }

        var compiled = new CrushStep(step.Op, step.Number);
        if (!compiled.IsChoose)
        {
            return compiled;
        }

        if (!_types.TryGetValue(step.Name.Text, out int type))
        {
            throw step.Name.CreateError($"in rule '{rule.Name.Text}' type '{step.Name.Text}' not defined");
        }

        // The arguments of a choose step are its count and its bucket type.
        return new CrushStep(step.Op, Arg1: step.Number, Arg2: type);
    }

    /// <summary>Returns the item that a take step names, or its shadow bucket if the step has a class.</summary>
    private int ResolveTakeItem(CrushMap map, RuleSyntax rule, StepSyntax step)
    {
        if (!_items.TryGetValue(step.Name.Text, out int item))
        {
            throw step.Name.CreateError($"in rule '{rule.Name.Text}' item '{step.Name.Text}' not defined");
        }

        if (step.Class is null)
        {
            return item;
        }

        Token deviceClass = step.Class.Value;
        if (!_classIds.TryGetValue(deviceClass.Text, out int classId))
        {
            throw deviceClass.CreateError($"in rule '{rule.Name.Text}' no device has class '{deviceClass.Text}'");
        }

        if (!map.Shadows.TryGetValue(new ShadowKey(item, classId), out int shadow))
        {
            throw deviceClass.CreateError(
                $"in rule '{rule.Name.Text}' item '{step.Name.Text}' has no shadow tree for class '{deviceClass.Text}'"
            );
        }

        return shadow;
    }

    private ImmutableSortedDictionary<long, ChooseArgs> CompileChooseArgs(CrushMap map)
    {
        var sets = ImmutableSortedDictionary.CreateBuilder<long, ChooseArgs>();
        foreach (ChooseArgsSyntax set in _syntax.ChooseArgs)
        {
            if (sets.ContainsKey(set.Id))
            {
                throw set.IdToken.CreateError($"choose_args {set.IdToken.Text} is defined twice");
            }

            sets.Add(set.Id, CompileWeightSet(map, set));
        }

        return sets.ToImmutable();
    }

    /// <summary>
    /// Compiles one <c>choose_args</c> block, which has replacement weights and ids for some buckets.
    /// </summary>
    private static ChooseArgs CompileWeightSet(CrushMap map, ChooseArgsSyntax set)
    {
        var args = ImmutableSortedDictionary.CreateBuilder<int, ChooseArg>();
        foreach (ChooseArgSyntax entry in set.Buckets)
        {
            // Two entries for one bucket are merged, as in Ceph.
            ChooseArg existing = args.GetValueOrDefault(entry.Bucket) ?? new ChooseArg();
            ChooseArg merged = CompileChooseArg(map, entry, existing);

            // An entry that replaces nothing is dropped. The writer omits it too.
            if (merged.IsEmpty)
            {
                args.Remove(entry.Bucket);
            }
            else
            {
                args[entry.Bucket] = merged;
            }
        }

        return new ChooseArgs(args.ToImmutable());
    }

    /// <summary>
    /// Compiles the entry of one bucket. Whatever it does not specify is taken from <paramref name="existing"/>.
    /// </summary>
    private static ChooseArg CompileChooseArg(CrushMap map, ChooseArgSyntax arg, ChooseArg existing)
    {
        if (!map.Buckets.TryGetValue(arg.Bucket, out CrushBucket? bucket))
        {
            throw arg.BucketToken.CreateError($"bucket {arg.Bucket} does not exist");
        }

        RequireOneValuePerItem(arg, bucket);

        return new ChooseArg
        {
            WeightSet = arg.WeightSet is null ? existing.WeightSet : [.. arg.WeightSet.Select(ParseWeights)],
            Ids = arg.Ids is null ? existing.Ids : [.. arg.Ids],
        };
    }

    /// <summary>Checks that each list of weights or ids in the entry is as long as the bucket.</summary>
    private static void RequireOneValuePerItem(ChooseArgSyntax arg, CrushBucket bucket)
    {
        int size = bucket.Items.Length;
        foreach (List<Token> weights in arg.WeightSet ?? [])
        {
            if (weights.Count != size)
            {
                throw arg.BucketToken.CreateError(
                    $"bucket {arg.Bucket} needs exactly {size} weights but got {weights.Count}"
                );
            }
        }

        if (arg.Ids is not null && arg.Ids.Count != size)
        {
            throw arg.BucketToken.CreateError($"bucket {arg.Bucket} needs exactly {size} ids but got {arg.Ids.Count}");
        }
    }

    private static ImmutableArray<uint> ParseWeights(List<Token> weights) =>
        [.. weights.Select(CrushWeightFormat.ParseWeight)];
}
