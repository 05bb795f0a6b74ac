using Cairn.Maps;
using Cairn.Objects;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Administration;

/// <summary>
/// Checks that no PG is ever below min_size, from the processes and the contents of the disks rather than from any
/// statistics. Counting only OSDs that are running and up, min_size of them must have all of a PG's initial objects,
/// and min_size must have each later one.
/// </summary>
/// <remarks>
/// Later objects are counted one by one, because a PG that is moving writes them only to its new OSDs.
/// </remarks>
public sealed class MinSizeChecker(SimCluster simCluster) : IChecker
{
    public const string Property = "no PG is below min_size";

    private readonly List<(PgId Pg, List<ObjectId> Objects)> _groups = [];
    private object?[] _lastSeen = [];
    private Violation? _violation;

    /// <summary>The last time at which the map, a disk or the set of running OSDs changed.</summary>
    public long LastChangeUs { get; private set; }

    /// <summary>Adds acknowledged objects, which are never modified. Those of one PG must be stored together.</summary>
    public void Add(params IEnumerable<ObjectId> objects)
    {
        uint pgNum = simCluster.Options.PgCount;
        _groups.AddRange(
            objects
                .GroupBy(o => new PgId(o.Pool, ObjectHash.StableMod(o.Hash, pgNum, ObjectHash.GetPgNumMask(pgNum))))
                .Select(static g => (g.Key, g.ToList()))
        );
    }

    public void Observe()
    {
        OsdMap map = simCluster.Monitor.Map;
        object?[] seen = [map, .. simCluster.Osds.Select(static o => o.IsRunning ? o.Disk.Store.Content : null)];
        if (seen.SequenceEqual(_lastSeen, ReferenceEqualityComparer.Instance))
        {
            return;
        }

        (_lastSeen, LastChangeUs) = (seen, simCluster.Events.NowUs);
        foreach ((PgId pg, List<ObjectId> objects) in _groups)
        {
            int complete = simCluster.Osds.Count(o =>
                o.IsRunning
                && map.IsUp(o.Id)
                && o.Disk.Store.Content.TryGetValue(pg, out var replica)
                && objects.TrueForAll(replica.Objects.ContainsKey)
            );
            if (complete < map.Pools[pg.Pool].MinSize)
            {
                _violation ??= new Violation(
                    Property,
                    FormattableString.Invariant(
                        $"after {LastChangeUs / 1e6} s, in {map.Epoch}, only {complete} OSD(s) have {string.Join(", ", objects)} of pg {pg}"
                    )
                );
            }
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        // A PG can stay active on OSDs that it is leaving. It must also have somewhere to go once hosts and replaced
        // disks are back.
        OsdMap map = simCluster.Monitor.Map;
        map = map with { Osds = [.. map.Osds.Select(static o => o is null ? null : o with { Up = true })] };
        IEnumerable<Violation> unplaced = map.EnumeratePgs()
            .Where(pg => map.MapPg(pg).Up.Count(static o => o.IsValid) < map.Pools[pg.Pool].MinSize)
            .Select(static pg => new Violation(Property, $"CRUSH maps pg {pg} to too few OSDs"));
        return _violation is null ? unplaced : unplaced.Prepend(_violation);
    }
}
