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
using Cairn.Monitor.State.Wire;
using Cairn.Monitor.Volumes;
using Grpc.Core;
using Microsoft.Extensions.Hosting;
using Status = Grpc.Core.Status;

namespace Cairn.Monitor.Service;

/// <summary>The monitors' gRPC service. It authorizes each call and routes it to a handler.</summary>
internal sealed class MonitorRpcService(
    LeaderGateway leader,
    CommandRpcHandler commands,
    OsdRpcHandler osds,
    MapRpcHandler maps,
    StatusRpcHandler status,
    MonStatRpcHandler monitors,
    SafetyRpcHandler safety,
    ExitReportRegistry exitReports,
    ServiceProblemRegistry services,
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
    private readonly LargeReplyLimiter _replies = new();

    public override async Task<CommandResult> SubmitCommand(Command request, ServerCallContext context)
    {
        RpcAuthorizer.RequireNonOsd(request, context);
        RpcAuthorizer.RequireMonitorIfReserved(request, context);
        RpcCaller caller = LeaderGateway.GetCaller(context);
        if (
            request.Volume?.Heartbeat is not null
            && RpcAuthorizer.GetDenialReason(caller, feed.State.Map, Access.Read, static caps => caps.CanReadMaps)
                is { } denial
        )
        {
            // The process still has its volumes open, and its I/O is blocked. The leader has to know both.
            return await leader.RouteToLeaderAsync<CommandResult>(
                context,
                _ =>
                {
                    volumes.RecordRejectedHeartbeat(caller.Credential.Name.ToString(), request.Volume, denial);
                    throw RpcAuthorizer.CreateDeniedException(caller, feed.State.Map, denial);
                },
                (client, options) => client.SubmitCommandAsync(request, options)
            );
        }

        await RequireAccessAsync(context, CommandPolicy.GetRequiredAccess(request), caps =>
            CommandPolicy.Allows(feed.State, caller.Name.ToString(), caps, request)
        );
        CommandResult result = await leader.RouteToLeaderAsync(
            context,
            token => commands.SubmitAsync(request, caller, LeaderGateway.GetCallerAddress(context), token),
            (client, options) => client.SubmitCommandAsync(request, options)
        );
        _replies.Reserve(context.GetHttpContext(), caller.Credential.Name, result.CalculateSize());

        // Wait for the map, so that the caller's next request to this monitor sees the change.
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
        await RunStreamAsync(
            maps.SubscribeAsync(request, LeaderGateway.GetCaller(context), responseStream, end.Token),
            context,
            leaderless
        );
    }

    public override async Task<MapUpdate> GetMaps(GetMapsRequest request, ServerCallContext context)
    {
        await RequireMapAccessAsync(context);

        // The first leader creates the cluster immediately.
        await feed.WaitForEpochAsync(new Epoch(1), context.CancellationToken);
        if (request is { Confirm: true, FirstEpoch: 0 })
        {
            ProbeReply newest = await ProbeLeaderAsync(context);
            await feed.WaitForEpochAsync(new Epoch(newest.Epoch), context.CancellationToken);
        }

        return await maps.GetMapsAsync(
            request,
            LeaderGateway.GetCaller(context).Name.Type == EntityType.Client,
            context.CancellationToken
        );
    }

    public override async Task<OsdBootReply> OsdBoot(OsdBootRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.RouteToLeaderAsync(
            context,
            token => osds.HandleBootAsync(request, LeaderGateway.GetCredential(context).Generation, token),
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
        exitReports.Add(context.GetPeerEntity(), request.Reason);
        return Task.FromResult(new ExitReportReply());
    }

    public override async Task<ReportCrashReply> ReportCrash(CrashReport request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.None);
        return await leader.RouteToLeaderAsync(
            context,
            token => crashes.HandleReportAsync(request, LeaderGateway.GetCaller(context).Name, token),
            (client, options) => client.ReportCrashAsync(request, options)
        );
    }

    public override async Task<ReportProblemsReply> ReportProblems(
        ReportProblemsRequest request,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read | Access.Write, static caps => caps.IsService);
        return await leader.RouteToLeaderAsync(
            context,
            _ => services.AddAsync(LeaderGateway.GetCaller(context).Name, request),
            (client, options) => client.ReportProblemsAsync(request, options)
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
        await RequireMapAccessAsync(context); // Clients use this call to learn the latest epoch.
        return
            await leader.TryQueryLeaderAsync(context, (client, options) => client.MonStatAsync(request, options))
                is { } seen
            ? monitors.SetResponderName(seen)
            : monitors.GetMonStat();
    }

    public override async Task<VersionsReply> Versions(VersionsRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        DfReply? osds = await leader.TryQueryLeaderAsync(context, static (client, options) =>
            client.DfAsync(new DfRequest(), options)
        ) ?? await TryRunAsLeaderAsync(status.GetUsageAsync, context.CancellationToken);
        return await versions.GetVersionsAsync(osds, context.CancellationToken);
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
        // Only daemons need the secrets in the values. The digest would allow guessing them.
        return LeaderGateway.GetCaller(context).Name.Type != EntityType.Client
            ? reply
            : new GetConfigReply
            {
                Options =
                {
                    reply.Options.Select(static o => new GetConfigReply.Types.Option(o)
                    {
                        Value = UrlSecrets.Mask(o.Value),
                    }),
                },
            };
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

    public override async Task<PreviewReply> Preview(Command request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read);
        RpcCaller caller = LeaderGateway.GetCaller(context);
        string? denial = RpcAuthorizer.GetDenialReason(
            caller,
            feed.State.Map,
            CommandPolicy.GetRequiredAccess(request),
            caps => CommandPolicy.Allows(feed.State, caller.Name.ToString(), caps, request)
        );
        return denial is not null
            ? new() { Refusal = denial }
            : await leader.RouteToLeaderAsync(
                context,
                token => safety.PreviewAsync(request, token),
                (client, options) => client.PreviewAsync(request, options)
            );
    }

    public override async Task<ListOperationsReply> ListOperations(
        ListOperationsRequest request,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.RouteToLeaderAsync(context, safety.ListOperationsAsync, (client, options) =>
            client.ListOperationsAsync(request, options)
        );
    }

    public override async Task<ListCertificatesReply> ListCertificates(
        ListCertificatesRequest request,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        return await leader.TryQueryLeaderAsync(context, (client, options) =>
            client.ListCertificatesAsync(request, options)
        )
            ?? new ListCertificatesReply
            {
                Certificates =
                {
                    request.Entity.Length == 0
                        ? feed.State.Certificates.All
                        : feed.State.Certificates.Of(request.Entity),
                },
            };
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

    public override async Task<BackupReply> Backup(BackupRequest request, ServerCallContext context)
    {
        await RequireAccessAsync(context, Access.Read | Access.Write);
        return await leader.RouteToLeaderAsync(context, backups.BackupAsync, (client, options) =>
            client.BackupAsync(request, options)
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
        foreach (PgStat pg in pgs)
        {
            await responseStream.WriteAsync(pg, context.CancellationToken);
        }
    }

    public override async Task Watch(
        WatchRequest request,
        IServerStreamWriter<ClusterEvent> responseStream,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        await SendHeadersAsync(context);
        using CancellationTokenSource end = CreateStreamTokenSource(context, CancellationToken.None);
        Channel<ClusterEvent> watcher = events.Subscribe((int)Math.Min(request.ReplayCount, 1000));
        try
        {
            await RunStreamAsync(
                StreamEventsAsync(watcher, LeaderGateway.GetCaller(context), responseStream, end.Token),
                context,
                CancellationToken.None
            );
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
        IReadOnlyList<ClusterRecord> records = await leader.TryQueryLeaderAsync(context, (client, options) =>
            StreamingCallAdapter.ToUnaryCall(client.ReadLog(request, options))
        ) ?? feed.State.Log.Find(request);
        foreach (ClusterRecord record in records)
        {
            await responseStream.WriteAsync(record, context.CancellationToken);
        }
    }

    public override async Task ReadCrashes(
        ReadCrashesRequest request,
        IServerStreamWriter<CrashReport> responseStream,
        ServerCallContext context
    )
    {
        await RequireAccessAsync(context, Access.Read);
        IReadOnlyList<CrashReport> reports = await leader.TryQueryLeaderAsync(context, (client, options) =>
            StreamingCallAdapter.ToUnaryCall(client.ReadCrashes(request, options))
        ) ?? feed.State.Crashes.Reports;
        foreach (CrashReport report in reports)
        {
            await responseStream.WriteAsync(report, context.CancellationToken);
        }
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
    private async Task RequireAccessAsync(
        ServerCallContext context,
        Access required,
        Func<MonCaps, bool>? alternative = null
    )
    {
        if (
            RpcAuthorizer.GetDenialReason(LeaderGateway.GetCaller(context), feed.State.Map, required, alternative)
            is null
        )
        {
            return;
        }

        // Avoid Raft's read barrier, because it leaves a connection open to the leader. If that leader hung, an
        // election would wait for it.
        ProbeReply newest = await ProbeLeaderAsync(context);
        await feed.WaitForEpochAsync(new Epoch(newest.Epoch), context.CancellationToken);
        if (
            RpcAuthorizer.GetDenialReason(LeaderGateway.GetCaller(context), feed.State.Map, required, alternative) is
            { } reason
        )
        {
            throw RpcAuthorizer.CreateDeniedException(LeaderGateway.GetCaller(context), feed.State.Map, reason);
        }
    }

    private Task RequireMapAccessAsync(ServerCallContext context) =>
        RequireAccessAsync(context, Access.Read, static caps => caps.CanReadMaps);

    /// <summary>Requires that the caller is the given OSD and is still in the map.</summary>
    private Task RequireOsdAsync(ServerCallContext context, int osd)
    {
        RpcAuthorizer.RequireOsd(context, osd);
        return RequireAccessAsync(context, Access.None);
    }

    private static (string Name, long EndsUnixMs) GetCallerInfo(ServerCallContext context, long endsUnixMs) =>
        (LeaderGateway.GetCredential(context).Name.ToString(), endsUnixMs);

    private static async Task<T?> TryRunAsLeaderAsync<T>(
        Func<CancellationToken, Task<T>> asLeader,
        CancellationToken cancellationToken
    )
        where T : class
    {
        try
        {
            return await asLeader(cancellationToken);
        }
        catch (NotRaftLeaderException)
        {
            return null;
        }
    }

    // Sends the headers immediately. A stream may have no data for a long time, and the caller tries another monitor if
    // this one stays silent.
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

    // An endless stream completes normally when the client disconnects. When this monitor stops, the client is
    // redirected to another.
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
