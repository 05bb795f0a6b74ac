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
using Cairn.Monitor.State.Services;
using Cairn.Monitor.State.Wire;
using Grpc.Core;
using Microsoft.Extensions.Hosting;
using Status = Grpc.Core.Status;

namespace Cairn.Monitor.Service;

/// <summary>The monitors' gRPC service. It routes each call that has been authorized to a handler.</summary>
/// <remarks>
/// A call that needs the leader is passed to <see cref="LeaderGateway"/> with two functions: one that handles it here,
/// and one that repeats it on another monitor. A forwarded call arrives at the same method on the leader, which
/// authorizes the original caller again.
/// </remarks>
internal sealed class MonitorRpcService(
    RpcAuthorizer authorizer,
    LeaderGateway leader,
    LeaderProbe probe,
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
        CommandResult? refusal = await authorizer.AuthorizeCommandAsync(context, request);
        if (refusal is not null)
        {
            return refusal;
        }

        RpcCaller caller = LeaderGateway.GetCaller(context);
        CommandResult result = await leader.RouteToLeaderAsync(
            context,
            token => commands.SubmitAsync(request, caller, LeaderGateway.GetCallerAddress(context), token),
            (client, options) => client.SubmitCommandAsync(request, options)
        );

        // The state machine checks the keys of a command again, but it never sees a query.
        if (CommandRpcHandler.IsQuery(request))
        {
            authorizer.RequireValidKeys(context);
        }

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
        await SendHeadersAsync(context);

        CancellationToken leaderless = leaders.LeaderlessToken;
        using CancellationTokenSource end = CreateStreamTokenSource(context, leaderless);
        RpcCaller caller = LeaderGateway.GetCaller(context);
        Task stream = maps.SubscribeAsync(request, caller, responseStream, end.Token);
        await RunStreamAsync(stream, context, leaderless);
    }

    public override async Task<MapUpdate> GetMaps(GetMapsRequest request, ServerCallContext context)
    {
        // The first leader creates the cluster immediately, so a call that arrives before that waits for it.
        await feed.WaitForEpochAsync(new Epoch(1), context.CancellationToken);

        bool wantsConfirmedNewestMap = request.Confirm && request.FirstEpoch == 0;
        if (wantsConfirmedNewestMap)
        {
            await probe.CatchUpAsync(context);
        }

        bool isClient = LeaderGateway.GetCaller(context).Name.Type == EntityType.Client;
        return await maps.GetMapsAsync(request, isClient, context.CancellationToken);
    }

    public override async Task<OsdBootReply> OsdBoot(OsdBootRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOsd(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleBootAsync(request, LeaderGateway.GetCredential(context), token),
            (client, options) => client.OsdBootAsync(request, options)
        );
    }

    public override async Task<OsdFailureReply> OsdFailure(OsdFailureRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOsd(context, request.Reporter);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleFailureAsync(request, token),
            (client, options) => client.OsdFailureAsync(request, options)
        );
    }

    public override async Task<EpochReply> OsdMarkMeDown(OsdMarkMeDownRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOsd(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleMarkMeDownAsync(request, token),
            (client, options) => client.OsdMarkMeDownAsync(request, options)
        );
    }

    public override async Task<EpochReply> OsdAlive(OsdAliveRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOsd(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleAliveAsync(request, token),
            (client, options) => client.OsdAliveAsync(request, options)
        );
    }

    public override async Task<EpochReply> OsdPgTemp(OsdPgTempRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOsd(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandlePgTempAsync(request, token),
            (client, options) => client.OsdPgTempAsync(request, options)
        );
    }

    public override async Task<ReportStatsReply> ReportStats(ReportStatsRequest request, ServerCallContext context)
    {
        RpcAuthorizer.RequireOsd(context, request.Osd?.Osd ?? -1);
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
        return await leader.RouteToLeaderAsync(
            context,
            token => crashes.HandleReportAsync(request, LeaderGateway.GetCredential(context).Name, token),
            (client, options) => client.ReportCrashAsync(request, options)
        );
    }

    public override async Task<ServiceReply> RegisterService(ServiceReport request, ServerCallContext context)
    {
        EntityName client = RequireService(context, request.Instance);
        return await leader.RouteToLeaderAsync(
            context,
            token => services.RegisterAsync(client, request, token),
            (monitor, options) => monitor.RegisterServiceAsync(request, options)
        );
    }

    public override async Task<ServiceReply> DeregisterService(ServiceInstance request, ServerCallContext context)
    {
        EntityName client = RequireService(context, request);
        return await leader.RouteToLeaderAsync(
            context,
            token => services.DeregisterAsync(client, request, token),
            (monitor, options) => monitor.DeregisterServiceAsync(request, options)
        );
    }

    public override async Task<ListServicesReply> ListServices(ListServicesRequest request, ServerCallContext context)
    {
        return await leader.RouteToLeaderAsync(context, services.ListAsync, (client, options) =>
            client.ListServicesAsync(request, options)
        );
    }

    public override async Task<StatusReply> Status(StatusRequest request, ServerCallContext context)
    {
        return await leader.RouteToLeaderAsync(
            context,
            token => status.GetStatusAsync(GetCallerInfo(context, request.CertificateExpiryUnixMs), token),
            (client, options) => client.StatusAsync(request, options)
        );
    }

    public override async Task<HealthReport> Health(HealthRequest request, ServerCallContext context)
    {
        return await leader.RouteToLeaderAsync(
            context,
            token =>
                status.GetHealthAsync(request.Detail, token, GetCallerInfo(context, request.CertificateExpiryUnixMs)),
            (client, options) => client.HealthAsync(request, options)
        );
    }

    public override async Task<MonStatReply> MonStat(MonStatRequest request, ServerCallContext context)
    {
        MonStatReply? leaderReply = await leader.TryQueryLeaderAsync(context, (client, options) =>
            client.MonStatAsync(request, options)
        );
        return leaderReply is null ? monitors.GetMonStat() : monitors.SetResponderName(leaderReply);
    }

    public override async Task<VersionsReply> Versions(VersionsRequest request, ServerCallContext context)
    {
        DfReply? usage = await TryGetUsageAsync(context);
        return await versions.GetVersionsAsync(usage, context.CancellationToken);
    }

    public override async Task<DfReply> Df(DfRequest request, ServerCallContext context)
    {
        return await leader.RouteToLeaderAsync(context, status.GetUsageAsync, (client, options) =>
            client.DfAsync(request, options)
        );
    }

    public override async Task<LoadReply> Load(LoadRequest request, ServerCallContext context)
    {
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
        return await leader.RouteToLeaderAsync(context, status.GetAutoscaleStatusAsync, (client, options) =>
            client.AutoscaleStatusAsync(request, options)
        );
    }

    public override async Task<GetConfigReply> GetConfig(GetConfigRequest request, ServerCallContext context)
    {
        GetConfigReply reply = await leader.RouteToLeaderAsync(
            context,
            token => status.GetConfigAsync(request.Entity, token),
            (client, options) => client.GetConfigAsync(request, options)
        );

        bool isClient = LeaderGateway.GetCaller(context).Name.Type == EntityType.Client;
        return isClient ? MaskSecrets(reply) : reply;
    }

    public override Task<ShowConfigReply> ShowConfig(ShowConfigRequest request, ServerCallContext context) =>
        Task.FromResult(status.ShowConfig(request.All));

    public override async Task<SafetyReply> AskSafety(SafetyRequest request, ServerCallContext context)
    {
        return await leader.RouteToLeaderAsync(
            context,
            token => safety.CheckAsync(request, token),
            (client, options) => client.AskSafetyAsync(request, options)
        );
    }

    /// <summary>Reports what a command would do, without changing anything.</summary>
    public override async Task<PreviewReply> Preview(Command request, ServerCallContext context)
    {
        // If the caller could not submit the command, the preview shows that as the command's refusal.
        RpcCaller caller = LeaderGateway.GetCaller(context);
        string? denial = authorizer.GetCommandDenial(caller, request);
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
        return await leader.RouteToLeaderAsync(
            context,
            token => secrets.GetServiceKeyAsync(request, LeaderGateway.GetCaller(context), token),
            (client, options) => client.GetServiceKeyAsync(request, options)
        );
    }

    public override async Task<BackupReply> Backup(BackupRequest request, ServerCallContext context)
    {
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
        await members.SendStateAsync(responseStream, context.CancellationToken);
    }

    public override Task<ProbeReply> Probe(ProbeRequest request, ServerCallContext context) =>
        request.Confirm ? probe.ProbeAsync(context) : monitors.HandleProbeAsync(context.CancellationToken);

    /// <summary>Requires that the caller can register this kind of service.</summary>
    /// <returns>The client.</returns>
    private EntityName RequireService(ServerCallContext context, ServiceInstance? instance)
    {
        if (instance is null || instance.Kind == ServiceKind.Unspecified || !Enum.IsDefined(instance.Kind))
        {
            throw new RpcException(new Status(StatusCode.InvalidArgument, "the kind of service is not known"));
        }

        RpcCaller caller = LeaderGateway.GetCaller(context);
        OsdMap? map = feed.State.Map;
        Principal client = caller.ToPrincipal(map);
        if (!client.HasAny(Right.Write) && !ServicePolicy.CanRegister(client.MonCaps, instance.Kind))
        {
            string denial =
                $"{client.DescribeCaller()}, which do not allow a service of the kind {instance.Kind.GetName()}";
            throw RpcAuthorizer.CreateDeniedException(caller, map, denial);
        }

        return caller.Name;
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

    private async Task StreamEventsAsync(
        Channel<ClusterEvent> watcher,
        RpcCaller caller,
        IServerStreamWriter<ClusterEvent> stream,
        CancellationToken cancellationToken
    )
    {
        await foreach (ClusterEvent item in watcher.Reader.ReadAllAsync(cancellationToken))
        {
            RpcAuthorizer.Reauthorize(caller, feed.State.Map, Right.ReadLog);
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
