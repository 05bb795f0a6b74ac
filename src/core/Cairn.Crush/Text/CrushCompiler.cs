using System.Collections.Immutable;
using Cairn.Crush.Editing;

namespace Cairn.Crush.Text;

/// <summary>Builds a map from parsed text. It resolves names, assigns ids, and rejects inconsistencies.</summary>
internal sealed partial class CrushCompiler
{
    private readonly CrushSyntax _syntax;
    private readonly Dictionary<string, int> _types = new(StringComparer.Ordinal);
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

    public static CrushMap Compile(CrushSyntax syntax, CrushTextDialect dialect)
    {
        var compiler = new CrushCompiler(syntax, dialect);
        compiler.SetTunables();
        compiler.AddDevices();
        foreach ((int id, Token name) in syntax.Types)
        {
            if (!compiler._types.TryAdd(name.Text, id))
            {
                throw name.CreateError($"type '{name.Text}' is defined twice");
            }
        }

        compiler.AddBuckets();
        return compiler.BuildMap();
    }

    private CrushMap BuildMap()
    {
        var types = ImmutableSortedDictionary.CreateBuilder<int, string>();
        foreach ((int id, Token name) in _syntax.Types)
        {
            types[id] = name.Text; // If an id has several names, the last one wins.
        }

        types.TryAdd(0, "osd");
        var map = new CrushMap
        {
            Tunables = _tunables,
            Devices = _devices.ToImmutableSortedDictionary(),
            Types = types.ToImmutable(),
            Buckets = _buckets.ToImmutableSortedDictionary(),
            Classes = _classIds.ToImmutableSortedDictionary(c => c.Value, c => c.Key),
            Shadows = _shadowIds.ToImmutableSortedDictionary(),
        };
        try
        {
            map.ValidateHierarchy();
        }
        catch (CrushException e)
        {
            throw _syntax.Buckets[^1].Name.CreateError(e.Message, e.Code);
        }

        map = ShadowTreeBuilder.PopulateClasses(map);
        map = map with { Rules = CompileRules(map) };
        return map with { ChooseArgs = CompileChooseArgs(map) };
    }

    private void SetTunables()
    {
        foreach ((Token name, int value) in _syntax.Tunables)
        {
            _tunables = CrushTunableNames.WithValue(_tunables, name.Text, value)
                ?? throw name.CreateError($"tunable {name.Text} not recognized");
        }
    }

    private void AddDevices()
    {
        foreach ((int id, Token name, Token? deviceClass) in _syntax.Devices)
        {
            if (!_items.TryAdd(name.Text, id))
            {
                throw name.CreateError($"item {name.Text} defined twice");
            }

            if (deviceClass is { } found && !_classIds.ContainsKey(found.Text))
            {
                _classIds.Add(found.Text, _classIds.Count);
            }

            string? existingClass = _devices.TryGetValue(id, out CrushDevice? existing) ? existing.Class : null;
            // If an id is defined twice, the last name wins.
            _devices[id] = new CrushDevice(id, name.Text, deviceClass?.Text ?? existingClass);
            if (id >= CrushMap.DeviceLimit)
            {
                throw name.CreateError($"device id {id} is too large");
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

            rules.Add(
                rule.Id,
                new CrushRule
                {
                    Id = rule.Id,
                    Name = rule.Name.Text,
                    Type = rule.Type,
                    MinSize = rule.MinSize,
                    MaxSize = rule.MaxSize,
                    Steps = [.. rule.Steps.Select(s => CompileStep(map, rule, s))],
                }
            );
        }

        return rules.ToImmutable();
    }

    private CrushStep CompileStep(CrushMap map, RuleSyntax rule, StepSyntax step)
    {
        if (step.Op == CrushOp.Take)
        {
            return new CrushStep(CrushOp.Take, ResolveTakeItem(map, rule, step));
        }

        if (!new CrushStep(step.Op).IsChoose)
        {
            return new CrushStep(step.Op, step.Number);
        }

        return _types.TryGetValue(step.Name.Text, out int type)
            ? new CrushStep(step.Op, step.Number, type)
            : throw step.Name.CreateError($"in rule '{rule.Name.Text}' type '{step.Name.Text}' not defined");
    }

    private int ResolveTakeItem(CrushMap map, RuleSyntax rule, StepSyntax step)
    {
        if (!_items.TryGetValue(step.Name.Text, out int item))
        {
            throw step.Name.CreateError($"in rule '{rule.Name.Text}' item '{step.Name.Text}' not defined");
        }

        if (step.Class is not { } deviceClass)
        {
            return item;
        }

        if (!_classIds.TryGetValue(deviceClass.Text, out int classId))
        {
            throw deviceClass.CreateError($"in rule '{rule.Name.Text}' no device has class '{deviceClass.Text}'");
        }

        return map.Shadows.TryGetValue(new ShadowKey(item, classId), out int shadow)
            ? shadow
            : throw deviceClass.CreateError(
                $"in rule '{rule.Name.Text}' item '{step.Name.Text}' has no shadow tree for class '{deviceClass.Text}'"
            );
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

            var args = ImmutableSortedDictionary.CreateBuilder<int, ChooseArg>();
            foreach (ChooseArgSyntax arg in set.Buckets)
            {
                // Two entries for one bucket are merged, as in Ceph.
                args[arg.Bucket] = CompileChooseArg(map, arg, args.GetValueOrDefault(arg.Bucket) ?? new ChooseArg());
            }

            // An entry that replaces nothing is dropped. The writer omits it too.
            args.RemoveRange([.. args.Where(a => a.Value.WeightSet.IsEmpty && a.Value.Ids.IsEmpty).Select(a => a.Key)]);

            sets.Add(set.Id, new ChooseArgs(args.ToImmutable()));
        }

        return sets.ToImmutable();
    }

    private static ChooseArg CompileChooseArg(CrushMap map, ChooseArgSyntax arg, ChooseArg existing)
    {
        if (!map.Buckets.TryGetValue(arg.Bucket, out CrushBucket? bucket))
        {
            throw arg.BucketToken.CreateError($"bucket {arg.Bucket} does not exist");
        }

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

        return new ChooseArg
        {
            WeightSet = arg.WeightSet is { } sets
                ? [.. sets.Select(w => w.Select(CrushWeightFormat.ParseWeight).ToImmutableArray())]
                : existing.WeightSet,
            Ids = arg.Ids is { } ids ? [.. ids] : existing.Ids,
        };
    }
}
