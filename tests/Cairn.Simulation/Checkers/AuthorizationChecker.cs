using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Namespaces;
using Cairn.Objects;
using Cairn.Objects.Operations;
using Cairn.Pg;
using Cairn.Pg.Log;
using Cairn.Simulation.Clients;
using Cairn.Simulation.Cluster;

namespace Cairn.Simulation.Checkers;

/// <summary>
/// Checks that once an OSD has a map in which a key is revoked or a capability is removed, it no longer reads or writes
/// for that client, however long the operation has been queued. Permissions are computed here independently of the
/// product code.
/// </summary>
public sealed class AuthorizationChecker : IChecker
{
    public const string ReadAndWrite = "allow rw pool=sim";
    public const string ReadOnly = "allow r pool=sim";
    public const string VolumeHost = "profile volume-host";

    private readonly List<Violation> _violations = [];

    public IEnumerable<Violation> Check(SimCluster simCluster) => _violations;

    /// <summary>Checks the client writes that a primary has logged while it handled one input.</summary>
    /// <param name="map">The map of the PG's shard.</param>
    /// <param name="head">The log head before the PG handled its input as the primary.</param>
    internal void OnHandled(SimCluster simCluster, OsdMap map, PgCore pg, Eversion head)
    {
        if (map.Auth.IsEmpty || !pg.IsPrimary || !pg.IsActive || pg.Log.Head == head)
        {
            return;
        }

        foreach (LogEntry entry in pg.Log.GetEntriesAfter(head))
        {
            bool isClientWrite = entry.Kind != LogEntryKind.Noop && entry.Request != default;
            if (!isClientWrite)
            {
                continue;
            }

            ClientProcess client = simCluster.Clients.First(c => c.Client.Id == entry.Request.Client);
            NamespaceId written = new(entry.Object.Pool, entry.Object.Namespace);
            string? property = FindViolatedProperty(map, client, written, isWrite: true);
            if (property is not null)
            {
                _violations.Add(
                    new Violation(
                        property,
                        $"{pg.Whoami} pg {pg.Id} has map {map.Epoch}, but wrote {entry} for client.{client.Number}"
                    )
                );
            }
        }
    }

    /// <summary>
    /// Checks the replies to reads. The reply to a write may reflect a decision made under an earlier map.
    /// </summary>
    internal void OnReply(OsdId osd, OsdMap map, OpArrival request, OsdOpReply reply)
    {
        if (request.Connection is not SimConnection connection)
        {
            return;
        }

        ClientProcess client = connection.Client;
        if (client.Entity == ClientCaps.Administrator || request.Op.IsWrite)
        {
            return;
        }

        string? property = FindViolatedProperty(map, client, GetNamespace(request.Op), isWrite: false);
        bool isAuthorized = property is null;
        bool isWronglyRejected = isAuthorized && reply.Status == OpStatus.PermissionDenied;
        bool isWronglyServed = !isAuthorized && reply.Status is (OpStatus.Ok or OpStatus.NotFound);
        if (isWronglyRejected || isWronglyServed)
        {
            _violations.Add(
                new Violation(
                    property ?? "authorized reads are not rejected",
                    $"{osd} has map {map.Epoch}, but replied to read {reply.Id} "
                        + $"of client.{client.Number} with {reply.Status}"
                )
            );
        }
    }

    private static NamespaceId GetNamespace(OsdOp op)
    {
        string name = op.Object?.Namespace ?? op.Steps[0].Namespaces.FirstOrDefault("");
        return new NamespaceId(op.Pg.Pool, name);
    }

    private static bool IsPublished(OsdMap map, string host, NamespaceId volume, bool isWrite)
    {
        var publications = map.Namespaces.GetValueOrDefault(volume)?.Publications ?? [];
        if (isWrite)
        {
            return publications.Any(p => p.Entity == host && p.Snapshot == 0 && !p.ReadOnly);
        }

        return publications.Any(p => p.Entity == host);
    }

    /// <returns>
    /// The property that an OSD would violate by serving the client, or null if the client is authorized.
    /// </returns>
    private static string? FindViolatedProperty(OsdMap map, ClientProcess client, NamespaceId target, bool isWrite)
    {
        if (client.Credential.Generation < map.Revocations.Generations.GetValueOrDefault(client.Entity))
        {
            return "a revoked key grants no access";
        }

        if (client.Entity == ClientCaps.Administrator)
        {
            return null;
        }

        string? capability = map.Auth.GetValueOrDefault(client.Entity)?.Osd;
        if (capability == VolumeHost)
        {
            return IsPublished(map, client.Entity, target, isWrite) ? null : "a host uses only what is published to it";
        }

        bool isPermitted = capability == ReadAndWrite || (capability == ReadOnly && !isWrite);
        return isPermitted ? null : "a removed capability grants no access";
    }
}
