using Cairn.Common;
using Cairn.Daemons;
using Cairn.Hosting.Certificates;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Messaging.ControlPlane;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Membership;
using Cairn.Monitor.State;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.Volumes;
using Grpc.Core;

namespace Cairn.Monitor.Service;

/// <summary>Authorizes calls to the monitors by the <see cref="AuthorizationTable"/>.</summary>
internal sealed class RpcAuthorizer(
    StateFeed feed,
    MonitorMembership members,
    LeaderGateway leader,
    LeaderProbe probe,
    VolumeRpcHandler volumes
)
{
    /// <summary>Requires that the caller has one of the rights.</summary>
    /// <exception cref="RpcException">
    /// PermissionDenied, with the actual and required capabilities, or Unavailable if no leader responded.
    /// </exception>
    public async ValueTask AuthorizeAsync(ServerCallContext context, Right required)
    {
        // The server passes on calls without a certificate only to the certificate service.
        if (required is Right.Anonymous or Right.AnyCertificate)
        {
            return;
        }

        RequireAcceptedPeer(context);
        RpcCaller caller = LeaderGateway.GetCaller(context);
        string? denial = await ConfirmDenialAsync(context, () => GetDenialReason(caller, feed.State.Map, required));
        if (denial is not null)
        {
            throw CreateDeniedException(caller, feed.State.Map, denial);
        }
    }

    /// <summary>
    /// Requires that no key of a call has been revoked while it was running. A caller can make its call wait, and must not
    /// get what is read after its lockout.
    /// </summary>
    /// <exception cref="RpcException">PermissionDenied.</exception>
    public void CheckDelivery(ServerCallContext context)
    {
        // This exempts SubmitCommand, because a command that revokes its sender's key must still get its reply.
        Right required = AuthorizationTable.GetRights(context.Method);
        if (required is Right.Anonymous or Right.AnyCertificate)
        {
            return;
        }

        // A subscriber gets the map that revokes it, so MapRpcHandler checks that stream itself.
        if (context.Method.EndsWith($"/{nameof(MonitorRpcService.SubscribeMaps)}", StringComparison.Ordinal))
        {
            return;
        }

        RequireValidKeys(context);
    }

    /// <summary>Requires that no key through which a call has passed is revoked in the newest map.</summary>
    /// <exception cref="RpcException">PermissionDenied.</exception>
    public void RequireValidKeys(ServerCallContext context)
    {
        RequireAcceptedPeer(context);
        RpcCaller caller = LeaderGateway.GetCaller(context);
        OsdMap? map = feed.State.Map;
        string? revocation = caller.GetRevocationReason(map);
        if (revocation is not null)
        {
            throw CreateDeniedException(caller, map, revocation);
        }
    }

    /// <summary>Requires that the caller can send a command.</summary>
    /// <returns>
    /// Null if it can. If a client of the cluster cannot send a command about volumes or operations, the result is a
    /// refusal, as it is if the state machine denies the access to the command's target.
    /// </returns>
    /// <inheritdoc cref="AuthorizeAsync" path="/exception"/>
    public async Task<CommandResult?> AuthorizeCommandAsync(ServerCallContext context, Command command)
    {
        RpcCaller caller = LeaderGateway.GetCaller(context);
        bool isHeartbeat = command.Volume?.Heartbeat is not null;

        // The heartbeat of a client whose key has been revoked is denied below, once the leader has recorded it.
        if (!isHeartbeat || context.GetPeerEntity().Type != EntityType.Client)
        {
            RequireAcceptedPeer(context);
        }

        if (isHeartbeat)
        {
            string? reason = GetCommandDenial(caller, command);
            return reason is null ? null : await RejectHeartbeatAsync(command, caller, reason, context);
        }

        string? denial = await ConfirmDenialAsync(context, () => GetCommandDenial(caller, command));
        if (denial is null)
        {
            return null;
        }

        bool isAboutCatalog = command.Volume is not null || command.Operation is not null;
        if (isAboutCatalog && GetDenialReason(caller, feed.State.Map, Right.ReadMaps) is null)
        {
            return ChangeResult.Refused(ErrorCode.PermissionDenied, denial).ToWire();
        }

        throw CreateDeniedException(caller, feed.State.Map, denial);
    }

    /// <summary>Returns the reason why the caller cannot send a command, or null if it can.</summary>
    public string? GetCommandDenial(RpcCaller caller, Command command)
    {
        MonitorState state = feed.State;
        return GetIdentityRejection(caller, state.Map)
            ?? CommandPolicy.GetDenial(state, caller.ToPrincipal(state.Map), command);
    }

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
        string? revocation = caller.GetRevocationReason(map);
        ErrorCode code = revocation is not null ? ErrorCode.CertificateRejected : ErrorCode.PermissionDenied;
        return new RpcException(new Status(StatusCode.PermissionDenied, reason), code.ToTrailers());
    }

    /// <summary>Returns the reason why the caller has none of the rights, or null if it has one.</summary>
    public static string? GetDenialReason(RpcCaller caller, OsdMap? map, Right required) =>
        GetIdentityRejection(caller, map) ?? caller.ToPrincipal(map).GetDenial(required);

    /// <summary>
    /// Returns the reason why the caller's gateway cannot create credentials or grant rights, or null if it can or
    /// there is no gateway.
    /// </summary>
    public static string? GetGrantDenial(RpcCaller caller, OsdMap map) =>
        caller.User is null ? null : MonCaps.GetGrantAsDenial(map, caller.Via, caller.Name.ToString());

    /// <summary>
    /// Terminates a stream if its certificate was revoked or its client lost the capability after it was opened.
    /// </summary>
    public static void Reauthorize(RpcCaller caller, OsdMap? map, Right required)
    {
        string? denial;
        if (caller.Name.Type == EntityType.Client)
        {
            denial = GetDenialReason(caller, map, required);
        }
        else
        {
            denial = caller.GetRevocationReason(map);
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
    /// Checks the caller's certificates and then, if the caller is a gateway, that it may act for its user.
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
        certificateRefusal ??= caller.GetRevocationReason(map);
        if (certificateRefusal is not null)
        {
            return certificateRefusal;
        }

        return isGateway ? MonCaps.GetActAsDenial(map, caller.Via, caller.Name.ToString()) : null;
    }

    /// <summary>Rejects a peer that is revoked or is no longer a monitor, for whichever caller it acts.</summary>
    private void RequireAcceptedPeer(ServerCallContext context)
    {
        string? reason = members.GetRejectionReason(context.GetPeerCredential());
        if (reason is not null)
        {
            throw AuthorizationInterceptor.CreatePeerRejection(reason);
        }
    }

    /// <summary>
    /// Returns a denial only if it still applies after this monitor has caught up with the leader's map, because the
    /// capability may have just been granted or the OSD just created.
    /// </summary>
    private async ValueTask<string?> ConfirmDenialAsync(ServerCallContext context, Func<string?> getDenial)
    {
        if (getDenial() is null)
        {
            return null;
        }

        await probe.CatchUpAsync(context);
        return getDenial();
    }

    /// <summary>
    /// Denies a volume heartbeat on the leader. The client's process still has its volumes open, and its I/O is
    /// blocked. The leader has to know both, so it records the heartbeat before it throws.
    /// </summary>
    private Task<CommandResult> RejectHeartbeatAsync(
        Command request,
        RpcCaller caller,
        string denial,
        ServerCallContext context
    )
    {
        return leader.RouteToLeaderAsync(context, RecordAndDeny, (client, options) =>
            client.SubmitCommandAsync(request, options)
        );

        Task<CommandResult> RecordAndDeny(CancellationToken _)
        {
            volumes.RecordRejectedHeartbeat(caller.Credential.Name.ToString(), request.Volume, denial);
            throw CreateDeniedException(caller, feed.State.Map, denial);
        }
    }
}
