using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;
using Cairn.Simulation.History;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks volume takeovers. After a takeover, nothing from the former writers is applied: their operations took effect earlier or never,
/// which the linearizability search takes into account. If two clients take over from the same owner, one is rejected. Nothing remains of a
/// removed volume.
/// </summary>
public sealed class TakeoverChecker : IChecker
{
    private readonly List<(NamespaceId Id, Epoch Seen, Epoch Epoch)> _accepted = [];

    public List<string> Removed { get; } = [];

    internal void OnAccepted(NamespaceId id, Epoch seen, Epoch epoch) => _accepted.Add((id, seen, epoch));

    /// <param name="epoch">The epoch in which the monitors made it the owner.</param>
    internal void OnTakenOver(SimCluster simCluster, ClientProcess newOwner, NamespaceId id, Epoch epoch)
    {
        simCluster.Coverage.Count("path", "volume taken over");
        simCluster.Trace($"client.{newOwner.Number}: took over {id} in {epoch}");
        foreach (Operation operation in simCluster.Operations.ByObject.Where(o => o.Key.Namespace == id.Name).SelectMany(
            static o => o.Value))
        {
            // This process's own earlier in-flight operations are fenced like those of others.
            if (operation is { IsAnswered: false, Client: >= 0 }
                && operation.Steps.Any(static s => s.IsWrite)
                && (operation.Client == newOwner.Number || IsFormerWriter(simCluster, simCluster.Clients[operation.Client], id, epoch)))
            {
                operation.NotAfterUs = Math.Min(operation.NotAfterUs, simCluster.Events.NowUs);
            }
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster)
    {
        foreach ((NamespaceId id, Epoch seen, Epoch epoch) in _accepted)
        {
            Epoch before = simCluster.Monitor.GetMap(new Epoch(epoch.Value - 1)).Namespaces.GetValueOrDefault(id)?.Generation ?? Epoch.None;
            if (before > seen || _accepted.Count(a => a.Id == id && a.Epoch == epoch) > 1)
            {
                yield return new Violation(
                    "a takeover is based on the current lock state",
                    $"{id} was taken over in {epoch} by a client that had seen epoch {seen}, but it last changed in {before}");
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
                    yield return new Violation("removed volumes are deleted", $"{osd.Id} still has {left} objects of {ns}");
                }
            }
        }
    }

    /// <summary>Whether the client is not a writer in that epoch and has not become one again since.</summary>
    private static bool IsFormerWriter(SimCluster simCluster, ClientProcess client, NamespaceId id, Epoch epoch) =>
        !Enumerable.Range((int)epoch.Value, (int)(simCluster.Monitor.Map.Epoch.Value - epoch.Value) + 1)
            .Any(e => IsWriter(simCluster.Monitor.GetMap(new Epoch((uint)e)), client, id));

    private static bool IsWriter(OsdMap map, ClientProcess client, NamespaceId id) =>
        map.Namespaces.GetValueOrDefault(id)?.Writers.Any(w => w.Incarnation == client.Client.Id) == true;
}
