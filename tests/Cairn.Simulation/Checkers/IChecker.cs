using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks a simulated cluster at the end of a run, after faults have ended and clients have finished.
/// </summary>
public interface IChecker
{
    IEnumerable<Violation> Check(SimCluster simCluster);
}
