using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Osd.Admin;

/// <summary>Authorizes the gRPC calls to this OSD by the <see cref="AuthorizationTable"/>.</summary>
internal sealed class AdminAuthorizer(OsdDaemon daemon)
{
    /// <summary>Requires that the caller has one of the rights.</summary>
    /// <exception cref="RpcException">PermissionDenied, or Unavailable if the OSD has no map yet.</exception>
    public ValueTask AuthorizeAsync(ServerCallContext context, Right required)
    {
        // Unlike Maps.Newest, NewestMap falls back to the stored map while the OSD still waits for the monitors.
        OsdMap? map = daemon.NewestMap;
        if (map is null && required != Right.ValidKey)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, $"osd.{daemon.Id.Value} has no map yet"));
        }

        Principal caller = GetCaller(context, map);
        RequireAcceptedPeer(context.GetPeerCredential(), caller, required, map);

        string? denial = GetGatewayDenial(caller, map) ?? caller.GetDenial(required);
        if (denial is not null)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, denial));
        }

        return ValueTask.CompletedTask;
    }

    /// <summary>Returns the entity whose capabilities apply: the peer, or the user that it claims to act for.</summary>
    public static Principal GetCaller(ServerCallContext context, OsdMap? map)
    {
        EntityName peer = context.GetPeerEntity();
        EntityName? user = context.GetClaimedUser();
        return user is null ? Principal.Find(map, peer) : Principal.Find(map, user.Value, gateway: peer);
    }

    private void RequireAcceptedPeer(Credential peer, Principal caller, Right required, OsdMap? map)
    {
        bool mayBeOutsideMap = caller.Name.Type == EntityType.Monitor && required.HasFlag(Right.AnyMonitor);
        string? refusal = mayBeOutsideMap ? null : daemon.AccessPolicy.GetRefusalReason(peer);
        refusal ??= peer.GetRevocationReason(map);
        if (refusal is not null)
        {
            throw AuthorizationInterceptor.CreatePeerRejection(refusal);
        }
    }

    private static string? GetGatewayDenial(Principal caller, OsdMap? map)
    {
        if (caller.Gateway is null)
        {
            return null;
        }

        if (map is null)
        {
            return $"{caller.Gateway} cannot act for {caller.Name} before the OSD has a map";
        }

        return MonCaps.GetActAsDenial(map, $"{caller.Gateway}", $"{caller.Name}");
    }
}
