using Cairn.Simulation.VolumeLosses;

namespace Cairn.Simulation.Tests.Volumes;

public sealed class VolumeLossSeedTests
{
    private const int Seeds = 3;

    [Fact]
    public void Every_block_is_correct_or_was_named_and_stays_the_same()
    {
        for (ulong seed = 1; seed <= Seeds; seed++)
        {
            SimulationResult result = VolumeLossSimulation.Run(seed);

            string violations = string.Join('\n', result.Violations);
            string replay = $"scripts/soak sim --volume-losses all --seed {seed}";
            Assert.True(violations.Length == 0, $"replay with {replay}\n{violations}");
            Assert.Contains(result.Coverage.Counts, static count => count.Kind == "loss");
        }
    }
}
