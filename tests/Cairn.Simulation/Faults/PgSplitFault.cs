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

        uint addedPgs = (uint)random.NextInRange(1, 4);
        bool raisesPgpNum = random.NextBool(0.5);
        if (raisesPgpNum)
        {
            simCluster.Monitor.Submit(SimCommands.SetPool(pool.Name, "pgp_num", pool.PgNum));
            return;
        }

        // The pool may already have more PGs than this fault's limit, in which case it keeps them.
        uint wantedPgNum = Math.Min(pgNumMax, pool.PgNum + addedPgs);
        uint pgNum = Math.Max(pool.PgNum, wantedPgNum);
        simCluster.Monitor.Submit(SimCommands.SetPool(pool.Name, "pg_num", pgNum));
    }
}
