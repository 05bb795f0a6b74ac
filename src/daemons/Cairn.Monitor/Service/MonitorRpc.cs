using System.Threading.Channels;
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
using Cairn.Security;
using Grpc.Core;
using Microsoft.Extensions.Hosting;
using Status = Grpc.Core.Status;

namespace Cairn.Monitor.Service;

/// <summary>The monitors' gRPC service. It authorizes each call and routes it, and other classes compute the answers.</summary>
internal sealed class MonitorRpc(
    LeaderGateway leader,
    CommandCalls commands,
    OsdCalls osds,
    MapCalls maps,
    StatusCalls status,
    MonStatCalls monitors,
    SafetyCalls safety,
    LastWordsBook words,
    CrashCalls crashes,
    MemberCalls members,
    VersionCalls versions,
    BackupCalls backups,
    StateFeed feed,
    EventFeed events,
    LeaderWatch leaders,
    IHostApplicationLifetime lifetime) : MonitorService.MonitorServiceBase
{
    public override async Task<CommandResult> SubmitCommand(Command request, ServerCallContext context)
    {
        Callers.RequireNoOsd(context);
        Callers.RequireMonitorFor(request, context);
        await RequireAsync(
            context,
            Callers.NeededFor(request),
            (caps, map) => Callers.IsForVolumes(request, caps, map) || Callers.IsForNewOsds(request, caps, map));
        CommandResult result = await leader.CallAsync(
            context,
            token => commands.SubmitAsync(request, LeaderGateway.CallerOf(context), LeaderGateway.AddressOf(context), token),
            (client, options) => client.SubmitCommandAsync(request, options));
        // Wait for the map, so that the caller's next request to this monitor sees the change.
        await feed.WaitForAsync(new Epoch(result.Epoch), context.CancellationToken);
        return result;
    }

    public override async Task SubscribeMaps(
        SubscribeMapsRequest request, IServerStreamWriter<MapUpdate> responseStream, ServerCallContext context)
    {
        await RequireMapsAsync(context);
        await SayHereAsync(context);
        CancellationToken leaderless = leaders.LeaderlessToken;
        using CancellationTokenSource end = UntilStopped(context, leaderless);
        await EndQuietlyAsync(maps.SubscribeAsync(request, context.GetPeerCredential(), responseStream, end.Token), context, leaderless);
    }

    public override async Task<MapUpdate> GetMaps(GetMapsRequest request, ServerCallContext context)
    {
        await RequireMapsAsync(context);
        await feed.WaitForAsync(new Epoch(1), context.CancellationToken); // The first leader makes the cluster at once.
        if (request is { Confirm: true, FirstEpoch: 0 })
        {
            ProbeReply newest = await AskLeaderAsync(context);
            await feed.WaitForAsync(new Epoch(newest.Epoch), context.CancellationToken);
        }

        return maps.Get(request);
    }

    public override async Task<OsdBootReply> OsdBoot(OsdBootRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.CallAsync(
            context,
            token => osds.BootAsync(request, LeaderGateway.CredentialOf(context).Generation, token),
            (client, options) => client.OsdBootAsync(request, options));
    }

    public override async Task<OsdFailureReply> OsdFailure(OsdFailureRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Reporter);
        return await leader.CallAsync(
            context, token => osds.FailureAsync(request, token), (client, options) => client.OsdFailureAsync(request, options));
    }

    public override async Task<EpochReply> OsdMarkMeDown(OsdMarkMeDownRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.CallAsync(
            context, token => osds.MarkMeDownAsync(request, token), (client, options) => client.OsdMarkMeDownAsync(request, options));
    }

    public override async Task<EpochReply> OsdAlive(OsdAliveRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.CallAsync(
            context, token => osds.AliveAsync(request, token), (client, options) => client.OsdAliveAsync(request, options));
    }

    public override async Task<EpochReply> OsdPgTemp(OsdPgTempRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd);
        return await leader.CallAsync(
            context, token => osds.PgTempAsync(request, token), (client, options) => client.OsdPgTempAsync(request, options));
    }

    public override async Task<ReportStatsReply> ReportStats(ReportStatsRequest request, ServerCallContext context)
    {
        await RequireOsdAsync(context, request.Osd?.Osd ?? -1);
        return await leader.CallAsync(
            context, token => osds.ReportAsync(request, token), (client, options) => client.ReportStatsAsync(request, options));
    }

    public override Task<LastWordsReply> LeaveLastWords(LastWordsRequest request, ServerCallContext context)
    {
        words.Add(context.GetPeerEntity(), request.Reason);
        return Task.FromResult(new LastWordsReply());
    }

    public override async Task<ReportCrashReply> ReportCrash(CrashReport request, ServerCallContext context)
    {
        await RequireAsync(context, Access.None);
        return await leader.CallAsync(
            context,
            token => crashes.TakeAsync(request, LeaderGateway.CallerOf(context), token),
            (client, options) => client.ReportCrashAsync(request, options));
    }

    public override async Task<StatusReply> Status(StatusRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(
            context,
            token => status.StatusAsync(CallerIn(context, request.CertificateEndsUnixMs), token),
            (client, options) => client.StatusAsync(request, options));
    }

    public override async Task<HealthReport> Health(HealthRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(
            context,
            token => status.HealthAsync(request.Detail, token, CallerIn(context, request.CertificateEndsUnixMs)),
            (client, options) => client.HealthAsync(request, options));
    }

    public override async Task<MonStatReply> MonStat(MonStatRequest request, ServerCallContext context)
    {
        await RequireMapsAsync(context); // Clients learn from it which epoch is the newest.
        return await leader.TryAskLeaderAsync(context, (client, options) => client.MonStatAsync(request, options)) is { } seen
            ? monitors.WithOwnName(seen)
            : monitors.MonStat();
    }

    public override async Task<VersionsReply> Versions(VersionsRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        DfReply? osds = await leader.TryAskLeaderAsync(context, static (client, options) => client.DfAsync(new DfRequest(), options))
            ?? await TryAsync(status.DfAsync, context.CancellationToken);
        return await versions.AskAsync(osds, context.CancellationToken);
    }

    public override async Task<DfReply> Df(DfRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(context, status.DfAsync, (client, options) => client.DfAsync(request, options));
    }

    public override async Task<LoadReply> Load(LoadRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(
            context, token => status.LoadAsync(request.Rows, token), (client, options) => client.LoadAsync(request, options));
    }

    public override async Task<AutoscaleStatusReply> AutoscaleStatus(AutoscaleStatusRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(context, status.AutoscaleAsync, (client, options) => client.AutoscaleStatusAsync(request, options));
    }

    public override async Task<GetConfigReply> GetConfig(GetConfigRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(
            context, token => status.ConfigAsync(request.Entity, token), (client, options) => client.GetConfigAsync(request, options));
    }

    public override async Task<ShowConfigReply> ShowConfig(ShowConfigRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return status.ShowConfig(request.All);
    }

    public override async Task<SafetyReply> AskSafety(SafetyRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(
            context, token => safety.AskAsync(request, token), (client, options) => client.AskSafetyAsync(request, options));
    }

    public override async Task<BackupReply> Backup(BackupRequest request, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        return await leader.CallAsync(context, backups.BackupAsync, (client, options) => client.BackupAsync(request, options));
    }

    public override async Task PgDump(PgDumpRequest request, IServerStreamWriter<PgStat> responseStream, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        IReadOnlyList<PgStat> pgs = await leader.CallAsync(
            context,
            token => status.PgDumpAsync(request, token),
            (client, options) => StreamedCall.Collect(client.PgDump(request, options)));
        foreach (PgStat pg in pgs)
        {
            await responseStream.WriteAsync(pg, context.CancellationToken);
        }
    }

    public override async Task Watch(WatchRequest request, IServerStreamWriter<ClusterEvent> responseStream, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        await SayHereAsync(context);
        using CancellationTokenSource end = UntilStopped(context, CancellationToken.None);
        Channel<ClusterEvent> watcher = events.Subscribe((int)Math.Min(request.Past, 1000));
        try
        {
            await EndQuietlyAsync(
                PumpAsync(watcher, context.GetPeerCredential(), responseStream, end.Token), context, CancellationToken.None);
        }
        finally
        {
            events.Unsubscribe(watcher);
        }
    }

    public override async Task ReadLog(RecordFilter request, IServerStreamWriter<ClusterRecord> responseStream, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        IReadOnlyList<ClusterRecord> records = await leader.TryAskLeaderAsync(
            context, (client, options) => StreamedCall.Collect(client.ReadLog(request, options))) ?? FindRecords(request);
        foreach (ClusterRecord record in records)
        {
            await responseStream.WriteAsync(record, context.CancellationToken);
        }
    }

    public override async Task ReadCrashes(
        ReadCrashesRequest request, IServerStreamWriter<CrashReport> responseStream, ServerCallContext context)
    {
        await RequireAsync(context, Access.Read);
        IReadOnlyList<CrashReport> reports = await leader.TryAskLeaderAsync(
            context, (client, options) => StreamedCall.Collect(client.ReadCrashes(request, options))) ?? feed.State.Crashes.Reports;
        foreach (CrashReport report in reports)
        {
            await responseStream.WriteAsync(report, context.CancellationToken);
        }
    }

    public override async Task GetState(GetStateRequest request, IServerStreamWriter<StatePart> responseStream, ServerCallContext context)
    {
        Callers.RequireMonitor(context);
        await members.SendStateAsync(responseStream, context.CancellationToken);
    }

    public override Task<ProbeReply> Probe(ProbeRequest request, ServerCallContext context) =>
        request.Confirm ? AskLeaderAsync(context) : monitors.ProbeLogAsync(context.CancellationToken);

    /// <summary>
    /// Admits a caller that has the capability. Before it refuses, it catches up with the leader's map: the capability may have been
    /// granted, or the OSD created, just now.
    /// </summary>
    /// <param name="orElse">Another condition that is also enough.</param>
    /// <exception cref="RpcException">
    /// PermissionDenied, with what it has and what it would need; Unavailable: no leader could say.
    /// </exception>
    private async Task RequireAsync(ServerCallContext context, Access needed, Func<MonCaps, OsdMap?, bool>? orElse = null)
    {
        if (Callers.Objection(LeaderGateway.CredentialOf(context), feed.State.Map, needed, orElse) is null)
        {
            return;
        }

        // Raft's read barrier is avoided, because it leaves a connection to the leader. If that leader hung, an election would wait for it.
        ProbeReply newest = await AskLeaderAsync(context);
        await feed.WaitForAsync(new Epoch(newest.Epoch), context.CancellationToken);
        if (Callers.Objection(LeaderGateway.CredentialOf(context), feed.State.Map, needed, orElse) is { } why)
        {
            throw Callers.Denied(LeaderGateway.CredentialOf(context), feed.State.Map, why);
        }
    }

    private IReadOnlyList<ClusterRecord> FindRecords(RecordFilter filter) => feed.State is { Rules: >= Rules.ClusterLog } state
        ? state.Log.Find(filter)
        : throw new RpcException(
            new Status(
                StatusCode.FailedPrecondition, "the monitors keep a log once all of them run this version: see 'cairn versions'"),
            ErrorCode.UpgradeRequired.ToTrailers());

    private Task RequireMapsAsync(ServerCallContext context) => RequireAsync(context, Access.Read, static (caps, _) => caps.MayReadMaps);

    /// <summary>An OSD speaks for itself alone, and only as long as the cluster has it.</summary>
    private Task RequireOsdAsync(ServerCallContext context, int osd)
    {
        Callers.RequireOsd(context, osd);
        return RequireAsync(context, Access.None);
    }

    private static (string Name, long EndsUnixMs) CallerIn(ServerCallContext context, long endsUnixMs) =>
        (LeaderGateway.CallerOf(context).ToString(), endsUnixMs);

    private static async Task<T?> TryAsync<T>(Func<CancellationToken, Task<T>> asLeader, CancellationToken cancellationToken)
        where T : class
    {
        try
        {
            return await asLeader(cancellationToken);
        }
        catch (NotLeadingException)
        {
            return null;
        }
    }

    // Sends the headers at once. A stream may have no data for a long time, and the caller tries another monitor if this one stays silent.
    private static Task SayHereAsync(ServerCallContext context) => context.WriteResponseHeadersAsync([]);

    private Task<ProbeReply> AskLeaderAsync(ServerCallContext context) => leader.CallAsync(
        context, monitors.ProbeLeaderAsync, static (client, options) => client.ProbeAsync(new ProbeRequest { Confirm = true }, options));

    private async Task PumpAsync(
        Channel<ClusterEvent> watcher, Credential caller, IServerStreamWriter<ClusterEvent> stream, CancellationToken cancellationToken)
    {
        await foreach (ClusterEvent item in watcher.Reader.ReadAllAsync(cancellationToken))
        {
            Callers.RequireStill(caller, feed.State.Map, isOfMaps: false);
            await stream.WriteAsync(item, cancellationToken);
        }
    }

    private CancellationTokenSource UntilStopped(ServerCallContext context, CancellationToken leaderless) =>
        CancellationTokenSource.CreateLinkedTokenSource(context.CancellationToken, lifetime.ApplicationStopping, leaderless);

    // An endless stream ends quietly when the client hangs up. When this monitor stops, the client is told to ask another.
    private async Task EndQuietlyAsync(Task stream, ServerCallContext context, CancellationToken leaderless)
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
            throw new RpcException(new Status(StatusCode.Unavailable, "the monitor stops"));
        }
        catch (OperationCanceledException) when (leaderless.IsCancellationRequested)
        {
            throw new RpcException(new Status(StatusCode.Unavailable, "this monitor sees no leader: another one may know newer maps"));
        }
    }
}
