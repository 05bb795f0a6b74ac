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

    /// <summary>The buckets that have been written, or will be as soon as their children are.</summary>
    private readonly HashSet<int> _visited = [];

    /// <summary>Returns the text of the entire map.</summary>
    public string Write()
    {
        WriteLine($"# begin crush map");
        WriteTunables();
        WriteDeclarations();

        WriteHeading("buckets");

        // Bucket ids are negative, so this goes from -1 downward.
        foreach (int id in map.Buckets.Keys.Reverse())
        {
            WriteSubtree(id);
        }

        WriteHeading("rules");
        foreach (CrushRule rule in map.Rules.Values)
        {
            WriteRule(rule);
        }

        if (!map.ChooseArgs.IsEmpty)
        {
            WriteHeading("choose_args");
            foreach ((long id, ChooseArgs args) in map.ChooseArgs)
            {
                WriteChooseArgs(id, args);
            }
        }

        WriteHeading("end crush map");
        return _text.ToString();
    }

    private void WriteLine(FormattableString line) =>
        _text.Append(line.ToString(CultureInfo.InvariantCulture)).Append('\n');

    private void WriteHeading(string heading)
    {
        WriteLine($"");
        WriteLine($"# {heading}");
    }

    private string FormatWeight(uint weight) =>
        dialect switch
        {
            CrushTextDialect.Pacific => CrushWeightFormat.Format(weight, CrushWeightFormat.PacificDecimals),
            CrushTextDialect.Quincy => CrushWeightFormat.Format(weight, CrushWeightFormat.QuincyDecimals),
            _ => CrushWeightFormat.FormatExact(weight),
        };

    /// <summary>Writes the tunables that differ from the legacy values, which apply when the text has none.</summary>
    private void WriteTunables()
    {
        Dictionary<string, int> legacyValues = CrushTunableNames.List(CrushTunables.Legacy).ToDictionary();
        foreach ((string name, int value) in CrushTunableNames.List(map.Tunables))
        {
            if (value != legacyValues[name])
            {
                WriteLine($"tunable {name} {value}");
            }
        }
    }

    private void WriteDeclarations()
    {
        WriteHeading("devices");
        foreach (CrushDevice device in map.Devices.Values)
        {
            string suffix = device.Class is null ? "" : $" class {device.Class}";
            WriteLine($"device {device.Id} {device.Name}{suffix}");
        }

        WriteHeading("types");
        foreach ((int id, string name) in map.Types)
        {
            WriteLine($"type {id} {name}");
        }
    }

    /// <summary>
    /// Writes a bucket after all its descendants, and skips those that were already written. It avoids recursion,
    /// because a map may nest as deep as it has buckets.
    /// </summary>
    private void WriteSubtree(int root)
    {
        var path = new Stack<BucketVisit>();
        EnterIfUnvisited(root, path);

        while (path.TryPop(out BucketVisit visit))
        {
            CrushBucket bucket = map.Buckets[visit.BucketId];
            if (visit.NextIndex < bucket.Items.Length)
            {
                path.Push(new BucketVisit(visit.BucketId, visit.NextIndex + 1));
                EnterIfUnvisited(bucket.Items[visit.NextIndex].Id, path);
            }
            else
            {
                WriteBucket(bucket);
            }
        }
    }

    private void EnterIfUnvisited(int id, Stack<BucketVisit> path)
    {
        bool isRegularBucket = id < 0 && !map.Tree.IsShadow(id);
        if (!isRegularBucket)
        {
            return;
        }

        if (_visited.Add(id))
        {
            path.Push(new BucketVisit(id, NextIndex: 0));
        }
    }

    /// <summary>Writes a bucket's block: its id and those of its shadow buckets, its settings, and its items.</summary>
    private void WriteBucket(CrushBucket bucket)
    {
        WriteLine($"{map.Tree.GetTypeName(bucket.Id)} {bucket.Name} {{");
        WriteLine($"\tid {bucket.Id}\t\t# do not change unnecessarily");
        WriteShadowIds(bucket);

        WriteLine($"\t# weight {FormatWeight(bucket.Weight)}");
        WriteLine($"\talg {BucketAlgorithmNames.GetName(bucket.Algorithm)}{GetAlgorithmRemark(bucket)}");

        string hashName = bucket.Hash == 0 ? "rjenkins1" : "unknown";
        WriteLine($"\thash {bucket.Hash}\t# {hashName}");

        WriteItems(bucket);

        WriteLine($"}}");
    }

    private void WriteItems(CrushBucket bucket)
    {
        bool showsPositions = bucket.Algorithm is BucketAlgorithm.Uniform or BucketAlgorithm.Tree;
        for (int i = 0; i < bucket.Items.Length; i++)
        {
            CrushItem item = bucket.Items[i];
            string position = showsPositions ? $" pos {i}" : "";
            WriteLine($"\titem {map.Tree.GetName(item.Id)} weight {FormatWeight(item.Weight)}{position}");
        }
    }

    /// <summary>Writes the id of the bucket's shadow (its copy) for each device class.</summary>
    private void WriteShadowIds(CrushBucket bucket)
    {
        foreach (int classId in map.Classes.Keys)
        {
            if (map.Shadows.TryGetValue(new ShadowKey(bucket.Id, classId), out int shadow))
            {
                WriteLine($"\tid {shadow} class {map.Classes[classId]}\t\t# do not change unnecessarily");
            }
        }
    }

    private static string GetAlgorithmRemark(CrushBucket bucket) =>
        bucket.Algorithm switch
        {
            BucketAlgorithm.Uniform => $"\t# do not change bucket size ({bucket.Items.Length}) unnecessarily",
            BucketAlgorithm.List => "\t# add new items at the end; do not change order unnecessarily",
            BucketAlgorithm.Tree => "\t# do not change pos for existing items unnecessarily",
            _ => "",
        };

    private void WriteRule(CrushRule rule)
    {
        string name = rule.Name.Length == 0 ? "" : $" {rule.Name}";
        string type = rule.Type == CrushRuleType.Erasure ? "erasure" : "replicated";

        WriteLine($"rule{name} {{");
        WriteLine($"\tid {rule.Id}");
        WriteLine($"\ttype {type}");

        // Since Ceph 17 (Quincy), rules have no sizes.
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

    private string FormatStep(CrushStep step) =>
        step.Op switch
        {
            CrushOp.Noop => "noop",
            CrushOp.Emit => "emit",
            CrushOp.Take => FormatTake(step.Arg1),
            CrushOp.ChooseFirstN => $"choose firstn {step.Arg1} type {GetTypeName(step.Arg2)}",
            CrushOp.ChooseIndep => $"choose indep {step.Arg1} type {GetTypeName(step.Arg2)}",
            CrushOp.ChooseLeafFirstN => $"chooseleaf firstn {step.Arg1} type {GetTypeName(step.Arg2)}",
            CrushOp.ChooseLeafIndep => $"chooseleaf indep {step.Arg1} type {GetTypeName(step.Arg2)}",
            _ => $"{CrushStepNames.GetName(step.Op)} {step.Arg1}",
        };

    /// <summary>Formats a take step. A shadow bucket is written as its regular bucket and its class.</summary>
    private string FormatTake(int item)
    {
        foreach ((ShadowKey key, int shadow) in map.Shadows)
        {
            if (shadow == item)
            {
                return $"take {map.Tree.GetName(key.Bucket)} class {map.Classes[key.Class]}";
            }
        }

        return $"take {map.Tree.GetName(item)}";
    }

    private string GetTypeName(int type) => map.Types.TryGetValue(type, out string? name) ? name : $"type{type}";

    private void WriteChooseArgs(long id, ChooseArgs args)
    {
        WriteLine($"choose_args {unchecked((ulong)id)} {{");
        foreach ((int bucket, ChooseArg arg) in args.Buckets.Reverse())
        {
            if (!arg.IsEmpty)
            {
                WriteChooseArg(bucket, arg);
            }
        }

        WriteLine($"}}");
    }

    private void WriteChooseArg(int bucket, ChooseArg arg)
    {
        WriteLine($"  {{");
        WriteLine($"    bucket_id {bucket}");

        if (!arg.WeightSet.IsEmpty)
        {
            WriteLine($"    weight_set [");
            foreach (ImmutableArray<uint> weights in arg.WeightSet)
            {
                string formatted = string.Join(' ', weights.Select(FormatWeight));
                WriteLine($"      [ {formatted} ]");
            }

            WriteLine($"    ]");
        }

        if (!arg.Ids.IsEmpty)
        {
            WriteLine($"    ids [ {string.Join(' ', arg.Ids)} ]");
        }

        WriteLine($"  }}");
    }
}
