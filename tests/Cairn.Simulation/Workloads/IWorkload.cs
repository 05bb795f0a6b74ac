using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Workloads;

/// <summary>The client activity during a simulation.</summary>
public interface IWorkload
{
    /// <summary>The violations that were seen during the run. They count even if the run has ended early.</summary>
    IReadOnlyList<Violation> Violations => [];

    /// <summary>Creates what the workload needs before the faults begin.</summary>
    void Prepare(SimCluster simCluster) { }

    /// <param name="untilUs">The time after which no new operations start.</param>
    void Start(SimCluster simCluster, SeededRandom random, long pool, long untilUs);

    /// <summary>Performs the final reads of everything that was accessed.</summary>
    void Finish(SimCluster simCluster, long pool);
}
