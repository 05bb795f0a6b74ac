using Cairn.Simulation.Cluster;
using Cairn.Simulation.Randomness;

namespace Cairn.Simulation.Faults;

/// <summary>
/// One kind of fault. It schedules itself in the simulation's event queue, and <see cref="Heal"/> undoes its effects.
/// </summary>
public interface IFault
{
    void Start(SimCluster simCluster, SeededRandom random, long untilUs);

    void Heal(SimCluster simCluster);

    /// <summary>Runs the administrative commands that are needed once the cluster is stable again.</summary>
    void Repair(SimCluster simCluster) { }
}
