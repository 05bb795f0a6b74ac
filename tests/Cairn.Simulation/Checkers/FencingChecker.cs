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

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    /// <summary>Checks the client writes that a primary has logged while it handled one input.</summary>
    /// <param name="map">The map of the PG's shard.</param>
    /// <param name="head">The log head before the PG handled its input as the primary.</param>
    internal void OnHandled(SimCluster simCluster, OsdMap map, PgCore pg, Eversion head)
    {
        bool fencesNoClient = map.Blocklist.IsEmpty && map.Namespaces.IsEmpty;
        if (fencesNoClient || !pg.IsPrimary || !pg.IsActive || pg.Log.Head == head)
        {
            return;
        }

        foreach (LogEntry entry in pg.Log.GetEntriesAfter(head))
        {
            bool isClientWrite = entry.Kind != LogEntryKind.Noop && entry.Request != default;
            if (isClientWrite)
            {
                ClientProcess client = simCluster.Clients.First(c => c.Client.Id == entry.Request.Client);
                CheckWrite(map, pg, entry, client);
            }
        }
    }

    private void CheckWrite(OsdMap map, PgCore pg, LogEntry entry, ClientProcess client)
    {
        if (map.Blocklist.ContainsKey(client.BlocklistKey))
        {
            _violations.Add(
                new Violation(
                    "a blocklisted client cannot write",
                    $"{pg.Whoami} pg {pg.Id} has map {map.Epoch}, which blocklists {client.BlocklistKey}, "
                        + $"but wrote {entry}"
                )
            );
        }

        if (VolumeNamespace.IsVolume(entry.Object.Namespace) && !IsWriter(map, entry.Object, client))
        {
            _violations.Add(
                new Violation(
                    "only the lock owner can write to a volume",
                    $"{pg.Whoami} pg {pg.Id} has map {map.Epoch}, in which client.{client.Number} is not a writer, "
                        + $"but wrote {entry}"
                )
            );
        }
    }

    /// <summary>Whether the map lists the client as a writer of the object's namespace.</summary>
    private static bool IsWriter(OsdMap map, ObjectId id, ClientProcess client)
    {
        NamespaceState? state = map.FindNamespace(id.Pool, id.Namespace);
        return state is not null && state.Writers.Any(writer => writer.Incarnation == client.Client.Id);
    }
}
