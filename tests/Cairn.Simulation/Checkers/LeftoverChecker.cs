using Cairn.Maps;
using Cairn.Objects;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>When all is quiet, no store keeps an older state that no snapshot shows, nor the mark of an object without any.</summary>
public sealed class LeftoverChecker : IChecker
{
    public IEnumerable<Violation> Check(World world)
    {
        OsdMap map = world.Monitor.Map;
        foreach (SimOsd osd in world.Osds)
        {
            foreach (var (pg, collection) in osd.Disk.Store.Content.Where(c => map.Pools.ContainsKey(c.Key.Pool)))
            {
                foreach (var (id, state) in collection.Objects)
                {
                    bool isShown = id.Snapshot == ObjectId.Head
                        ? !state.IsGone || state.Older != 0
                        : map.SnapshotsOf(id.Pool, id.Namespace).HasWithin(state.Since, id.Snapshot);
                    if (!isShown)
                    {
                        yield return new Violation("nothing lives on but what snapshots show", $"{osd.Id} pg {pg} still has {id}");
                    }
                }
            }
        }
    }
}
