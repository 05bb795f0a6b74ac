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
    /// <param name="role">The role that is also sufficient, if any.</param>
    /// <returns>The name of the caller, for the log.</returns>
    public static string RequireAccess(ServerCallContext context, OsdMap map, Access needed, Role role)
    {
        EntityName caller = GetCaller(context, map);
        if (!IsAllowed(context, map, needed) && !MonCaps.Parse(ClientCaps.Get(map, caller.ToString()).Mon).Has(role))
        {
            throw new RpcException(
                new Status(
                    StatusCode.PermissionDenied,
                    $"{caller} has OSD capabilities '{GetCaps(caller, map)}', "
                        + $"but this operation requires '{(needed == Access.All ? "allow *" : "allow r")}'"
                        + (
                            role == Role.None
                                ? ""
                                : $" or the mon capability 'profile {(role == Role.Viewer ? "viewer" : "operator")}'"
                        )
                )
            );
        }

        return caller == context.GetPeerEntity() ? caller.ToString() : $"{caller} via {context.GetPeerEntity()}";
    }

    public static bool IsAllowed(ServerCallContext context, OsdMap map, Access needed) =>
        OsdCaps.Parse(GetCaps(GetCaller(context, map), map)).AllowsAllObjects(needed);

    /// <summary>Returns the entity whose capabilities apply: the peer, or the user that it acts for.</summary>
    private static EntityName GetCaller(ServerCallContext context, OsdMap map) =>
        context.GetClaimedUser() is not { } user ? context.GetPeerEntity()
        : MonCaps.GetActAsDenial(map, context.GetPeerEntity().ToString(), user.ToString()) is { } denial
            ? throw new RpcException(new Status(StatusCode.PermissionDenied, denial))
        : user;

    private static string GetCaps(EntityName caller, OsdMap map) =>
        caller.IsOsd ? "allow *" : ClientCaps.Get(map, caller.ToString()).Osd;
}
