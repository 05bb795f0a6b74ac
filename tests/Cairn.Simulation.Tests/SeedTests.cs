using System.Collections.Concurrent;
using Cairn.Simulation.Coverage;

namespace Cairn.Simulation.Tests;

public sealed class SeedTests(SeedTests.SimulationRuns simulationRuns) : IClassFixture<SeedTests.SimulationRuns>
{
    [Fact]
    public void Many_short_runs_violate_no_property() =>
        Assert.True(simulationRuns.Failed.Count == 0, string.Join('\n', simulationRuns.Failed));

    [Fact]
    public void Short_runs_with_buckets_violate_no_property() => RunWithBuckets(seeds: 3);

    [Fact]
    [Soak]
    public void More_runs_with_buckets_violate_no_property() => RunWithBuckets(seeds: 10);

    private static void RunWithBuckets(int seeds) => Assert.All(Enumerable.Range(900_000, seeds), static seed =>
    {
        SimulationResult result = Simulation.Run((ulong)seed, new ScenarioOverrides { Buckets = true });
        Assert.True(result.Violations.Count == 0, $"scripts/soak sim --buckets all --seed {seed}: {string.Join('\n', result.Violations)}");
    });

    [Fact]
    public void Short_runs_with_locks_and_watches_violate_no_property() => RunWithLocksAndWatches(seeds: 8);

    [Fact]
    [Soak]
    public void More_runs_with_locks_and_watches_violate_no_property() => RunWithLocksAndWatches(seeds: 20);

    private static void RunWithLocksAndWatches(int seeds) => Assert.All(Enumerable.Range(900_000, seeds), static seed =>
    {
        SimulationResult result = Simulation.Run((ulong)seed, new ScenarioOverrides { Leases = true });
        Assert.True(result.Violations.Count == 0, $"scripts/soak sim --leases all --seed {seed}: {string.Join('\n', result.Violations)}");
    });

    [Fact]
    public void The_same_runs_cover_every_common_state_and_path()
    {
        TestContext.Current.TestOutputHelper?.WriteLine($"{simulationRuns.Count} histories");
        Assert.Empty(simulationRuns.Uncovered);
    }

    [Fact]
    public void The_same_seed_gives_the_same_trace_even_while_other_runs_are_in_progress()
    {
        ulong[] seeds = [.. Enumerable.Range(1, 100).Select(static s => (ulong)s).Where(s => Scenario.FromSeed(s).Snapshots is not null)];
        Assert.All(seeds.Take(2), static seed =>
        {
            var runs = new SimulationResult[2];
            Parallel.For(0, runs.Length, i => runs[i] = Simulation.Run(seed, Scenario.FromSeed(seed), traceLines: int.MaxValue));
            Assert.Equal(runs[0].Trace.Lines, runs[1].Trace.Lines);
            Assert.Equal(runs[0].Events, runs[1].Events);
        });
    }

    [Fact]
    public void A_different_seed_gives_a_different_run() => Assert.NotEqual(
        Simulation.Run(7, Scenario.FromSeed(7)).Trace.Checksum, Simulation.Run(8, Scenario.FromSeed(8)).Trace.Checksum);

    /// <summary>Runs the simulations once for all tests.</summary>
    public sealed class SimulationRuns
    {
        /// <summary>Different seeds from those of a soak run that starts at 1.</summary>
        private const ulong FirstSeed = 900_000;

        /// <summary>Further batches run only while a common path is not covered. Long campaigns: <c>scripts/soak sim</c>.</summary>
        private const int CountMin = 40;
        private const int CountMax = 220;
        private const int Batch = 10;

        public SimulationRuns()
        {
            var failed = new ConcurrentBag<string>();
            ParallelOptions options = new() { MaxDegreeOfParallelism = Environment.ProcessorCount };
            for (; Count < CountMin || (Count < CountMax && Uncovered.Count > 0); Count += Batch)
            {
                Parallel.For(Count, Count + Batch, options, i =>
                {
                    ulong seed = FirstSeed + (ulong)i;
                    SimulationResult result = Simulation.Run(seed, Scenario.FromSeed(seed));
                    if (result.Violations.Count > 0)
                    {
                        failed.Add($"scripts/soak sim --seed {seed}: {result.Violations[0]}");
                    }

                    lock (Coverage)
                    {
                        Coverage.Add(result.Coverage);
                    }
                });
            }

            Failed = [.. failed.Order(StringComparer.Ordinal)];
        }

        public int Count { get; }

        public IReadOnlyList<string> Uncovered => ExpectedPaths.FindUncovered(Coverage, commonOnly: true);

        public IReadOnlyList<string> Failed { get; }

        public CoverageCounts Coverage { get; } = new();
    }
}
