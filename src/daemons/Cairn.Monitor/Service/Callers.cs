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
internal static class Callers
{
    /// <summary>An OSD speaks for itself alone.</summary>
    public static void RequireOsd(ServerCallContext context, int osd)
    {
        EntityName caller = LeaderGateway.CallerOf(context);
        if (caller != EntityName.Osd(osd))
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} can't speak for osd.{osd}"));
        }
    }

    /// <summary>Creates the error for a denied call. Its code distinguishes a revoked certificate from missing capabilities.</summary>
    public static RpcException Denied(Credential caller, OsdMap? map, string why) => new(
        new Status(StatusCode.PermissionDenied, why),
        (caller.RevocationIn(map) is null ? ErrorCode.PermissionDenied : ErrorCode.CertificateRejected).ToTrailers());

    /// <summary>Only monitors may fetch the whole state, because it contains data that no client may see.</summary>
    public static void RequireMonitor(ServerCallContext context)
    {
        EntityName caller = context.GetPeerEntity();
        if (caller.Type != EntityType.Monitor)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is no monitor"));
        }
    }

    /// <summary>Daemons report; changes are for people and their programs.</summary>
    public static void RequireNoOsd(ServerCallContext context)
    {
        EntityName caller = LeaderGateway.CallerOf(context);
        if (caller.Type == EntityType.Osd)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} can't send commands"));
        }
    }

    /// <summary>
    /// The access that a command needs. Managing capabilities needs full access, because whoever can grant them can grant them to itself.
    /// </summary>
    public static Access NeededFor(Command command) =>
        command.ActionCase is Command.ActionOneofCase.AuthAdd or Command.ActionOneofCase.AuthCaps or Command.ActionOneofCase.AuthRemove
            or Command.ActionOneofCase.AuthRevoke or Command.ActionOneofCase.AuthInvite or Command.ActionOneofCase.AuthSetAuthorities
            ? Access.All
            : Access.Read | Access.Write;

    /// <summary>Only the monitor that issues the certificate may use a token up, since only that one has seen the token.</summary>
    public static void RequireMonitorFor(Command command, ServerCallContext context)
    {
        if (command.AuthRedeem is not null && LeaderGateway.CallerOf(context) is { Type: not EntityType.Monitor } caller)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} is no monitor: 'cairn auth join' uses a token"));
        }
    }

    /// <summary>Whether a host that may add OSDs may send the command. It may not touch an OSD that has ever been up.</summary>
    public static bool IsForNewOsds(Command command, MonCaps caps, OsdMap? map)
    {
        bool IsUnused(int id) => map?.Osd(new OsdId(id)) is { Destroyed: false } osd && osd.UpFrom < osd.CreatedIn;
        return caps.MayAddOsds && command.ActionCase switch
        {
            Command.ActionOneofCase.OsdCreate => true,
            Command.ActionOneofCase.OsdRemove => IsUnused(command.OsdRemove.Osd),
            Command.ActionOneofCase.OsdDestroy => IsUnused(command.OsdDestroy.Osd),
            Command.ActionOneofCase.AuthInvite => command.AuthInvite.Invitation is { Hosts.Count: 0 } invitation
                && EntityName.TryParse(invitation.Entity, out EntityName entity) && entity.IsOsd
                && IsUnused(int.Parse(entity.Id, CultureInfo.InvariantCulture)),
            _ => false,
        };
    }

    /// <summary>
    /// Whether a host that may use a pool's volumes may send the command, though it may send no others.
    /// </summary>
    public static bool IsForVolumes(Command command, MonCaps caps, OsdMap? map)
    {
        (long Pool, string Name)[] namespaces = command.ActionCase switch
        {
            Command.ActionOneofCase.NamespaceTake => [(command.NamespaceTake.Pool, command.NamespaceTake.Namespace)],
            Command.ActionOneofCase.NamespaceRelease => [(command.NamespaceRelease.Pool, command.NamespaceRelease.Namespace)],
            Command.ActionOneofCase.NamespaceTrash => [(command.NamespaceTrash.Pool, command.NamespaceTrash.Namespace)],
            Command.ActionOneofCase.NamespaceRestore => [(command.NamespaceRestore.Pool, command.NamespaceRestore.Namespace)],
            Command.ActionOneofCase.SnapshotCreate => [.. command.SnapshotCreate.Namespaces.Select(static n => (n.Pool, n.Namespace))],
            Command.ActionOneofCase.SnapshotRemove when command.SnapshotRemove.Namespace is { } of => [(of.Pool, of.Namespace)],
            Command.ActionOneofCase.SnapshotScheduleSet when command.SnapshotScheduleSet.Namespace is { } of => [(of.Pool, of.Namespace)],
            Command.ActionOneofCase.SnapshotAdopt when command.SnapshotAdopt.Namespace is { } of => [(of.Pool, of.Namespace)],
            _ => [],
        };
        return namespaces.Length > 0 && namespaces.All(n =>
            VolumeNamespace.IsOne(n.Name) && map?.Pools.GetValueOrDefault(n.Pool) is { } found && caps.VolumePools.Contains(found.Name));
    }

    /// <summary>Why the caller may not, or null. Monitors may, and OSDs as long as the map has them.</summary>
    /// <param name="orElse">Another condition that is also enough.</param>
    public static string? Objection(Credential caller, OsdMap? map, Access needed, Func<MonCaps, OsdMap?, bool>? orElse = null)
    {
        string? worthless = map is null ? null : Roster.Objection(caller, map);
        if (worthless is not null || caller.Name.Type != EntityType.Client)
        {
            return worthless;
        }

        string name = caller.Name.ToString();
        string text = map is not null ? ClientCaps.Of(map, name).Mon : name == ClientCaps.Administrator ? "allow *" : "";
        MonCaps caps = MonCaps.Parse(text);
        return caps.Allows(needed) || orElse?.Invoke(caps, map) == true ? null : $"{name} has mon '{text}': this needs '{Name(needed)}'";
    }

    /// <summary>Ends a stream whose certificate was revoked, or whose client has lost the capability, after it was opened.</summary>
    /// <param name="isOfMaps">It is a stream of maps, which some may read who may read nothing else.</param>
    public static void RequireStill(Credential caller, OsdMap? map, bool isOfMaps)
    {
        string? objection = caller.Name.Type == EntityType.Client
            ? Objection(caller, map, Access.Read, (caps, _) => isOfMaps && caps.MayReadMaps)
            : caller.RevocationIn(map);
        if (objection is { } why)
        {
            throw Denied(caller, map, why);
        }
    }

    private static string Name(Access needed) => needed switch
    {
        Access.All => "allow *",
        Access.Read => "allow r",
        _ => "allow rw",
    };

    public static void RequireFsid(Guid ours, Google.Protobuf.ByteString theirs)
    {
        if (theirs.Length > 0 && State.WireGuid.Read(theirs) != ours)
        {
            throw new RpcException(
                new Status(
                    StatusCode.FailedPrecondition, $"wrong cluster: this is {ours}, the caller belongs to {State.WireGuid.Read(theirs)}"),
                ErrorCode.WrongCluster.ToTrailers());
        }
    }
}
