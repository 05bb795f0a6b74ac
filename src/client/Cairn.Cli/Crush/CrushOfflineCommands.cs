using System.CommandLine;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Crush;

/// <summary>`cairn crush`: works on local CRUSH map files without a cluster, like `crushtool`.</summary>
internal static class CrushOfflineCommands
{
    private static readonly Argument<string> MapFile =
        new("map") { Description = "CRUSH map file, text or compiled, or - for standard input." };
    private static readonly Option<string> Out =
        new("-o", "--output") { Description = "Output file. Default: standard output.", HelpName = "FILE" };

    public static Command Create() => new("crush", "Check, test, compare, build and display CRUSH map files offline.")
    {
        CreateCompileCommand(), CreateDecompileCommand(), CrushTestCommand.Create(), CrushCompareCommand.Create(), CreateBuildCommand(),
        CreateTreeCommand(),
    };

    private static Command CreateCompileCommand()
    {
        Option<bool> binary = new("--binary") { Description = "Write Ceph's binary format, like 'crushtool -c', instead of text." };
        return new Command("compile", "Validate a CRUSH map and write it in canonical form, with explicit IDs, shadow trees and weights.")
        {
            MapFile, Out, binary,
        }.WithAction(
            (cli, ct) => CrushMapFile.WriteAsync(cli, CrushMapFile.Read(cli.Get(MapFile)), cli.Get(Out), cli.Get(binary), ct));
    }

    private static Command CreateDecompileCommand()
    {
        Option<CrushTextDialect> dialect = new("--dialect")
        {
            Description =
                "Weight format: Any (round-trips exactly), Pacific (3 decimals, like Ceph 16) or Quincy (5 decimals, like later releases).",
        };
        return new Command("decompile", "Write a CRUSH map in the text format of 'crushtool -d'.") { MapFile, Out, dialect }.WithAction(
            (cli, ct) =>
            CrushMapFile.WriteTextAsync(cli, CrushText.Write(CrushMapFile.Read(cli.Get(MapFile)), cli.Get(dialect)), cli.Get(Out), ct));
    }

    private static Command CreateBuildCommand()
    {
        Option<int> count = new("--num-osds") { Description = "Number of OSDs in the generated map.", Required = true, HelpName = "N" };
        Argument<string[]> layers = new("layer")
        {
            Description = "TYPE ALGORITHM SIZE for each layer, lowest first. A size of 0 puts all items in one bucket.",
            Arity = ArgumentArity.OneOrMore,
        };
        return new Command(
            "build", "Build a CRUSH map from layers of buckets, for example: --num-osds 320 node straw2 4 rack straw2 20 root straw2 0.")
        {
            count, layers, Out,
        }.WithAction((cli, ct) =>
        {
            CrushMap map = CrushMapFile.TranslateErrors(() => CrushLayer.Build(cli.Get(count), ParseLayers(cli.Get(layers))));
            return CrushMapFile.WriteAsync(cli, map, cli.Get(Out), binary: false, ct);
        });
    }

    private static Command CreateTreeCommand() =>
        new Command("tree", "Show the bucket hierarchy of a CRUSH map file.") { MapFile }.WithAction((cli, _) =>
    {
        CrushTreeView.Show(cli, CrushMapFile.Read(cli.Get(MapFile)));
        return Task.CompletedTask;
    });

    private static List<CrushLayer> ParseLayers(string[] words)
    {
        if (words.Length % 3 != 0)
        {
            throw new CliException(ErrorCode.Usage, "each layer requires three values: TYPE ALGORITHM SIZE");
        }

        var layers = new List<CrushLayer>();
        foreach (string[] layer in words.Chunk(3))
        {
            BucketAlgorithm algorithm = BucketAlgorithmNames.Find(layer[1])
                ?? throw new CliException(
                    ErrorCode.Usage, $"unknown bucket algorithm '{layer[1]}': expected uniform, list, tree, straw or straw2");
            if (!int.TryParse(layer[2], out int size))
            {
                throw new CliException(ErrorCode.Usage, $"invalid layer size '{layer[2]}': expected an integer");
            }

            layers.Add(new CrushLayer(layer[0], algorithm, size));
        }

        return layers;
    }
}
