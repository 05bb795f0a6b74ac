using Cairn.Maps;
using Cairn.Objects;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that once the cluster is idle, no store has a snapshot clone that no snapshot references, or a whiteout
/// without clones.
/// </summary>
public sealed class SnapshotTrimChecker : IChecker
{
    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        OsdMap map = simCluster.Monitor.Map;
        foreach (SimOsd osd in simCluster.Osds)
        {
            foreach (var (pg, collection) in osd.Disk.Store.Content.Where(c => map.Pools.ContainsKey(c.Key.Pool)))
            {
                foreach (var (id, state) in collection.Objects)
                {
                    if (!IsNeeded(map, id, state))
                    {
                        yield return new Violation(
                            "unreferenced clones and whiteouts are trimmed",
                            $"{osd.Id} pg {pg} still has {id}"
                        );
                    }
                }
            }
        }
    }

    private static bool IsNeeded(OsdMap map, ObjectId id, ModelObject state)
    {
        if (id.Snapshot == ObjectId.Head)
        {
            bool hasClones = state.Older != 0;
            return !state.IsWhiteout || hasClones;
        }

        return map.GetSnapshots(id.Pool, id.Namespace).HasAnyInRange(state.Since, id.Snapshot);
    }
}
