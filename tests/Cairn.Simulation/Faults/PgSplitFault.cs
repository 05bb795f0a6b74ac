using Cairn.Maps;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>Raises <c>pg_num</c>, and <c>pgp_num</c> some time after it.</summary>
public sealed class PgSplitFault(long meanGapUs, uint pgNumMax) : RepeatedFault(meanGapUs)
{
    public override void Heal(SimCluster simCluster) { }

    protected override void Inject(SimCluster simCluster, SeededRandom random, long untilUs)
    {
        if (!simCluster.Monitor.Map.Pools.TryGetValue(Simulation.PoolId, out Pool? pool))
        {
            return;
        }

        uint more = (uint)random.NextInRange(1, 4);
        simCluster.Monitor.Submit(
            random.NextBool(0.5)
                ? SimCommands.SetPool(pool.Name, "pgp_num", pool.PgNum)
                : SimCommands.SetPool(pool.Name, "pg_num", Math.Max(pool.PgNum, Math.Min(pgNumMax, pool.PgNum + more)))
        );
    }
}
