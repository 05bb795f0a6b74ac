using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Once an OSD has the map in which a key is void or a capability is gone, it neither writes nor reads for that client any more, however
/// long the operation has waited there. What a map allows is worked out here, apart from the product's code for it.
/// </summary>
public sealed class RightsWatch : IChecker
{
    public const string ReadAndWrite = "allow rw pool=sim";
    public const string ReadOnly = "allow r pool=sim";

    private readonly List<Violation> _found = [];

    public IEnumerable<Violation> Check(World world) => _found;

    /// <param name="map">The one that the PG's shard has.</param>
    /// <param name="head">The log's, before the PG was given its input, as the primary.</param>
    internal void OnHandled(World world, OsdMap map, PgCore pg, Eversion head)
    {
        if (map.Auth.IsEmpty || !pg.IsPrimary || !pg.IsActive || pg.Log.Head == head)
        {
            return;
        }

        foreach (LogEntry entry in pg.Log.EntriesAfter(head).Where(static e => e.ChangesObject && e.Request != default))
        {
            SimClient client = world.Clients.First(c => c.Identity == entry.Request.Client);
            if (PromiseAgainst(map, client, isWrite: true) is { } promise)
            {
                _found.Add(new Violation(promise, $"{pg.Whoami} pg {pg.Id} has {map.Epoch}, and wrote {entry} for client.{client.Number}"));
            }
        }
    }

    /// <summary>Judges the answers to reads. That to a write may tell of what was decided under an earlier map.</summary>
    internal void OnAnswer(OsdId by, OsdMap map, SimClient client, OsdOpReply reply)
    {
        if (client.Entity == ClientCaps.Administrator || !client.WaitsToRead(reply.Id))
        {
            return;
        }

        string? promise = PromiseAgainst(map, client, isWrite: false);
        if (promise is null ? reply.Status == OpStatus.PermissionDenied : reply.Status is OpStatus.Ok or OpStatus.NotFound)
        {
            _found.Add(new Violation(
                promise ?? "who may read is not refused",
                $"{by} has {map.Epoch}, and answered the read {reply.Id} of client.{client.Number} with {reply.Status}"));
        }
    }

    /// <returns>The promise that an OSD would break by serving the client; null if the client may.</returns>
    private static string? PromiseAgainst(OsdMap map, SimClient client, bool isWrite)
    {
        if (client.Generation < map.Keys.Generations.GetValueOrDefault(client.Entity))
        {
            return "a key that was taken back opens nothing";
        }

        string? capability = map.Auth.GetValueOrDefault(client.Entity)?.Osd;
        return client.Entity == ClientCaps.Administrator || capability == ReadAndWrite || (capability == ReadOnly && !isWrite)
            ? null
            : "a capability that was taken away opens nothing";
    }
}
