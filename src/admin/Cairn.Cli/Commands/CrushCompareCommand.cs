using Cairn.Crush;
using Cairn.Crush.Mapping;
using Cairn.Crush.Tools;

namespace Cairn.Cli.Commands;

/// <summary>
/// `cairn crush compare`, which maps the same PGs with two CRUSH maps and counts the replicas that move.
/// </summary>
internal static class CrushCompareCommand
{
    private const long BytesPerGib = 1L << 30;

    private static Parameter<long> TotalBytes =>
        Bytes(
            "--bytes",
            "Total data in the cluster, including all replicas. Used to estimate the bytes moved.",
            "0",
            long.MaxValue
        );

    private static Parameter<long> Rate =>
        Bytes("--rate", "Recovery throughput in bytes per second. Used to estimate the duration.", "0", long.MaxValue);

    public static Command Create() =>
        Define(
            "compare",
            "Estimate the data movement that a CRUSH map change would cause.",
            CrushFileCommands.Map(Text("before", "File that contains the current CRUSH map.")),
            CrushFileCommands.Map(Text("after", "File that contains the proposed CRUSH map.")),
            Mapping(),
            TotalBytes,
            Rate,
            Compare
        );

    /// <summary>Declares the options that select what is mapped with both CRUSH maps, and combines them.</summary>
    private static Parameter<MappingOptions> Mapping()
    {
        var rule = Value<int>("--rule ID", "ID of the rule, which must exist in both maps. Default: 0.");
        var replicas = Integer(
            "--num-rep N",
            "Number of replicas to map for each PG. Default: 3.",
            defaultValue: 3,
            min: 1,
            max: 1000
        );
        var pgs = Integer(
            "--pgs N",
            "Number of PGs to map. Default: 32768.",
            defaultValue: 32768,
            min: 1,
            max: 10_000_000
        );
        var poolId = CrushFileCommands.PoolId;
        var weightsBefore = CrushFileCommands.Weights("--weight-before", " before the change");
        var weightsAfter = CrushFileCommands.Weights("--weight-after", " after the change");

        return Combine([rule, replicas, pgs, poolId, weightsBefore, weightsAfter], cli => new MappingOptions(
            rule.Get(cli),
            replicas.Get(cli),
            pgs.Get(cli),
            poolId.Get(cli),
            weightsBefore.Get(cli),
            weightsAfter.Get(cli)
        ));
    }

    /// <summary>Shows the estimate. The total size and the rate are 0 if the user did not give them.</summary>
    private static Task Compare(
        Invocation cli,
        CrushMap before,
        CrushMap after,
        MappingOptions options,
        long totalBytes,
        long bytesPerSecond
    )
    {
        DataMovementEstimate movement = EstimateMovement(before, after, options);
        double? movedBytes = totalBytes > 0 ? totalBytes * movement.MovedShare : null;
        double? seconds = bytesPerSecond > 0 ? movedBytes / bytesPerSecond : null;

        CrushCompareView view = new(movement, (long?)movedBytes, seconds);
        return cli.Show(view, _ => Format(movement, movedBytes, seconds));
    }

    private static DataMovementEstimate EstimateMovement(CrushMap before, CrushMap after, MappingOptions options)
    {
        int rule = options.Rule;
        if (!before.Rules.ContainsKey(rule) || !after.Rules.ContainsKey(rule))
        {
            throw new AdminException(ErrorCode.CrushRuleNotFound, $"rule {rule} must exist in both maps");
        }

        uint[] weightsBefore = CrushTester.BuildWeights(before, options.WeightsBefore);
        uint[] weightsAfter = CrushTester.BuildWeights(after, options.WeightsAfter);
        uint[] inputs = GetCrushInputs(options.Pgs, options.PoolId);
        return DataMovementEstimate.Compare(before, weightsBefore, after, weightsAfter, rule, options.Replicas, inputs);
    }

    /// <summary>
    /// Returns the CRUSH input value of each PG: its number, hashed with the pool ID if one is given.
    /// </summary>
    private static uint[] GetCrushInputs(int pgCount, int? poolId)
    {
        uint[] inputs = new uint[pgCount];
        for (uint pg = 0; pg < inputs.Length; pg++)
        {
            inputs[pg] = poolId is null ? pg : CrushHash.Hash(pg, (uint)poolId.Value);
        }

        return inputs;
    }

    /// <summary>Formats the estimate. The amount of data and the duration are omitted if they are null.</summary>
    private static IEnumerable<string> Format(DataMovementEstimate movement, double? movedBytes, double? seconds)
    {
        double idealPercent = movement.Ideal * 100;
        double movedPercent = movement.MovedShare * 100;
        double changedPercent = movement.PositionsChangedShare * 100;
        double affectedPercent = movement.InputsTouchedShare * 100;
        List<string> lines =
        [
            $"ideal           {idealPercent:F4}% of the data (the share of weight that is reassigned)",
            $"moved           {movedPercent:F4}% of the replicas ({movement.Moved} of {movement.Replicas})",
            $"slots changed   {changedPercent:F4}%",
            $"PGs affected    {affectedPercent:F4}% ({movement.InputsTouched} of {movement.Inputs})",
        ];

        if (movedBytes is not null)
        {
            lines.Add($"data            {movedBytes / BytesPerGib:N1} GiB");
        }

        if (seconds is not null)
        {
            TimeSpan duration = TimeSpan.FromSeconds(Math.Ceiling(seconds.Value));
            lines.Add($"time            {duration:c} (days.hours:minutes:seconds)");
        }

        return lines;
    }

    /// <summary>The options that determine which PGs are mapped, and how.</summary>
    private sealed record MappingOptions(
        int Rule,
        int Replicas,
        int Pgs,
        int? PoolId,
        Dictionary<int, uint> WeightsBefore,
        Dictionary<int, uint> WeightsAfter
    );
}
