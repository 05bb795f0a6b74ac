using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Grpc.Core;

namespace Cairn.Osd.Admin;

/// <summary>Authorizes admin calls. A client may do what its capabilities allow on all pools, and an OSD may do anything.</summary>
internal static class AdminAuthorizer
{
    public static void RequireAccess(ServerCallContext context, OsdMap map, Access needed)
    {
        EntityName caller = context.GetPeerEntity();
        if (!IsAllowed(context, map, needed))
        {
            throw new RpcException(new Status(
                StatusCode.PermissionDenied,
                $"{caller} has OSD capabilities '{GetCaps(caller, map)}', "
                + $"but this operation requires '{(needed == Access.All ? "allow *" : "allow r")}'"));
        }
    }

    public static bool IsAllowed(ServerCallContext context, OsdMap map, Access needed) =>
        OsdCaps.Parse(GetCaps(context.GetPeerEntity(), map)).AllowsAllObjects(needed);

    private static string GetCaps(EntityName caller, OsdMap map) => caller.IsOsd ? "allow *" : ClientCaps.Get(map, caller.ToString()).Osd;
}
