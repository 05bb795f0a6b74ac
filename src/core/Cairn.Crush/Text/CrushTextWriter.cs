using System.Collections.Immutable;
using System.Globalization;
using System.Text;

namespace Cairn.Crush.Text;

/// <summary>
/// Writes a map as <c>crushtool -d</c> does. It omits defaults, and writes children before their parents.
/// </summary>
internal sealed class CrushTextWriter(CrushMap map, CrushTextDialect dialect)
{
    private readonly StringBuilder _text = new();
    private readonly HashSet<int> _written = [];

    public string Write()
    {
        WriteLine($"# begin crush map");
        WriteTunables();
        WriteDeclarations();
        WriteLine($"");
        WriteLine($"# buckets");
        foreach (int id in map.Buckets.Keys.Reverse())
        {
            WriteBucket(id);
        }

        WriteLine($"");
        WriteLine($"# rules");
        foreach (CrushRule rule in map.Rules.Values)
        {
            WriteRule(rule);
        }

        if (!map.ChooseArgs.IsEmpty)
        {
            WriteLine($"");
            WriteLine($"# choose_args");
            foreach ((long id, ChooseArgs args) in map.ChooseArgs)
            {
                WriteChooseArgs(id, args);
            }
        }

        WriteLine($"");
        WriteLine($"# end crush map");
        return _text.ToString();
    }

    private void WriteLine(FormattableString line) =>
        _text.Append(line.ToString(CultureInfo.InvariantCulture)).Append('\n');

    private string FormatWeight(uint weight) =>
        dialect switch
        {
            CrushTextDialect.Pacific => CrushWeightFormat.Format(weight, 3),
            CrushTextDialect.Quincy => CrushWeightFormat.Format(weight, 5),
            _ => CrushWeightFormat.FormatExact(weight),
        };

    private void WriteTunables()
    {
        foreach (
            ((string name, int value), (_, int legacy)) in CrushTunableNames
                .List(map.Tunables)
                .Zip(CrushTunableNames.List(CrushTunables.Legacy))
        )
        {
            if (value != legacy)
            {
                WriteLine($"tunable {name} {value}");
            }
        }
    }

    private void WriteDeclarations()
    {
        WriteLine($"");
        WriteLine($"# devices");
        foreach (CrushDevice device in map.Devices.Values)
        {
            string suffix = device.Class is null ? "" : $" class {device.Class}";
            WriteLine($"device {device.Id} {device.Name}{suffix}");
        }

        WriteLine($"");
        WriteLine($"# types");
        foreach ((int id, string name) in map.Types)
        {
            WriteLine($"type {id} {name}");
        }
    }

    // This avoids recursion, because a map may nest as deep as it has buckets.
    private void WriteBucket(int start)
    {
        var path = new Stack<(int Id, int Next)>();
        Enter(start);
        while (path.TryPop(out var at))
        {
            ImmutableArray<CrushItem> items = map.Buckets[at.Id].Items;
            if (at.Next < items.Length)
            {
                path.Push((at.Id, at.Next + 1));
                Enter(items[at.Next].Id);
            }
            else
            {
                WriteBucket(map.Buckets[at.Id]);
            }
        }

        void Enter(int id)
        {
            if (id < 0 && !map.Tree.IsShadow(id) && _written.Add(id))
            {
                path.Push((id, 0));
            }
        }
    }

    private void WriteBucket(CrushBucket bucket)
    {
        WriteLine($"{map.Tree.GetTypeName(bucket.Id)} {bucket.Name} {{");
        WriteLine($"\tid {bucket.Id}\t\t# do not change unnecessarily");
        foreach (int classId in map.Classes.Keys)
        {
            if (map.Shadows.TryGetValue(new ShadowKey(bucket.Id, classId), out int shadow))
            {
                WriteLine($"\tid {shadow} class {map.Classes[classId]}\t\t# do not change unnecessarily");
            }
        }

        WriteLine($"\t# weight {FormatWeight(bucket.Weight)}");
        string remark = bucket.Algorithm switch
        {
            BucketAlgorithm.Uniform => $"\t# do not change bucket size ({bucket.Items.Length}) unnecessarily",
            BucketAlgorithm.List => "\t# add new items at the end; do not change order unnecessarily",
            BucketAlgorithm.Tree => "\t# do not change pos for existing items unnecessarily",
            _ => "",
        };
        WriteLine($"\talg {BucketAlgorithmNames.GetName(bucket.Algorithm)}{remark}");
        WriteLine($"\thash {bucket.Hash}\t# {(bucket.Hash == 0 ? "rjenkins1" : "unknown")}");
        bool positions = bucket.Algorithm is BucketAlgorithm.Uniform or BucketAlgorithm.Tree;
        for (int i = 0; i < bucket.Items.Length; i++)
        {
            CrushItem item = bucket.Items[i];
            string position = positions ? $" pos {i}" : "";
            WriteLine($"\titem {map.Tree.GetName(item.Id)} weight {FormatWeight(item.Weight)}{position}");
        }

        WriteLine($"}}");
    }

    private void WriteRule(CrushRule rule)
    {
        string name = rule.Name.Length == 0 ? "" : $" {rule.Name}";
        WriteLine($"rule{name} {{");
        WriteLine($"\tid {rule.Id}");
        WriteLine($"\ttype {(rule.Type == CrushRuleType.Erasure ? "erasure" : "replicated")}");
        if (dialect != CrushTextDialect.Quincy)
        {
            WriteLine($"\tmin_size {rule.MinSize}");
            WriteLine($"\tmax_size {rule.MaxSize}");
        }

        foreach (CrushStep step in rule.Steps)
        {
            WriteLine($"\tstep {FormatStep(step)}");
        }

        WriteLine($"}}");
    }

    private string FormatStep(CrushStep step)
    {
        switch (step.Op)
        {
            case CrushOp.Noop:
                return "noop";
            case CrushOp.Emit:
                return "emit";
            case CrushOp.Take:
                foreach ((ShadowKey key, int shadow) in map.Shadows)
                {
                    if (shadow == step.Arg1)
                    {
                        return $"take {map.Tree.GetName(key.Bucket)} class {map.Classes[key.Class]}";
                    }
                }

                return $"take {map.Tree.GetName(step.Arg1)}";
            case CrushOp.ChooseFirstN:
                return $"choose firstn {step.Arg1} type {GetTypeName(step.Arg2)}";
            case CrushOp.ChooseIndep:
                return $"choose indep {step.Arg1} type {GetTypeName(step.Arg2)}";
            case CrushOp.ChooseLeafFirstN:
                return $"chooseleaf firstn {step.Arg1} type {GetTypeName(step.Arg2)}";
            case CrushOp.ChooseLeafIndep:
                return $"chooseleaf indep {step.Arg1} type {GetTypeName(step.Arg2)}";
            default:
                return $"{CrushStepNames.GetName(step.Op)} {step.Arg1}";
        }
    }

    private string GetTypeName(int type) => map.Types.TryGetValue(type, out string? name) ? name : $"type{type}";

    private void WriteChooseArgs(long id, ChooseArgs args)
    {
        WriteLine($"choose_args {unchecked((ulong)id)} {{");
        foreach ((int bucket, ChooseArg arg) in args.Buckets.Reverse())
        {
            if (arg.WeightSet.IsEmpty && arg.Ids.IsEmpty)
            {
                continue;
            }

            WriteLine($"  {{");
            WriteLine($"    bucket_id {bucket}");
            if (!arg.WeightSet.IsEmpty)
            {
                WriteLine($"    weight_set [");
                foreach (ImmutableArray<uint> weights in arg.WeightSet)
                {
                    WriteLine($"      [ {string.Join(' ', weights.Select(FormatWeight))} ]");
                }

                WriteLine($"    ]");
            }

            if (!arg.Ids.IsEmpty)
            {
                WriteLine($"    ids [ {string.Join(' ', arg.Ids)} ]");
            }

            WriteLine($"  }}");
        }

        WriteLine($"}}");
    }
}
