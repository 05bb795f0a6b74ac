using System.Collections.Concurrent;
using Cairn.Simulation.Attachments;
using Cairn.Simulation.Coverage;
using Cairn.Simulation.Faults;

namespace Cairn.Simulation.Tests;

public sealed class SeedTests
{
    /// <summary>Different seeds from those of a soak run that starts at 1.</summary>
    private const ulong FirstSeed = 900_000;

    [Fact]
    public void Many_short_runs_violate_no_property() => RunSeeds(FirstSeed, count: 40, new CoverageCounts());

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void Short_runs_with_slow_OSDs_violate_no_property(bool isErasureCoded) =>
        RunWithSlowOsds(isErasureCoded, count: 4);

    [Theory]
    [Soak]
    [InlineData(false)]
    [InlineData(true)]
    public void More_runs_with_slow_OSDs_violate_no_property(bool isErasureCoded) =>
        RunWithSlowOsds(isErasureCoded, count: 50);

    [Fact]
    public void Short_runs_with_bad_blocks_violate_no_property()
    {
        ScenarioOverrides kind = new()
        {
            Erasure = true,
            Volumes = false,
            Disaster = false,
            Seconds = 20,
            Faults = ["BadBlocksFault", "DiskLossFault", "OsdAdminFault"],
        };

        CoverageCounts coverage = RunScenarios(kind, count: 3);

        Assert.Contains("all stripes are repaired", coverage.Counts.Select(static count => count.Name));
    }

    [Fact]
    public void Short_runs_with_buckets_violate_no_property() => RunScenarios(new() { Buckets = true }, count: 3);

    [Fact]
    [Soak]
    public void More_runs_with_buckets_violate_no_property() => RunScenarios(new() { Buckets = true }, count: 10);

    [Fact]
    public void Short_runs_with_buckets_and_permanent_losses_violate_no_property() =>
        RunScenarios(new() { Buckets = true, Disaster = true }, count: 3);

    [Fact]
    [Soak]
    public void More_runs_with_buckets_and_permanent_losses_violate_no_property() =>
        RunScenarios(new() { Buckets = true, Disaster = true }, count: 20);

    [Fact]
    public void Short_runs_with_locks_and_watches_violate_no_property() =>
        RunScenarios(new() { Leases = true }, count: 8);

    [Fact]
    [Soak]
    public void More_runs_with_locks_and_watches_violate_no_property() =>
        RunScenarios(new() { Leases = true }, count: 20);

    [Fact]
    public void Short_runs_with_moves_mirrors_and_publications_violate_no_property() =>
        RunScenarios(new() { Attachments = true }, count: 6);

    [Fact]
    [Soak]
    public void More_runs_with_moves_mirrors_and_publications_violate_no_property()
    {
        CoverageCounts coverage = RunScenarios(new() { Attachments = true }, count: 100);

        // A run in which every command is refused would violate nothing.
        string[] reached = [.. coverage.Counts.Select(static count => count.Name)];
        Assert.All(Enum.GetValues<DiskCommand>(), command => Assert.Contains($"{command} completed", reached));
        Assert.All(["client.admin", "client.node0"], entity => Assert.Contains($"{entity} has written", reached));
        Assert.All(["Process", "Named", "Unnamed", "Device"], kind =>
            Assert.Contains($"{kind} guest resumed", reached)
        );
        Assert.Contains("lock handed over", reached);
    }

    [Fact]
    [Soak]
    public void Short_runs_cover_every_common_state_and_path()
    {
        const int Batch = 10;
        const int RunsMax = 220;
        var coverage = new CoverageCounts();
        for (ulong runs = 0; runs < RunsMax && FindUncovered().Count > 0; runs += Batch)
        {
            RunSeeds(FirstSeed + runs, Batch, coverage);
        }

        Assert.Empty(FindUncovered());

        IReadOnlyList<string> FindUncovered() => ExpectedPaths.FindUncovered(coverage, commonOnly: true);
    }

    [Fact]
    [Soak]
    public void The_same_seed_gives_the_same_trace_even_while_other_runs_are_in_progress()
    {
        ulong[] seeds =
        [
            .. Enumerable
                .Range(1, 100)
                .Select(static s => (ulong)s)
                .Where(s => Scenario.FromSeed(s).Snapshots is not null),
        ];
        Assert.All(seeds.Take(2), static seed =>
        {
            var runs = new SimulationResult[2];
            Parallel.For(0, runs.Length, i =>
                runs[i] = Simulation.Run(seed, Scenario.FromSeed(seed), traceLines: int.MaxValue)
            );
            Assert.Equal(runs[0].Trace.Lines, runs[1].Trace.Lines);
            Assert.Equal(runs[0].Events, runs[1].Events);
        });
    }

    [Fact]
    public void A_different_seed_gives_a_different_run() =>
        Assert.NotEqual(
            Simulation.Run(7, Scenario.FromSeed(7)).Trace.Checksum,
            Simulation.Run(8, Scenario.FromSeed(8)).Trace.Checksum
        );

    private static void RunSeeds(ulong firstSeed, int count, CoverageCounts coverage)
    {
        var failed = new ConcurrentBag<string>();
        ParallelOptions options = new() { MaxDegreeOfParallelism = Environment.ProcessorCount };
        Parallel.For(0, count, options, i =>
        {
            ulong seed = firstSeed + (ulong)i;
            SimulationResult result = Simulation.Run(seed, Scenario.FromSeed(seed));
            if (result.Violations.Count > 0)
            {
                failed.Add($"scripts/soak sim --seed {seed}: {result.Violations[0]}");
            }

            lock (coverage)
            {
                coverage.Add(result.Coverage);
            }
        });

        Assert.True(failed.IsEmpty, string.Join(Environment.NewLine, failed.Order(StringComparer.Ordinal)));
    }

    private static CoverageCounts RunScenarios(ScenarioOverrides kind, ulong count)
    {
        CoverageCounts coverage = new();
        for (ulong seed = FirstSeed; seed < FirstSeed + count; seed++)
        {
            SimulationResult result = Simulation.Run(seed, kind);
            Assert.True(
                result.Violations.Count == 0,
                $"scripts/soak sim --seed {seed}{kind}: {string.Join('\n', result.Violations)}"
            );
            coverage.Add(result.Coverage);
        }

        return coverage;
    }

    private static void RunWithSlowOsds(bool isErasureCoded, ulong count)
    {
        ScenarioOverrides overrides = new()
        {
            Erasure = isErasureCoded,
            Disaster = false,
            Volumes = false,
            Seconds = 15,
        };
        for (ulong seed = FirstSeed; seed < FirstSeed + count; seed++)
        {
            Scenario scenario = Scenario.FromSeed(seed, overrides);
            scenario = scenario with { Faults = [.. scenario.Faults, new SlowOsdFault(meanGapUs: 500_000)] };

            SimulationResult result = Simulation.Run(seed, scenario);

            Assert.True(result.Violations.Count == 0, $"seed {seed}: {string.Join('\n', result.Violations)}");
        }
    }
}
