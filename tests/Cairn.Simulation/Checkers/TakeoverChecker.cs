using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that of two clients that take over from the same owner, one is rejected, and that removed volumes vanish.
/// </summary>
public sealed class TakeoverChecker : IChecker
{
    private readonly List<Takeover> _accepted = [];

    /// <summary>The namespaces of the volumes that must have been deleted by the end of the run.</summary>
    public List<string> Removed { get; } = [];

    internal void OnAccepted(NamespaceId id, Epoch seen, Epoch epoch) => _accepted.Add(new Takeover(id, seen, epoch));

    /// <summary>
    /// Forgets a takeover whose lock is broken in the epoch of its grant. That lock appears in no map, so its owner can
    /// never have written.
    /// </summary>
    internal void OnBroken(NamespaceId id, Epoch epoch) => _accepted.RemoveAll(a => a.Id == id && a.Epoch == epoch);

    public IEnumerable<Violation> Check(SimCluster simCluster) =>
        CheckTakeovers(simCluster).Concat(CheckRemovedVolumes(simCluster));

    private IEnumerable<Violation> CheckTakeovers(SimCluster simCluster)
    {
        foreach ((NamespaceId id, Epoch seen, Epoch epoch) in _accepted)
        {
            OsdMap previousMap = simCluster.Monitor.GetMap(new Epoch(epoch.Value - 1));
            Epoch lastChange = previousMap.Namespaces.GetValueOrDefault(id)?.Generation ?? Epoch.None;
            int takeoversInEpoch = _accepted.Count(other => other.Id == id && other.Epoch == epoch);
            if (lastChange > seen || takeoversInEpoch > 1)
            {
                yield return new Violation(
                    "a takeover is based on the current lock state",
                    $"{id} was taken over in {epoch} by a client that had seen epoch {seen}, "
                        + $"but it last changed in {lastChange}"
                );
            }
        }
    }

    private IEnumerable<Violation> CheckRemovedVolumes(SimCluster simCluster)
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

    /// <param name="Id">The volume's namespace.</param>
    /// <param name="Seen">The epoch on which the client based its request.</param>
    /// <param name="Epoch">The epoch in which the monitors granted the lock.</param>
    private readonly record struct Takeover(NamespaceId Id, Epoch Seen, Epoch Epoch);
}
