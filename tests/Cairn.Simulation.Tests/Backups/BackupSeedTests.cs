using Cairn.Simulation.Backups;

namespace Cairn.Simulation.Tests.Backups;

public sealed class BackupSeedTests
{
    private const int Seeds = 8;

    [Fact]
    public void Every_complete_backup_restores_exactly_or_its_damage_is_reported()
    {
        for (ulong seed = 1; seed <= Seeds; seed++)
        {
            SimulationResult result = BackupSimulation.Run(seed);

            string violations = string.Join('\n', result.Violations);
            Assert.True(
                violations.Length == 0,
                $"replay with scripts/soak sim --backups all --seed {seed}\n{violations}"
            );
            Assert.Contains(result.Coverage.Counts, static count => count.Name == "retained backup");
        }
    }

    [Fact]
    public void The_same_seed_gives_the_same_history()
    {
        SimulationResult first = BackupSimulation.Run(3, traceLines: int.MaxValue);
        SimulationResult second = BackupSimulation.Run(3, traceLines: int.MaxValue);

        Assert.Equal(first.Trace.Lines, second.Trace.Lines);
    }
}
