using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>Checks that removed volumes vanish.</summary>
public sealed class PurgeChecker : IChecker
{
    /// <summary>The namespaces of the volumes that must have been deleted by the end of the run.</summary>
    public List<string> Removed { get; } = [];

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        foreach (string ns in Removed)
        {
            if (simCluster.Monitor.Map.Namespaces.Keys.Any(n => n.Name == ns))
            {
                yield return new Violation("removed volumes are deleted", $"the map still has {ns}");
            }

            foreach (SimOsd osd in simCluster.Osds)
            {
                int left = osd.Disk.Store.Content.Values.Sum(c => c.Objects.Keys.Count(o => o.Namespace == ns));
                if (left > 0)
                {
                    yield return new Violation(
                        "removed volumes are deleted",
                        $"{osd.Id} still has {left} objects of {ns}"
                    );
                }
            }
        }
    }
}
