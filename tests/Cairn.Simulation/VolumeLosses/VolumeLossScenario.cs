using Cairn.Maps.Commands;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.VolumeLosses;

/// <summary>The definition of a history in which volumes lose data: a cluster with three pools, and its workload.</summary>
/// <param name="Pools">The commands that create the two local pools, and the one that stands for another cluster.</param>
internal sealed record VolumeLossScenario(ClusterOptions Cluster, IReadOnlyList<Command> Pools, int Families)
{
    public const long RemotePool = 3;

    public static IReadOnlyList<long> LocalPools { get; } = [1, 2];

    public static VolumeLossScenario FromSeed(ulong seed)
    {
        var random = new SeededRandom(seed ^ 0x1055);
        bool hasErasure = random.NextBool(0.3);
        ClusterOptions cluster = new()
        {
            OsdCount = hasErasure ? 5 : random.Pick([3, 4]),
            DataShards = hasErasure ? 2 : 0,
            ShardCount = 1,
            ProposeMinUs = 2_000,
            ProposeMaxUs = random.Pick([20_000, 100_000]),
            LateMapShare = random.Pick([0, 0.02, 0.2]),
            ResetShare = random.Pick([0, 0.2]),
            HasClockErrors = false,
            ReportsPgStats = true,
            ReportIntervalUs = 1_000_000,
            Pg = ScenarioGenerator.CreatePgOptions(random) with { RecoveryChunkBytes = 64 << 10 },
        };
        Command[] pools =
        [
            CreatePool("first", random.Pick([2u, 4u]), cluster.DataShards),
            CreatePool("second", random.Pick([1u, 2u, 3u]), random.Pick([0, cluster.DataShards])),
            CreatePool("remote", pgNum: 2, dataShards: 0),
        ];
        return new VolumeLossScenario(cluster, pools, Families: 3);
    }

    /// <summary>Creates a pool that stays active without one of its two copies, and so can lose its latest writes.</summary>
    private static Command CreatePool(string name, uint pgNum, int dataShards)
    {
        int osdsPerCopy = Math.Max(1, dataShards);
        Command command = SimCommands.CreatePool(name, pgNum, size: 2 * osdsPerCopy, minSize: osdsPerCopy);
        command.PoolCreate.Kind = dataShards > 0 ? PoolKind.Erasure : PoolKind.Replicated;
        command.PoolCreate.DataShards = (uint)dataShards;
        return command;
    }
}
