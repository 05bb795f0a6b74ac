using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.State.Keys;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Authorizes calls to the monitors.</summary>
internal static class RpcAuthorizer
{
    /// <summary>Requires that the caller is the given OSD. An OSD can act only on its own behalf.</summary>
    public static void RequireOsd(ServerCallContext context, int osd)
    {
        EntityName caller = LeaderGateway.GetCaller(context).Name;
        if (caller != EntityName.Osd(osd))
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, $"{caller} is not allowed to act on behalf of osd.{osd}")
            );
        }
    }

    /// <summary>
    /// Creates the error for a denied call. Its code distinguishes a revoked certificate from missing capabilities.
    /// </summary>
    public static RpcException CreateDeniedException(RpcCaller caller, OsdMap? map, string reason)
    {
        bool isRevoked = caller.Credential.GetRevocationReason(map) is not null;
        ErrorCode code = isRevoked ? ErrorCode.CertificateRejected : ErrorCode.PermissionDenied;
        return new RpcException(new Status(StatusCode.PermissionDenied, reason), code.ToTrailers());
    }

    /// <summary>
    /// Requires that the caller is a monitor. Only monitors can fetch the entire state, because it contains data that
    /// clients must not see.
    /// </summary>
    public static void RequireMonitor(ServerCallContext context)
    {
        EntityName caller = context.GetClaimedUser() ?? context.GetPeerEntity();
        if (caller.Type != EntityType.Monitor)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is not a monitor"));
        }
    }

    /// <summary>Requires that the command is not from an OSD, which may only manage its own secrets.</summary>
    public static void RequireNonOsd(Command command, ServerCallContext context)
    {
        EntityName caller = LeaderGateway.GetCaller(context).Name;
        bool isSecretCommand = command.SecretPut is not null || command.SecretRemove is not null;
        if (isSecretCommand)
        {
            RequireOwnCertificate(context);
        }
        else if (caller.Type == EntityType.Osd)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, $"{caller} is not allowed to send commands")
            );
        }
    }

    /// <summary>Requires that no gateway is acting for the caller, because a secret is for its owner alone.</summary>
    public static void RequireOwnCertificate(ServerCallContext context)
    {
        RpcCaller caller = LeaderGateway.GetCaller(context);
        if (caller.User is not null)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, $"{caller.Via} cannot access the secrets of {caller.Name}")
            );
        }
    }

    /// <summary>
    /// Requires that a command that reports a certificate comes from a monitor, because only they sign those.
    /// </summary>
    public static void RequireMonitorIfReserved(Command command, ServerCallContext context)
    {
        if (!CommandPolicy.IsForMonitors(command))
        {
            return;
        }

        RpcCaller caller = LeaderGateway.GetCaller(context);
        if (caller.Name.Type != EntityType.Monitor)
        {
            throw new RpcException(
                new Status(
                    StatusCode.PermissionDenied,
                    $"{caller} is not a monitor; use 'cairn auth join' or 'cairn auth renew'"
                )
            );
        }
    }

    /// <summary>
    /// Returns the reason why the caller is denied, or null. Monitors are always allowed, and OSDs as long as they are
    /// in the map.
    /// </summary>
    /// <param name="alternative">An alternative condition that also grants access.</param>
    public static string? GetDenialReason(
        RpcCaller caller,
        OsdMap? map,
        Access required,
        Func<MonCaps, bool>? alternative = null
    )
    {
        string? rejection = GetIdentityRejection(caller, map);
        if (rejection is not null)
        {
            return rejection;
        }

        // Only clients have capabilities.
        if (caller.Name.Type != EntityType.Client)
        {
            return null;
        }

        string client = caller.Name.ToString();
        string capsText = GetMonCapsText(map, client);
        MonCaps caps = MonCaps.Parse(capsText);
        if (caps.Allows(required))
        {
            return null;
        }

        if (alternative is not null && alternative(caps))
        {
            return null;
        }

        return $"{client} has mon capabilities '{capsText}', but this operation requires '{FormatAccess(required)}'";
    }

    /// <summary>
    /// Returns the reason why the caller's gateway cannot create credentials or grant rights, or null if it can or
    /// there is no gateway.
    /// </summary>
    public static string? GetGrantDenial(RpcCaller caller, OsdMap map) =>
        caller.User is null ? null : MonCaps.GetGrantAsDenial(map, caller.Via, caller.Name.ToString());

    /// <summary>
    /// Terminates a stream if its certificate was revoked or its client lost the capability after it was opened.
    /// </summary>
    /// <param name="isMapStream">
    /// Whether it is a stream of maps, which some clients can read without general read access.
    /// </param>
    public static void Reauthorize(RpcCaller caller, OsdMap? map, bool isMapStream)
    {
        string? denial;
        if (caller.Name.Type == EntityType.Client)
        {
            denial = GetDenialReason(caller, map, Access.Read, caps => isMapStream && caps.CanReadMaps);
        }
        else
        {
            denial = caller.Credential.GetRevocationReason(map);
        }

        if (denial is not null)
        {
            throw CreateDeniedException(caller, map, denial);
        }
    }

    /// <summary>Requires that the caller belongs to this cluster, unless it has not sent a cluster ID.</summary>
    public static void RequireFsid(Guid expected, Google.Protobuf.ByteString actual)
    {
        if (actual.Length == 0)
        {
            return;
        }

        Guid callerFsid = State.WireGuid.Read(actual);
        if (callerFsid != expected)
        {
            string message =
                $"cluster mismatch: this monitor belongs to cluster {expected}, but the caller belongs to {callerFsid}";
            throw new RpcException(
                new Status(StatusCode.FailedPrecondition, message),
                ErrorCode.WrongCluster.ToTrailers()
            );
        }
    }

    /// <summary>
    /// Checks the caller's certificate and then, if the caller is a gateway, that it may act for its user.
    /// </summary>
    /// <returns>The reason for the rejection, or null if the caller's identity is accepted.</returns>
    private static string? GetIdentityRejection(RpcCaller caller, OsdMap? map)
    {
        bool isGateway = caller.User is not null;
        if (map is null)
        {
            return isGateway ? "the cluster has not been initialized yet" : null;
        }

        string? certificateRefusal = CertificateValidator.GetRefusalReason(caller.Credential, map);
        if (certificateRefusal is not null)
        {
            return certificateRefusal;
        }

        return isGateway ? MonCaps.GetActAsDenial(map, caller.Via, caller.Name.ToString()) : null;
    }

    /// <summary>
    /// Returns a client's monitor capabilities. Until there is a map, only the administrator has any.
    /// </summary>
    private static string GetMonCapsText(OsdMap? map, string client)
    {
        if (map is not null)
        {
            return ClientCaps.Get(map, client).Mon;
        }

        return client == ClientCaps.Administrator ? "allow *" : "";
    }

    private static string FormatAccess(Access required) =>
        required switch
        {
            Access.All => "allow *",
            Access.Read => "allow r",
            _ => "allow rw",
        };
}
