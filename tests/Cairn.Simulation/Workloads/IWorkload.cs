using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>The client activity during a simulation.</summary>
public interface IWorkload
{
    /// <param name="untilUs">The time after which no new operations start.</param>
    void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs);

    /// <summary>Performs the final reads of everything that was accessed.</summary>
    void Finish(SimCluster simCluster, long pool);
}
