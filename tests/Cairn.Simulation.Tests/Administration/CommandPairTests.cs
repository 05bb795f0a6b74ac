using Cairn.Simulation.Administration;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Tests.Administration;

public sealed class CommandPairTests
{
    /// <summary>
    /// Consecutive seeds run a pair on the same OSD and on different ones, both at once and staggered.
    /// </summary>
    private const int VariantsPerPair = 4;

    [Fact]
    [Soak]
    public void No_pair_of_concurrent_destructive_commands_leaves_a_PG_below_min_size()
    {
        // Refusing everything would be safe too. Only 'osd destroy' always needs its flag.
        HashSet<string> uncovered =
        [
            .. DestructiveCommand.All.Select(static c =>
                c.Name == "osd destroy" ? $"refused {c.Name}" : $"accepted {c.Name}"
            ),
            "operation Drain Completed",
            "operation Replace Completed",
            "operation Retire Completed",
            "operation RemoveHost Completed",
            "path safety check repeated",
        ];
        for (int round = 0; round < VariantsPerPair; round++)
        {
            SimulationResult[] results = RunOneVariantOfEachPair(round);
            string[] failed =
            [
                .. results
                    .Where(static r => r.Violations.Count > 0)
                    .Select(static r => $"--seed {r.Seed}: {r.Violations[0]}"),
            ];
            Assert.True(failed.Length == 0, $"replay with scripts/soak sim --pairs all\n{string.Join('\n', failed)}");

            uncovered.ExceptWith(
                results.SelectMany(static r => r.Coverage.Counts).Select(static c => $"{c.Kind} {c.Name}")
            );
            if (round + 1 >= VariantsPerPair && uncovered.Count == 0)
            {
                break;
            }
        }

        Assert.Empty(uncovered);
    }

    private static SimulationResult[] RunOneVariantOfEachPair(int round)
    {
        var results = new SimulationResult[CommandPair.CaseCount / VariantsPerPair];
        ParallelOptions options = new() { MaxDegreeOfParallelism = Environment.ProcessorCount };
        Parallel.For(0, results.Length, options, pair =>
        {
            int variant = (pair + round) % VariantsPerPair;
            ulong seed = (ulong)((pair * VariantsPerPair) + variant);
            results[pair] = PairSimulation.Run(seed, CommandPair.FromSeed(seed));
        });
        return results;
    }

    [Theory]
    [InlineData("osd down", "osd down")]
    [InlineData("osd out", "osd out")]
    [InlineData("maintenance enter", "maintenance enter")]
    [InlineData("maintenance enter", "pool set min_size")]
    public void With_the_explicit_flag_a_pair_does_leave_a_PG_below_min_size(string first, string second)
    {
        ClusterOptions cluster = new() { OsdCount = 3, ReportsPgStats = true };
        CommandPair pair = new(cluster, Find(first), 0, Find(second), 1, GapUs: 0, FailedOsd: null);

        Assert.Empty(PairSimulation.Run(1, pair).Violations);
        Assert.Contains(PairSimulation.Run(1, pair with { Force = true }).Violations, static v =>
            v.Property == MinSizeChecker.Property
        );
    }

    private static DestructiveCommand Find(string name) => DestructiveCommand.All.Single(c => c.Name == name);
}
