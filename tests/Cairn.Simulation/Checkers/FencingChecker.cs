using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that once an OSD has a map in which a client is blocklisted, or has lost a volume's lock, it applies no more
/// of that client's writes. A client that takes over a volume relies on this.
/// </summary>
public sealed class FencingChecker : IChecker
{
    private readonly List<Violation> _violations = [];

    /// <param name="map">The map of the PG's shard.</param>
    /// <param name="head">The log head before the PG handled its input as the primary.</param>
    internal void OnHandled(SimCluster simCluster, OsdMap map, PgCore pg, Eversion head)
    {
        if ((map.Blocklist.IsEmpty && map.Namespaces.IsEmpty) || !pg.IsPrimary || !pg.IsActive || pg.Log.Head == head)
        {
            return;
        }

        foreach (LogEntry entry in pg.Log.GetEntriesAfter(head).Where(e => e.ChangesObject && e.Request != default))
        {
            ClientProcess client = simCluster.Clients.First(c => c.Client.Id == entry.Request.Client);
            if (map.Blocklist.ContainsKey(client.BlocklistKey))
            {
                _violations.Add(
                    new Violation(
                        "a blocklisted client cannot write",
                        $"{pg.Whoami} pg {pg.Id} has map {map.Epoch}, which blocklists {client.BlocklistKey}, but wrote {entry}"
                    )
                );
            }

            NamespaceState? state = map.FindNamespace(entry.Object.Pool, entry.Object.Namespace);
            if (
                VolumeNamespace.IsVolume(entry.Object.Namespace)
                && state?.Writers.Any(w => w.Incarnation == client.Client.Id) != true
            )
            {
                _violations.Add(
                    new Violation(
                        "only the lock owner can write to a volume",
                        $"{pg.Whoami} pg {pg.Id} has map {map.Epoch}, in which client.{client.Number} is not a writer, but wrote {entry}"
                    )
                );
            }
        }
    }

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;
}
