using System.Text;
using Cairn.Admin.Crush;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Binary;
using Cairn.Crush.Text;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Commands;

/// <summary>`cairn crush`: works on local CRUSH map files without a cluster, like `crushtool`.</summary>
internal static class CrushFileCommands
{
    public const string MapDescription = "CRUSH map file, text or compiled, or - for standard input.";

    private const int WordsPerLayer = 3;
    private const int IndentPerLevel = 4;

    /// <summary>A weight of 1 in 16.16 fixed point.</summary>
    private const int FullWeight = 0x10000;

    public static Parameter<CrushMap> MapFile => Map(LocalPath("map", MapDescription));

    public static Parameter<string> Output => LocalPath("-o --output FILE", "Output file. Default: standard output.");

    public static Parameter<int?> PoolId =>
        Value<int?>(
            "--pool-id ID",
            "Hash this pool ID into each CRUSH input value, to reproduce the PG placement of that pool."
        );

    public static Command Create() =>
        Group(
            "crush",
            "Check, test, compare, build and display CRUSH map files offline.",
            DefineCompile(),
            DefineDecompile(),
            CrushTestCommand.Create(),
            CrushCompareCommand.Create(),
            DefineBuild(),
            DefineTree()
        );

    public static Task ShowTree(Invocation cli, CrushMap map) => cli.Show(CrushTreeRow.List(map), FormatTree);

    /// <summary>
    /// Formats an item of the CRUSH hierarchy, indented by its depth. A bucket is preceded by its type.
    /// </summary>
    public static string FormatTreeItem(int id, string type, string name, int depth)
    {
        string indent = new(' ', IndentPerLevel * depth);
        bool isOsd = id >= 0;
        return isOsd ? indent + name : $"{indent}{type} {name}";
    }

    /// <summary>Writes a map to a file, or to standard output if no file is given.</summary>
    public static async Task WriteAsync(Invocation cli, CrushMap map, string? file, bool binary)
    {
        if (binary)
        {
            await WriteBinaryAsync(cli, CrushBinary.Write(map), file);
        }
        else
        {
            await WriteTextAsync(cli, CrushText.Write(map), file);
        }
    }

    /// <summary>Creates a parameter whose value is the map in the file that another parameter names.</summary>
    public static Parameter<CrushMap> Map(Parameter<string> path) => Combine([path], cli => ReadMap(path.Get(cli)));

    /// <summary>Creates an option that takes pairs of an OSD and its override weight.</summary>
    /// <param name="names">The name of the option, and its aliases.</param>
    /// <param name="when">A phrase for the help text that says when the weights apply.</param>
    public static Parameter<Dictionary<int, uint>> Weights(string names, string when)
    {
        static void AcceptPairs(Option option)
        {
            option.Arity = new ArgumentArity(minimumNumberOfValues: 2, maximumNumberOfValues: 100_000);
            option.AllowMultipleArgumentsPerToken = true;
        }

        string description = $"Set the override weight (reweight) of a device{when}. Can be repeated.";
        Parameter<Dictionary<int, uint>> weights = Values($"{names} OSD WEIGHT", description, ParseWeights);
        return weights.Configure(configureArgument: null, AcceptPairs);
    }

    private static Command DefineCompile() =>
        Define(
            "compile",
            "Validate a CRUSH map and write it in canonical form, with explicit IDs, shadow trees and weights.",
            MapFile,
            Output,
            Flag("--binary", "Write Ceph's binary format, like 'crushtool -c', instead of text."),
            WriteAsync
        );

    private static Command DefineDecompile() =>
        Define(
            "decompile",
            "Write a CRUSH map in the text format of 'crushtool -d'.",
            MapFile,
            Output,
            Value<CrushTextDialect>(
                "--dialect",
                "Weight format: Any (round-trips exactly), Pacific (3 decimals, "
                    + "like Ceph 16) or Quincy (5 decimals, like later releases)."
            ),
            (cli, map, file, dialect) => WriteTextAsync(cli, CrushText.Write(map, dialect), file)
        );

    private static Command DefineBuild() =>
        Define(
            "build",
            "Build a CRUSH map from layers of buckets, for example: "
                + "--num-osds 320 node straw2 4 rack straw2 20 root straw2 0.",
            Value<int>("--num-osds N", "Number of OSDs in the generated map.").Required(),
            Values(
                "layer",
                "TYPE ALGORITHM SIZE for each layer, lowest first. A size of 0 puts all items in one bucket.",
                static words => words.Chunk(WordsPerLayer).Select(ParseLayer).ToArray()
            ),
            Output,
            (cli, count, layers, file) => WriteAsync(cli, CrushLayer.Build(count, layers), file, binary: false)
        );

    private static Command DefineTree() =>
        Define("tree", "Show the bucket hierarchy of a CRUSH map file.", MapFile, ShowTree);

    private static IEnumerable<string> FormatTree(IReadOnlyList<CrushTreeRow> rows) =>
        TextTable.Format(">ID|CLASS|>WEIGHT|TYPE NAME", rows, static row =>
            [row.Id, row.Class, $"{row.Weight:0.00000}", FormatTreeItem(row.Id, row.Type, row.Name, row.Depth)]
        );

    private static Task WriteTextAsync(Invocation cli, string text, string? file)
    {
        if (file is not null)
        {
            return File.WriteAllTextAsync(file, text, cli.Token);
        }

        return cli.Output.WriteAsync(text);
    }

    private static async Task WriteBinaryAsync(Invocation cli, byte[] bytes, string? file)
    {
        if (file is not null)
        {
            await File.WriteAllBytesAsync(file, bytes, cli.Token);
            return;
        }

        await using Stream output = new StandardOutput();
        await output.WriteAsync(bytes, cli.Token);
    }

    /// <summary>Reads a map in either format from a file, or from standard input if the path is "-".</summary>
    private static CrushMap ReadMap(string path)
    {
        using Stream input = path == "-" ? Console.OpenStandardInput() : File.OpenRead(path);
        using MemoryStream buffer = new();
        input.CopyTo(buffer);
        byte[] bytes = buffer.ToArray();

        try
        {
            if (CrushBinary.IsBinary(bytes))
            {
                return CrushBinary.Read(bytes);
            }

            return CrushText.Read(Encoding.UTF8.GetString(bytes));
        }
        catch (CrushTextException e)
        {
            throw new AdminException(e.Code, $"{path}:{e.Line}:{e.Column}: {e.Problem}");
        }
    }

    /// <summary>
    /// Parses pairs of an OSD and its weight. Each weight is clamped to the range 0 to 1 and truncated to 16.16 fixed
    /// point. If an OSD is given more than once, its last weight wins.
    /// </summary>
    private static Dictionary<int, uint> ParseWeights(string[] words)
    {
        Dictionary<int, uint> weights = [];
        foreach (string[] pair in words.Chunk(2).Reverse())
        {
            if (pair is not [var osdText, var weightText])
            {
                throw Invalid("--weight", pair[0], "an OSD and its weight, such as --weight 3 0.5");
            }

            int osd = ParseOsd(osdText);
            double weight = Math.Clamp(ParseDecimal(weightText), 0, 1);
            weights.TryAdd(osd, (uint)(weight * FullWeight));
        }

        return weights;
    }

    /// <summary>Parses the three words of a layer, such as "rack straw2 20".</summary>
    private static CrushLayer ParseLayer(string[] words)
    {
        if (words is not [var type, var algorithmName, var sizeText])
        {
            throw Usage("each layer requires three values: TYPE ALGORITHM SIZE");
        }

        BucketAlgorithm? algorithm = BucketAlgorithmNames.Find(algorithmName);
        if (algorithm is null)
        {
            throw Usage($"unknown bucket algorithm '{algorithmName}': expected uniform, list, tree, straw or straw2");
        }

        if (!int.TryParse(sizeText, out int size))
        {
            throw Invalid("layer size", sizeText, "an integer");
        }

        return new CrushLayer(type, algorithm.Value, size);
    }
}

/// <param name="MovedBytes">Null if the amount of data was not given.</param>
/// <param name="Seconds">Null if the amount of data or the transfer rate was not given.</param>
internal sealed record CrushCompareView(DataMovementEstimate Movement, long? MovedBytes, double? Seconds);
