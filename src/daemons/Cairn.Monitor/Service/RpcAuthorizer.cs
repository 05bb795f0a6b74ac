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
    public static RpcException CreateDeniedException(RpcCaller caller, OsdMap? map, string reason) =>
        new(
            new Status(StatusCode.PermissionDenied, reason),
            (
                caller.Credential.GetRevocationReason(map) is null
                    ? ErrorCode.PermissionDenied
                    : ErrorCode.CertificateRejected
            ).ToTrailers()
        );

    /// <summary>
    /// Requires that the caller is a monitor. Only monitors can fetch the entire state, because it contains data that
    /// clients must not see.
    /// </summary>
    public static void RequireMonitor(ServerCallContext context)
    {
        EntityName caller = context.GetPeerEntity();
        if (caller.Type != EntityType.Monitor)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is not a monitor"));
        }
    }

    /// <summary>Requires that the command is not from an OSD, which may only manage its own secrets.</summary>
    public static void RequireNonOsd(Command command, ServerCallContext context)
    {
        EntityName caller = LeaderGateway.GetCaller(context).Name;
        if ((command.SecretPut ?? command.SecretRemove) is not null)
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
        if (LeaderGateway.GetCaller(context) is { User: not null } caller)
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
        if (
            CommandPolicy.IsForMonitors(command)
            && LeaderGateway.GetCaller(context) is { Name.Type: not EntityType.Monitor } caller
        )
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
        string? rejection = map is null ? null : CertificateValidator.GetRefusalReason(caller.Credential, map);
        rejection ??=
            caller.User is null ? null
            : map is null ? "the cluster has not been initialized yet"
            : MonCaps.GetActAsDenial(map, caller.Via, caller.Name.ToString());
        if (rejection is not null || caller.Name.Type != EntityType.Client)
        {
            return rejection;
        }

        string entityName = caller.Name.ToString();
        string text =
            map is not null ? ClientCaps.Get(map, entityName).Mon
            : entityName == ClientCaps.Administrator ? "allow *"
            : "";
        MonCaps caps = MonCaps.Parse(text);
        return caps.Allows(required) || alternative?.Invoke(caps) == true
            ? null
            : $"{entityName} has mon capabilities '{text}', but this operation requires '{FormatAccess(required)}'";
    }

    /// <summary>
    /// Terminates a stream if its certificate was revoked or its client lost the capability after it was opened.
    /// </summary>
    /// <param name="isMapStream">
    /// Whether it is a stream of maps, which some clients can read without general read access.
    /// </param>
    public static void Reauthorize(RpcCaller caller, OsdMap? map, bool isMapStream)
    {
        string? denial =
            caller.Name.Type == EntityType.Client
                ? GetDenialReason(caller, map, Access.Read, caps => isMapStream && caps.CanReadMaps)
                : caller.Credential.GetRevocationReason(map);
        if (denial is { } reason)
        {
            throw CreateDeniedException(caller, map, reason);
        }
    }

    private static string FormatAccess(Access required) =>
        required switch
        {
            Access.All => "allow *",
            Access.Read => "allow r",
            _ => "allow rw",
        };

    public static void RequireFsid(Guid expected, Google.Protobuf.ByteString actual)
    {
        if (actual.Length > 0 && State.WireGuid.Read(actual) != expected)
        {
            throw new RpcException(
                new Status(
                    StatusCode.FailedPrecondition,
                    $"cluster mismatch: this monitor belongs to cluster {expected}, "
                        + $"but the caller belongs to {State.WireGuid.Read(actual)}"
                ),
                ErrorCode.WrongCluster.ToTrailers()
            );
        }
    }
}
