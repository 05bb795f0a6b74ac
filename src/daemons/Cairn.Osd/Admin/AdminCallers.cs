using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Grpc.Core;

namespace Cairn.Osd.Admin;

/// <summary>Authorizes admin calls. A client may do what its capabilities allow on all pools, and an OSD may do anything.</summary>
internal static class AdminCallers
{
    public static void Require(ServerCallContext context, OsdMap map, Access needed)
    {
        EntityName caller = context.GetPeerEntity();
        if (!May(context, map, needed))
        {
            throw new RpcException(new Status(
                StatusCode.PermissionDenied,
                $"{caller} has osd '{CapsOf(caller, map)}': this needs '{(needed == Access.All ? "allow *" : "allow r")}'"));
        }
    }

    public static bool May(ServerCallContext context, OsdMap map, Access needed) =>
        OsdCaps.Parse(CapsOf(context.GetPeerEntity(), map)).AllowsEverywhere(needed);

    private static string CapsOf(EntityName caller, OsdMap map) => caller.IsOsd ? "allow *" : ClientCaps.Of(map, caller.ToString()).Osd;
}
