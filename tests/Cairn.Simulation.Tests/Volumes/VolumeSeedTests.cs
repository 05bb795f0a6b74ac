namespace Cairn.Simulation.Tests.Volumes;

public sealed class VolumeSeedTests
{
    private static readonly ScenarioOverrides VolumesOnly = new() { Volumes = true };

    [Fact]
    public void The_same_seed_gives_the_same_history_of_volumes() => Assert.All<ulong>([1, 2, 3, 4], static seed =>
        {
            var runs = new SimulationResult[2];
            Parallel.For(0, runs.Length, i =>
                runs[i] = Simulation.Run(seed, Scenario.FromSeed(seed, VolumesOnly), traceLines: int.MaxValue)
            );

            Assert.Equal(runs[0].Trace.Lines, runs[1].Trace.Lines);
        });
}
