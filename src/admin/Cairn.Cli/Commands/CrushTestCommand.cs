using Cairn.Crush;
using Cairn.Crush.Text;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Commands;

/// <summary>`cairn crush test`, the equivalent of `crushtool --test`.</summary>
internal static class CrushTestCommand
{
    /// <summary>Defines the command that runs the placement rules of a CRUSH map file, and prints results.</summary>
    public static Command Create()
    {
        Parameter<string> file = LocalPath("-i --input FILE", CrushFileCommands.MapDescription).Required();
        Parameter<CrushMap> input = CrushFileCommands.Map(file);
        Parameter<CrushTestOptions> options = TestOptions();
        Parameter<List<TunableOverride>> overrides = TunableOverrides();

        return Define(
            "test",
            "Test CRUSH rules on a range of input values, with the same options and output as 'crushtool --test'.",
            [input, options, overrides],
            cli => RunAsync(cli, input, options, overrides)
        );
    }

    /// <summary>Runs the test. It reads the values itself, so that JSON is rejected before the map is read.</summary>
    private static Task RunAsync(
        Invocation cli,
        Parameter<CrushMap> input,
        Parameter<CrushTestOptions> options,
        Parameter<List<TunableOverride>> overrides
    )
    {
        if (cli.IsJson)
        {
            throw Usage("this command does not support JSON output: it prints crushtool's text format");
        }

        CrushMap map = ApplyOverrides(input.Get(cli), overrides.Get(cli));
        CrushTester tester = new(map, options.Get(cli), cli.Output, cli.Error);
        tester.Run();
        return Task.CompletedTask;
    }

    /// <summary>Creates the options that select what is mapped, and the flags that select what is printed.</summary>
    private static Parameter<CrushTestOptions> TestOptions()
    {
        Parameter<CrushTestOptions> inputs = InputOptions();
        var mappings = Flag("--show-mappings", "Show the devices that each input value maps to.");
        var badMappings = Flag("--show-bad-mappings", "Show mappings that have fewer devices than requested.");
        var statistics = Flag("--show-statistics", "Show the number of mappings of each result size.");
        var utilization = Flag("--show-utilization", "Show the actual and expected utilization of each device.");
        var utilizationAll = Flag(
            "--show-utilization-all",
            "Like --show-utilization, but include devices with zero weight."
        );
        var chooseTries = Flag(
            "--show-choose-tries",
            "Show a histogram of the number of tries that CRUSH needed to choose an item."
        );

        Parameter[] parts = [inputs, mappings, badMappings, statistics, utilization, utilizationAll, chooseTries];
        return Combine(parts, cli =>
            inputs.Get(cli) with
            {
                ShowMappings = mappings.Get(cli),
                ShowBadMappings = badMappings.Get(cli),
                ShowStatistics = statistics.Get(cli),
                ShowUtilization = utilization.Get(cli),
                ShowUtilizationAll = utilizationAll.Get(cli),
                ShowChooseTries = chooseTries.Get(cli),
            }
        );
    }

    /// <summary>Creates the options that select what is mapped. A single value takes precedence over a range.</summary>
    private static Parameter<CrushTestOptions> InputOptions()
    {
        var rule = Value<int?>("--rule ID", "ID of the rule to test. Default: all rules.");
        var minRule = Value<int?>("--min-rule ID", "ID of the first rule to test.");
        var maxRule = Value<int?>("--max-rule ID", "ID of the last rule to test.");
        var numRep = Value<int?>("--num-rep N", "Number of replicas to map.");
        var minRep = Value<int?>("--min-rep N", "Minimum number of replicas to map.");
        var maxRep = Value<int?>("--max-rep N", "Maximum number of replicas to map.");
        var x = Value<int?>("--x X", "Test only this CRUSH input value (x).");
        var minX = Value<int?>("--min-x X", "First CRUSH input value (x) to test. Default range: 0 to 1023.");
        var maxX = Value<int?>("--max-x X", "Last CRUSH input value (x) to test.");
        var poolId = CrushFileCommands.PoolId;
        var weights = CrushFileCommands.Weights("--weight -w", when: "");

        Parameter[] parts = [rule, minRule, maxRule, numRep, minRep, maxRep, x, minX, maxX, poolId, weights];
        return Combine(parts, cli => new CrushTestOptions
        {
            MinRule = rule.Get(cli) ?? minRule.Get(cli),
            MaxRule = rule.Get(cli) ?? maxRule.Get(cli),
            MinX = x.Get(cli) ?? minX.Get(cli),
            MaxX = x.Get(cli) ?? maxX.Get(cli),
            MinRep = numRep.Get(cli) ?? minRep.Get(cli),
            MaxRep = numRep.Get(cli) ?? maxRep.Get(cli),
            PoolId = poolId.Get(cli),
            Weights = weights.Get(cli),
        });
    }

    /// <summary>Creates one option for each tunable, such as --set-choose-total-tries.</summary>
    private static Parameter<List<TunableOverride>> TunableOverrides()
    {
        List<Parameter<TunableOverride>> options = [];
        foreach ((string name, _) in CrushTunableNames.List(CrushTunables.Optimal))
        {
            string usage = $"--set-{name.Replace('_', '-')} N";
            Parameter<int?> value = Value<int?>(usage, $"Override the {name} tunable for this run.");
            options.Add(Combine([value], cli => new TunableOverride(name, value.Get(cli))));
        }

        return Combine([.. options], cli => options.ConvertAll(option => option.Get(cli)));
    }

    private static CrushMap ApplyOverrides(CrushMap map, List<TunableOverride> overrides)
    {
        CrushTunables tunables = map.Tunables;
        foreach ((string name, int? value) in overrides)
        {
            // Straw lengths were computed when the map was compiled. As in crushtool, setting the version now does not
            // change them.
            if (value is not null && name != "straw_calc_version")
            {
                tunables = CrushTunableNames.WithValue(tunables, name, value.Value)!;
            }
        }

        return tunables == map.Tunables ? map : map with { Tunables = tunables };
    }

    /// <summary>The value that the command line gives to a tunable, or null if it gives none.</summary>
    private sealed record TunableOverride(string Name, int? Value);
}
