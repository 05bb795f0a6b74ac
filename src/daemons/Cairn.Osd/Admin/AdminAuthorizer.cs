using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Grpc.Core;

namespace Cairn.Osd.Admin;

/// <summary>
/// Authorizes admin calls. A client may do what its OSD capabilities allow on all pools, and what its role allows. An
/// OSD may do anything.
/// </summary>
internal static class AdminAuthorizer
{
    /// <summary>Rejects the call unless the caller has the needed access to all objects, or has the role.</summary>
    /// <param name="role">The role that is also sufficient, if any.</param>
    /// <returns>The name of the caller, for the log.</returns>
    public static string RequireAccess(ServerCallContext context, OsdMap map, Access needed, Role role)
    {
        EntityName caller = GetCaller(context, map);
        if (!IsAllowed(context, map, needed) && !HasRole(caller, map, role))
        {
            string denial = DescribeDenial(caller, map, needed, role);
            throw new RpcException(new Status(StatusCode.PermissionDenied, denial));
        }

        EntityName peer = context.GetPeerEntity();
        return caller == peer ? caller.ToString() : $"{caller} via {peer}";
    }

    /// <summary>Whether the caller's OSD capabilities allow this access to all objects.</summary>
    public static bool IsAllowed(ServerCallContext context, OsdMap map, Access needed)
    {
        EntityName caller = GetCaller(context, map);
        string caps = GetCaps(caller, map);
        return OsdCaps.Parse(caps).AllowsAllObjects(needed);
    }

    private static bool HasRole(EntityName caller, OsdMap map, Role role)
    {
        string monCaps = ClientCaps.Get(map, caller.ToString()).Mon;
        return MonCaps.Parse(monCaps).Has(role);
    }

    private static string DescribeDenial(EntityName caller, OsdMap map, Access needed, Role role)
    {
        string caps = GetCaps(caller, map);
        string neededCaps = needed == Access.All ? "allow *" : "allow r";
        string denial = $"{caller} has OSD capabilities '{caps}', but this operation requires '{neededCaps}'";
        if (role == Role.None)
        {
            return denial;
        }

        string profile = role == Role.Viewer ? "viewer" : "operator";
        return $"{denial} or the mon capability 'profile {profile}'";
    }

    /// <summary>Returns the entity whose capabilities apply: the peer, or the user that it acts for.</summary>
    private static EntityName GetCaller(ServerCallContext context, OsdMap map)
    {
        EntityName? user = context.GetClaimedUser();
        EntityName peer = context.GetPeerEntity();
        if (user is null)
        {
            return peer;
        }

        string? denial = MonCaps.GetActAsDenial(map, peer.ToString(), user.Value.ToString());
        if (denial is not null)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, denial));
        }

        return user.Value;
    }

    private static string GetCaps(EntityName caller, OsdMap map) =>
        caller.IsOsd ? "allow *" : ClientCaps.Get(map, caller.ToString()).Osd;
}
