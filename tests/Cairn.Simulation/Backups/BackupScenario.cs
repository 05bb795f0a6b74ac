using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Backups;

/// <summary>What stays the same during one history of backups.</summary>
/// <param name="Rule">The retention rule of the policy.</param>
/// <param name="HasRacingWriters">Whether two backups can run at once, as if the lock had failed.</param>
/// <param name="KillShare">The fraction of the commands whose process is killed.</param>
internal sealed record BackupScenario(
    int Volumes,
    int Rounds,
    string Rule,
    IReadOnlyList<TargetFault> Faults,
    bool HasRacingWriters,
    double KillShare,
    bool IsEncrypted,
    bool HasClusterFaults
)
{
    public ClusterOptions Cluster =>
        new()
        {
            OsdCount = HasClusterFaults ? 3 : 1,
            ShardCount = 1,
            ProposeMinUs = 1000,
            ProposeMaxUs = 5000,
            LateMapShare = 0,
            LateCopyShare = 0,
        };

    public static BackupScenario Create(SeededRandom random) =>
        new(
            Volumes: random.Pick([1, 1, 2, 2, 3]),
            Rounds: (int)random.NextInRange(8, 20),
            Rule: random.Pick(["10s=1", "10s=1", "10s=2"]),
            Faults: random.PickSome(Enum.GetValues<TargetFault>(), random.Pick([0.3, 0.5, 0.8])),
            HasRacingWriters: random.NextBool(0.25),
            KillShare: random.Pick([0, 0.15, 0.4]),
            IsEncrypted: random.NextBool(0.2),
            HasClusterFaults: random.NextBool(0.05)
        );
}
