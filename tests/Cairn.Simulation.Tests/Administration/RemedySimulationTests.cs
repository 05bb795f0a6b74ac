using Cairn.Simulation.Cluster;
using Cairn.Simulation.Remedies;

namespace Cairn.Simulation.Tests.Administration;

public sealed class RemedySimulationTests
{
    private const int Seeds = 12;

    [Fact]
    public void Following_the_remedies_ends_in_HEALTH_OK()
    {
        for (ulong seed = 1; seed <= Seeds; seed++)
        {
            SimulationResult result = RemedySimulation.Run(seed, RemedyScenario.FromSeed(seed));

            string violations = string.Join('\n', result.Violations);
            Assert.True(violations.Length == 0, $"replay with scripts/soak administrator --seed {seed}\n{violations}");
        }
    }

    [Theory]
    [InlineData(0, 2, "nothing was lost")]
    [InlineData(0, 3, "data was lost")]
    [InlineData(2, 1, "nothing was lost")]
    [InlineData(2, 2, "data was lost")]
    public void Data_is_lost_only_with_more_disks_than_the_pool_tolerates(int dataShards, int disks, string outcome)
    {
        ClusterOptions threeHosts = RemedyScenario.FromSeed(1).Cluster with
        {
            OsdCount = 3,
            OsdsPerHost = 1,
            PoolSize = 3,
            DataShards = dataShards,
            StripeUnitBytes = dataShards > 0 ? 64 : 0,
        };
        RemedyScenario scenario = new()
        {
            Cluster = threeHosts,
            Incidents = [.. Enumerable.Repeat(Incident.DiskLoss, disks)],
        };

        SimulationResult result = RemedySimulation.Run(1, scenario);

        Assert.Empty(result.Violations);
        Assert.Contains(("outcome", outcome, 1L), result.Coverage.Counts);
    }

    [Theory]
    [InlineData(10)]
    [InlineData(13)]
    public void A_hasty_administrator_cannot_give_up_a_PG_whose_outdated_replica_is_starting(ulong seed)
    {
        ClusterOptions cluster = RemedyScenario.FromSeed(1).Cluster;
        RemedyScenario scenario = new()
        {
            Cluster = cluster with
            {
                OsdCount = 3,
                OsdsPerHost = 1,
                PoolSize = 2,
                DataShards = 0,
                StripeUnitBytes = 0,
                Pg = cluster.Pg with { MinLogEntries = 1, MaxLogEntries = 1, LogTrimBatch = 1 },
            },
            Incidents = [Incident.StalledBackfill, Incident.DiskLoss],
            IncidentGapMaxUs = 3_000_000,
            AcceptsLossHastily = true,
        };

        SimulationResult result = RemedySimulation.Run(seed, scenario);

        Assert.Empty(result.Violations);
        Assert.Contains(result.Coverage.Counts, static count => count.Name == "a hasty loss accept");
    }

    [Fact]
    public void The_same_seed_gives_the_same_history()
    {
        SimulationResult first = RemedySimulation.Run(3, RemedyScenario.FromSeed(3));
        SimulationResult second = RemedySimulation.Run(3, RemedyScenario.FromSeed(3));

        Assert.Equal(first.Trace.Checksum, second.Trace.Checksum);
    }
}
