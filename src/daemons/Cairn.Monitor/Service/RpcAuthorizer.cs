using System.Globalization;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Namespaces;
using Cairn.Messaging.ControlPlane;
using Cairn.Security;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Authorizes calls to the monitors.</summary>
internal static class RpcAuthorizer
{
    /// <summary>Requires that the caller is the given OSD. An OSD can act only on its own behalf.</summary>
    public static void RequireOsd(ServerCallContext context, int osd)
    {
        EntityName caller = LeaderGateway.GetCaller(context);
        if (caller != EntityName.Osd(osd))
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is not allowed to act on behalf of osd.{osd}"));
        }
    }

    /// <summary>Creates the error for a denied call. Its code distinguishes a revoked certificate from missing capabilities.</summary>
    public static RpcException CreateDeniedException(Credential caller, OsdMap? map, string reason) => new(
        new Status(StatusCode.PermissionDenied, reason),
        (caller.GetRevocationReason(map) is null ? ErrorCode.PermissionDenied : ErrorCode.CertificateRejected).ToTrailers());

    /// <summary>
    /// Requires that the caller is a monitor. Only monitors can fetch the entire state, because it contains data that clients must not see.
    /// </summary>
    public static void RequireMonitor(ServerCallContext context)
    {
        EntityName caller = context.GetPeerEntity();
        if (caller.Type != EntityType.Monitor)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is not a monitor"));
        }
    }

    /// <summary>
    /// Requires that the caller is not an OSD. OSDs only send reports; commands come from administrators and applications.
    /// </summary>
    public static void RequireNonOsd(ServerCallContext context)
    {
        EntityName caller = LeaderGateway.GetCaller(context);
        if (caller.Type == EntityType.Osd)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is not allowed to send commands"));
        }
    }

    /// <summary>
    /// Returns the access that a command requires. Managing capabilities requires full access, because a client that can grant them can
    /// grant them to itself.
    /// </summary>
    public static Access GetRequiredAccess(Command command) =>
        command.ActionCase is Command.ActionOneofCase.AuthAdd or Command.ActionOneofCase.AuthCaps or Command.ActionOneofCase.AuthRemove
            or Command.ActionOneofCase.AuthRevoke or Command.ActionOneofCase.AuthCreateToken or Command.ActionOneofCase.AuthSetTrustedCas
            ? Access.All
            : Access.Read | Access.Write;

    /// <summary>
    /// Requires that a token is redeemed by a monitor, because only the monitor that issues the certificate has seen the token.
    /// </summary>
    public static void AuthorizeTokenRedemption(Command command, ServerCallContext context)
    {
        if (command.AuthRedeemToken is not null && LeaderGateway.GetCaller(context) is { Type: not EntityType.Monitor } caller)
        {
            throw new RpcException(
                new Status(StatusCode.PermissionDenied, $"{caller} is not a monitor; use 'cairn auth join' to redeem a token"));
        }
    }

    /// <summary>
    /// Whether a client with the osd-host profile is allowed to send the command. It must not affect an OSD that has ever been up.
    /// </summary>
    public static bool IsAllowedByOsdHostProfile(Command command, MonCaps caps, OsdMap? map)
    {
        bool IsUnused(int id) => map?.GetOsd(new OsdId(id)) is { Destroyed: false } osd && osd.UpFrom < osd.CreatedIn;
        return caps.CanAddOsds && command.ActionCase switch
        {
            Command.ActionOneofCase.OsdCreate => true,
            Command.ActionOneofCase.OsdRemove => IsUnused(command.OsdRemove.Osd),
            Command.ActionOneofCase.OsdDestroy => IsUnused(command.OsdDestroy.Osd),
            Command.ActionOneofCase.AuthCreateToken => command.AuthCreateToken.Token is { Hosts.Count: 0 } joinToken
                && EntityName.TryParse(joinToken.Entity, out EntityName entity) && entity.IsOsd
                && IsUnused(int.Parse(entity.Id, CultureInfo.InvariantCulture)),
            _ => false,
        };
    }

    /// <summary>Whether a client with the volumes profile is allowed to send the command, even if it can send no others.</summary>
    public static bool IsAllowedByVolumesProfile(Command command, MonCaps caps, OsdMap? map)
    {
        if (command.Volume is not null)
        {
            return caps.CanReadMaps; // The state machine checks the access to each volume, once it has resolved the name.
        }

        // The other commands, except those for the lock, are accepted only until the monitors own the catalog.
        (long Pool, string Name)[] namespaces = command.ActionCase switch
        {
            Command.ActionOneofCase.NamespaceAcquire => [(command.NamespaceAcquire.Pool, command.NamespaceAcquire.Namespace)],
            Command.ActionOneofCase.NamespaceRelease => [(command.NamespaceRelease.Pool, command.NamespaceRelease.Namespace)],
            Command.ActionOneofCase.NamespaceTrash => [(command.NamespaceTrash.Pool, command.NamespaceTrash.Namespace)],
            Command.ActionOneofCase.NamespaceRestore => [(command.NamespaceRestore.Pool, command.NamespaceRestore.Namespace)],
            Command.ActionOneofCase.SnapshotCreate => [.. command.SnapshotCreate.Namespaces.Select(static n => (n.Pool, n.Namespace))],
            Command.ActionOneofCase.SnapshotRemove when command.SnapshotRemove.Namespace is { } target => [(target.Pool, target.Namespace)],
            Command.ActionOneofCase.SnapshotScheduleSet when command.SnapshotScheduleSet.Namespace is { } target =>
                [(target.Pool, target.Namespace)],
            Command.ActionOneofCase.SnapshotDetach when command.SnapshotDetach.Namespace is { } target => [(target.Pool, target.Namespace)],
            _ => [],
        };
        return namespaces.Length > 0 && namespaces.All(n =>
            VolumeNamespace.IsVolume(n.Name) && map?.Pools.GetValueOrDefault(n.Pool) is { } found
            && caps.GetVolumeAccess(found.Name, n.Name[VolumeNamespace.Prefix.Length..]) >= VolumeAccess.Use);
    }

    /// <summary>
    /// Returns the reason why the caller is denied, or null. Monitors are always allowed, and OSDs as long as they are in the map.
    /// </summary>
    /// <param name="alternative">An alternative condition that also grants access.</param>
    public static string? GetDenialReason(Credential caller, OsdMap? map, Access required, Func<MonCaps, OsdMap?, bool>? alternative = null)
    {
        string? rejection = map is null ? null : CertificateValidator.GetRefusalReason(caller, map);
        if (rejection is not null || caller.Name.Type != EntityType.Client)
        {
            return rejection;
        }

        string entityName = caller.Name.ToString();
        string text = map is not null ? ClientCaps.Get(map, entityName).Mon : entityName == ClientCaps.Administrator ? "allow *" : "";
        MonCaps caps = MonCaps.Parse(text);
        return caps.Allows(required) || alternative?.Invoke(caps, map) == true
            ? null
            : $"{entityName} has mon capabilities '{text}', but this operation requires '{FormatAccess(required)}'";
    }

    /// <summary>Terminates a stream if its certificate was revoked or its client lost the capability after it was opened.</summary>
    /// <param name="isMapStream">Whether it is a stream of maps, which some clients can read without general read access.</param>
    public static void Reauthorize(Credential caller, OsdMap? map, bool isMapStream)
    {
        string? denial = caller.Name.Type == EntityType.Client
            ? GetDenialReason(caller, map, Access.Read, (caps, _) => isMapStream && caps.CanReadMaps)
            : caller.GetRevocationReason(map);
        if (denial is { } reason)
        {
            throw CreateDeniedException(caller, map, reason);
        }
    }

    private static string FormatAccess(Access required) => required switch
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
                    + $"but the caller belongs to {State.WireGuid.Read(actual)}"),
                ErrorCode.WrongCluster.ToTrailers());
        }
    }
}
