using System.Globalization;
using Cairn.Maps;
using Cairn.Objects;
using Cairn.Simulation.Checkers;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.Stores;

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

    private readonly List<ObjectGroup> _groups = [];

    /// <summary>
    /// The map and the disk contents of the last check. They are immutable, and compared by reference.
    /// </summary>
    private object?[] _lastSeen = [];
    private Violation? _violation;

    /// <summary>The last time at which the map, a disk or the set of running OSDs changed.</summary>
    public long LastChangeUs { get; private set; }

    /// <summary>Adds acknowledged objects, which are never modified. Those of one PG must be stored together.</summary>
    public void Add(params IEnumerable<ObjectId> objects)
    {
        uint pgNum = simCluster.Options.PgCount;
        uint mask = ObjectHash.GetPgNumMask(pgNum);
        var objectsByPg = objects.GroupBy(id => new PgId(id.Pool, ObjectHash.StableMod(id.Hash, pgNum, mask)));
        foreach (IGrouping<PgId, ObjectId> group in objectsByPg)
        {
            _groups.Add(new ObjectGroup(group.Key, [.. group]));
        }
    }

    /// <summary>Checks every PG, unless nothing has changed since the last call.</summary>
    public void Observe()
    {
        OsdMap map = simCluster.Monitor.Map;
        object?[] seen = [map, .. simCluster.Osds.Select(static o => o.IsRunning ? o.Disk.Store.Content : null)];
        if (seen.SequenceEqual(_lastSeen, ReferenceEqualityComparer.Instance))
        {
            return;
        }

        _lastSeen = seen;
        LastChangeUs = simCluster.Events.NowUs;
        foreach (ObjectGroup group in _groups)
        {
            int complete = simCluster.Osds.Count(osd => osd.IsRunning && map.IsUp(osd.Id) && group.IsStoredOn(osd));
            if (complete < map.Pools[group.Pg.Pool].MinSize)
            {
                _violation ??= new Violation(
                    Property,
                    string.Create(
                        CultureInfo.InvariantCulture,
                        $"after {LastChangeUs / 1e6} s, in {map.Epoch}, only {complete} OSD(s) have "
                            + $"{string.Join(", ", group.Objects)} of pg {group.Pg}"
                    )
                );
            }
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        if (_violation is not null)
        {
            yield return _violation;
        }

        // A PG can stay active on OSDs that it is leaving. It must also have somewhere to go once hosts and replaced
        // disks are back.
        OsdMap map = WithAllOsdsUp(simCluster.Monitor.Map);
        foreach (PgId pg in map.EnumeratePgs())
        {
            int mappedOsds = map.MapPg(pg).Up.Count(static osd => osd.IsValid);
            if (mappedOsds < map.Pools[pg.Pool].MinSize)
            {
                yield return new Violation(Property, $"CRUSH maps pg {pg} to too few OSDs");
            }
        }
    }

    private static OsdMap WithAllOsdsUp(OsdMap map)
    {
        IEnumerable<OsdState?> osds = map.Osds.Select(static osd => osd is null ? null : osd with { Up = true });
        return map with { Osds = [.. osds] };
    }

    /// <summary>Objects of one PG that must be stored together.</summary>
    private readonly record struct ObjectGroup(PgId Pg, List<ObjectId> Objects)
    {
        public bool IsStoredOn(SimOsd osd) =>
            osd.Disk.Store.Content.TryGetValue(Pg, out ModelCollection? replica)
            && Objects.TrueForAll(replica.Objects.ContainsKey);
    }
}
