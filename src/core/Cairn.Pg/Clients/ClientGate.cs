using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Objects.Operations;

namespace Cairn.Pg.Clients;

/// <summary>
/// Whether a client may have done what it asks for: the blocklist, its certificate, its capabilities, and who may write the namespace,
/// as the map has them. The shell asks when an operation arrives; the PG asks again when it carries it out, since what had to wait may
/// have been forbidden meanwhile: whoever takes over a disk relies on it.
/// </summary>
public static class ClientGate
{
    /// <returns>The refusal, or null if the operation is allowed.</returns>
    public static OsdOpReply? Refusal(OsdMap map, ClientRights by, OsdOp op)
    {
        if (by.IsBanned(map, op.Id.Client))
        {
            return Refuse(op, OpStatus.Blocklisted, $"{by.Entity} is on the blocklist");
        }

        if (by.RevocationIn(map) is { } revocation)
        {
            return Refuse(op, OpStatus.PermissionDenied, revocation);
        }

        Access needed = Needed(op);
        return NotPermitted(map, by, op, needed)
            ?? (needed.HasFlag(Access.Write) && op.Object is { } written
                && map.FenceAgainst(op.Pg.Pool, written.Namespace, by.Entity, op.Id.Client, op.BegunIn) is { } fence
                ? Refuse(op, OpStatus.Fenced, fence)
                : null);
    }

    private static OsdOpReply? NotPermitted(OsdMap map, ClientRights by, OsdOp op, Access needed)
    {
        OsdCaps caps = by.CapsIn(map);
        if (caps.AllowsEverywhere(needed) || !map.Pools.TryGetValue(op.Pg.Pool, out Pool? pool))
        {
            return null;
        }

        // A request can name an object in a different pool than its PG. No capability for a single pool allows that.
        bool isAllowed = op.Object is { } target
            ? target.Pool == op.Pg.Pool && caps.Allows(needed, pool.Name, target.Namespace, target.Name)
            : AllowsOnPg(caps, needed, pool.Name, op.Steps.Count > 0 ? op.Steps[0].Namespaces : []);
        return isAllowed
            ? null
            : Refuse(
                op,
                OpStatus.PermissionDenied,
                $"{by.Entity} may not {Verb(needed)} there: its capability is osd '{ClientCaps.Of(map, by.Entity).Osd}'");
    }

    private static bool AllowsOnPg(OsdCaps caps, Access needed, string pool, IReadOnlyList<string> namespaces) =>
        namespaces.Count == 0 ? caps.Allows(needed, pool, null, null) : namespaces.All(ns => caps.Allows(needed, pool, ns, null));

    private static Access Needed(OsdOp op)
    {
        Access needed = Access.None;
        for (int i = 0; i < op.Steps.Count; i++)
        {
            needed |= op.Steps[i].Needs;
        }

        return needed;
    }

    private static string Verb(Access needed) => needed switch
    {
        Access.Read => "read",
        Access.Write => "write",
        _ => "read and write",
    };

    private static OsdOpReply Refuse(OsdOp op, OpStatus status, string message) => new(op.Id, status, default, [], message);
}
