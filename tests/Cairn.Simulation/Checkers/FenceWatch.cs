using Cairn.Maps;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Once an OSD has the map in which a client is banned, or others write a volume, it carries out no more of that client's writes: whoever
/// takes over a disk relies on it.
/// </summary>
public sealed class FenceWatch : IChecker
{
    private readonly List<Violation> _found = [];

    /// <param name="map">The one that the PG's shard has.</param>
    /// <param name="head">The log's, before the PG was given its input, as the primary.</param>
    internal void OnHandled(World world, OsdMap map, PgCore pg, Eversion head)
    {
        if ((map.Blocklist.IsEmpty && map.Namespaces.IsEmpty) || !pg.IsPrimary || !pg.IsActive || pg.Log.Head == head)
        {
            return;
        }

        foreach (LogEntry entry in pg.Log.EntriesAfter(head).Where(e => e.ChangesObject && e.Request != default))
        {
            SimClient client = world.Clients.First(c => c.Identity == entry.Request.Client);
            if (map.Blocklist.ContainsKey(client.BanKey))
            {
                _found.Add(new Violation(
                    "a banned client writes nothing",
                    $"{pg.Whoami} pg {pg.Id} has {map.Epoch}, which bans {client.BanKey}, and wrote {entry}"));
            }

            NamespaceState? state = map.FindNamespace(entry.Object.Pool, entry.Object.Namespace);
            if (VolumeNamespace.IsOne(entry.Object.Namespace) && state?.Writers.Any(w => w.Incarnation == client.Identity) != true)
            {
                _found.Add(new Violation(
                    "who does not hold a volume writes nothing",
                    $"{pg.Whoami} pg {pg.Id} has {map.Epoch}, in which client.{client.Number} does not write, and wrote {entry}"));
            }
        }
    }

    public IEnumerable<Violation> Check(World world) => _found;
}
