using System.Text;
using Cairn.Admin;
using Cairn.Admin.Crush;
using Cairn.Cli.Shell;
using Cairn.Crush;
using Cairn.Crush.Binary;
using Cairn.Crush.Mapping;
using Cairn.Crush.Text;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Commands;

/// <summary>`cairn crush`: works on local CRUSH map files without a cluster, like `crushtool`.</summary>
internal static class CrushFileCommands
{
    private const string MapDescription = "CRUSH map file, text or compiled, or - for standard input.";

    public static Parameter<CrushMap> MapFile => Map(LocalPath("map", MapDescription));

    public static Parameter<string> Output => LocalPath("-o --output FILE", "Output file. Default: standard output.");

    private static Parameter<int?> PoolId =>
        Value<int?>(
            "--pool-id ID",
            "Hash this pool ID into each CRUSH input value, to reproduce the PG placement of that pool."
        );

    public static Command Create() =>
        Group(
            "crush",
            "Check, test, compare, build and display CRUSH map files offline.",
            Define(
                "compile",
                "Validate a CRUSH map and write it in canonical form, with explicit IDs, shadow trees and weights.",
                MapFile,
                Output,
                Flag("--binary", "Write Ceph's binary format, like 'crushtool -c', instead of text."),
                WriteAsync
            ),
            Define(
                "decompile",
                "Write a CRUSH map in the text format of 'crushtool -d'.",
                MapFile,
                Output,
                Value<CrushTextDialect>(
                    "--dialect",
                    "Weight format: Any (round-trips exactly), Pacific (3 decimals, like Ceph 16) or Quincy (5 decimals, like later "
                        + "releases)."
                ),
                (cli, map, file, dialect) => WriteTextAsync(cli, CrushText.Write(map, dialect), file)
            ),
            DefineTest(),
            DefineCompare(),
            Define(
                "build",
                "Build a CRUSH map from layers of buckets, for example: --num-osds 320 node straw2 4 rack straw2 20 root straw2 0.",
                Value<int>("--num-osds N", "Number of OSDs in the generated map.").Required(),
                Values(
                    "layer",
                    "TYPE ALGORITHM SIZE for each layer, lowest first. A size of 0 puts all items in one bucket.",
                    static words => words.Chunk(3).Select(ParseLayer).ToArray()
                ),
                Output,
                (cli, count, layers, file) => WriteAsync(cli, CrushLayer.Build(count, layers), file, binary: false)
            ),
            Define("tree", "Show the bucket hierarchy of a CRUSH map file.", MapFile, ShowTree)
        );

    public static Task ShowTree(Invocation cli, CrushMap map) =>
        cli.Show(CrushTreeRow.List(map), static rows =>
            TextTable.Format(">ID|CLASS|>WEIGHT|TYPE NAME", rows, static r =>
                [
                    r.Id,
                    r.Class,
                    $"{r.Weight:0.00000}",
                    new string(' ', 4 * r.Depth) + (r.Id >= 0 ? r.Name : $"{r.Type} {r.Name}"),
                ]
            )
        );

    /// <summary>Writes a map to a file, or to standard output if no file is given.</summary>
    public static async Task WriteAsync(Invocation cli, CrushMap map, string? file, bool binary)
    {
        await using Stream output = new StandardOutput();
        await (
            !binary ? WriteTextAsync(cli, CrushText.Write(map), file)
            : file is not null ? File.WriteAllBytesAsync(file, CrushBinary.Write(map), cli.Token)
            : output.WriteAsync(CrushBinary.Write(map), cli.Token).AsTask()
        );
    }

    private static Task WriteTextAsync(Invocation cli, string text, string? file) =>
        file is null ? cli.Output.WriteAsync(text) : File.WriteAllTextAsync(file, text, cli.Token);

    private static Parameter<CrushMap> Map(Parameter<string> path) => Combine([path], cli =>
        {
            using Stream input = path.Get(cli) == "-" ? Console.OpenStandardInput() : File.OpenRead(path.Get(cli));
            using MemoryStream bytes = new();
            input.CopyTo(bytes);
            try
            {
                return CrushBinary.IsBinary(bytes.ToArray())
                    ? CrushBinary.Read(bytes.ToArray())
                    : CrushText.Read(Encoding.UTF8.GetString(bytes.ToArray()));
            }
            catch (CrushTextException e)
            {
                throw new AdminException(e.Code, $"{path.Get(cli)}:{e.Line}:{e.Column}: {e.Problem}");
            }
        });

    /// <summary>Each weight is clamped to the range 0 to 1 and truncated to 16.16 fixed point.</summary>
    private static Parameter<Dictionary<int, uint>> Weights(string names, string when) =>
        Values(
                $"{names} OSD WEIGHT",
                $"Set the override weight (reweight) of a device{when}. Can be repeated.",
                static words =>
                    words
                        .Chunk(2)
                        .Reverse()
                        .Select(static pair =>
                            pair is [var osd, var weight]
                                ? (ParseOsd(osd), (uint)(Math.Clamp(ParseDecimal(weight), 0, 1) * 0x10000))
                                : throw Invalid("--weight", pair[0], "an OSD and its weight, such as --weight 3 0.5")
                        )
                        .DistinctBy(static w => w.Item1)
                        .ToDictionary()
            )
            .Configure(null, static o =>
                (o.Arity, o.AllowMultipleArgumentsPerToken) = (new ArgumentArity(2, 100_000), true)
            );

    private static CrushLayer ParseLayer(string[] words) =>
        words is not [var type, var algorithm, var size]
            ? throw Usage("each layer requires three values: TYPE ALGORITHM SIZE")
            : new CrushLayer(
                type,
                BucketAlgorithmNames.Find(algorithm)
                    ?? throw Usage(
                        $"unknown bucket algorithm '{algorithm}': expected uniform, list, tree, straw or straw2"
                    ),
                int.TryParse(size, out int count) ? count : throw Invalid("layer size", size, "an integer")
            );

    private static Command DefineTest()
    {
        static Parameter<int?> Number(string usage, string description) => Value<int?>(usage, description);
        Parameter<CrushMap> input = Map(LocalPath("-i --input FILE", MapDescription).Required());
        Parameter<int?> rule = Number("--rule ID", "ID of the rule to test. Default: all rules."),
            minRule = Number("--min-rule ID", "ID of the first rule to test."),
            maxRule = Number("--max-rule ID", "ID of the last rule to test."),
            rep = Number("--num-rep N", "Number of replicas to map."),
            minRep = Number("--min-rep N", "Minimum number of replicas to map."),
            maxRep = Number("--max-rep N", "Maximum number of replicas to map."),
            x = Number("--x X", "Test only this CRUSH input value (x)."),
            minX = Number("--min-x X", "First CRUSH input value (x) to test. Default range: 0 to 1023."),
            maxX = Number("--max-x X", "Last CRUSH input value (x) to test."),
            pool = PoolId;
        Parameter<Dictionary<int, uint>> weights = Weights("--weight -w", "");
        Parameter<bool> mappings = Flag("--show-mappings", "Show the devices that each input value maps to."),
            bad = Flag("--show-bad-mappings", "Show mappings that have fewer devices than requested."),
            statistics = Flag("--show-statistics", "Show the number of mappings of each result size."),
            use = Flag("--show-utilization", "Show the actual and expected utilization of each device."),
            allUse = Flag("--show-utilization-all", "Like --show-utilization, but include devices with zero weight."),
            tries = Flag(
                "--show-choose-tries",
                "Show a histogram of the number of tries that CRUSH needed to choose an item."
            );
        (string Name, Parameter<int?> Option)[] tunables =
        [
            .. CrushTunableNames
                .List(CrushTunables.Optimal)
                .Select(t =>
                    (
                        t.Name,
                        Number($"--set-{t.Name.Replace('_', '-')} N", $"Override the {t.Name} tunable for this run.")
                    )
                ),
        ];
        Parameter[] all =
        [
            input,
            rule,
            minRule,
            maxRule,
            rep,
            minRep,
            maxRep,
            x,
            minX,
            maxX,
            pool,
            weights,
            mappings,
            bad,
            statistics,
            use,
            allUse,
            tries,
        ];
        return Define(
            "test",
            "Test CRUSH rules on a range of input values, with the same options and output as 'crushtool --test'.",
            [.. all, .. tunables.Select(static t => t.Option)],
            cli =>
            {
                CrushMap map = cli.IsJson
                    ? throw Usage("this command does not support JSON output: it prints crushtool's text format")
                    : input.Get(cli);

                // Straw lengths were computed when the map was compiled. As in crushtool, setting the version now does
                // not change them.
                CrushTunables changed = tunables
                    .Where(t => t.Name != "straw_calc_version" && t.Option.Get(cli) is not null)
                    .Aggregate(map.Tunables, (now, t) =>
                        CrushTunableNames.WithValue(now, t.Name, t.Option.Get(cli)!.Value)!
                    );
                CrushTestOptions options = new()
                {
                    MinRule = rule.Get(cli) ?? minRule.Get(cli),
                    MaxRule = rule.Get(cli) ?? maxRule.Get(cli),
                    MinX = x.Get(cli) ?? minX.Get(cli),
                    MaxX = x.Get(cli) ?? maxX.Get(cli),
                    MinRep = rep.Get(cli) ?? minRep.Get(cli),
                    MaxRep = rep.Get(cli) ?? maxRep.Get(cli),
                    PoolId = pool.Get(cli),
                    Weights = weights.Get(cli),
                    ShowMappings = mappings.Get(cli),
                    ShowBadMappings = bad.Get(cli),
                    ShowStatistics = statistics.Get(cli),
                    ShowUtilization = use.Get(cli),
                    ShowUtilizationAll = allUse.Get(cli),
                    ShowChooseTries = tries.Get(cli),
                };
                new CrushTester(
                    changed == map.Tunables ? map : map with { Tunables = changed },
                    options,
                    cli.Output,
                    cli.Error
                ).Run();
                return Task.CompletedTask;
            }
        );
    }

    private static Command DefineCompare()
    {
        Parameter<CrushMap> before = Map(Text("before", "File that contains the current CRUSH map.")),
            after = Map(Text("after", "File that contains the proposed CRUSH map."));
        Parameter<int> rule = Value<int>("--rule ID", "ID of the rule, which must exist in both maps. Default: 0."),
            replicas = Integer("--num-rep N", "Number of replicas to map for each PG. Default: 3.", 3, 1, 1000),
            pgs = Integer("--pgs N", "Number of PGs to map. Default: 32768.", 32768, 1, 10_000_000);
        var (pool, weightsBefore, weightsAfter) = (
            PoolId,
            Weights("--weight-before", " before the change"),
            Weights("--weight-after", " after the change")
        );
        Parameter<long> bytes = Bytes(
                "--bytes",
                "Total data in the cluster, including all replicas. Used to estimate the bytes moved.",
                "0",
                long.MaxValue
            ),
            rate = Bytes(
                "--rate",
                "Recovery throughput in bytes per second. Used to estimate the duration.",
                "0",
                long.MaxValue
            );
        return Define(
            "compare",
            "Estimate the data movement that a CRUSH map change would cause.",
            [before, after, rule, replicas, pgs, pool, weightsBefore, weightsAfter, bytes, rate],
            cli =>
            {
                (CrushMap from, CrushMap to, int id, int? poolId) = (
                    before.Get(cli),
                    after.Get(cli),
                    rule.Get(cli),
                    pool.Get(cli)
                );
                DataMovementEstimate m =
                    !from.Rules.ContainsKey(id) || !to.Rules.ContainsKey(id)
                        ? throw new AdminException(ErrorCode.CrushRuleNotFound, $"rule {id} must exist in both maps")
                        : DataMovementEstimate.Compare(
                            from,
                            CrushTester.BuildWeights(from, weightsBefore.Get(cli)),
                            to,
                            CrushTester.BuildWeights(to, weightsAfter.Get(cli)),
                            id,
                            replicas.Get(cli),
                            Enumerable
                                .Range(0, pgs.Get(cli))
                                .Select(x => poolId is { } p ? CrushHash.Hash((uint)x, (uint)p) : (uint)x)
                                .ToArray()
                        );
                double? moved = bytes.Get(cli) > 0 ? bytes.Get(cli) * m.MovedShare : null;
                return cli.Show(
                    new CrushCompareView(m, (long?)moved, rate.Get(cli) > 0 ? moved / rate.Get(cli) : null),
                    view =>
                        new[]
                        {
                            $"ideal           {m.Ideal * 100:F4}% of the data (the share of weight that is reassigned)",
                            $"moved           {m.MovedShare * 100:F4}% of the replicas ({m.Moved} of {m.Replicas})",
                            $"slots changed   {m.PositionsChangedShare * 100:F4}%",
                            $"PGs affected    {m.InputsTouchedShare * 100:F4}% ({m.InputsTouched} of {m.Inputs})",
                            moved is null ? null : $"data            {moved / (1L << 30):N1} GiB",
                            view.Seconds is { } s
                                ? $"time            {TimeSpan.FromSeconds(Math.Ceiling(s)):c} (days.hours:minutes:seconds)"
                                : null,
                        }.OfType<string>()
                );
            }
        );
    }
}

/// <param name="MovedBytes">Null if the amount of data was not given.</param>
/// <param name="Seconds">Null if the amount of data or the transfer rate was not given.</param>
internal sealed record CrushCompareView(DataMovementEstimate Movement, long? MovedBytes, double? Seconds);
