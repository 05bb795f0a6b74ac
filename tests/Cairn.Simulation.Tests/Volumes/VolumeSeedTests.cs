namespace Cairn.Simulation.Tests.Volumes;

public sealed class VolumeSeedTests
{
    private static readonly ScenarioOverrides VolumesOnly = new() { Volumes = true };

    [Fact]
    [Soak]
    public void The_same_seed_gives_the_same_history_of_volumes() => Assert.All<ulong>([1, 2, 3, 4], static seed =>
        {
            var runs = new SimulationResult[2];
            Parallel.For(0, runs.Length, i =>
                runs[i] = Simulation.Run(seed, Scenario.FromSeed(seed, VolumesOnly), traceLines: int.MaxValue)
            );

            Assert.Equal(runs[0].Trace.Lines, runs[1].Trace.Lines);
        });

    [Theory]
    [Soak]
    [InlineData("Restore")]
    [InlineData("Copy")]
    [InlineData("Move")]
    public void In_some_run_a_worker_completes_an_operation_from_a_checkpoint(string kind)
    {
        const ulong RunsMax = 500;
        ScenarioOverrides scenarios = kind == "Move" ? new() { Attachments = true } : VolumesOnly;
        string path = $"worker completed {kind} from the middle";
        for (ulong seed = 1; seed <= RunsMax; seed++)
        {
            SimulationResult result = Simulation.Run(seed, scenarios);
            Assert.Empty(result.Violations);
            if (result.Coverage.Counts.Any(count => count.Name == path))
            {
                return;
            }
        }

        Assert.Fail($"no run has counted '{path}'");
    }
}
