using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that of two clients that take over from the same owner, one is rejected, and that removed volumes vanish.
/// </summary>
public sealed class TakeoverChecker : IChecker
{
    private readonly List<(NamespaceId Id, Epoch Seen, Epoch Epoch)> _accepted = [];

    public List<string> Removed { get; } = [];

    internal void OnAccepted(NamespaceId id, Epoch seen, Epoch epoch) => _accepted.Add((id, seen, epoch));

    /// <summary>
    /// A lock that is broken in the epoch of its grant appears in no map, so its owner can never have written.
    /// </summary>
    internal void OnBroken(NamespaceId id, Epoch epoch) => _accepted.RemoveAll(a => a.Id == id && a.Epoch == epoch);

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        foreach ((NamespaceId id, Epoch seen, Epoch epoch) in _accepted)
        {
            Epoch before = simCluster
                .Monitor.GetMap(new Epoch(epoch.Value - 1))
                .Namespaces.GetValueOrDefault(id)
                ?.Generation
                ?? Epoch.None;
            if (before > seen || _accepted.Count(a => a.Id == id && a.Epoch == epoch) > 1)
            {
                yield return new Violation(
                    "a takeover is based on the current lock state",
                    $"{id} was taken over in {epoch} by a client that had seen epoch {seen}, but it last changed in {before}"
                );
            }
        }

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
