using System.Threading.Channels;
using Cairn.Common;
using Cairn.Daemons;
using Cairn.Maps;
using Cairn.Maps.Auth;
using Cairn.Maps.Commands;
using Cairn.Maps.Records;
using Cairn.Maps.Stats;
using Cairn.Messaging.ControlPlane;
using Cairn.Messaging.Wire;
using Cairn.Monitor.Feeds;
using Cairn.Monitor.Raft;
using Cairn.Monitor.State.Applying;
using Cairn.Monitor.State.Keys;
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Wire;
using Cairn.Monitor.Volumes;
using Grpc.Core;
using Microsoft.Extensions.Hosting;
using Status = Grpc.Core.Status;

namespace Cairn.Monitor.Service;

/// <summary>The monitors' gRPC service. It authorizes each call and routes it to a handler.</summary>
/// <remarks>
/// A call that needs the leader is passed to <see cref="LeaderGateway"/> with two functions: one that handles it here,
/// and one that repeats it on another monitor. A forwarded call arrives at the same method on the leader, which
/// authorizes the original caller again.
/// </remarks>
internal sealed class MonitorRpcService(
    LeaderGateway leader,
    CommandRpcHandler commands,
    OsdRpcHandler osds,
    MapRpcHandler maps,
    StatusRpcHandler status,
    MonStatRpcHandler monitors,
    SafetyRpcHandler safety,
    ExitReportRegistry exitReports,
    ServiceRpcHandler services,
    CrashRpcHandler crashes,
    MembershipRpcHandler members,
    VersionRpcHandler versions,
    BackupRpcHandler backups,
    SecretRpcHandler secrets,
    VolumeRpcHandler volumes,
    StateFeed feed,
    EventFeed events,
    LeaderTracker leaders,
    IHostApplicationLifetime lifetime
) : MonitorService.MonitorServiceBase
{
    private const int MaxReplayedEvents = 1000;

    private readonly LargeReplyLimiter _replies = new();

    /// <summary>
    /// Authorizes a command, has the leader run it, and replies once this monitor has the resulting map.
    /// </summary>
    public override async Task<CommandResult> SubmitCommand(Command request, ServerCallContext context)
    {
        RpcAuthorizer.RequireNonOsd(request, context);
        RpcAuthorizer.RequireMonitorIfReserved(request, context);

        RpcCaller caller = LeaderGateway.GetCaller(context);

        // Even a denied heartbeat shows that the client still has its volumes open. RejectHeartbeatAsync therefore
        // sends it to the leader, which records that and then throws the denial.
        if (request.Volume?.Heartbeat is not null)
        {
            string? denial = RpcAuthorizer.GetDenialReason(caller, feed.State.Map, Access.Read, CanReadMaps);
            if (denial is not null)
            {
                return await RejectHeartbeatAsync(request, caller, denial, context);
            }
        }

        await RequireAsync(context, () => GetCommandDenial(caller, request));

        CommandResult result = await leader.RouteToLeaderAsync(
            context,
            token => commands.SubmitAsync(request, caller, LeaderGateway.GetCallerAddress(context), token),
            (client, options) => client.SubmitCommandAsync(request, options)
        );

        // This throws if the caller already has too many large replies in flight.
        _replies.Reserve(context.GetHttpContext(), caller.Credential.Name, result.CalculateSize());

        // The reply waits for the new map, so that the caller's next request to this monitor sees the change.
        await feed.WaitForEpochAsync(new Epoch(result.Epoch), context.CancellationToken);
        return result;
    }

    public override async Task SubscribeMaps(
        SubscribeMapsRequest request,
        IServerStreamWriter<MapUpdate> responseStream,
        ServerCallContext context
    )
    {
        await RequireMapAccessAsync(context);
        await SendHeadersAsync(context);

        CancellationToken leaderless = leaders.LeaderlessToken;
        using CancellationTokenSource end = CreateStreamTokenSource(context, leaderless);
        RpcCaller caller = LeaderGateway.GetCaller(context);
        Task stream = maps.SubscribeAsync(request, caller, responseStream, end.Token);
        await RunStreamAsync(stream, context, leaderless);
    }

    public override async Task<MapUpdate> GetMaps(GetMapsRequest request, ServerCallContext context)
    {
        await RequireMapAccessAsync(context);

        // The first leader creates the cluster immediately, so a call that arrives before that waits for it.
        await feed.WaitForEpochAsync(new Epoch(1), context.CancellationToken);

        bool wantsConfirmedNewestMap = request.Confirm && request.FirstEpoch == 0;
        if (wantsConfirmedNewestMap)
        {
            await CatchUpWithLeaderAsync(context);
        }

        bool isClient = LeaderGateway.GetCaller(context).Name.Type == EntityType.Client;
        return await maps.GetMapsAsync(request, isClient, context.CancellationToken);
    }

    public override async Task<OsdBootReply> OsdBoot(OsdBootRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleBootAsync(request, LeaderGateway.GetCredential(context), token),
            (client, options) => client.OsdBootAsync(request, options)
        );
    }

    public override async Task<OsdFailureReply> OsdFailure(OsdFailureRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Reporter);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleFailureAsync(request, token),
            (client, options) => client.OsdFailureAsync(request, options)
        );
    }

    public override async Task<EpochReply> OsdMarkMeDown(OsdMarkMeDownRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleMarkMeDownAsync(request, token),
            (client, options) => client.OsdMarkMeDownAsync(request, options)
        );
    }

    public override async Task<EpochReply> OsdAlive(OsdAliveRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleAliveAsync(request, token),
            (client, options) => client.OsdAliveAsync(request, options)
        );
    }

    public override async Task<EpochReply> OsdPgTemp(OsdPgTempRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandlePgTempAsync(request, token),
            (client, options) => client.OsdPgTempAsync(request, options)
        );
    }

    public override async Task<ReportStatsReply> ReportStats(ReportStatsRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd?.Osd ?? -1);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleStatsAsync(request, token),
            (client, options) => client.ReportStatsAsync(request, options)
        );
    }

    public override Task<ExitReportReply> LeaveLastWords(ExitReportRequest request, ServerCallContext context)
    {
        exitReports.Add(context.GetClaimedUser() ?? context.GetPeerEntity(), request.Reason);
        return Task.FromResult(new ExitReportReply());
    }

    public override async Task<ReportCrashReply> ReportCrash(CrashReport request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.None);
        return await leader.RouteToLeaderAsync(
            context,
            token => crashes.HandleReportAsync(request, LeaderGateway.GetCredential(context).Name, token),
            (client, options) => client.ReportCrashAsync(request, options)
        );
    }

    public override async Task<ServiceReply> RegisterService(ServiceReport request, ServerCallContext context)
    {
        EntityName client = await RequireServiceAsync(context, request.Instance);
        return await leader.RouteToLeaderAsync(
            context,
            token => services.RegisterAsync(client, request, token),
            (monitor, options) => monitor.RegisterServiceAsync(request, options)
        );
    }

    public override async Task<ServiceReply> DeregisterService(ServiceInstance request, ServerCallContext context)
    {
        EntityName client = await RequireServiceAsync(context, request);
        return await leader.RouteToLeaderAsync(
            context,
            token => services.DeregisterAsync(client, request, token),
            (monitor, options) => monitor.DeregisterServiceAsync(request, options)
        );
    }

    public override async Task<ListServicesReply> ListServices(ListServicesRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(context, services.ListAsync, (client, options) =>
            client.ListServicesAsync(request, options)
        );
    }

    public override async Task<StatusReply> Status(StatusRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(
            context,
            token => status.GetStatusAsync(GetCallerInfo(context, request.CertificateExpiryUnixMs), token),
            (client, options) => client.StatusAsync(request, options)
        );
    }

    public override async Task<HealthReport> Health(HealthRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(
            context,
            token =>
                status.GetHealthAsync(request.Detail, token, GetCallerInfo(context, request.CertificateExpiryUnixMs)),
            (client, options) => client.HealthAsync(request, options)
        );
    }

    public override async Task<MonStatReply> MonStat(MonStatRequest request, ServerCallContext context)
    {
        // Access to maps is sufficient, because clients use this call to learn the latest epoch.
        await RequireMapAccessAsync(context);

        MonStatReply? leaderReply = await leader.TryQueryLeaderAsync(context, (client, options) =>
            client.MonStatAsync(request, options)
        );
        return leaderReply is null ? monitors.GetMonStat() : monitors.SetResponderName(leaderReply);
    }

    public override async Task<VersionsReply> Versions(VersionsRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        DfReply? usage = await TryGetUsageAsync(context);
        return await versions.GetVersionsAsync(usage, context.CancellationToken);
    }

    public override async Task<DfReply> Df(DfRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(context, status.GetUsageAsync, (client, options) =>
            client.DfAsync(request, options)
        );
    }

    public override async Task<LoadReply> Load(LoadRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(
            context,
            token => status.GetLoadAsync(request.Rows, token),
            (client, options) => client.LoadAsync(request, options)
        );
    }

    public override async Task<AutoscaleStatusReply> AutoscaleStatus(
        AutoscaleStatusRequest request,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(context, status.GetAutoscaleStatusAsync, (client, options) =>
            client.AutoscaleStatusAsync(request, options)
        );
    }

    public override async Task<GetConfigReply> GetConfig(GetConfigRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        GetConfigReply reply = await leader.RouteToLeaderAsync(
            context,
            token => status.GetConfigAsync(request.Entity, token),
            (client, options) => client.GetConfigAsync(request, options)
        );

        bool isClient = LeaderGateway.GetCaller(context).Name.Type == EntityType.Client;
        return isClient ? MaskSecrets(reply) : reply;
    }

    public override async Task<ShowConfigReply> ShowConfig(ShowConfigRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return status.ShowConfig(request.All);
    }

    public override async Task<SafetyReply> AskSafety(SafetyRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(
            context,
            token => safety.CheckAsync(request, token),
            (client, options) => client.AskSafetyAsync(request, options)
        );
    }

    /// <summary>Reports what a command would do, without changing anything.</summary>
    public override async Task<PreviewReply> Preview(Command request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);

        // If the caller could not submit the command, the preview shows that as the command's refusal.
        RpcCaller caller = LeaderGateway.GetCaller(context);
        string? denial = GetCommandDenial(caller, request);
        if (denial is not null)
        {
            return new PreviewReply { Refusal = denial };
        }

        return await leader.RouteToLeaderAsync(
            context,
            async token =>
            {
                PreviewReply reply = await safety.PreviewAsync(request, token);
                reply.Remedies.AddRange(status.GetRemedies(request, reply.ErrorNumber));
                return reply;
            },
            (client, options) => client.PreviewAsync(request, options)
        );
    }

    /// <summary>
    /// Lists the certificates of one entity, or of all if the request names none. The leader answers if it can, and
    /// otherwise this monitor does.
    /// </summary>
    public override async Task<ListCertificatesReply> ListCertificates(
        ListCertificatesRequest request,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        ListCertificatesReply? leaderReply = await leader.TryQueryLeaderAsync(context, (client, options) =>
            client.ListCertificatesAsync(request, options)
        );
        if (leaderReply is not null)
        {
            return leaderReply;
        }

        IEnumerable<CertificateRecord> certificates =
            request.Entity.Length == 0 ? feed.State.Certificates.All : feed.State.Certificates.Of(request.Entity);
        return new ListCertificatesReply { Certificates = { certificates } };
    }

    public override async Task<GetSecretsReply> GetSecrets(GetSecretsRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOwnCertificate(context);
        await RequireAccessAsync(context, Access.Read | Access.Write, static caps => caps.IsService);
        return await leader.RouteToLeaderAsync(
            context,
            token => secrets.GetAsync(request, LeaderGateway.GetCaller(context), token),
            (client, options) => client.GetSecretsAsync(request, options)
        );
    }

    public override async Task<GetServiceKeyReply> GetServiceKey(
        GetServiceKeyRequest request,
        ServerCallContext context
    )
    {
        await RequireMapAccessAsync(context);
        return await leader.RouteToLeaderAsync(
            context,
            token => secrets.GetServiceKeyAsync(request, LeaderGateway.GetCaller(context), token),
            (client, options) => client.GetServiceKeyAsync(request, options)
        );
    }

    public override async Task<BackupReply> Backup(BackupRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read | Access.Write);
        return await leader.RouteToLeaderAsync(
            context,
            token => backups.BackupAsync(LeaderGateway.GetCaller(context), token),
            (client, options) => client.BackupAsync(request, options)
        );
    }

    public override async Task PgDump(
        PgDumpRequest request,
        IServerStreamWriter<PgStat> responseStream,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        IReadOnlyList<PgStat> pgs = await leader.RouteToLeaderAsync(
            context,
            token => status.DumpPgsAsync(request, token),
            (client, options) => StreamingCallAdapter.ToUnaryCall(client.PgDump(request, options))
        );
        await WriteAllAsync(responseStream, pgs, context);
    }

    /// <summary>
    /// Streams recent cluster events and then new ones, until the caller disconnects or this monitor stops.
    /// </summary>
    public override async Task Watch(
        WatchRequest request,
        IServerStreamWriter<ClusterEvent> responseStream,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        await SendHeadersAsync(context);

        // Unlike a map subscription, this stream stays open while there is no leader.
        using CancellationTokenSource end = CreateStreamTokenSource(context, leaderless: CancellationToken.None);
        Channel<ClusterEvent> watcher = events.Subscribe((int)Math.Min(request.ReplayCount, MaxReplayedEvents));
        try
        {
            RpcCaller caller = LeaderGateway.GetCaller(context);
            Task stream = StreamEventsAsync(watcher, caller, responseStream, end.Token);
            await RunStreamAsync(stream, context, leaderless: CancellationToken.None);
        }
        finally
        {
            events.Unsubscribe(watcher);
        }
    }

    public override async Task ReadLog(
        RecordFilter request,
        IServerStreamWriter<ClusterRecord> responseStream,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        IReadOnlyList<ClusterRecord>? records = await leader.TryQueryLeaderAsync(context, (client, options) =>
            StreamingCallAdapter.ToUnaryCall(client.ReadLog(request, options))
        );
        records ??= feed.State.Log.Find(request);
        await WriteAllAsync(responseStream, records, context);
    }

    public override async Task ReadCrashes(
        ReadCrashesRequest request,
        IServerStreamWriter<CrashReport> responseStream,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        IReadOnlyList<CrashReport>? reports = await leader.TryQueryLeaderAsync(context, (client, options) =>
            StreamingCallAdapter.ToUnaryCall(client.ReadCrashes(request, options))
        );
        reports ??= feed.State.Crashes.Reports;
        await WriteAllAsync(responseStream, reports, context);
    }

    public override async Task GetState(
        GetStateRequest request,
        IServerStreamWriter<StatePart> responseStream,
        ServerCallContext context
    )
    {
        RpcAuthorizer.RequireMonitor(context);
        await members.SendStateAsync(responseStream, context.CancellationToken);
    }

    public override Task<ProbeReply> Probe(ProbeRequest request, ServerCallContext context) =>
        request.Confirm ? ProbeLeaderAsync(context) : monitors.HandleProbeAsync(context.CancellationToken);

    /// <summary>
    /// Requires that the caller has the capability. Before denying access, it catches up with the leader's map, because
    /// the capability may have just been granted or the OSD just created.
    /// </summary>
    /// <param name="alternative">An alternative condition that also grants access.</param>
    /// <exception cref="RpcException">
    /// PermissionDenied, with the actual and required capabilities, or Unavailable if no leader responded.
    /// </exception>
    private Task RequireAccessAsync(ServerCallContext context, Access required, Func<MonCaps, bool>? alternative = null)
    {
        RpcCaller caller = LeaderGateway.GetCaller(context);
        return RequireAsync(context, () =>
            RpcAuthorizer.GetDenialReason(caller, feed.State.Map, required, alternative)
        );
    }

    private async Task RequireAsync(ServerCallContext context, Func<string?> getDenial)
    {
        if (getDenial() is null)
        {
            return;
        }

        await CatchUpWithLeaderAsync(context);

        string? denial = getDenial();
        if (denial is not null)
        {
            throw RpcAuthorizer.CreateDeniedException(LeaderGateway.GetCaller(context), feed.State.Map, denial);
        }
    }

    private string? GetCommandDenial(RpcCaller caller, Command command)
    {
        OsdMap? map = feed.State.Map;
        Access required = CommandPolicy.GetRequiredAccess(command);
        string? denial = RpcAuthorizer.GetDenialReason(caller, map, required, caps =>
            AllowsCommand(caller, caps, command)
        );
        if (denial is not null || map is null)
        {
            return denial;
        }

        return CommandPolicy.GrantsAccess(map, command) ? RpcAuthorizer.GetGrantDenial(caller, map) : null;
    }

    private Task RequireMapAccessAsync(ServerCallContext context) =>
        RequireAccessAsync(context, Access.Read, CanReadMaps);

    private static bool CanReadMaps(MonCaps caps) => caps.CanReadMaps;

    private bool AllowsCommand(RpcCaller caller, MonCaps caps, Command command) =>
        CommandPolicy.Allows(feed.State, caller.Name.ToString(), caps, command);

    /// <summary>Requires that the caller is a client that can register this service under its own name.</summary>
    /// <returns>The client.</returns>
    private async Task<EntityName> RequireServiceAsync(ServerCallContext context, ServiceInstance? instance)
    {
        if (instance is null || instance.Kind == ServiceKind.Unspecified || !Enum.IsDefined(instance.Kind))
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the kind of service is not known"));
        }

        RpcCaller caller = LeaderGateway.GetCaller(context);
        if (caller.Name.Type != EntityType.Client || caller.User is not null)
        {
            throw new RpcException(new Status(StatusCode.PermissionDenied, $"{caller} cannot register a service"));
        }

        await RequireAccessAsync(context, Access.Read | Access.Write, caps =>
            ServicePolicy.CanRegister(caps, instance.Kind)
        );
        return caller.Name;
    }

    /// <summary>Requires that the caller is the given OSD and is still in the map.</summary>
    private Task RequireOsdAsync(ServerCallContext context, int osd)
    {
        RpcAuthorizer.RequireOsd(context, osd);
        return RequireAccessAsync(context, Access.None);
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
            throw RpcAuthorizer.CreateDeniedException(caller, feed.State.Map, denial);
        }
    }

    /// <summary>Waits until this monitor has the leader's newest map.</summary>
    /// <remarks>
    /// This avoids Raft's read barrier, which leaves a connection open to the leader. If that leader hung, an election
    /// would wait for it.
    /// </remarks>
    private async Task CatchUpWithLeaderAsync(ServerCallContext context)
    {
        ProbeReply newest = await ProbeLeaderAsync(context);
        await feed.WaitForEpochAsync(new Epoch(newest.Epoch), context.CancellationToken);
    }

    private static (string Name, long EndsUnixMs) GetCallerInfo(ServerCallContext context, long endsUnixMs) =>
        (LeaderGateway.GetCredential(context).Name.ToString(), endsUnixMs);

    /// <returns>
    /// The leader's usage report, or null if neither another monitor nor this one answers as the leader.
    /// </returns>
    private async Task<DfReply?> TryGetUsageAsync(ServerCallContext context)
    {
        DfReply? leaderReply = await leader.TryQueryLeaderAsync(context, static (client, options) =>
            client.DfAsync(new DfRequest(), options)
        );
        if (leaderReply is not null)
        {
            return leaderReply;
        }

        try
        {
            return await status.GetUsageAsync(context.CancellationToken);
        }
        catch (NotRaftLeaderException)
        {
            return null;
        }
    }

    /// <summary>
    /// Returns the configuration without the secrets in its values, which only daemons need. The digest is omitted too,
    /// because it would allow guessing them.
    /// </summary>
    private static GetConfigReply MaskSecrets(GetConfigReply reply)
    {
        GetConfigReply masked = new();
        foreach (GetConfigReply.Types.Option option in reply.Options)
        {
            masked.Options.Add(new GetConfigReply.Types.Option(option) { Value = UrlSecrets.Mask(option.Value) });
        }

        return masked;
    }

    private async Task WriteAllAsync<T>(
        IServerStreamWriter<T> stream,
        IReadOnlyList<T> items,
        ServerCallContext context
    )
        where T : Google.Protobuf.IMessage
    {
        // The items stay in memory for as long as the caller does not read them.
        int bytes = items.Sum(static item => item.CalculateSize());
        _replies.Reserve(context.GetHttpContext(), LeaderGateway.GetCredential(context).Name, bytes);

        foreach (T item in items)
        {
            await stream.WriteAsync(item, context.CancellationToken);
        }
    }

    /// <summary>
    /// Sends the headers immediately. A stream may have no data for a long time, and the caller tries another monitor
    /// if this one stays silent.
    /// </summary>
    private static Task SendHeadersAsync(ServerCallContext context) => context.WriteResponseHeadersAsync([]);

    private Task<ProbeReply> ProbeLeaderAsync(ServerCallContext context) =>
        leader.RouteToLeaderAsync(context, monitors.HandleLeaderProbeAsync, static (client, options) =>
            client.ProbeAsync(new ProbeRequest { Confirm = true }, options)
        );

    private async Task StreamEventsAsync(
        Channel<ClusterEvent> watcher,
        RpcCaller caller,
        IServerStreamWriter<ClusterEvent> stream,
        CancellationToken cancellationToken
    )
    {
        await foreach (ClusterEvent item in watcher.Reader.ReadAllAsync(cancellationToken))
        {
            RpcAuthorizer.Reauthorize(caller, feed.State.Map, isMapStream: false);
            await stream.WriteAsync(item, cancellationToken);
        }
    }

    private CancellationTokenSource CreateStreamTokenSource(ServerCallContext context, CancellationToken leaderless) =>
        CancellationTokenSource.CreateLinkedTokenSource(
            context.CancellationToken,
            lifetime.ApplicationStopping,
            leaderless
        );

    /// <summary>
    /// Awaits an endless stream. It completes normally when the client disconnects. When this monitor stops or has no
    /// leader, the client is redirected to another monitor.
    /// </summary>
    private async Task RunStreamAsync(Task stream, ServerCallContext context, CancellationToken leaderless)
    {
        try
        {
            await stream;
        }
        catch (OperationCanceledException) when (context.CancellationToken.IsCancellationRequested)
        {
            return;
        }
        catch (OperationCanceledException) when (lifetime.ApplicationStopping.IsCancellationRequested)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, "the monitor is shutting down"));
        }
        catch (OperationCanceledException) when (leaderless.IsCancellationRequested)
        {
            throw new RpcException(
                new Status(StatusCode.Unavailable, "this monitor is out of quorum; another monitor may have newer maps")
            );
        }
    }
}
